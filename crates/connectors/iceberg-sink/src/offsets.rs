//! The offsets that a table holds for one consumer group.
//!
//! Each snapshot of ours has all offsets in its summary, so they follow a rollback. A property of the table repeats the
//! last ones with the worker's checkpoints, so they outlive the expiry of our snapshots.

use crate::metadata::{Metadata, Snapshot};
use headwater_connector::{SinkPosition, TopicPartition};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

const VERSION: u32 = 1;

/// A replay stores its token as an offset of this topic. Kafka allows no such name.
pub(crate) const TOKEN_TOPIC: &str = "#replay";
pub(crate) const KEY_PREFIX: &str = "headwater.offsets.";

/// The branch that a connector writes, and the name of its offsets there.
#[derive(Clone)]
pub(crate) struct Scope {
    pub branch: String,
    pub key: String,
}

impl Scope {
    pub fn new(reader: &str, branch: &str) -> Self {
        Self { branch: branch.to_owned(), key: format!("{KEY_PREFIX}{reader}.{branch}") }
    }

    fn damaged(&self) -> String {
        format!("{} is damaged, or from a later release", self.key)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub(crate) struct Position {
    /// An offset that a person has set has none.
    pub topic_id: Option<String>,
    /// The offset at which the sink began.
    pub first: i64,
    pub next: i64,
    pub checkpoint: Option<String>,
}

impl Position {
    /// Whether a person has set it.
    pub fn is_reset(&self) -> bool {
        self.topic_id.is_none() && self.checkpoint.is_none()
    }

    pub fn for_worker(&self) -> SinkPosition {
        let mut position = SinkPosition::new(self.next, self.checkpoint.clone());
        position.topic_id.clone_from(&self.topic_id);
        position
    }
}

/// The table's property.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub(crate) struct Offsets {
    version: u32,
    /// The sequence numbers of our first and our last snapshot.
    first_sequence: i64,
    last_sequence: i64,
    last_snapshot_id: Option<i64>,
    /// The branch no longer has our last snapshot.
    #[serde(skip)]
    pub is_rolled_back: bool,
    /// No summary tells which offsets the branch has, so there are no positions.
    #[serde(skip)]
    pub is_unknown: bool,
    topics: BTreeMap<String, BTreeMap<i32, Position>>,
}

/// The form in a summary: for each topic and partition, the place of the topic's id in a list, and the next offset.
#[derive(Default, Deserialize, Serialize)]
struct Short {
    version: u32,
    ids: Vec<Option<String>>,
    next: BTreeMap<String, BTreeMap<i32, (usize, i64)>>,
}

impl Short {
    fn decode(text: &str) -> Option<Self> {
        serde_json::from_str(text).ok().filter(|it: &Self| it.version == VERSION)
    }
}

impl Offsets {
    /// The offsets of the rows that the branch has now.
    pub fn of(table: &Metadata, scope: &Scope) -> Result<Self, String> {
        let mut stored = Self::stored(table, scope)?;
        let mut oldest = None;
        for snapshot in table.ancestors(&scope.branch) {
            if let Some(text) = snapshot.summary.get(&scope.key) {
                stored.go_back_to(Short::decode(&text).ok_or_else(|| scope.damaged())?);
                stored.is_rolled_back = snapshot.sequence_number < stored.last_sequence;
                return Ok(stored);
            }
            oldest = Some(snapshot);
        }
        match oldest {
            // Our snapshots have expired.
            Some(oldest) if stored.may_precede(oldest) => {}
            Some(oldest) if stored.first_sequence < oldest.sequence_number => {
                return Err("it was rolled back to a snapshot whose offsets have expired; stop the connector and set its offsets".into());
            }
            _ => {
                stored.go_back_to(Short::default());
                stored.is_rolled_back = stored.last_snapshot_id.is_some();
            }
        }
        Ok(stored)
    }

    /// The offsets of each reader that has written the branch, by their key.
    pub fn of_all_readers(table: &Metadata, branch: &str) -> BTreeMap<String, Self> {
        let keys = table.properties.keys();
        let readers = keys.filter_map(|it| it.strip_prefix(KEY_PREFIX)?.split_once('.'));
        let scopes = readers.filter(|it| it.1 == branch).map(|it| Scope::new(it.0, branch));
        let of = |it: &Scope| Self::of(table, it).unwrap_or_else(|_| Self::recover(table, it));
        scopes.map(|it| (it.key.clone(), of(&it))).collect()
    }

    /// The offsets in the last summary. Their checkpoints are empty, so they prove nothing about a log.
    fn recover(table: &Metadata, scope: &Scope) -> Self {
        let mut offsets = Self { is_unknown: true, ..Self::default() };
        for snapshot in table.ancestors(&scope.branch) {
            if let Some(text) = snapshot.summary.get(&scope.key) {
                let short = Short::decode(&text);
                offsets.is_unknown = short.is_none();
                offsets.go_back_to(short.unwrap_or_default());
                // A position without any checkpoint would end the notes of a cluster that lacks it.
                for it in offsets.topics.values_mut().flat_map(BTreeMap::values_mut) {
                    it.checkpoint = Some(String::new());
                }
                return Self { last_sequence: snapshot.sequence_number, ..offsets };
            }
            // The last snapshot that has expired may have had them.
            offsets.last_sequence = snapshot.sequence_number.saturating_sub(1);
        }
        offsets
    }

