//! The generator: one consumer, from its start to its end, with randomly drawn calls.

use crate::consumer_calls::ledger::Ledger;
use crate::consumer_calls::{NAME, PARTITIONS};
use futures_util::StreamExt;
use headwater_consumer::client::environment;
use headwater_consumer::{
    Ack, Assignor, Consumer, ConsumerConfig, ConsumerError, ConsumerHandle, Event, GroupProtocol,
    OffsetReset, Record, StartAt, TopicPartition,
};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// Any call and any failure. Records may be repeated.
    Rough,
    /// Only the calls that promise to repeat nothing.
    Graceful,
}

pub fn below(end: u64) -> u64 {
    environment::seed() % end
}

pub fn up_to_ms(end: u64) -> Duration {
    Duration::from_millis(below(end))
}

/// Panics without printing a message.
pub fn panic_quietly() -> ! {
    std::panic::resume_unwind(Box::new(()))
}

#[derive(Clone)]
pub struct Member {
    name: &'static str,
    pub bootstrap: String,
    pub mode: Mode,
    pub ledger: Ledger,
}

impl Member {
    pub fn new(name: &'static str, bootstrap: &str, mode: Mode, ledger: &Ledger) -> Self {
        let (bootstrap, ledger) = (bootstrap.to_owned(), ledger.clone());
        Self { name, bootstrap, mode, ledger }
    }

