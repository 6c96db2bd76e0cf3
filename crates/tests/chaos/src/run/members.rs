//! The consumer group that reads a cluster's topic while the brokers are struck.

use super::{Chapter, Client, Group, Kept, Loader, Run};
use anyhow::{Result, bail};

impl Run {
    /// Starts a new group. The two protocols take turns.
    pub(super) fn start_group(&mut self, topic: &str) -> Result<Vec<Loader>> {
        self.group = Group::default();
        self.tally.groups += 1;
        let protocol = if self.tally.groups.is_multiple_of(2) { "classic" } else { "consumer" };
        let name = format!("{protocol}-{}", self.tally.groups);
        let words = ["member", &self.cluster.bootstrap(), topic, &name, protocol];
        Client::MEMBERS.iter().map(|one| self.programs.start(*one, &words, &self.sender)).collect()
    }

    /// After the last write, waits until the group has read and committed everything.
    pub(super) fn finish_group(&mut self, chapter: &Chapter, members: Vec<Loader>) -> Result<()> {
        self.await_clients(|run| run.group.behind())?;
        for mut member in members {
            member.kill()?;
            member.wait()?;
        }
        self.pump_for(std::time::Duration::ZERO)?;
        if let (Kept::All, Some((partition, offset))) = (chapter.kept, self.group.unread()) {
            bail!("the group has skipped offset {offset} of partition {partition}");
        }
        Ok(())
    }
}
