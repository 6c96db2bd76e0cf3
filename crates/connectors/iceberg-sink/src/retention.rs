//! Chooses the snapshots that expire. It has no I/O and no clock.
//!
//! A branch loses only its oldest snapshots. Iceberg's Java library before 1.10 takes a snapshot behind a hole in the
//! ancestry for a rolled-back one, and deletes live data files when it expires that snapshot (apache/iceberg#13568).

pub(crate) mod schemas;
#[cfg(test)]
mod tests;

use crate::metadata::{Metadata, Snapshot};
use crate::offsets::{KEY_PREFIX, Scope};
use crate::store::READ_BYTES_MAX;
use headwater_connector::Properties;
use std::collections::BTreeSet;

/// Iceberg's default.
const AGE_MS: i64 = 5 * 24 * 3_600_000;
pub(crate) const AGE_PROPERTY: &str = "history.expire.max-snapshot-age-ms";
/// A topic's new table gets this property, which replaces Iceberg's default. It is not [`AGE_PROPERTY`], because other
/// engines would keep to that one after the topic has asked for a longer history.
pub(crate) const SHORT_HISTORY: (&str, &str) = ("headwater.history.default-ms", "3600000");
/// So many snapshots stay in a REST catalog, unless the table says otherwise.
const KEPT: usize = 100;
const KEPT_RULE: &str = "min-snapshots-to-keep";
/// Above this size of all snapshots, the default age no longer keeps the oldest.
const HISTORY_BYTES: usize = 16 << 20;
/// Above this size no age keeps them, because the metadata must stay readable.
const HISTORY_BYTES_MAX: usize = 40 << 20;
const _: () = assert!((HISTORY_BYTES_MAX as u64) < READ_BYTES_MAX);
/// Snapshots expire in groups, because each expiry is a commit.
const EXPIRED_MIN: usize = 10;
const EXPIRED_MAX: usize = 100;

pub(crate) struct Retention<'a> {
    pub table: &'a Metadata,
    pub scope: &'a Scope,
    /// The table's properties with the connector's overrides.
    pub properties: &'a Properties,
    /// Only a built-in table has it. A replaced snapshot stays so long, so that running scans finish.
    pub min_age_ms: Option<i64>,
    pub now_ms: i64,
}

/// Whether any connector of this sink has written the snapshot.
pub(crate) fn is_from_sink(snapshot: &Snapshot) -> bool {
    snapshot.summary.to_properties().keys().any(|it| it.starts_with(KEY_PREFIX))
}

