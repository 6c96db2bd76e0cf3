//! Keeps the status topic in line with what runs on this worker.
//!
//! An owner writes its status again when another record has replaced it, unless that record is of a later generation.
//! So the newest owner has the last word.

use super::shared::Shared;
use crate::storage::config::Configs;
use crate::storage::status::{Key, State, Status, Statuses};
use crate::storage::{LogWriter, Record};
use bytes::Bytes;
use headwater_connector::Json;
use headwater_operations::cluster::tables::{Pace, TableFacts};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// The pause after a failed write.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

struct Own {
    status: Status,
    /// The status is not written yet.
    is_due: bool,
    /// No status of this ownership is written yet. The first always goes out, because a new group counts its
    /// generations from the start.
    is_new: bool,
}

/// The records that this worker wants in the topic. It does no I/O.
#[derive(Default)]
struct Board {
    worker_id: String,
    generation: i32,
    /// The leader removes the statuses of all that is gone.
    cleans: bool,
    own: BTreeMap<Key, Own>,
    released: BTreeSet<Key>,
    once: BTreeMap<Key, Option<Bytes>>,
}

impl Board {
    fn set(&mut self, key: Key, state: State, trace: Option<String>) {
        let status =
            Status { generation: self.generation, ..Status::new(state, trace, &self.worker_id) };
        self.released.remove(&key);
        let before = self.own.get(&key);
        if before.is_none_or(|it| (it.status.state, &it.status.trace) != (state, &status.trace)) {
            let is_new = before.is_none_or(|it| it.is_new);
            self.own.insert(key, Own { status, is_due: true, is_new });
        }
    }

    fn release(&mut self, is_released: impl Fn(&Key) -> bool) {
        self.released.extend(self.own.keys().filter(|key| is_released(key)).cloned());
        self.own.retain(|key, _| !is_released(key));
    }

    fn is_abandoned(&self, key: &Key, statuses: &Statuses) -> bool {
        let state = statuses.get(key).map(|it| it.status.state);
        matches!(state, Some(State::Running | State::Paused | State::Restarting))
            && !self.own.contains_key(key)
    }

    /// The caller writes these records before it asks again.
    fn take_due(&mut self, statuses: &Statuses, configs: &Configs) -> Vec<Record> {
        let exists = |key: &Key| match key {
            Key::Connector(name) | Key::Topic(name, _) => configs.connectors.contains_key(name),
            Key::Task(name, task) => {
                configs.connectors.get(name).is_some_and(|it| *task < it.own_tasks())
            }
        };
        let mut due = std::mem::take(&mut self.once);
        due.retain(|key, value| value.is_some() != statuses.has(key));
        for (key, own) in &mut self.own {
            let (value, found) = (own.status.to_bytes(), statuses.get(key));
            let has_successor = found.is_some_and(|it| {
                it.status.worker_id != self.worker_id && it.status.generation > self.generation
            });
            let differs = own.is_due || found.is_none_or(|it| it.last != value);
            if differs && (own.is_new || !has_successor) {
                due.insert(key.clone(), Some(value));
            }
            (own.is_due, own.is_new) = (false, false);
        }
        for key in std::mem::take(&mut self.released) {
            if statuses.get(&key).is_some_and(|it| it.status.worker_id == self.worker_id) {
                let status = Status::new(State::Unassigned, None, &self.worker_id);
                due.insert(key, Some(Status { generation: self.generation, ..status }.to_bytes()));
            }
        }
        due.retain(|key, value| value.is_none() || exists(key));
        if self.cleans {
            due.extend(statuses.keys().filter(|key| !exists(key)).map(|key| (key.clone(), None)));
        }
        due.into_iter().map(|(key, value)| key.record(value)).collect()
    }
}

fn has_news(status: &Status, details: &Json) -> bool {
    let [old, mut new] = [status.details.as_ref(), Some(details)]
        .map(|it| TableFacts::of_task(status.state.name(), it));
    // A backlog changes all the time, so only a change by a quarter counts.
    if let (Pace::Behind(before), Pace::Behind(now)) = (old.pace, new.pace)
        && before.abs_diff(now) < before / 4
    {
        new.pace = old.pace;
    }
    old != new
}

