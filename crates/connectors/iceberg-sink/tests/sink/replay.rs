//! Replays of dead letters, beside a running task.

use super::commits::{TopicId, Truncated};
use super::{Mock, entries, from_json, get, settings, write};
use apache_avro::types::Value as Avro;
use headwater_connector::internal::{DeadLetter, Replay, Replayed};
use headwater_connector::{Error, Record, Sink, SinkContext, SinkPosition, Topics, json};
use headwater_types::SplitMix64;
use std::sync::Arc;
use std::task::Poll;

const ENVELOPE: &str = "tables.record-layout=envelope";
const RECORDS: i64 = 40;

fn original(offset: i64) -> Record {
    let mut record = from_json(offset, &format!(r#"{{"id": {offset}, "f{}": true}}"#, offset % 3));
    record.timestamp = (offset % 4 != 0).then_some(offset * 1_001);
    record
}

fn letters(offsets: impl IntoIterator<Item = i64>) -> Replay {
    let letter = |offset| DeadLetter {
        partition: ("t".into(), 0),
        offset,
        timestamp: original(offset).timestamp,
        is_verified: true,
        record: Ok(original(offset)),
    };
    Replay { letters: offsets.into_iter().map(letter).collect(), ..Replay::default() }
}

impl Mock {
    async fn replay(&self, replay: &Replay) -> Result<Vec<Replayed>, Error> {
        self.replay_in(SinkContext::default(), ENVELOPE, replay).await
    }

    async fn replay_in(
        &self,
        mut context: SinkContext,
        pairs: &str,
        replay: &Replay,
    ) -> Result<Vec<Replayed>, Error> {
        context.reader = "first".to_owned();
        self.sink().start(&settings(self.port, pairs), context).await?.replay(replay).await
    }

    /// The offsets of the table's rows, sorted.
    fn row_offsets(&self) -> Vec<i64> {
        if self.state.lock().tables.is_empty() {
            return Vec::new();
        }
        let offset = |row: &String| row.split_once("offset: ")?.1.split_once(',')?.0.parse().ok();
        let mut offsets = Vec::from_iter(self.rows("db.t").iter().map(|it| offset(it).unwrap()));
        offsets.sort_unstable();
        offsets
    }
}

/// Polls the work so many times. Returns whether it has ended.
async fn advance(mut work: impl Future + Unpin, mut polls: u64) -> bool {
    std::future::poll_fn(|context| {
        if polls == 0 {
            return Poll::Ready(false);
        }
        polls -= 1;
        std::pin::Pin::new(&mut work).poll(context).map(|_| true)
    })
    .await
}

/// The topic's task, and the dead letters of all its runs.
struct World<'a> {
    mock: &'a Mock,
    random: SplitMix64,
    task: Option<(super::Task, i64)>,
    dead: Vec<i64>,
}

impl World<'_> {
    /// A record may be a dead letter in one run, and a row in the next.
    async fn consume(&mut self, count: i64, commits: bool) {
        let (mut task, next) = match self.task.take() {
            Some(running) => running,
            None => {
                let (task, next) = self.mock.open(ENVELOPE).await;
                (task, next.unwrap_or(0))
            }
        };
        let end = RECORDS.min(next + count);
        let (dead, rows): (Vec<_>, Vec<_>) =
            (next..end).partition(|it| *it < RECORDS - 1 && self.random.draw() % 2 == 1);
        self.dead.extend(dead);
        let is_put = task.put(&Vec::from_iter(rows.into_iter().map(original))).await.is_ok();
        if is_put && (!commits || task.flush().await.is_ok()) {
            self.task = Some((task, end));
        }
    }

    async fn step(&mut self) {
        match self.random.draw() % 12 {
            0..4 => self.consume(4, true).await,
            4 => self.consume(4, false).await,
            5 => self.task = None,
            6 => {
                self.task = None;
                self.mock.state.lock().tables.clear();
            }
            7 => {
                for table in self.mock.state.lock().tables.values_mut() {
                    if let Some(first) =
                        table["snapshots"].get(0).map(|it| it["snapshot-id"].clone())
                    {
                        table["refs"]["main"] = json!({"type": "branch", "snapshot-id": first});
                    }
                }
            }
            _ => {
                let outcomes =
                    self.mock.replay(&letters(self.dead.clone())).await.unwrap_or_default();
                let rows = self.mock.row_offsets();
                for (offset, outcome) in self.dead.iter().zip(outcomes) {
                    assert!(
                        matches!(outcome, Replayed::Failed(_)) || rows.contains(offset),
                        "{offset}"
                    );
                }
            }
        }
    }
}

