//! An Iceberg table's gaps, damaged files and risks in `iceberg status`, `iceberg verify`, `cluster health` and the metrics.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "tests")]

use crate::process::run_with_input;
use headwater_broker::testing::TestBroker;
use headwater_client::internal::http::Call;
use headwater_connect::{RunningWorker, Worker, WorkerConfig};
use headwater_harness::wait::until_equal;
use headwater_iceberg_sink::IcebergSink;
use headwater_producer::{Producer, ProducerConfig, Record};
use serde_json::{Value, json};
use std::ops::Range;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, UNIX_EPOCH};
use tempfile::TempDir;

/// Only a failing test waits for this long.
const PATIENCE: Duration = Duration::from_secs(120);

/// A broker with tiered storage, and a worker with a warehouse.
struct Lake {
    worker: RunningWorker,
    broker: TestBroker,
    directory: TempDir,
}

async fn start_worker(broker: &TestBroker, directory: &TempDir) -> RunningWorker {
    let warehouse = directory.path().join("lake").display().to_string();
    let settings = [
        ("bootstrap.servers", broker.bootstrap()),
        ("listeners", "http://127.0.0.1:0"),
        ("session.timeout.ms", "60000"),
        ("iceberg.warehouse", &warehouse),
        ("iceberg.refresh.interval.ms", "200"),
    ];
    let settings = settings.map(|(name, value)| (name.to_owned(), value.to_owned()));
    let config = WorkerConfig::from_properties(settings.into());
    Worker::new(config.unwrap()).with(IcebergSink::default()).start().await.unwrap()
}

impl Lake {
    async fn start() -> Self {
        let directory = TempDir::new().unwrap();
        let store = directory.path().join("store");
        std::fs::create_dir(&store).unwrap();
        let store = format!("file://{}", store.display());
        let broker = TestBroker::start_with([
            ("group.initial.rebalance.delay.ms", "0"),
            ("log.retention.check.interval.ms", "200"),
            ("log.initial.task.delay.ms", "0"),
            ("remote.log.storage.system.enable", "true"),
            ("remote.log.storage.url", &store),
            ("remote.log.manager.task.interval.ms", "100"),
        ]);
        Self { worker: start_worker(&broker, &directory).await, broker, directory }
    }

    async fn restart_worker(self) -> Self {
        let Self { worker, broker, directory } = self;
        worker.shutdown().await;
        Self { worker: start_worker(&broker, &directory).await, broker, directory }
    }

    /// Calls `meanwhile` while the worker and the broker are down.
    async fn restart(self, meanwhile: impl FnOnce(&mut TestBroker)) -> Self {
        let Self { worker, mut broker, directory } = self;
        worker.shutdown().await;
        broker.stop();
        meanwhile(&mut broker);
        broker.restart();
        Self { worker: start_worker(&broker, &directory).await, broker, directory }
    }

    /// The exit code, and both outputs.
    fn run(&self, line: &str, input: &str) -> (i32, String, String) {
        let mut command = Command::new(env!("CARGO_BIN_EXE_headwater"));
        command.env_clear().env("HEADWATER_PROFILES", "/nonexistent");
        command.env("HEADWATER_CONNECT", self.worker.url()).args(line.split_whitespace());
        run_with_input(command.args(["-b", self.broker.bootstrap(), "--timeout", "2m"]), input)
    }

    fn ok(&self, line: &str) -> String {
        let (code, out, errors) = self.run(line, "");
        assert_eq!(code, 0, "{line}: {out}{errors}");
        out
    }

    fn json(&self, line: &str) -> (i32, Value) {
        let (code, out, _) = self.run(&format!("{line} -o json"), "");
        (code, serde_json::from_str(&out).unwrap_or_default())
    }

    /// Creates a topic whose table has the ids from 0 to 9.
    async fn create(&self, topic: &str, configs: &str) {
        self.ok(&format!(
            "topic create {topic} --partitions 1 -c headwater.iceberg.mode=value_json \
             -c headwater.iceberg.target.lag.ms=1000 {configs}"
        ));
        self.produce(topic, 0..10);
        self.await_rows(topic, 10).await;
    }

    fn produce(&self, topic: &str, ids: Range<i32>) {
        let lines = ids.map(|id| json!({"id": id, "text": "x".repeat(1000)}).to_string() + "\n");
        let outcome = self.run(&format!("produce {topic} --key k"), &String::from_iter(lines));
        assert_eq!(outcome.0, 0, "{outcome:?}");
    }

