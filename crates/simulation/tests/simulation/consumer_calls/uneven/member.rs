//! One member, from its start to its stop or its kill.

use crate::consumer_calls::NAME;
use crate::consumer_calls::gate::Gate;
use crate::consumer_calls::member::{below, up_to_ms};
use crate::consumer_calls::uneven::DEAD;
use crate::consumer_calls::uneven::oracle::{MemberId, Oracle};

use headwater_consumer::{
    Assignor, Client, Consumer, ConsumerConfig, ConsumerError, ConsumerHandle, GroupProtocol,
    JobError, Meter, OffsetReset, Record, WorkOptions,
};
use headwater_producer::{Producer, ProducerConfig};
use tokio::time::{Duration, Instant, sleep, timeout};

const SHUTDOWN_TIME: Duration = Duration::from_secs(20);

#[derive(Clone)]
struct Member {
    id: MemberId,
    oracle: Oracle,
    meter: Meter,
}

pub async fn run(name: &'static str, bootstrap: &str, oracle: &Oracle) {
    sleep(up_to_ms(3_000)).await;
    let concurrency = if below(4) == 0 { None } else { Some(1 + below(8) as usize) };
    let Some((id, is_classic)) = oracle.join(name, concurrency) else { return };
    let gate = Gate::default();
    let consumer = start(bootstrap, is_classic, &gate, id, oracle);
    let member = Member { id, oracle: oracle.clone(), meter: consumer.meter() };
    let (handle, is_killed) = (consumer.handle(), below(4) == 0);
    let life = async {
        member.live(&handle, &gate).await;
        if is_killed {
            oracle.disturb(id, "kill");
            gate.close();
        }
    };
    let (stop, mut stopped) = tokio::sync::watch::channel(false);
    let stopping = async move { drop(stopped.wait_for(|it| *it).await) };
    let task = match concurrency {
        Some(concurrency) => {
            let producer = Producer::new(ProducerConfig::new(bootstrap)).unwrap();
            let options = WorkOptions::new(concurrency)
                .retry_delay(up_to_ms(2_000), Duration::from_secs(4))
                .dead_letter_topic(producer, DEAD)
                .shutdown_timeout(SHUTDOWN_TIME);
            let member = member.clone();
            let handler = move |record| member.clone().handle(record);
            tokio::spawn(consumer.work(options, handler, stopping))
        }
        None => tokio::spawn(member.clone().poll(consumer, stopping)),
    };
    life.await;
    if is_killed {
        task.abort();
    } else {
        oracle.stop(id);
        stop.send_replace(true);
    }
    if let Ok(Err(error @ ConsumerError::HandlerFailed { .. })) = task.await {
        oracle.fail("dead letters", &format!("{name} stopped: {error}"));
    }
    oracle.leave(id);
}

fn start(
    bootstrap: &str,
    is_classic: bool,
    gate: &Gate,
    id: MemberId,
    oracle: &Oracle,
) -> Consumer {
    let mut config = ConsumerConfig::new(bootstrap)
        .unwrap()
        .group(NAME)
        .poll_interval_max(Duration::from_secs(30))
        .poll_records_max(1 + below(40) as usize)
        .offset_reset(OffsetReset::Earliest)
        .auto_commit(Some(up_to_ms(5_000)));
    // Under KIP-848 the member must learn its session timeout from the broker.
    if is_classic {
        config = config
            .group_protocol(GroupProtocol::Classic)
            .session_timeout(Duration::from_secs(6))
            .heartbeat_interval(Duration::from_millis(500));
        if below(4) > 0 {
            config.settings.group.as_mut().unwrap().assignors = vec![Assignor::CooperativeSticky];
        }
    }
    let client = Client::with_transport(config.client, Box::new(gate.clone()));
    let mut consumer = Consumer::on(client, config.settings);
    let oracle = oracle.clone();
    consumer.on_rebalance_async(move |_, rebalance| {
        oracle.rebalance(id, &rebalance);
        async {}
    });
    consumer.subscribe_pattern(&format!("{NAME}.*")).unwrap();
    consumer
}

impl Member {
    /// Commits and cuts the network at random times, until the member's time is up.
    async fn live(&self, handle: &ConsumerHandle, gate: &Gate) {
        let end = Instant::now() + up_to_ms(40_000);
        while Instant::now() < end && !self.oracle.is_closed() {
            sleep(up_to_ms(1_000)).await;
            match below(60) {
                0 => {
                    self.oracle.disturb(self.id, "cut");
                    gate.close();
                    sleep(up_to_ms(20_000)).await;
                    gate.open();
                }
                1..20 => {
                    let finished = self.oracle.finished_by(self.id);
                    if timeout(Duration::from_secs(1), handle.commit()).await == Ok(Ok(())) {
                        self.oracle.commit(&finished);
                    }
                }
                _ => {}
            }
        }
    }

    async fn handle(self, record: Record) -> Result<(), JobError> {
        if record.topic() == DEAD {
            return Err(JobError::reject("a dead letter"));
        }
        let attempt = self.oracle.start(self.id, record.partition(), record.offset());
        match (record.value_as::<&str>()?.trim(), attempt.number) {
            ("hang", 1) => {
                sleep(Duration::from_secs(3)).await;
                let age = self.meter.metrics().get("records-unfinished-age-ms-max");
                if age < Some(3_000.0) {
                    self.oracle.fail("stall", &format!("{record:?} hangs, at the age {age:?}"));
                }
                std::future::pending().await
            }
            ("slow", _) => sleep(up_to_ms(8_000)).await,
            ("flaky", 1..4) => return Err(JobError::retry("unavailable")),
            ("reject", _) => {
                attempt.finish();
                return Err(JobError::reject("invalid"));
            }
            _ => sleep(up_to_ms(100)).await,
        }
        attempt.finish();
        Ok(())
    }

    /// A poll loop. It writes no dead letters, so it accepts every record.
    async fn poll(
        self,
        mut consumer: Consumer,
        stopping: impl Future<Output = ()>,
    ) -> Result<(), ConsumerError> {
        let mut stopping = std::pin::pin!(stopping);
        loop {
            let record = tokio::select! {
                biased;
                () = &mut stopping => break,
                record = consumer.poll_one() => record,
            };
            if let Some(record) = record.ok().filter(|it| it.topic() == NAME) {
                self.oracle.start(self.id, record.partition(), record.offset()).finish();
                sleep(up_to_ms(200)).await;
            }
        }
        consumer.commit().in_background();
        consumer.shutdown(SHUTDOWN_TIME).await
    }
}
