//! Tests that a caller waiting for buffer space or acknowledgements is not starved by other callers.

use headwater_broker::testing::TestBroker;
use headwater_producer::{
    ProduceError, Producer, ProducerConfig, ProducerInterceptor, Record, TrySendError, Written,
};
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Condvar, Mutex};
use std::task::Poll;
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(60);

/// Polls a future once, and asserts that it is pending.
async fn begin<F: Future>(mut future: Pin<&mut F>) {
    let is_ready = poll_fn(|cx| Poll::Ready(future.as_mut().poll(cx).is_ready())).await;
    assert!(!is_ready, "it does not wait");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn small_records_do_not_starve_a_large_one_of_buffer_space() {
    let broker = TestBroker::start();
    let config = ProducerConfig {
        buffer_bytes: 1_000_000,
        linger: Duration::ZERO,
        block_max: PATIENCE,
        ..ProducerConfig::new(broker.bootstrap())
    };
    let producer = Producer::new(config).unwrap();
    producer.partitions("t").await.unwrap();
    let is_over = Arc::new(AtomicBool::new(false));
    let mut others = tokio::task::JoinSet::new();
    for _ in 0..200 {
        let (producer, is_over) = (producer.clone(), Arc::clone(&is_over));
        others.spawn(async move {
            while !is_over.load(Ordering::Relaxed) {
                // Send more than the buffer holds, so that some sender is always waiting.
                for _ in 0..100 {
                    drop(producer.send(Record::to("t").value(&[0; 100])).await.unwrap());
                }
            }
        });
    }
    while producer.buffered_bytes() < 900_000 {
        tokio::task::yield_now().await;
    }
    let large = producer.send(Record::to("t").value(&vec![0; 900_000])).await;
    is_over.store(true, Ordering::Relaxed);
    others.join_all().await;
    assert!(large.unwrap().await.is_ok());
}

#[tokio::test]
async fn a_cancelled_wait_for_buffer_space_wakes_the_next_sender() {
    let broker = TestBroker::start();
    let config = ProducerConfig { buffer_bytes: 10_000, ..ProducerConfig::new(broker.bootstrap()) };
    let producer = Producer::new(config).unwrap();
    producer.partitions("t").await.unwrap();
    broker.pause();
    drop(producer.send(Record::to("t").value(&[0; 8_000])).await.unwrap());

    let mut large = Box::pin(producer.send(Record::to("t").value(&[1; 8_000])));
    begin(large.as_mut()).await;
    let mut behind = pin!(producer.send(Record::to("t").value(&[2; 100])));
    begin(behind.as_mut()).await;
    assert_eq!(
        producer.try_send(Record::to("t")).unwrap_err(),
        TrySendError::NotNow,
        "nobody passes those who wait"
    );
    broker.resume();
    while producer.buffered_bytes() > 0 {
        tokio::task::yield_now().await;
    }
    // Cancel the large send after it was woken but before it runs. The send queued behind it must still proceed.
    drop(large);
    let behind = tokio::time::timeout(PATIENCE / 2, behind).await.unwrap().unwrap();
    assert_eq!(behind.await.unwrap().offset.unwrap().0, 1);
}

/// An interceptor that blocks in each callback except the first, until the next callback starts or the test releases
/// it.
struct BlockingInterceptor {
    told: AtomicUsize,
    /// Callbacks are numbered from 0. Those with a number below this value may return.
    may_go: Mutex<usize>,
    news: Condvar,
}

impl BlockingInterceptor {
    fn new() -> Self {
        Self { told: AtomicUsize::new(0), may_go: Mutex::new(1), news: Condvar::new() }
    }

    fn unblock(&self, number: usize) {
        let mut may_go = self.may_go.lock().unwrap();
        *may_go = number.max(*may_go);
        self.news.notify_all();
    }
}

impl ProducerInterceptor for BlockingInterceptor {
    fn on_acknowledgement(&self, _records: u32, _outcome: Result<&Written, &ProduceError>) {
        let number = self.told.fetch_add(1, Ordering::Relaxed);
        self.unblock(number);
        // Use `block_in_place`, so that the runtime's timers keep running.
        tokio::task::block_in_place(|| {
            let waiting = self.may_go.lock().unwrap();
            let waits = |may_go: &mut usize| *may_go <= number;
            drop(self.news.wait_timeout_while(waiting, PATIENCE, waits).unwrap());
        });
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_flush_waits_for_no_later_records() {
    let broker = TestBroker::start();
    let talkative = Arc::new(BlockingInterceptor::new());
    let config = ProducerConfig {
        linger: Duration::ZERO,
        // The test waits for the last record to hit this timeout. It is long enough that the earlier records do not
        // time out, even on a busy machine.
        request_timeout: PATIENCE / 6,
        delivery_timeout: PATIENCE / 6,
        interceptors: vec![Arc::<BlockingInterceptor>::clone(&talkative)],
        ..ProducerConfig::new(broker.bootstrap())
    };
    let producer = Producer::new(config).unwrap();
    producer.send(Record::to("t").value("0")).await.unwrap().await.unwrap();
    drop(producer.send(Record::to("t").value("1")).await.unwrap());
    let mut flushed = pin!(producer.flush());
    begin(flushed.as_mut()).await;
    // While the interceptor blocks on record 1, record 2 times out and starts another callback on a second thread. The
    // flush must not wait for that later callback.
    drop(producer.send(Record::to("t").value("2")).await.unwrap());
    let ended = tokio::time::timeout(PATIENCE / 2, flushed).await;
    talkative.unblock(usize::MAX);
    assert!(ended.is_ok(), "a later record holds it up");
}