    async fn produce_in_future(&self, topic: &str) {
        let producer = Producer::new(ProducerConfig::new(self.broker.bootstrap())).unwrap();
        let time = UNIX_EPOCH.elapsed().unwrap() + Duration::from_secs(30 * 60);
        let record =
            Record::to(topic).value("{}").timestamp_ms(time.as_millis().try_into().unwrap());
        producer.send(record).await.unwrap().await.unwrap();
    }

    /// Each id adds `step_ms` to the event time.
    async fn produce_events(&self, topic: &str, ids: Range<i64>, step_ms: i64) {
        let producer = Producer::new(ProducerConfig::new(self.broker.bootstrap())).unwrap();
        for id in ids {
            let value = json!({"id": id}).to_string();
            let record = Record::to(topic).value(&value);
            producer
                .send(record.timestamp_ms(1_700_006_400_000 + id * step_ms))
                .await
                .unwrap()
                .await
                .unwrap();
        }
    }

    async fn back_up(self) -> Self {
        let backup = self.directory.path().join("backup");
        self.restart(|broker| copy_directory(broker.log_dir(), &backup)).await
    }

    async fn restore(self) -> Self {
        let backup = self.directory.path().join("backup");
        self.restart(|broker| {
            broker.lose_disk();
            copy_directory(&backup, broker.log_dir());
        })
        .await
    }

    /// Returns the offset at which the table continues.
    async fn take_over(&self, topic: &str) -> Value {
        until_equal(json!(true), async || self.status(topic)["is_refused"].clone()).await;
        let (code, report) = self.json(&format!("iceberg take-over {topic} --force --execute"));
        assert_eq!(code, 0, "{report}");
        report[0]["offsets"]["0"].clone()
    }

    fn status(&self, topic: &str) -> Value {
        self.json(&format!("iceberg status {topic}")).1.get(0).cloned().unwrap_or_default()
    }

    async fn await_rows(&self, topic: &str, rows: u64) {
        let progress = async || ["rows", "lag"].map(|it| self.status(topic)[it].clone());
        until_equal([json!(rows), json!(0)], progress).await;
    }

    async fn pause(&self, topic: &str) {
        self.ok(&format!("connector pause iceberg-{topic}"));
        let path = format!("/connectors/iceberg-{topic}/status");
        until_equal(2, async || self.get(&path).await.matches("PAUSED").count()).await;
    }

    async fn get(&self, path: &str) -> String {
        let url = self.worker.url() + path;
        let answer = Call { timeout: PATIENCE, ..Call::get(&url) }.send().await.unwrap();
        String::from_utf8(answer.body.into()).unwrap()
    }

    async fn await_metric(&self, sample: &str) {
        let line = format!("headwater_connect_iceberg_{sample}");
        until_equal(true, async || self.get("/metrics").await.lines().any(|it| it == line)).await;
    }