    pub async fn run(self, protocol: Option<GroupProtocol>) {
        sleep(up_to_ms(2_000)).await;
        let (member, consumer) = (self.clone(), self.start(protocol));
        let mut task = match below(3) {
            0 => tokio::spawn(member.work(consumer)),
            style => tokio::spawn(member.poll_loop(consumer, style == 1)),
        };
        let limit = if self.misbehaves(4) { up_to_ms(8_000) } else { Duration::MAX };
        match timeout(limit, &mut task).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => assert!(error.into_panic().is::<()>(), "the consumer panicked"),
            Err(_) => {
                self.note("cancel");
                task.abort();
            }
        }
    }

    pub fn note(&self, call: &str) {
        self.ledger.note(self.name, call);
    }

    pub fn misbehaves(&self, one_in: u64) -> bool {
        self.mode == Mode::Rough && below(one_in) == 0
    }

    pub fn handler_time(&self) -> Duration {
        let usual_ms = if below(12) == 0 { 2_000 } else { 60 };
        up_to_ms(if self.misbehaves(100) { 9_000 } else { usual_ms })
    }

    pub fn shutdown_time(&self) -> Duration {
        if self.misbehaves(2) { up_to_ms(2_000) } else { Duration::from_secs(120) }
    }

    pub fn check_stop(&self, outcome: &Result<(), ConsumerError>) {
        self.note(&format!("stopped with {outcome:?}"));
        if outcome.is_err() {
            self.ledger.repeat("a stop failed");
        }
    }

    fn start(&self, common: Option<GroupProtocol>) -> Consumer {
        let drawn = if below(2) == 0 { GroupProtocol::Classic } else { GroupProtocol::Consumer };
        let protocol = common.unwrap_or(drawn);
        let records_max = 1 + below(12) as usize;
        let mut config = ConsumerConfig::new(&self.bootstrap)
            .unwrap()
            .group(NAME)
            .group_protocol(protocol)
            .session_timeout(Duration::from_secs(6))
            .heartbeat_interval(Duration::from_millis(500))
            .poll_interval_max(Duration::from_secs(if self.mode == Mode::Rough { 5 } else { 120 }))
            .poll_records_max(records_max)
            .offset_reset(OffsetReset::Earliest)
            .auto_commit(Some(up_to_ms(if below(3) == 0 { 10_000 } else { 200 })));
        // An interceptor turns off a fast path of the polls, so not all members get one.
        if records_max.is_multiple_of(2) {
            config = config.interceptor(self.ledger.clone());
        }
        let is_cooperative = below(2) == 0;
        if is_cooperative {
            config.settings.group.as_mut().unwrap().assignors = vec![Assignor::CooperativeSticky];
        }
        self.note(&format!("start, {protocol:?}, cooperative: {is_cooperative}"));
        let mut consumer = Consumer::new(config).unwrap();
        if common.is_none() && protocol == GroupProtocol::Classic {
            self.ledger.allow_fencing(consumer.meter());
        }
        if below(2) == 0 {
            let member = self.clone();
            consumer.on_rebalance_async(move |_, rebalance| {
                member.note(&format!("{rebalance:?}"));
                sleep(up_to_ms(300))
            });
        }
        consumer.subscribe([NAME]).unwrap();
        consumer
    }

    async fn poll_loop(self, mut consumer: Consumer, with_acks: bool) {
        let (handle, end) = (consumer.handle(), Instant::now() + up_to_ms(10_000));
        // Without acks, `close` and `unsubscribe` count the polled batch as processed.
        let (mut has_acked, mut is_batch_finished) = (false, true);
        'polls: while Instant::now() < end {
            let polled = timeout(up_to_ms(500), self.poll(&mut consumer, with_acks)).await;
            for record in polled.ok().and_then(Result::ok).unwrap_or_default() {
                self.interfere(&handle);
                if self.misbehaves(30) {
                    self.note(&format!("fail at {}@{}", record.partition(), record.offset()));
                    is_batch_finished = false;
                    break 'polls;
                }
                if with_acks && !self.misbehaves(10) {
                    has_acked = true;
                    self.spawn(consumer.ack_later(&record), record);
                } else {
                    sleep(self.handler_time()).await;
                    self.ledger.finish(record.partition(), record.offset());
                }
            }
            self.interfere(&handle);
            if below(40) == 0 && (!with_acks || self.mode == Mode::Rough) {
                self.note("unsubscribe and subscribe");
                consumer.unsubscribe();
                consumer.subscribe([NAME]).unwrap();
            }
        }
        if !with_acks && is_batch_finished && !self.misbehaves(2) {
            consumer.commit().in_background();
        }
        self.stop(consumer, has_acked || is_batch_finished).await;
    }

    async fn poll(
        &self,
        consumer: &mut Consumer,
        with_acks: bool,
    ) -> Result<Vec<Record>, ConsumerError> {
        Ok(match below(7) {
            0 => vec![consumer.poll_one().await?],
            1 => vec![consumer.records().next().await.unwrap()?],
            2 => consumer.poll_until_revoked().await?.into_iter().flatten().collect(),
            3 => match consumer.poll_event().await? {
                Event::Records(batch) => batch.to_vec(),
                _ => Vec::new(),
            },
            4 if with_acks => {
                let (record, ack) = consumer.records().with_acks().next().await.unwrap()?;
                self.spawn(ack, record);
                Vec::new()
            }
            _ => consumer.poll_batch().await?.to_vec(),
        })
    }

    fn spawn(&self, ack: Ack, record: Record) {
        let (member, partition, offset) = (self.clone(), record.partition(), record.offset());
        tokio::spawn(async move {
            sleep(member.handler_time()).await;
            if member.misbehaves(25) {
                member.note(&format!("drop {ack:?}"));
                panic_quietly();
            }
            member.ledger.finish(partition, offset);
            ack.done();
        });
    }

    /// Sometimes pauses, commits or seeks.
    pub fn interfere(&self, handle: &ConsumerHandle) {
        let partition = TopicPartition::new(NAME, below(PARTITIONS as u64) as i32);
        let Some(position) = handle.position(&partition) else { return };
        let target = match below(30) {
            0 => return handle.commit().in_background(),
            1 => {
                handle.pause(&partition).unwrap();
                let handle = handle.clone();
                return drop(tokio::spawn(async move {
                    sleep(up_to_ms(1_000)).await;
                    handle.resume(&partition)
                }));
            }
            _ if self.mode == Mode::Graceful => return,
            2 | 3 => StartAt::Offset((position - below(4) as i64).max(0)),
            4 => StartAt::Committed,
            5 if handle.lag(&partition) > Some(0) => {
                self.ledger.finish(partition.partition, position);
                StartAt::Offset(position + 1)
            }
            _ => return,
        };
        self.note(&format!("seek {partition} from {position} to {target:?}"));
        handle.seek(&partition, target).unwrap();
    }

    async fn stop(&self, mut consumer: Consumer, may_close: bool) {
        match (self.mode, below(7)) {
            (Mode::Rough, 0) => self.note("drop"),
            (Mode::Rough, 1) => {
                self.note("panic");
                panic_quietly();
            }
            (Mode::Rough, 2) if may_close => {
                self.note("close");
                self.check_stop(&consumer.close().await);
            }
            (Mode::Rough, 3) if may_close => {
                self.note("unsubscribe");
                consumer.unsubscribe();
            }
            _ => {
                self.note("shutdown");
                let (start, limit) = (Instant::now(), self.shutdown_time());
                let patience = if self.misbehaves(4) { up_to_ms(100) } else { Duration::MAX };
                if let Ok(outcome) = timeout(patience, consumer.shutdown(limit)).await {
                    self.check_stop(&outcome);
                }
                // The clock is simulated, and timers round up.
                if start.elapsed() > limit + Duration::from_millis(10) {
                    self.ledger.fail("a shutdown outlasted its timeout");
                }
            }
        }
    }
}