    /// The offsets of the reader that has last written the branch, among those that are known.
    pub fn latest(table: &Metadata, branch: &str) -> Self {
        let readers = Self::of_all_readers(table, branch).into_values();
        readers.filter(|it| !it.is_unknown).max_by_key(|it| it.last_sequence).unwrap_or_default()
    }

    /// The offsets of our last commit, even if it was rolled back.
    pub fn stored(table: &Metadata, scope: &Scope) -> Result<Self, String> {
        let Some(text) = table.properties.get(&scope.key) else { return Ok(Self::default()) };
        let stored = serde_json::from_str(text).ok().filter(|it: &Self| it.version == VERSION);
        stored.ok_or_else(|| scope.damaged())
    }

    /// Whether a rollback since our last commit has undone a replay. Each commit of a replay changes the token.
    pub fn has_lost_replay(table: &Metadata, scope: &Scope) -> bool {
        let token = |it: Result<Self, _>| Some(it.ok()?.get(&(TOKEN_TOPIC.into(), 0))?.next);
        table.properties.get(&scope.key).is_some_and(|it| it.contains(TOKEN_TOPIC))
            && token(Self::stored(table, scope)) != token(Self::of(table, scope))
    }

    /// Each partition with its position.
    pub fn positions(&self) -> impl Iterator<Item = (i32, &Position)> {
        let topics = self.topics.iter().filter(|it| it.0 != TOKEN_TOPIC);
        topics.flat_map(|it| it.1).map(|(partition, it)| (*partition, it))
    }

    pub fn into_positions(self) -> BTreeMap<TopicPartition, Position> {
        let mut all = BTreeMap::new();
        for (topic, partitions) in self.topics.into_iter().filter(|it| it.0 != TOKEN_TOPIC) {
            all.extend(
                partitions.into_iter().map(|(index, it)| ((topic.as_str().into(), index), it)),
            );
        }
        all
    }

    /// Whether these offsets were committed after the others.
    pub fn is_later_than(&self, other: &Self) -> bool {
        self.last_sequence > other.last_sequence
    }

    /// The sequence number of our first snapshot, if we have written the table.
    pub fn first_sequence(table: &Metadata, scope: &Scope) -> Option<i64> {
        let stored: Self = serde_json::from_str(table.properties.get(&scope.key)?).ok()?;
        Some(stored.first_sequence)
    }

    /// Whether our last snapshot may be an ancestor of this one. Only the next sequence number allows a proof.
    fn may_precede(&self, snapshot: &Snapshot) -> bool {
        let is_next = snapshot.sequence_number == self.last_sequence.saturating_add(1);
        let has_other_parent =
            snapshot.parent_snapshot_id.zip(self.last_snapshot_id).is_some_and(|it| it.0 != it.1);
        self.last_sequence < snapshot.sequence_number && !(is_next && has_other_parent)
    }

    /// A partition that the snapshot lacks goes back to its first offset.
    fn go_back_to(&mut self, short: Short) {
        let mut later = std::mem::take(&mut self.topics);
        for (topic, partitions) in short.next {
            for (partition, (id, next)) in partitions {
                let topic_id = short.ids.get(id).cloned().flatten();
                let known = later.get_mut(&topic).and_then(|it| it.remove(&partition));
                let position = match known {
                    Some(it) if it.topic_id == topic_id && it.next == next => it,
                    _ => {
                        let first = known.map_or(next, |it| it.first.min(next));
                        Position { topic_id, first, next, checkpoint: None }
                    }
                };
                self.topics.entry(topic.clone()).or_default().insert(partition, position);
            }
        }
        for (topic, partitions) in later {
            for (partition, it) in partitions {
                let position = Position { next: it.first, checkpoint: None, ..it };
                self.topics.entry(topic.clone()).or_default().insert(partition, position);
            }
        }
    }

    pub fn get(&self, (topic, partition): &TopicPartition) -> Option<&Position> {
        self.topics.get(&**topic)?.get(partition)
    }

    pub fn set(&mut self, (topic, partition): &TopicPartition, position: Option<Position>) {
        let partitions = self.topics.entry(topic.to_string()).or_default();
        match position {
            Some(position) => partitions.insert(*partition, position),
            None => partitions.remove(partition),
        };
    }

    /// The property and the entry in the summary, for this new snapshot.
    pub fn encode(mut self, snapshot: &Snapshot) -> (String, String) {
        (self.version, self.last_sequence) = (VERSION, snapshot.sequence_number);
        self.last_snapshot_id = Some(snapshot.snapshot_id);
        if self.first_sequence == 0 {
            self.first_sequence = snapshot.sequence_number;
        }
        let mut short = Short { version: VERSION, ..Short::default() };
        for (topic, partitions) in &self.topics {
            let next = short.next.entry(topic.clone()).or_default();
            for (partition, it) in partitions {
                if short.ids.last() != Some(&it.topic_id) {
                    short.ids.push(it.topic_id.clone());
                }
                next.insert(*partition, (short.ids.len() - 1, it.next));
            }
        }
        (serde_json::json!(self).to_string(), serde_json::json!(short).to_string())
    }
}