    /// Each expected text has a finding's kind and subjects.
    async fn await_health(&self, expected: &[&str]) {
        let health = async || {
            let (code, report) = self.json("cluster health");
            let findings = report["findings"].as_array().into_iter().flatten();
            let found = findings.filter(|it| it["severity"] != "advice");
            let found =
                found.map(|it| format!("{} {}", it["kind"], it["subjects"]).replace('"', ""));
            (code, Vec::from_iter(found).join("; "))
        };
        until_equal((i32::from(!expected.is_empty()), expected.join("; ")), health).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_gap_is_reported_across_a_restart_and_a_pause_until_it_is_accepted() {
    let lake = Lake::start().await;
    lake.create("orders", "").await;
    lake.await_health(&[]).await;
    lake.pause("orders").await;
    lake.produce("orders", 10..30);
    lake.ok("topic delete-records orders -p 0 --to-offset 25 --execute");
    let (paused, gap) = ("iceberg_paused [orders]", "iceberg_gaps [orders (retention)]");
    lake.await_health(&[paused, "iceberg_at_risk [orders (overtaken)]"]).await;
    // A restart drops the records that the paused task may have fetched.
    let lake = lake.restart_worker().await;
    lake.ok("connector resume iceberg-orders");
    lake.await_rows("orders", 15).await;
    lake.await_health(&[gap]).await;

    lake.pause("orders").await;
    let lake = lake.restart_worker().await;
    lake.await_health(&[paused, gap]).await;
    lake.ok("connector resume iceberg-orders");
    lake.await_health(&[gap]).await;
    lake.await_metric("incomplete_tables 1").await;
    lake.await_metric(r#"missing_offsets{topic="orders",reason="retention"} 15"#).await;
    assert_eq!(lake.status("orders")["gaps"]["offsets"], json!({"retention": 15}));
    let text = lake.ok("iceberg status");
    assert!(text.contains("orders lacks 15 offsets that retention has removed; "), "{text}");

    for flags in ["", "--accept", "--fill --execute"] {
        let (code, report) = lake.json(&format!("iceberg verify orders {flags}"));
        let range = ["start", "end", "is_accepted"].map(|it| report["gaps"][0][it].clone());
        assert_eq!((code, json!(range)), (1, json!([10, 25, false])), "{flags}: {report}");
    }
    lake.ok("iceberg verify orders --accept --execute");
    lake.await_health(&[]).await;
    lake.await_metric("incomplete_tables 0").await;
    assert!(!lake.ok("iceberg status").contains("WARNING"));
}

fn copy_directory(from: &Path, to: &Path) {
    assert!(Command::new("cp").arg("-a").arg(from.join(".")).arg(to).status().unwrap().success());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_leaves_a_gap_even_if_the_connector_is_stopped_until_retention_has_passed() {
    let lake = Lake::start().await;
    lake.create("orders", "").await;
    lake.ok("connector stop iceberg-orders");
    until_equal(json!(false), async || lake.status("orders")["is_served"].clone()).await;
    let lake = lake.back_up().await;
    lake.ok("connector resume iceberg-orders");
    lake.produce("orders", 10..20);
    lake.await_rows("orders", 20).await;

    let lake = lake.restore().await;
    lake.produce("orders", 100..120);
    let has_note = async || {
        let files = std::fs::read_dir(lake.directory.path().join("lake/.headwater-owners"));
        let mut files = files.unwrap().map(|it| std::fs::read_to_string(it.unwrap().path()));
        files.any(|it| it.is_ok_and(|it| it.contains(r#""is_exact":true"#)))
    };
    until_equal(true, has_note).await;
    lake.ok("topic delete-records orders -p 0 --to-offset 25 --execute");
    lake.ok("connector resume iceberg-orders");
    assert_eq!(lake.take_over("orders").await, 10);
    lake.await_rows("orders", 25).await;
    assert_eq!(lake.status("orders")["gaps"]["offsets"], json!({"retention": 15}));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_leaves_a_gap_if_the_first_new_records_go_before_any_worker_looks() {
    let lake = Lake::start().await;
    lake.create("orders", "").await;
    lake.ok("config alter --topic orders --set headwater.iceberg.mode=disabled");
    until_equal(json!([]), async || lake.json("connector list").1).await;
    let lake = lake.back_up().await;
    lake.ok("config alter --topic orders --set headwater.iceberg.mode=value_json");
    lake.produce("orders", 10..20);
    lake.await_rows("orders", 20).await;

    let lake = lake.restore().await;
    lake.produce("orders", 100..120);
    lake.ok("topic delete-records orders -p 0 --to-offset 15 --execute");
    lake.ok("config alter --topic orders --set headwater.iceberg.mode=value_json");
    assert_eq!(lake.take_over("orders").await, 10);
    lake.await_rows("orders", 35).await;
    assert_eq!(lake.status("orders")["gaps"]["offsets"], json!({"retention": 5}));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_loses_no_new_record_that_has_the_timestamp_of_a_lost_one() {
    let lake = Lake::start().await;
    // The new records end before the table's offset, or after it. The last topic gets the lost events again.
    let cases = [
        ("short", 100..105, 0, 10, 25),
        ("long", 100..115, 0, 10, 35),
        ("resent", 10..19, 1, 19, 20),
    ];
    for (topic, ..) in &cases {
        lake.create(topic, "-c retention.ms=-1").await;
    }
    let lake = lake.back_up().await;
    for (topic, _, step_ms, ..) in &cases {
        lake.produce_events(topic, 10..20, *step_ms).await;
        lake.await_rows(topic, 20).await;
    }
    let lake = lake.restore().await;
    for (topic, ids, step_ms, next, rows) in cases {
        lake.produce_events(topic, ids, step_ms).await;
        assert_eq!(lake.take_over(topic).await, next, "{topic}");
        lake.await_rows(topic, rows).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_advice_of_a_failed_replay_makes_the_cluster_healthy() {
    let lake = Lake::start().await;
    lake.create("orders", "").await;
    assert_eq!(lake.run("produce orders", "no JSON\n").0, 0);
    until_equal(json!(1), async || lake.status("orders")["gaps"]["count"].clone()).await;
    assert_eq!(lake.ok("iceberg status").matches("WARNING").count(), 1);
    lake.await_health(&["iceberg_dead_letters [orders]"]).await;
    let (code, _, errors) = lake.run("iceberg replay orders", "");
    let advice = Vec::from_iter(errors.split('`').filter_map(|it| it.strip_prefix("headwater ")));
    assert_eq!((code, advice.len()), (1, 2), "{errors}");
    lake.ok(advice[0]);
    lake.await_health(&["iceberg_gaps [orders (dead_letter)]"]).await;
    lake.ok(advice[1]);
    lake.await_health(&[]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_gap_returns_after_a_rollback_of_the_commit_that_stored_it() {
    let lake = Lake::start().await;
    lake.create("orders", "").await;
    assert_eq!(lake.run("produce orders", "no JSON\n").0, 0);
    until_equal(json!(1), async || lake.status("orders")["gaps"]["count"].clone()).await;
    lake.ok("connector stop iceberg-orders");
    until_equal(json!(false), async || lake.status("orders")["is_served"].clone()).await;
    let metadata = lake.directory.path().join("lake/headwater/orders/metadata");
    for file in std::fs::read_dir(&metadata).unwrap().map(|it| it.unwrap().path()) {
        if std::fs::read_to_string(&file).is_ok_and(|it| it.contains("dead_letter")) {
            std::fs::remove_file(file).unwrap();
        }
    }
    std::fs::remove_file(metadata.join("version-hint.text")).unwrap();
    lake.ok("connector resume iceberg-orders");
    lake.produce("orders", 10..20);
    lake.await_rows("orders", 20).await;
    assert_eq!(lake.status("orders")["gaps"]["offsets"], json!({"dead_letter": 1}));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replay_creates_the_table_of_a_topic_that_had_only_dead_letters() {
    let lake = Lake::start().await;
    lake.ok("topic create orders --partitions 1 -c headwater.iceberg.mode=value_json");
    assert_eq!(lake.run("produce orders", &"no JSON\n".repeat(10)).0, 0);
    until_equal(json!(10), async || lake.status("orders")["dead_letters"].clone()).await;
    lake.ok("config alter --topic orders --set headwater.iceberg.mode=key_value");
    until_equal(0, async || lake.run("iceberg replay orders", "").0).await;
    let (code, report) = lake.json("iceberg verify orders");
    assert_eq!((code, &report["rows"], &report["gaps"]), (0, &json!(10), &json!([])), "{report}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_rows_within_an_accepted_merged_gap_are_filled_after_their_file_is_lost() {
    let lake = Lake::start().await;
    lake.create("orders", "").await;
    assert_eq!(lake.run("produce orders", &"no JSON\n{\"id\":1}\n".repeat(200)).0, 0);
    lake.await_rows("orders", 210).await;
    let data = lake.directory.path().join("lake/headwater/orders/data");
    let first_files = Vec::from_iter(std::fs::read_dir(data).unwrap().map(|it| it.unwrap().path()));
    // These gaps are further apart, so the earlier ones are merged.
    assert_eq!(lake.run("produce orders", &"{\"id\":2}\n{\"id\":3}\nno JSON\n".repeat(900)).0, 0);
    lake.await_rows("orders", 2010).await;
    lake.ok("iceberg verify orders --accept --execute");
    let gaps = lake.json("iceberg verify orders").1["gaps"].clone();
    assert!(gaps.as_array().unwrap().iter().any(|it| it["is_merged"] == true));
    first_files.iter().for_each(|it| std::fs::remove_file(it).unwrap());
    let report = lake.json("iceberg verify orders --fill --execute").1;
    assert_eq!(report["filled"], 210);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_missing_file_is_named_and_its_rows_are_filled() {
    let lake = Lake::start().await;
    lake.create("orders", "").await;
    let data = lake.directory.path().join("lake/headwater/orders/data");
    let file = std::fs::read_dir(data).unwrap().next().unwrap().unwrap();
    std::fs::remove_file(file.path()).unwrap();
    // A task looks for its table's files when it starts.
    lake.pause("orders").await;
    let lake = lake.restart_worker().await;
    lake.await_health(&["iceberg_paused [orders]", "iceberg_damaged [orders]"]).await;
    lake.await_metric("damaged_tables 1").await;
    lake.ok("connector resume iceberg-orders");
    for flags in ["", "--fill"] {
        let (code, out, errors) = lake.run(&format!("iceberg verify orders {flags}"), "");
        assert!(code == 1 && out.contains(file.file_name().to_str().unwrap()), "{out}{errors}");
    }
    lake.ok("iceberg verify orders --fill --execute");
    let (code, report) = lake.json("iceberg verify orders");
    assert_eq!((code, &report["rows"], &report["gaps"]), (0, &json!(10), &json!([])), "{report}");
    lake.await_health(&[]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stopped_table_is_verified_and_a_fill_leaves_accepted_gaps_alone() {
    let lake = Lake::start().await;
    lake.create("orders", "").await;
    lake.ok("connector stop iceberg-orders");
    until_equal(json!(false), async || lake.status("orders")["is_served"].clone()).await;
    let data = lake.directory.path().join("lake/headwater/orders/data");
    std::fs::remove_dir_all(data).unwrap();
    lake.ok("iceberg verify orders --accept --execute");
    let (code, report) = lake.json("iceberg verify orders --fill --execute");
    assert_eq!((code, &report["filled"]), (0, &json!(0)), "{report}");

    lake.produce("orders", 10..30);
    lake.ok("topic delete-records orders -p 0 --to-offset 25 --execute");
    let (code, report) = lake.json("iceberg verify orders");
    let found = json!([report["gaps"][1]["start"], report["gaps"][1]["end"], report["unread"]]);
    assert_eq!((code, found), (1, json!([10, 25, 5])), "{report}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn health_warns_before_a_limit_overtakes_a_table() {
    let lake = Lake::start().await;
    let size = "-c retention.bytes=300000";
    let tiers = "-c remote.storage.enable=true -c segment.ms=100 -c local.retention.ms=1";
    let topics = [
        ("ample", "-c retention.bytes=3000000".to_owned()),
        ("bytes", size.to_owned()),
        ("compact", "-c cleanup.policy=compact".to_owned()),
        ("tiered", format!("{size} {tiers}")),
        ("time", String::new()),
    ];
    for (topic, configs) in &topics {
        lake.create(topic, configs).await;
    }
    lake.await_health(&[]).await;
    for (topic, _) in &topics {
        lake.pause(topic).await;
        lake.produce(topic, 10..210);
    }
    let offloaded =
        async || lake.json("tier status tiered").1["partitions"][0]["local_start"].clone();
    until_equal(json!(210), offloaded).await;
    // The newest record keeps the segment, while the older ones pass half of the retention.
    lake.produce_in_future("time").await;
    lake.ok("config alter --topic time --set retention.ms=1000");
    lake.await_health(&[
        "iceberg_paused [ample,bytes,compact,tiered,time]",
        "iceberg_at_risk [bytes (retention.bytes),compact (min.compaction.lag.ms),\
         tiered (retention.bytes),time (retention.ms)]",
    ])
    .await;
    lake.await_metric("at_risk_tables 4").await;
    assert_eq!(lake.status("time")["at_risk"], "retention.ms");
    for (topic, _) in &topics {
        lake.ok(&format!("connector resume iceberg-{topic}"));
        lake.await_rows(topic, if *topic == "time" { 211 } else { 210 }).await;
    }
    lake.await_health(&[]).await;
    lake.await_metric("at_risk_tables 0").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_compacted_topic_gets_a_statement_for_its_current_rows() {
    let lake = Lake::start().await;
    lake.create("prices", "-c cleanup.policy=compact").await;
    lake.create("clicks", "").await;
    let status = lake.status("prices");
    let statement = status["current_rows"].as_str().unwrap_or_default();
    assert!(statement.contains("/lake/headwater/prices')"), "{status}");
    assert_eq!(lake.status("clicks")["current_rows"], Value::Null);
    assert_eq!(lake.ok("iceberg status").matches("Read the current rows of").count(), 1);
}