/// Takes statuses without waiting. [`run`] writes them.
pub(super) struct Reports {
    board: Mutex<Board>,
    /// The count of changes to the board, and the count that the topic has.
    changed: watch::Sender<u64>,
    written: watch::Sender<u64>,
}

impl Reports {
    pub fn new(worker_id: &str) -> Self {
        let board = Mutex::new(Board { worker_id: worker_id.to_owned(), ..Board::default() });
        Self { board, changed: watch::Sender::new(0), written: watch::Sender::new(0) }
    }

    fn change(&self, change: impl FnOnce(&mut Board)) {
        change(&mut self.board.lock());
        self.changed.send_modify(|count| *count += 1);
    }

    pub fn set_generation(&self, generation: i32) {
        self.change(|board| board.generation = generation);
    }

    pub fn set_cleans(&self, cleans: bool) {
        self.change(|board| board.cleans = cleans);
    }

    /// This worker owns the key from now on.
    pub fn set(&self, key: Key, state: State, trace: Option<String>) {
        self.change(|board| board.set(key, state, trace));
    }

    /// Whether another process had this task, and has not reported its end.
    pub fn is_abandoned(&self, key: &Key, statuses: &Statuses) -> bool {
        self.board.lock().is_abandoned(key, statuses)
    }

    pub fn set_details(&self, key: &Key, details: Json) {
        self.replace_details(key, Some(details));
    }

    pub fn replace_details(&self, key: &Key, details: Option<Json>) {
        let is_news = self.board.lock().own.get(key).is_some_and(|it| it.status.details != details);
        if is_news {
            self.change(|board| {
                if let Some(own) = board.own.get_mut(key) {
                    own.status.details = details;
                }
            });
        }
    }

    /// Sets the details of a table's task only if health would judge them differently. So an idle table writes nothing.
    pub fn set_table_details(&self, key: &Key, details: Json) {
        if self.board.lock().own.get(key).is_some_and(|it| has_news(&it.status, &details)) {
            self.set_details(key, details);
        }
    }

    /// These keys become `UNASSIGNED`, unless they have a new owner.
    pub fn release(&self, is_released: impl Fn(&Key) -> bool) {
        self.change(|board| board.release(is_released));
    }

    /// Adds a key that is missing, or removes one.
    pub fn once(&self, key: Key, value: Option<Bytes>) {
        self.change(|board| drop(board.once.insert(key, value)));
    }

    /// Waits until the topic has all that was due at the call.
    pub async fn flush(&self) {
        self.change(|_| {});
        let count = *self.changed.borrow();
        let mut written = self.written.subscribe();
        drop(written.wait_for(|it| *it >= count).await);
    }
}

