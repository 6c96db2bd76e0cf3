//! Sinks, their groups and their dead letters.

use super::{Rig, TaskEventKind, TaskSpec, admin, create, producer, spec, until};
use headwater_broker::testing::{Api, ErrorCode};
use headwater_producer::{Header, Record};

const TABLE: &str = "connector.class=Table topics=in errors.retry.delay.max.ms=50";

impl Rig {
    pub async fn with_input(worker: &str, partitions: i32) -> Self {
        let rig = Self::new(worker).await;
        create(&rig.broker, "in", partitions, "").await;
        rig
    }

    pub async fn feed(&self, values: impl IntoIterator<Item = impl ToString>) {
        let (producer, mut deliveries) = (producer(&self.broker), Vec::new());
        for value in values {
            let value = value.to_string();
            let headers = [Header { key: b"own", value: Some(b"header") }];
            let record = Record::to("in").key(&value).value(&value).headers(&headers);
            deliveries.push(producer.send(record).await.unwrap());
        }
        for delivery in deliveries {
            delivery.await.unwrap();
        }
    }

    pub fn rows(&self) -> Vec<i64> {
        let mut rows = self.table.content.lock().rows.clone();
        rows.sort_unstable();
        rows
    }

    pub async fn until_committed(&self, records: i64) {
        until("the commit", async || self.stored(TABLE, "kafka_offset").await == records).await;
    }

