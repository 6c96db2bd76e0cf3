//! Sources that deliver at least once.

use super::{Rig, Running, TaskEventKind, create, producer, until};
use std::sync::atomic::Ordering::SeqCst;

const NUMBERS: &str = "connector.class=Numbers";

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_lost_over_errors_and_a_killed_broker() {
    let mut rig = Rig::new("").await;
    rig.numbers.faults.lock().extend([0, 100, 101]);
    rig.numbers.limit.send_replace(200);
    let config = "connector.class=Numbers count=600 offset.every=3 login=hunter2";
    let task = rig.spawn(0, config);
    until("the first offsets", async || rig.stored(config, "next").await == 198).await;
    let details = task.handle.details();
    assert_eq!(details["restarts"], 3);
    // A stall of the machine adds the second text.
    let texts = ["no luck with [hidden]", "Kafka is not acknowledging records"];
    assert!(texts.iter().any(|text| details["last_error"] == *text), "{details}");
    rig.numbers.limit.send_replace(400);
    rig.broker.kill();
    rig.numbers.limit.send_replace(600);
    rig.broker.restart();
    until("all offsets", async || rig.stored(config, "next").await == 600).await;
    let mut numbers = rig.numbers_in("numbers").await;
    numbers.sort_unstable();
    numbers.dedup();
    assert_eq!(numbers, Vec::from_iter(0..600));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stop_stores_the_offsets_and_a_pause_holds_the_source() {
    let rig = Rig::new("offset.flush.interval.ms=3600000").await;
    rig.numbers.limit.send_replace(40);
    let mut task = rig.spawn(0, NUMBERS);
    let events = [task.next().await, task.next().await];
    assert!(events.contains(&TaskEventKind::Running));
    assert!(events.contains(&TaskEventKind::UsesTopic("numbers".to_owned())));
    task.until("records", |it| it == 40).await;
    task.handle.pause();
    while task.next().await != TaskEventKind::Paused {}
    rig.numbers.limit.send_replace(100);
    assert_eq!(rig.stored(NUMBERS, "next").await, 0);
    assert_eq!(rig.numbers.sent.load(SeqCst), 40);
    rig.numbers.limit.send_replace(41);
    task.handle.resume();
    task.until("records", |it| it == 41).await;
    task.handle.stop().await;
    assert_eq!(rig.stored(NUMBERS, "next").await, 41);
    rig.numbers.limit.send_replace(100);
    let _task = rig.spawn(0, NUMBERS);
    until("the end", async || rig.stored(NUMBERS, "next").await == 100).await;
    assert_eq!(rig.numbers_in("numbers").await, Vec::from_iter(0..100));
}

#[tokio::test(flavor = "multi_thread")]
async fn no_offset_passes_a_refused_record() {
    let rig = Rig::new("").await;
    create(&rig.broker, "numbers", 1, "max.message.bytes=2000").await;
    let config = "connector.class=Numbers huge.at=50";
    let failure = rig.spawn(0, config).failure().await;
    assert!(failure.contains("max.message.bytes"), "{failure}");
    assert_eq!(rig.stored(config, "next").await, 50);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_silent_broker_holds_all_sources_within_one_budget() {
    let rig = Rig::new("source.buffer.memory=200000").await;
    rig.numbers.limit.send_replace(1);
    let config = "connector.class=Numbers count=1000 key.bytes=2000 offset.every=1000";
    let tasks = [rig.spawn(0, config), rig.spawn(1, config)];
    until("the start", async || tasks.iter().all(|it| it.handle.details()["records"] == 1)).await;
    rig.broker.pause();
    rig.numbers.limit.send_replace(1000);
    let waits = |task: &Running| {
        task.handle.details()["last_error"] == "Kafka is not acknowledging records"
    };
    until("the warning", async || tasks.iter().any(waits)).await;
    until("a used budget", async || rig.numbers.sent.load(SeqCst) >= 20).await;
    // Beside the budget, each task holds one batch in its outlet and one in its queue.
    let sent = rig.numbers.sent.load(SeqCst);
    assert!(sent <= 106, "{sent}");
    rig.broker.resume();
    until("the end", async || rig.stored(config, "next").await == 1000).await;
    until("a free budget", async || {
        let metrics = rig.metrics();
        metrics.contains("source_buffered_bytes 0\n")
            && metrics.contains("records_total{connector=\"c\",task=\"1\"} 1000\n")
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sources_without_acknowledgements_leave_room_for_another() {
    let rig = Rig::new("source.buffer.memory=200000").await;
    let config = "connector.class=Numbers count=1000 key.bytes=2000";
    let lingering = format!("{config} key.bytes=70000 producer.override.linger.ms=3600000");
    let _stuck: Vec<_> = (0..4).map(|_| rig.spawn(0, &lingering)).collect();
    until("a full budget", async || rig.runtime.0.budget.used_bytes() > 200_000).await;
    rig.spawn(1, config).until("records", |it| it == 1000).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_panic_fails_the_task_and_shows_no_secret() {
    let rig = Rig::new("").await;
    let failure = rig.spawn(0, "connector.class=Numbers panic.at=0 login=hunter2").failure().await;
    assert!(failure.contains("panicked") && failure.contains("login [hidden]"), "{failure}");
    let failure = rig.spawn(0, "connector.class=Absent").failure().await;
    assert!(failure.contains("it has test.NumbersConnector, test.Table"), "{failure}");
}

#[tokio::test(flavor = "multi_thread")]
async fn topics_are_created_by_their_groups_after_the_transforms() {
    let rig = Rig::new("").await;
    let rules = "connector.class=Numbers count=1 offset.every=9 topic.creation.groups=wide
        topic.creation.default.partitions=2 topic.creation.default.replication.factor=-1
        topic.creation.wide.include=w.* topic.creation.wide.exclude=wb topic.creation.wide.partitions=5
        transforms=r transforms.r.type=org.apache.kafka.connect.transforms.RegexRouter
        transforms.r.regex=.*";
    for (topic, partitions) in [("wa", 5), ("wb", 2), ("awa", 2)] {
        let task = rig.spawn(0, &format!("{rules} transforms.r.replacement={topic}"));
        task.until("records", |it| it == 1).await;
        assert_eq!(producer(&rig.broker).partitions(topic).await.unwrap(), partitions);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_source_that_never_waits_still_pauses_and_stops() {
    let rig = Rig::new("").await;
    let config = "connector.class=Numbers count=1000000000";
    let mut task = rig.spawn(0, config);
    task.until("records", |it| it.as_i64() > Some(500)).await;
    task.handle.pause();
    while task.next().await != TaskEventKind::Paused {}
    task.handle.resume();
    while task.next().await != TaskEventKind::Running {}
    task.handle.stop().await;
    let stored = rig.stored(config, "next").await;
    assert_eq!(rig.numbers_in("numbers").await, Vec::from_iter(0..stored));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_that_a_transform_rejects_is_skipped_only_on_demand() {
    let rig = Rig::new("").await;
    let config = "connector.class=Numbers transforms=e transforms.e.field=f
        transforms.e.type=org.apache.kafka.connect.transforms.ExtractField$Value";
    let failure = rig.spawn(0, config).failure().await;
    assert!(failure.starts_with("TRANSFORMATION failed for a record of numbers"), "{failure}");
    assert_eq!(rig.offsets(config).await, []);
    let task = rig.spawn(0, &format!("{config} errors.tolerance=all errors.log.enable=true"));
    until("the end", async || rig.stored(config, "next").await == 100).await;
    let details = task.handle.details();
    assert_eq!((&details["skipped"], &details["records"]), (&100.into(), &0.into()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_that_is_too_large_is_skipped_on_demand() {
    for worker in ["", "exactly.once.source.support=enabled"] {
        // The producer or the broker rejects it.
        for (producer, topic) in
            [("producer.max.request.size=2000", ""), ("", "max.message.bytes=2000")]
        {
            let rig = Rig::new(&format!("{worker} {producer}")).await;
            create(&rig.broker, "numbers", 1, topic).await;
            let config = "connector.class=Numbers huge.at=55 offset.every=10 errors.tolerance=all";
            let task = rig.spawn(0, config);
            until("the end", async || rig.stored(config, "next").await == 100).await;
            assert_eq!(rig.numbers_in("numbers").await, Vec::from_iter((0..55).chain(56..100)));
            let details = task.handle.details();
            assert_eq!(details["skipped"], 1, "{worker} {producer}: {details}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_new_topics_of_a_batch_are_created_together() {
    let rules = "topic.creation.default.partitions=1 topic.creation.default.replication.factor=1";
    for (worker, rules) in [("", ""), ("exactly.once.source.support=enabled", ""), ("", rules)] {
        let rig = Rig::new(worker).await;
        // One at a time, each of the topics would wait for this backoff, and the test would time out.
        let backoff =
            "producer.override.retry.backoff.ms=2000 producer.override.retry.backoff.max.ms=2000";
        let task = rig.spawn(0, &format!("{NUMBERS} count=0 first.topics=120 {rules} {backoff}"));
        task.until("records", |it| it == 120).await;
        assert_eq!(rig.numbers_in("t119").await, [119]);
        assert_eq!(rig.metric("kafka_connect_source_task_source_record_poll_total"), Some(120));
        assert_eq!(rig.metric("headwater_connect_task_dropped_records_total"), Some(2));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_record_gets_the_block_and_the_headers_of_its_template() {
    let extract = "transforms=a transforms.a.field=source
        transforms.a.type=org.apache.kafka.connect.transforms.ExtractField$Value";
    for (worker, transform) in
        [("", ""), ("exactly.once.source.support=enabled", ""), ("", extract)]
    {
        let rig = Rig::new(worker).await;
        create(&rig.broker, "rows", 1, "").await;
        let config = &format!("{NUMBERS} count=0 first.templates=true {transform}");
        let task = rig.spawn(0, config);
        task.until("records", |it| it == 6).await;
        let records = rig.read("rows").await;
        assert_eq!(records.len(), 6);
        for (index, record) in records.iter().enumerate() {
            let (table, row) = (["a", "b"][index / 3], index % 3);
            let block = format!(r#"{{"table":"{table}","row":{row}}}"#);
            let value =
                if transform.is_empty() { format!(r#"{{"source":{block}}}"#) } else { block };
            assert_eq!(str::from_utf8(record.value().unwrap()).unwrap(), value);
            let headers: Vec<_> = record.headers().map(|it| (it.key, it.value)).collect();
            assert_eq!(headers, [("table".as_bytes(), Some(table.as_bytes()))]);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_row_stays_in_the_partition_of_its_first_key() {
    let config = "connector.class=Numbers first.widens=true key.converter=Json
        transforms=a transforms.a.type=ExtractField$Key transforms.a.field=id";
    for (has_schemas, records_per_row) in [(true, 3), (false, 2)] {
        let rig = Rig::new("offset.flush.interval.ms=3600000").await;
        rig.numbers.limit.send_replace(0);
        create(&rig.broker, "rows", 3, "").await;
        let config = format!("{config} key.converter.schemas.enable={has_schemas}");
        let task = rig.spawn(0, &config);
        task.until("records", |it| *it == 20 * records_per_row).await;
        assert_eq!(task.handle.details()["first"].to_string(), "[null,null]");
        assert_eq!(rig.offsets(&config).await.len(), 1, "the offset does not wait for a flush");
        let records = rig.read("rows").await;
        for row in records.chunks(records_per_row) {
            let (first, last) = (&row[0], &row[records_per_row - 1]);
            assert!(row.iter().all(|it| it.partition() == first.partition()));
            assert!(first.value().is_some() && row[1..].iter().all(|it| it.value().is_none()));
            assert_eq!((first.key(), first.key() != row[1].key()), (last.key(), has_schemas));
        }
        let oldest = records.iter().map(|it| it.timestamp()).min();
        rig.spawn(1, &config).until("first", |it| it[0].as_i64() == oldest).await;
    }
}