pub(super) async fn run(shared: Arc<Shared>, mut writer: LogWriter<Statuses>) {
    let Shared { reports, statuses, configs, worker_id, node_registry, .. } = &*shared;
    let mut announcement =
        statuses.read(|it| it.registry_record(worker_id, node_registry.as_ref()));
    let (mut board, mut topic, mut stored) =
        (reports.changed.subscribe(), statuses.changes(), configs.changes());
    loop {
        let count = *board.borrow_and_update();
        shared.update_node_registries();
        let mut records =
            statuses.read(|it| configs.read(|configs| reports.board.lock().take_due(it, configs)));
        records.extend(announcement.take());
        while !records.is_empty()
            && let Err(error) = writer.write(records.clone()).await
        {
            tracing::warn!(%error, "the worker cannot write to its status topic");
            tokio::time::sleep(RETRY_PAUSE).await;
            if error.is_too_large() {
                break;
            }
        }
        reports.written.send_replace(count);
        tokio::select! {
            _ = board.changed() => {}
            _ = topic.changed() => {}
            _ = stored.changed() => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::apply_all;
    use crate::storage::config::{connector_record, task_records};
    use headwater_connector::Properties;

    struct Topics(Statuses, Configs);

    impl Topics {
        fn new() -> Self {
            let mut configs = Configs::default();
            apply_all(&mut configs, 0, &[connector_record("a", Some(&Properties::new()), None)]);
            apply_all(&mut configs, 1, &task_records("a", &Properties::new(), 1, true));
            Self(Statuses::default(), configs)
        }

        fn write(&mut self, board: &mut Board) -> usize {
            let records = board.take_due(&self.0, &self.1);
            apply_all(&mut self.0, 0, &records);
            records.len()
        }

        fn shown(&self) -> (State, &str) {
            let status = &self.0.get(&key()).unwrap().status;
            (status.state, &status.worker_id)
        }
    }

    fn key() -> Key {
        Key::Task("a".into(), 0)
    }

    fn owner(worker_id: &str, generation: i32) -> Board {
        let mut board = Board { worker_id: worker_id.into(), generation, ..Board::default() };
        board.set(key(), State::Running, None);
        board
    }

    #[test]
    fn an_old_owner_is_silent_once_it_has_seen_the_new_one() {
        let (mut topics, mut old, mut new) = (Topics::new(), owner("old", 1), owner("new", 2));
        assert_eq!((topics.write(&mut old), topics.write(&mut new)), (1, 1));
        old.set(key(), State::Failed, Some("fenced".into()));
        assert_eq!(topics.write(&mut old), 0);
        old.release(|_| true);
        assert_eq!((topics.write(&mut old), topics.write(&mut new)), (0, 0));
        new.release(|_| true);
        topics.write(&mut new);
        assert_eq!(topics.shown(), (State::Unassigned, "new"));
    }

    #[test]
    fn a_table_reports_only_what_health_needs() {
        use headwater_connector::json;
        let details = Some(json!({"records": 1, "lag": 900, "backlog_ms": 100_000}));
        let status = Status { details, ..Status::new(State::Running, None, "w") };
        let is_news = |details| has_news(&status, &details);
        assert!(!is_news(json!({"records": 2, "lag": 800, "backlog_ms": 90_000})));
        assert!(is_news(json!({"lag": 500, "backlog_ms": 50_000})));
        assert!(is_news(json!({"lag": 900, "backlog_ms": 100_000, "damaged_files": 1})));
        assert!(is_news(json!({"lag": 900})));
    }

    #[test]
    fn the_new_owner_replaces_a_late_record() {
        let (mut topics, mut old, mut new) = (Topics::new(), owner("old", 1), owner("new", 2));
        topics.write(&mut new);
        topics.write(&mut old);
        assert_eq!((topics.write(&mut new), topics.write(&mut old)), (1, 0));
        assert_eq!(topics.shown(), (State::Running, "new"));
    }

    #[test]
    fn a_new_group_replaces_the_records_of_an_older_one() {
        let mut topics = Topics::new();
        topics.write(&mut owner("java", 50));
        topics.write(&mut owner("ours", 1));
        assert_eq!(topics.shown(), (State::Running, "ours"));
    }

    #[test]
    fn the_leader_removes_the_statuses_of_a_deleted_connector() {
        let (mut topics, mut board) = (Topics::new(), owner("one", 1));
        board.once.insert(Key::Topic("a".into(), "t".into()), Some("{}".into()));
        assert_eq!(topics.write(&mut board), 2);
        apply_all(&mut topics.1, 9, &[connector_record("a", None, None)]);
        board.cleans = true;
        assert_eq!((topics.write(&mut board), topics.write(&mut board)), (2, 0));
        assert_eq!(topics.0.keys().count(), 0);
    }

    #[test]
    fn a_task_is_abandoned_until_its_owner_reports_its_end() {
        let (mut topics, mut one, two) = (Topics::new(), Board::default(), Board::default());
        let key = key();
        assert!(!two.is_abandoned(&key, &topics.0));
        one.set(key.clone(), State::Running, None);
        topics.write(&mut one);
        assert!(two.is_abandoned(&key, &topics.0) && !one.is_abandoned(&key, &topics.0));
        one.release(|_| true);
        topics.write(&mut one);
        assert!(!two.is_abandoned(&key, &topics.0));
    }
}