    async fn members(&self) -> Vec<String> {
        let groups = admin(&self.broker).describe_groups(["connect-c".to_owned()]).await;
        let group = groups.into_values().next().unwrap().unwrap();
        group.members.into_iter().map(|it| it.id).collect()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_lost_over_errors_and_a_killed_broker() {
    let mut rig = Rig::with_input("", 3).await;
    rig.feed(0..10).await;
    let task = rig.spawn(0, TABLE);
    rig.until_committed(10).await;
    let members = rig.members().await;
    rig.table.content.lock().faults.extend([50, 250]);
    rig.feed(10..300).await;
    rig.until_committed(300).await;
    assert_eq!(rig.rows(), Vec::from_iter(0..300));
    assert_eq!(rig.members().await, members, "a restart keeps the membership");
    let details = task.handle.details();
    assert_eq!((&details["restarts"], &details["lag"]), (&2.into(), &0.into()));
    rig.feed(300..400).await;
    rig.broker.kill();
    rig.broker.restart();
    rig.feed(400..500).await;
    rig.until_committed(500).await;
    let mut rows = rig.rows();
    rows.dedup();
    assert_eq!(rows, Vec::from_iter(0..500));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partition_is_flushed_and_committed_before_it_moves() {
    for protocol in ["", "consumer.heartbeat.interval.ms=100"] {
        let worker = format!("offset.flush.interval.ms=3600000 {protocol}");
        let rig = Rig::with_input(&worker, 4).await;
        rig.feed(0..100).await;
        let first = rig.spawn(0, TABLE);
        first.until("records", |it| it == 100).await;
        assert_eq!((rig.rows(), rig.stored(TABLE, "kafka_offset").await), (vec![], 0));
        let second = rig.spawn(1, "connector.class=Table topics=in");
        until("the move", async || rig.table.content.lock().owners.values().sum::<usize>() == 2)
            .await;
        rig.feed(100..200).await;
        let records = |task: &super::Running| task.handle.details()["records"].as_i64().unwrap();
        until("all records", async || records(&first) + records(&second) >= 200).await;
        tokio::join!(first.handle.stop(), second.handle.stop());
        assert_eq!(rig.rows(), Vec::from_iter(0..200));
        assert_eq!(rig.stored(TABLE, "kafka_offset").await, 200);
        assert!(rig.table.content.lock().owners.is_empty());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stuck_or_paused_sink_keeps_its_partitions_and_shows_its_lag() {
    let rig = Rig::with_input("consumer.max.poll.interval.ms=40000", 1).await;
    let gate = rig.table.gate.lock().await;
    rig.feed(0..1).await;
    let mut task = rig.spawn(0, "connector.class=Table topics.regex=i.");
    until("the put", async || rig.table.content.lock().puts == 1).await;
    let members = rig.members().await;
    // A paused consumer learns of an end every five seconds, so the tenth lag comes after the poll interval.
    for lag in (3..=30).step_by(3) {
        rig.feed(lag - 2..=lag).await;
        task.until("lag", |it| it == lag).await;
    }
    let lag = r#"kafka_consumer_fetch_manager_records_lag{clientId="connector-consumer-c-0",topic="in",partition="0"}"#;
    assert_eq!(rig.metric(lag), Some(30));
    task.handle.pause();
    while task.next().await != TaskEventKind::Paused {}
    drop(gate);
    rig.until_committed(1).await;
    assert_eq!(rig.rows(), [0]);
    task.handle.resume();
    rig.until_committed(31).await;
    assert_eq!((rig.members().await, rig.table.content.lock().opens), (members, 1));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bad_record_fails_the_task_at_its_offset() {
    let rig = Rig::with_input("", 1).await;
    rig.feed(["0", "1", "{", "3"]).await;
    let mut task = rig.spawn(0, TABLE);
    let failure = task.failure().await;
    for line in [
        r#"kafka_connect_connector_status{connector="c",task="0",status="failed"}"#,
        r#"kafka_connect_worker_connector_failed_task_count{connector="c"}"#,
        r#"kafka_connect_task_error_total_record_errors{connector="c",task="0"}"#,
    ] {
        assert_eq!(rig.metric(line), Some(1), "{line}");
    }
    assert_eq!(rig.metric("kafka_connect_worker_connector_running_task_count"), Some(0));
    assert_eq!(rig.metric("kafka_connect_sink_task_sink_record_send_total"), Some(2));
    assert!(failure.starts_with("VALUE_CONVERTER failed for a record of in-0 at offset 2"));
    assert_eq!((rig.rows(), rig.stored(TABLE, "kafka_offset").await), (vec![0, 1], 2));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rejected_record_fails_the_task_before_its_offset() {
    let rig = Rig::with_input("", 1).await;
    rig.feed([-1, 1]).await;
    for own in [false, true] {
        let failure = rig.spawn(0, &format!("{TABLE} own.offsets={own}")).failure().await;
        assert!(failure.contains("at offset 0: it is negative"), "{failure}");
        assert_eq!((rig.rows(), rig.stored(TABLE, "kafka_offset").await), (vec![], 0));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_letters_are_stored_before_any_offset_passes_them() {
    for own in [false, true] {
        let rig = Rig::with_input("", 1).await;
        rig.feed(["0", "{", "-2", "3"]).await;
        let gate = rig.table.gate.lock().await;
        let config = format!(
            "{TABLE} own.offsets={own} errors.tolerance=all errors.deadletterqueue.topic.name=dead
             errors.deadletterqueue.context.headers.enable=true"
        );
        let task = rig.spawn(0, &config);
        until("the put", async || rig.table.content.lock().puts == 1).await;
        assert_eq!(rig.read("dead").await.len(), if own { 2 } else { 1 });
        drop(gate);
        rig.until_committed(4).await;
        assert_eq!((rig.rows(), &task.handle.details()["skipped"]), (vec![0, 3], &2.into()));
        let letters = rig.read("dead").await;
        assert_eq!(letters[1].header("__connect.errors.class.name").unwrap(), b"Table");
        let describe = |it: &headwater_consumer::Record| {
            let names = ["topic", "partition", "offset", "connector.name", "task.id", "stage"];
            let context = names.map(|name| it.header(&format!("__connect.errors.{name}")));
            let parts = [it.key(), it.value(), it.header("own")].into_iter().chain(context);
            parts.map(|it| String::from_utf8_lossy(it.unwrap())).collect::<Vec<_>>().join(" ")
        };
        assert_eq!(
            letters.iter().map(describe).collect::<Vec<_>>(),
            ["{ { header in 0 1 c 0 VALUE_CONVERTER", "-2 -2 header in 0 2 c 0 TASK_PUT"]
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_offset_passes_a_record_that_the_sink_holds_back() {
    let rig = Rig::with_input("offset.flush.interval.ms=50", 1).await;
    rig.feed(0..5).await;
    let task = rig.spawn(0, TABLE);
    rig.until_committed(5).await;
    rig.table.content.lock().holds = true;
    rig.feed(5..10).await;
    task.until("records", |it| it.as_i64() >= Some(10)).await;
    // A commit of offsets comes between two ticks.
    let ticks = rig.table.content.lock().ticks;
    until("two ticks", async || rig.table.content.lock().ticks >= ticks + 2).await;
    assert_eq!((rig.stored(TABLE, "kafka_offset").await, rig.rows().len()), (5, 5));
    // The task restarts without its buffer, and gets those records again.
    rig.table.content.lock().faults.insert(5);
    task.until("records", |it| it.as_i64() >= Some(15)).await;
    task.handle.stop().await;
    assert_eq!((rig.stored(TABLE, "kafka_offset").await, rig.rows()), (10, Vec::from_iter(0..10)));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sink_goes_on_at_its_own_offsets() {
    let rig = Rig::with_input("", 1).await;
    rig.feed(0..50).await;
    rig.table.content.lock().offsets.insert(("in".into(), 0), 20);
    rig.table.content.lock().faults.insert(30);
    let _task = rig.spawn(0, &format!("{TABLE} own.offsets=true"));
    rig.until_committed(50).await;
    assert_eq!(rig.rows(), Vec::from_iter(20..50));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_registry_that_is_down_makes_no_dead_letter() {
    let rig = Rig::with_input("", 1).await;
    rig.feed(["\0\0\0\0\x01\x02"]).await;
    let registry = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let config = format!(
        "{TABLE} errors.tolerance=all errors.deadletterqueue.topic.name=dead errors.retry.timeout=100
         value.converter=io.confluent.connect.avro.AvroConverter value.converter.max.retries=0
         value.converter.schema.registry.url=http://{}",
        registry.local_addr().unwrap()
    );
    tokio::spawn(async move { while registry.accept().await.is_ok() {} });
    let task = rig.spawn(0, &config);
    task.until("restarts", |it| it.as_i64() >= Some(2)).await;
    task.handle.stop().await;
    let details = task.handle.details();
    assert!(details["last_error"].as_str().unwrap().starts_with("VALUE_CONVERTER failed"));
    assert_eq!((rig.read("dead").await.len(), rig.stored(TABLE, "kafka_offset").await), (0, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_task_that_has_lost_its_partitions_does_not_flush() {
    let worker = "offset.flush.interval.ms=3600000 consumer.heartbeat.interval.ms=100
        consumer.session.timeout.ms=40000";
    let rig = Rig::with_input(worker, 1).await;
    rig.feed(0..10).await;
    let task = rig.spawn(0, TABLE);
    task.until("records", |it| it == 10).await;
    rig.broker.refuse(Api::Heartbeat, ErrorCode::UnknownMemberId, 1);
    task.until("restarts", |it| it == 1).await;
    task.until("records", |it| it.as_i64() >= Some(20)).await;
    assert!(rig.rows().is_empty());
    task.handle.stop().await;
    assert_eq!(rig.rows(), Vec::from_iter(0..10));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_letter_that_is_too_large_loses_its_value() {
    let rig = Rig::with_input("producer.max.request.size=9000", 1).await;
    create(&rig.broker, "dead", 1, "max.message.bytes=3000").await;
    // Key and value are equal. The broker rejects the first dead letter, and the producer the second.
    rig.feed(["{".repeat(2_000), "{".repeat(5_000), "{".into(), "3".into()]).await;
    let config = format!("{TABLE} errors.tolerance=all errors.deadletterqueue.topic.name=dead");
    let _task = rig.spawn(0, &config);
    rig.until_committed(4).await;
    let describe = |it: &headwater_consumer::Record| {
        let headers = ["offset", "omitted.value.bytes"]
            .map(|name| it.header(&format!("__connect.errors.{name}")));
        let parts = headers.into_iter().chain([it.value()]);
        parts.map(|it| String::from_utf8_lossy(it.unwrap_or(b"-"))).collect::<Vec<_>>().join(" ")
    };
    let mut letters: Vec<_> = rig.read("dead").await.iter().map(describe).collect();
    letters.sort();
    assert_eq!(letters, ["- - {", "0 2000 ", "1 5000 "]);
    assert_eq!(rig.rows(), [3]);
    assert_eq!(rig.metric("kafka_connect_task_error_deadletterqueue_produce_failures"), Some(2));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pattern_with_look_ahead_finds_later_topics() {
    let rig = Rig::new("consumer.metadata.max.age.ms=1000").await;
    create(&rig.broker, "_in", 1, "").await;
    let _task = rig.spawn(0, "connector.class=Table topics.regex=^(?!_).*in");
    until("a tick", async || rig.table.content.lock().ticks > 0).await;
    create(&rig.broker, "in", 1, "").await;
    rig.feed(0..3).await;
    rig.until_committed(3).await;
    assert_eq!(Vec::from_iter(rig.table.content.lock().owners.keys()), [&("in".into(), 0)]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_task_does_not_wait_for_the_session_of_its_crashed_predecessor() {
    let broker = headwater_broker::testing::TestBroker::start_with([
        ("group.consumer.session.timeout.ms", "3600000"),
        ("group.consumer.max.session.timeout.ms", "3600000"),
    ]);
    let rig = Rig::on(broker, "").await;
    create(&rig.broker, "in", 1, "").await;
    rig.feed(0..3).await;
    let settings = format!(
        "bootstrap.servers={} group.id=connect-c client.id=connector-consumer-c-0 auto.offset.reset=earliest
         enable.auto.commit=false",
        rig.broker.bootstrap()
    );
    // The consumer's runtime ends first, so it never leaves its group.
    let crash = move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let mut consumer =
                super::Consumer::from_properties(super::properties(&settings)).unwrap();
            consumer.subscribe(["in"]).unwrap();
            consumer.poll_one().await.unwrap();
            std::mem::forget(consumer);
        });
    };
    tokio::task::spawn_blocking(crash).await.unwrap();
    assert_eq!(rig.members().await.len(), 1);
    let _task = rig.run(TaskSpec { follows_crash: true, ..spec(0, TABLE) });
    rig.until_committed(3).await;
    assert_eq!(rig.members().await.len(), 1);

    // Another Connect cluster may have a connector of the same name. A sink asks this only before it removes a member.
    let is_current: crate::task::IsCurrent =
        std::sync::Arc::new(|| Box::pin(async { panic!("the task would remove a live member") }));
    let _twin = rig.spawn_as(0, TABLE, is_current);
    until("the twin", async || rig.members().await.len() == 2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_task_that_another_worker_may_run_drops_its_buffer() {
    let rig = Rig::with_input("offset.flush.interval.ms=3600000", 1).await;
    rig.feed(0..3).await;
    let task = rig.spawn(0, TABLE);
    until("the records", async || rig.table.content.lock().puts > 0).await;
    task.handle.lose();
    task.handle.stop().await;
    assert_eq!((rig.rows().len(), rig.stored(TABLE, "kafka_offset").await), (0, 0));
}
