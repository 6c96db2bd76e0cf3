//! Slots and configs that were prepared for Debezium.

use crate::harness::{Database, assert_says, until};
use headwater_connector::json;

const TABLE: &str = "create table t (id int primary key); insert into t values (1)";

async fn create_slot(database: &Database, name: &str, plugin: &str) {
    database.run(&format!("select pg_create_logical_replication_slot('{name}', '{plugin}')")).await;
}

/// `test_decoding` stands for `decoderbufs`.
#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn the_steps_in_the_error_take_over_a_slot_of_another_plugin() {
    let database = Database::start(&[]).await;
    database.run(TABLE).await;
    create_slot(&database, "debezium", "test_decoding").await;
    let plugin = ("plugin.name", "decoderbufs");
    let finding = database.worker(&[plugin]).validate().await.concat();
    let copy = "SELECT pg_copy_logical_replication_slot('debezium', 'debezium_pgoutput', false, 'pgoutput')";
    assert_says(&finding, &["CREATE PUBLICATION", copy, "slot.name=debezium_pgoutput"]);
    let worker = database.worker(&[plugin, ("slot.name", "debezium_pgoutput")]);
    let take_over = async || {
        database.run(copy).await;
        let sql = "select confirmed_flush_lsn - '0/0' from pg_replication_slots where slot_name = 'debezium'";
        let lsn: u64 = database.text(sql).await.parse().unwrap();
        worker.state.lock().offset = Some(json!({"lsn": lsn, "lsn_commit": lsn, "txId": 7}));
    };

    // The copy comes too early, because the old slot still has a change from before the publication.
    database.run("insert into t values (2)").await;
    database.run("create publication dbz_publication for table t").await;
    take_over().await;
    assert_says(&worker.failure().await, &["did not exist", "copy its slot again"]);
    database.run("select pg_drop_replication_slot('debezium_pgoutput')").await;

    database.run("select pg_logical_slot_get_changes('debezium', null, null)").await;
    database.run("insert into t values (3)").await;
    take_over().await;
    database.run("insert into t values (4)").await;
    worker.drain().await;
    assert_eq!(worker.take_operations(), ["c3", "c4"]);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_slot_may_be_older_than_its_publication() {
    let database = Database::start(&[]).await;
    database.run(TABLE).await;
    create_slot(&database, "debezium", "pgoutput").await;
    database.run("insert into t values (2)").await;
    create_slot(&database, "quiet", "pgoutput").await;
    let own = [("slot.name", "quiet"), ("publication.name", "quiet"), ("snapshot.mode", "no_data")];
    let workers = [database.worker(&[]), database.worker(&own)];
    for worker in &workers {
        assert_eq!(worker.validate().await, [""; 0]);
        worker.drain().await;
    }
    database.run("insert into t values (3)").await;
    for (worker, expected) in workers.iter().zip([&["r1", "r2", "c3"][..], &["c3"]]) {
        worker.drain().await;
        assert_eq!(worker.take_operations(), expected);
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_failing_heartbeat_query_only_warns() {
    let database = Database::start(&[]).await;
    let query = ("heartbeat.action.query", "select from beats");
    let worker = database.worker(&[("heartbeat.interval.ms", "100"), query]);
    let warning = || worker.status()["heartbeat_warning"].clone();
    worker
        .during(async {
            until("the warning", async || warning().to_string().contains("beats")).await;
            database.run("create table beats ()").await;
            until("its end", async || warning().is_null()).await;
        })
        .await;
    assert_eq!(worker.take()[0].topic, "__debezium-heartbeat.shop");
}