#[tokio::test]
async fn each_record_is_one_row_after_operations_in_any_order() {
    for seed in 0..12 {
        let mock = &Mock::start().await;
        let mut world = World { mock, random: SplitMix64::new(seed), task: None, dead: Vec::new() };
        for _ in 0..10 {
            world.step().await;
            // Another replay pauses at some point, and then continues or is killed.
            let replay = letters(world.dead.clone());
            let mut paused = Box::pin(mock.replay(&replay));
            let has_ended = advance(&mut paused, world.random.draw() % 60).await;
            world.step().await;
            if !has_ended && world.random.draw() % 4 != 1 {
                drop(paused.await);
            }
            let rows = mock.row_offsets();
            assert!(rows.is_sorted_by(|a, b| a < b), "seed {seed}: {rows:?}");
        }
        world.task = None;
        world.consume(RECORDS, true).await;
        mock.replay(&letters(world.dead)).await.unwrap();
        assert_eq!(mock.row_offsets(), Vec::from_iter(0..RECORDS), "seed {seed}");
    }
}

#[tokio::test]
async fn a_replay_that_is_overtaken_at_any_point_repeats_no_row() {
    let replay = letters([3]);
    for polls in 1.. {
        let mock = Mock::start().await;
        write(&mut mock.open(ENVELOPE).await.0, &[original(6)]).await.unwrap();
        let mut slow = Box::pin(mock.replay(&replay));
        if advance(&mut slow, polls).await {
            break;
        }
        let (quick, slow) = (mock.replay(&replay).await, slow.await);
        assert!(quick.is_ok() || slow.is_ok(), "{quick:?}");
        assert_eq!(mock.row_offsets(), [3, 6], "after {polls} polls");
    }
}

#[tokio::test]
async fn a_replay_passes_the_tables_offset_only_over_skipped_records() {
    let mock = Mock::start().await;
    let replay = async |offset, skipped: std::ops::Range<i64>| {
        let mut replay = letters([offset]);
        replay
            .skipped
            .insert(("t".into(), 0), (skipped.start, SinkPosition::new(skipped.end, None)));
        mock.replay(&replay).await.unwrap() == [Replayed::Written]
    };
    assert!(!replay(1, 1..2).await, "record 0 may still become a row");
    assert!(replay(1, 0..2).await);
    let (mut task, next) = mock.open(ENVELOPE).await;
    assert_eq!(next, Some(2));
    assert!(!replay(3, 3..4).await && !replay(3, 2..3).await);
    assert!(replay(3, 2..4).await);
    assert!(write(&mut task, &[original(3)]).await.unwrap_err().is_transient());
    assert_eq!(mock.row_offsets(), [1, 3]);
}

#[tokio::test]
async fn only_a_verified_record_may_share_its_offset_with_a_row() {
    let mock = Mock::start().await;
    let mut earlier = original(1);
    earlier.timestamp = Some(5);
    write(&mut mock.open(ENVELOPE).await.0, &[earlier]).await.unwrap();
    let mut replay = letters([1, 1, 1]);
    replay.letters[0].is_verified = false;
    let outcomes = mock.replay(&replay).await.unwrap();
    assert!(
        matches!(outcomes[..], [Replayed::Failed(_), Replayed::Written, Replayed::Present]),
        "{outcomes:?}"
    );
}