impl<'a> Retention<'a> {
    /// The snapshots that the next commit removes.
    pub fn due(&self) -> Vec<&'a Snapshot> {
        let chain = self.chain(&self.scope.branch);
        let mut reachable = BTreeSet::from_iter(chain.iter().map(|it| it.snapshot_id));
        let mut retained = BTreeSet::from_iter(self.table.current_snapshot_id);
        for (name, reference) in self.table.refs.iter().filter(|it| *it.0 != self.scope.branch) {
            retained.insert(reference.snapshot_id);
            if reference.rest.get("type").is_some_and(|it| it == "branch") {
                let (other, age_ms) = (self.chain(name), self.age_ms(name).unwrap_or(AGE_MS));
                reachable.extend(other.iter().map(|it| it.snapshot_id));
                let old = other.iter().take_while(|it| self.is_older(it, age_ms)).count();
                let old = old.min(other.len().saturating_sub(self.kept(name)));
                retained.extend(other.iter().skip(old).map(|it| it.snapshot_id));
            }
        }
        let is_free = |it: &&Snapshot| !retained.contains(&it.snapshot_id);
        let unreachable =
            self.table.snapshots.iter().filter(|it| !reachable.contains(&it.snapshot_id));
        let is_stranded =
            |it: &&Snapshot| chain.first().is_some_and(|root| self.is_behind(it, root));
        let mut due = Vec::from_iter(unreachable.filter(is_free).filter(is_stranded));
        let (is_urgent, count) = (!due.is_empty(), self.count_expired(&chain));
        due.extend(chain.iter().copied().take(count).filter(is_free));
        due.truncate(EXPIRED_MAX);
        // An idle built-in table never fills its last group, whose snapshots keep the replaced data files.
        let is_last = self.min_age_ms.is_some()
            && count.saturating_add(self.kept(&self.scope.branch)) >= chain.len();
        // Nor may removed rows stay in the store until a slow table has filled a group.
        let frees_rows = || {
            self.min_age_ms.is_some() && chain.iter().skip(1).take(count).any(|it| it.is_removal())
        };
        let is_due = is_urgent || is_last || due.len() >= EXPIRED_MIN || frees_rows();
        if is_due { due } else { Vec::new() }
    }

    /// Whether a snapshot outside all branches lies behind the gap that precedes `root`. Earlier releases left such ones.
    fn is_behind(&self, snapshot: &Snapshot, root: &Snapshot) -> bool {
        let age_ms = self.age_ms(&self.scope.branch).unwrap_or(AGE_MS);
        // A root without a parent has replaced the table, and a staged snapshot waits for its audit.
        root.parent_snapshot_id.is_some()
            && snapshot.sequence_number < root.sequence_number
            && (self.is_older(snapshot, age_ms) || !snapshot.summary.contains_key("wap.id"))
    }

    /// The length of the chain's start that the connector's branch no longer keeps.
    fn count_expired(&self, chain: &[&Snapshot]) -> usize {
        let Scope { branch, key } = self.scope;
        let with_offsets = chain.iter().rposition(|it| it.summary.contains_key(key)).unwrap_or(0);
        let limit = with_offsets.min(chain.len().saturating_sub(self.kept(branch)));
        let (age_ms, mut bytes) =
            (self.age_ms(branch), self.table.snapshots.iter().map(Snapshot::bytes).sum());
        // Existing configs of REST catalogs limit the history by a count alone.
        let is_counted = self.min_age_ms.is_none() && self.rule(branch, KEPT_RULE).is_some();
        let own_default = self.properties.get(SHORT_HISTORY.0).and_then(|it| it.parse().ok());
        let default_ms = if is_counted { 0 } else { own_default.unwrap_or(AGE_MS) };
        let mut is_expired = |snapshot: &Snapshot, child: &Snapshot| {
            let before: usize = bytes;
            bytes = before.saturating_sub(snapshot.bytes());
            // A snapshot was current until its child came, so the child's age counts.
            let is_old = self.is_older(child, age_ms.unwrap_or(default_ms));
            let is_due = match before > HISTORY_BYTES {
                true => is_old || age_ms.is_none(),
                // An engine deletes the files that its compaction has replaced when it expires that snapshot itself.
                false => is_old && (self.min_age_ms.is_some() || is_from_sink(snapshot)),
            };
            before > HISTORY_BYTES_MAX
                || is_due && self.min_age_ms.is_none_or(|it| self.is_older(child, it))
        };
        chain
            .iter()
            .zip(chain.iter().skip(1))
            .take(limit)
            .take_while(|it| is_expired(it.0, it.1))
            .count()
    }

    /// The branch's snapshots, oldest first.
    fn chain(&self, branch: &str) -> Vec<&'a Snapshot> {
        let mut chain = Vec::from_iter(self.table.ancestors(branch));
        chain.pop_if(|_| self.table.expired.is_some());
        chain.reverse();
        chain
    }

    fn is_older(&self, snapshot: &Snapshot, age_ms: i64) -> bool {
        snapshot.timestamp_ms <= self.now_ms.saturating_sub(age_ms)
    }

    fn age_ms(&self, branch: &str) -> Option<i64> {
        self.rule(branch, "max-snapshot-age-ms")
    }

    fn kept(&self, branch: &str) -> usize {
        let given = self.rule(branch, KEPT_RULE).and_then(|it| usize::try_from(it).ok());
        given.unwrap_or(if self.min_age_ms.is_some() { 1 } else { KEPT }).max(1)
    }

    fn rule(&self, branch: &str, name: &str) -> Option<i64> {
        let of_branch = self.table.refs.get(branch).and_then(|it| it.rest.get(name)?.as_i64());
        of_branch.or_else(|| self.properties.get(&format!("history.expire.{name}"))?.parse().ok())
    }
}
