//! The share consumer with crashing jobs, broken connections, busy applications and hung brokers.

use super::{configure, count, member, queue, read};
use headwater_broker::testing::TestBroker;
use headwater_client_tests::Cluster;
use headwater_consumer::{
    Acknowledgement, ConsumerError, JobError, ShareConfig, ShareConsumer, ShareRecord,
};
use headwater_harness::wait::PATIENCE;
use headwater_harness::wait::soon;
use headwater_harness::wait::until;
use headwater_producer::{Producer, ProducerConfig, Record};
use std::collections::BTreeSet;
use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use tokio::sync::{Notify, Semaphore, watch};

pub async fn all(cluster: &mut Cluster) {
    a_crashing_job_takes_no_other_with_it(cluster).await;
    a_prefetch_saves_fetches(cluster).await;
    a_busy_poll_loop_lets_acknowledgements_through(cluster).await;
    a_poll_timeout_is_counted(cluster).await;
    a_shutdown_accepts_only_acknowledged_records(cluster).await;
    a_stalled_handler_is_visible(cluster).await;
    a_failing_partition_stops_no_other(cluster, false).await;
    a_failing_partition_stops_no_other(cluster, true).await;
    a_broken_connection_starts_no_second_copy(cluster).await;
}

async fn a_stalled_handler_is_visible(cluster: &Cluster) {
    queue(cluster, "stalled", &["a"]).await;
    let mut consumer = ShareConsumer::from_properties([
        ("bootstrap.servers", &*cluster.bootstrap()),
        ("group.id", "stalled"),
        ("max.poll.interval.ms", "200"),
    ])
    .unwrap();
    consumer.subscribe(["stalled"]);
    let meter = consumer.meter();
    tokio::select! {
        ended = consumer.work(2, |_| pending(), pending()) => panic!("{ended:?}"),
        () = until(async || count(&meter, "handler-stalled-total") >= 1.0) => {}
    }
    assert!(count(&meter, "records-unfinished-age-ms-max") >= 200.0);
}

/// If the other partition `is_late`, it is assigned after the failed records have taken all slots.
async fn a_failing_partition_stops_no_other(cluster: &Cluster, is_late: bool) {
    let [failing, working] = ["failing", "working"].map(|it| format!("{it}-{is_late}"));
    let config = queue(cluster, &failing, &["fail"; 40]).await;
    if !is_late {
        cluster.create_topic(&working, 1).await;
    }
    let config = config.poll_records_max(8).retry_delay(PATIENCE, PATIENCE);
    let mut consumer = member(&config, &failing);
    consumer.subscribe([&failing, &working]);
    let (meter, finished) = (consumer.meter(), Arc::new(AtomicUsize::new(0)));
    let counted = Arc::clone(&finished);
    let handler = move |record: ShareRecord| {
        let works = record.topic().starts_with("working");
        counted.fetch_add(usize::from(works), Ordering::Relaxed);
        async move { if works { Ok(()) } else { Err(JobError::retry("unavailable")) } }
    };
    let producer = Producer::new(ProducerConfig::new(cluster.bootstrap())).unwrap();
    let scenario = async {
        let failures = if is_late { 10.0 } else { 4.0 };
        until(async || count(&meter, "records-consumed-total") >= failures).await;
        if is_late {
            cluster.create_topic(&working, 1).await;
        }
        for _ in 0..20 {
            producer.send(Record::to(&working).value("a")).await.unwrap().await.unwrap();
        }
        until(async || finished.load(Ordering::Relaxed) == 20).await;
    };
    soon(consumer.work(2, handler, scenario)).await.unwrap();
}

/// Runs a program on one thread. Its tasks and connections end with it, as in a crash.
async fn process(program: impl Future<Output = ()> + Send + 'static) {
    let run = || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(soon(program));
    };
    tokio::task::spawn_blocking(run).await.unwrap();
}

async fn a_crashing_job_takes_no_other_with_it(cluster: &Cluster) {
    let config = one_batch(cluster, "crash", 4).await;
    let done = watch::Sender::new(BTreeSet::new());
    while done.borrow().len() < 3 {
        let (config, done, mut progress) = (config.clone(), done.clone(), done.subscribe());
        let crash = Arc::new(Notify::new());
        let (crashed, running) = (Arc::clone(&crash), Arc::new(AtomicUsize::new(0)));
        let (overlap, mut overlapped) = watch::channel(false);
        let handler = move |job: ShareRecord| {
            let (crash, done, running) = (Arc::clone(&crash), done.clone(), Arc::clone(&running));
            let is_late = job.delivery_count() >= 3;
            if running.fetch_add(1, Ordering::SeqCst) > 0 && is_late {
                overlap.send_replace(true);
            }
            async move {
                if job.offset() == 1 {
                    crash.notify_one();
                }
                // The good jobs are still running at the first two crashes.
                if job.offset() == 1 || !is_late {
                    pending::<()>().await;
                }
                tokio::task::yield_now().await;
                running.fetch_sub(1, Ordering::SeqCst);
                done.send_if_modified(|done| done.insert(job.offset()));
                Ok(())
            }
        };
        process(async move {
            tokio::select! {
                biased;
                _ = overlapped.changed() => panic!("a late delivery did not run alone"),
                () = crashed.notified() => {}
                _ = progress.wait_for(|done| done.len() == 3) => {}
                ended = member(&config, "crash").work(4, handler, pending()) => panic!("{ended:?}"),
            }
        })
        .await;
    }
}