#[tokio::test]
async fn a_damaged_file_is_named_and_nothing_is_written() {
    let mock = Mock::start().await;
    write(&mut mock.open(ENVELOPE).await.0, &[original(1)]).await.unwrap();
    let entry = entries(&mock.table("db.t")).remove(0);
    let Avro::String(location) = get(get(&entry, "data_file"), "file_path") else { panic!() };
    let path = location.strip_prefix("file://").unwrap();
    let whole = std::fs::read(path).unwrap();
    for damaged in [whole[..whole.len() / 2].to_vec(), vec![0; whole.len()]] {
        std::fs::write(path, damaged).unwrap();
        let error = mock.replay(&letters([0, 1])).await.unwrap_err().to_string();
        assert!(error.contains(path), "{error}");
    }
    assert_eq!(entries(&mock.table("db.t")).len(), 1);
}

#[tokio::test]
async fn a_row_is_found_even_if_its_timestamp_does_not_fit_the_column() {
    let (mock, pairs) = (Mock::start().await, format!("{ENVELOPE} tables.exact-values=true"));
    write(&mut mock.open(&pairs).await.0, &[original(9)]).await.unwrap();
    let mut replay = letters(0..3);
    let last_ms = i64::MAX / 1000;
    for (letter, time_ms) in replay.letters.iter_mut().zip([last_ms, last_ms + 1, i64::MAX]) {
        letter.timestamp = Some(time_ms);
        letter.record.as_mut().unwrap().timestamp = Some(time_ms);
    }
    for expected in [Replayed::Written, Replayed::Present] {
        let outcomes = mock.replay_in(SinkContext::default(), &pairs, &replay).await.unwrap();
        assert_eq!(outcomes, vec![expected; 3]);
    }
}

#[tokio::test]
async fn after_a_restore_a_replay_leaves_the_new_logs_records_to_the_task() {
    let logs: [(Arc<dyn Topics>, &[i64]); 2] =
        [(Arc::new(Truncated), &[1, 5]), (Arc::new(TopicId("new")), &[5])];
    for (restored, rows) in logs {
        let (mock, mut context) = (Mock::start().await, SinkContext::default());
        context.topics = Some(Arc::new(TopicId("old")));
        write(&mut mock.open_in(&context, ENVELOPE).await, &[original(5)]).await.unwrap();
        context.topics = Some(restored);
        let mut replay = letters([1, 3, 7]);
        replay.skipped.insert(("t".into(), 0), (0, SinkPosition::new(8, None)));
        let outcomes = mock.replay_in(context, ENVELOPE, &replay).await.unwrap();
        assert!(matches!(outcomes[..], [_, Replayed::Failed(_), Replayed::Failed(_)]));
        assert_eq!(mock.row_offsets(), rows);
        assert_eq!(mock.open(ENVELOPE).await.1, Some(6));
    }
}

#[tokio::test]
async fn a_rollback_past_a_replay_gives_a_warning() {
    // The snapshots are a row, the replay's token, the replayed row and another row.
    for (kept, restarts) in (0..4).flat_map(|it| [(it, false), (it, true)]) {
        let (mock, context) = (Mock::start().await, SinkContext::default());
        let mut task = mock.open_in(&context, ENVELOPE).await;
        write(&mut task, &[original(2)]).await.unwrap();
        mock.replay(&letters([1])).await.unwrap();
        if restarts || kept == 3 {
            write(&mut task, &[original(3)]).await.unwrap();
        }
        for table in mock.state.lock().tables.values_mut() {
            table["refs"]["main"]["snapshot-id"] = table["snapshots"][kept]["snapshot-id"].clone();
        }
        if restarts {
            task = mock.open_in(&context, ENVELOPE).await;
        }
        write(&mut task, &[original(4)]).await.unwrap();
        let warns = context.progress.all().contains_key("warning");
        assert_eq!(warns, !mock.row_offsets().contains(&1), "{kept} {restarts}");
    }
}
