//! A signal takes a snapshot of one more table while its rows change.

use crate::harness::{BOTH, Database, numbers, until};
use headwater_connector::json;
use std::collections::BTreeMap;

#[tokio::test]
#[ignore = "needs MySQL and MariaDB"]
async fn a_snapshot_in_chunks_survives_changes_and_restarts() {
    for kind in BOTH {
        let database = Database::take(kind).await;
        database
            .run(&format!(
                "create table signals (id varchar(40) primary key, type varchar(40), data text); \
                create table keyless (a int); create table t (e enum('z', 'a'), s varchar(9) charset latin1, \
                    b varbinary(4), at timestamp(3), id bigint unsigned, v int, primary key (e, s, b, at, id)); \
                insert into t select 1 + n % 2, concat('é''', n % 3), unhex('ff00'), '2020-01-01 00:00:00.5', \
                    18446744073709550000 + n, 0 from {}",
                numbers(300)
            ))
            .await;
        let worker = database.worker(&[
            ("snapshot.mode", "no_data"),
            ("table.exclude.list", "shop.signals"),
            ("signal.data.collection", "shop.signals"),
            ("incremental.snapshot.chunk.size", "30"),
        ]);
        worker.drain(&database).await;
        let data = json!({
            "data-collections": ["shop.keyless", "shop.t"],
            "additional-conditions": [{"data-collection": "shop.t", "filter": "v >= 0 -- all"}],
        });
        database.run("update t set v = -1 where id = 18446744073709550001").await;
        worker.drain(&database).await;
        worker.recorder.take();
        database
            .run(&format!("insert into signals values ('a', 'execute-snapshot', '{data}')"))
            .await;
        for round in 2..5 {
            // The task reads a chunk before it meets these changes in the log.
            let rows = |step| format!("from t where v >= 0 and id % 10 = {step}");
            database
                .run(&format!(
                    "delete {} limit 9; update t set v = v + 1 where v >= 0 and id % 7 = 0",
                    rows(round)
                ))
                .await;
            worker.recorder.state.lock().batches_left = Some(2);
            worker
                .during(until("send waits", async || worker.recorder.state.lock().is_waiting))
                .await;
        }
        worker.recorder.state.lock().batches_left = None;
        worker
            .during(async {
                worker.catch_up(&database).await;
                until("the snapshot ends", async || {
                    !worker.offset().to_string().contains("shop.t")
                })
                .await;
            })
            .await;
        let (mut copy, mut reads) = (BTreeMap::new(), Vec::new());
        for value in worker.take_values() {
            let id =
                |image: &str| value[image]["id"].as_i64().map(|it| it.cast_unsigned().to_string());
            id("before").map(|id| copy.remove(&id));
            copy.extend(id("after").map(|id| (id, value["after"]["v"].to_string())));
            if value["op"] == "r" {
                assert_eq!(value["source"]["snapshot"], "incremental");
                reads.extend(id("after"));
            }
        }
        let rows = database.rows("select id, v from t where v >= 0").await;
        assert_eq!(copy, rows.into_iter().map(|it| (it[0].clone(), it[1].clone())).collect());
        reads.sort();
        assert!(reads.windows(2).all(|it| it[0] != it[1]), "a row was read twice");
    }
}

#[tokio::test]
#[ignore = "needs MySQL and MariaDB"]
async fn a_signal_from_the_topic_uses_the_overriding_query() {
    for kind in BOTH {
        let database = Database::take(kind).await;
        let fill = format!("insert into t select n, 'secret', 'hidden' from {}", numbers(9));
        database.run(&format!("create table t (id int primary key, a text, b text); {fill}")).await;
        let worker = database.worker(&[
            ("snapshot.mode", "no_data"),
            ("signal.enabled.channels", "kafka"),
            ("incremental.snapshot.chunk.size", "2"),
            ("snapshot.select.statement.overrides", "shop.t"),
            (
                "snapshot.select.statement.overrides.shop.t",
                "select id, 'x' a from shop.t where id % 3 = 1 order by id desc;",
            ),
        ]);
        let signal = json!({"type": "execute-snapshot", "data": {"data-collections": ["shop.t"]}});
        worker.recorder.signal("shop", signal);
        let is_done = async || worker.recorder.status()["incremental_snapshot"]["tables_done"] == 1;
        worker.during(until("the snapshot ends", is_done)).await;
        let expected = [1, 4, 7].map(|id| json!(["r", {"id": id, "a": "x", "b": null}]));
        assert_eq!(worker.take_changes(), json!(expected));
    }
}
