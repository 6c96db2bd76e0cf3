//! Judges a share group by the file to which all its clients append their events.

use anyhow::{Context, Result, anyhow};
use headwater_history::{AckStatus, ShareAnomaly, ShareEvent, ShareHistory};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};

/// `share.delivery.count.limit`
pub const DELIVERY_LIMIT: i16 = 5;

/// Follows the file while it grows.
pub struct Queue {
    path: PathBuf,
    file: BufReader<File>,
    /// The beginning of a line whose end is not written yet.
    line: String,
    history: ShareHistory,
    /// Acknowledgements that brokers have confirmed.
    pub confirmed: u64,
}

impl Queue {
    /// Creates the file.
    pub fn create(path: &Path) -> Result<Self> {
        File::create(path)?;
        Ok(Self {
            path: path.to_owned(),
            file: BufReader::new(File::open(path)?),
            line: String::new(),
            history: ShareHistory::new(DELIVERY_LIMIT),
            confirmed: 0,
        })
    }

    /// The standard output for a client.
    pub fn output(&self) -> Result<File> {
        Ok(File::options().append(true).open(&self.path)?)
    }

    /// Judges and counts the new lines.
    ///
    /// # Errors
    ///
    /// A line shows an anomaly, or tells of a client's failure.
    pub fn read(&mut self, counts: &mut BTreeMap<&'static str, u64>) -> Result<()> {
        while self.file.read_line(&mut self.line)? > 0 && self.line.ends_with('\n') {
            let line = std::mem::take(&mut self.line);
            let event: ShareEvent = line.parse().map_err(|_| anyhow!("{}", line.trim_end()))?;
            self.history.push(event).with_context(|| self.path.display().to_string())?;
            if let Some(name) = event.counted_as() {
                *counts.entry(name).or_default() += 1;
            }
            self.confirmed +=
                u64::from(matches!(event, ShareEvent::Ack { status: AckStatus::Confirmed, .. }));
        }
        Ok(())
    }

    /// The reason why the group cannot be called done.
    pub fn unfinished(&self) -> Option<ShareAnomaly> {
        self.history.check_end().err()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_history::ShareAnomalyKind;
    use std::io::Write;

    #[test]
    fn each_line_is_judged_once_it_is_whole() {
        let folder = tempfile::tempdir().unwrap();
        let mut queue = Queue::create(&folder.path().join("jobs.events")).unwrap();
        let mut counts = BTreeMap::new();
        let mut append = |text: &str| {
            queue.output().unwrap().write_all(text.as_bytes()).unwrap();
            let read = queue.read(&mut counts).map_err(|error| format!("{error:#}"));
            read.map(|()| (queue.confirmed, queue.unfinished().map(|anomaly| anomaly.kind)))
        };
        let lost = Some(ShareAnomalyKind::Lost);
        assert_eq!(append("send 0 7\nstored 0 3 7\nack 1 0 3 acc"), Ok((0, lost)));
        assert_eq!(append("ept sent\nack 1 0 3 accept confirmed\nlag 0 0\n"), Ok((1, None)));
        assert!(append("fetch 2 1\ndelivery 2 1 0 3 7 1\n").unwrap_err().contains("Returned"));
        assert_eq!(append("failed: no\n"), Err("failed: no".to_owned()));
        assert_eq!(counts, BTreeMap::from([("acceptances confirmed", 1), ("jobs stored", 1)]));
    }
}