async fn a_broken_connection_starts_no_second_copy(cluster: &mut Cluster) {
    let consumer = member(&queue(cluster, "cut", &["a"]).await, "cut");
    let meter = consumer.meter();
    let gate = Arc::new(Semaphore::new(0));
    let waiting = Arc::clone(&gate);
    let handler = move |_: ShareRecord| {
        let gate = Arc::clone(&waiting);
        async move { gate.acquire().await.map(drop).map_err(JobError::retry) }
    };
    let started = || count(&meter, "records-consumed-total");
    let scenario = async {
        until(async || started() >= 1.0).await;
        match cluster {
            Cluster::Headwater(broker) => broker.cut_connections(),
            _ => cluster.kill_and_restart().await,
        }
        until(async || started() + count(&meter, "records-deduplicated-total") >= 2.0).await;
        gate.add_permits(1);
    };
    soon(consumer.work(4, handler, scenario)).await.unwrap();
    assert_eq!(started(), 1.0);
    assert!(count(&meter, "locks-lost-total") >= 1.0);
    assert_eq!(count(&meter, "records-released-total"), 0.0, "the second delivery was accepted");
}

/// Queues jobs of 100 bytes in one batch.
async fn one_batch(cluster: &Cluster, name: &str, jobs: usize) -> ShareConfig {
    let config = queue(cluster, name, &[]).await;
    let properties = [
        ("bootstrap.servers", &*cluster.bootstrap()),
        ("linger.ms", "60000"),
        ("batch.size", "100000"),
    ];
    let producer = Producer::from_properties(properties).unwrap();
    for _ in 0..jobs {
        drop(producer.send(Record::to(name).value(&[0_u8; 100][..])).await.unwrap());
    }
    soon(producer.flush()).await;
    config
}

async fn a_prefetch_saves_fetches(cluster: &Cluster) {
    let consumer = member(&one_batch(cluster, "prefetch", 200).await.prefetch(100), "prefetch");
    let meter = consumer.meter();
    let all_started = until(async || count(&meter, "records-consumed-total") >= 200.0);
    soon(consumer.work(1, async |_| Ok(()), all_started)).await.unwrap();
    let metrics = meter.metrics();
    let of_brokers = metrics.iter().filter(|metric| metric.name == "broker-incoming-byte-total");
    let bytes: f64 = of_brokers.map(|metric| metric.value).sum();
    // A fetch for each job would download 4 MB.
    assert!((20_000.0..400_000.0).contains(&bytes), "{bytes}");
}

async fn a_busy_poll_loop_lets_acknowledgements_through(cluster: &Cluster) {
    let config = one_batch(cluster, "busy", 200).await.poll_records_max(1);
    configure(cluster, "busy", "share.record.lock.duration.ms", "60000").await;
    process(async move {
        let mut consumer = member(&config, "busy");
        let meter = consumer.meter();
        for handled in 0..=200 {
            assert!(handled < 200, "nothing was acknowledged during the backlog");
            consumer.poll().await.unwrap();
            if count(&meter, "acknowledgements-send-total") > 0.0 {
                return;
            }
            // Each job computes longer than the one before, which gives a slow broker 40 s in all.
            let began = Instant::now();
            while began.elapsed() < Duration::from_millis(2 * handled) {
                std::thread::yield_now();
            }
        }
    })
    .await;
}

async fn a_poll_timeout_is_counted(cluster: &Cluster) {
    queue(cluster, "stuck", &["a"]).await;
    let mut consumer = ShareConsumer::from_properties([
        ("bootstrap.servers", &*cluster.bootstrap()),
        ("group.id", "stuck"),
        ("max.poll.interval.ms", "100"),
    ])
    .unwrap();
    consumer.subscribe(["stuck"]);
    read(&mut consumer, 1).await;
    until(async || count(&consumer.meter(), "poll-timeout-total") >= 1.0).await;
}

async fn a_shutdown_accepts_only_acknowledged_records(cluster: &Cluster) {
    let config = queue(cluster, "shutdown", &["a", "b"]).await;
    let mut first = member(&config.clone().explicit_acknowledgement(), "shutdown");
    let records = read(&mut first, 2).await;
    first.acknowledge(&records[0], Acknowledgement::Accept);
    soon(first.shutdown(Duration::MAX)).await.unwrap();
    let mut second = member(&config, "shutdown");
    assert_eq!(read(&mut second, 1).await[0].offset(), 1);
    second.shutdown(PATIENCE).await.unwrap();
    let mut third = member(&config, "shutdown");
    assert_eq!(read(&mut third, 1).await[0].offset(), 1, "implicit mode has not accepted it");
    let error = soon(third.shutdown(Duration::ZERO)).await.unwrap_err();
    assert!(matches!(error, ConsumerError::ShutdownTimedOut { .. }), "{error}");
}

#[tokio::test]
async fn a_shutdown_gives_up_on_a_hung_broker() {
    let broker = TestBroker::start_fast();
    let producer = Producer::new(ProducerConfig::new(broker.bootstrap())).unwrap();
    producer.send(Record::to("jobs").value("a")).await.unwrap().await.unwrap();
    let mut consumer = member(&ShareConfig::new(broker.bootstrap(), "workers").unwrap(), "jobs");
    let (records, meter) = (read(&mut consumer, 1).await, consumer.meter());
    broker.pause();
    tokio::time::pause();
    consumer.acknowledge(&records[0], Acknowledgement::Accept);
    let shutdown = consumer.shutdown(Duration::from_secs(2));
    let error = tokio::time::timeout(Duration::from_secs(3), shutdown).await.unwrap().unwrap_err();
    assert!(matches!(error, ConsumerError::ShutdownTimedOut { .. }), "{error}");
    assert_eq!(count(&meter, "acknowledgements-error-total"), 1.0);
}
