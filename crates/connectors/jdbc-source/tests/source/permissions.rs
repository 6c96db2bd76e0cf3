//! Missing tables, columns and permissions, and rows that the task cannot see or order.

use crate::harness::{ALL, Database};

impl Database {
    /// The URL of a new user who may read only the table `t`.
    async fn reader(&self) -> String {
        self.run(self.either(
            "drop role if exists reader; create role reader login password 'secret'; grant usage on schema shop to reader",
            "drop user if exists reader; create user reader identified by 'secret'",
        ))
        .await;
        self.run("grant select on t to reader").await;
        format!("{}&user=reader&password=secret", self.url())
    }
}

#[tokio::test]
#[ignore = "needs real servers"]
async fn validation_names_each_missing_thing() {
    for kind in ALL {
        let db = Database::take(kind).await;
        db.create("t").await;
        db.create("closed").await;
        let url = db.reader().await;
        db.run("grant insert on closed to reader").await;
        let query = [("table.whitelist", ""), ("incrementing.column.name", "id")];
        for (more, expected) in [
            (&[][..], ""),
            (&[("table.whitelist", "t,absent")], "table.whitelist: no table is found for absent"),
            (&[("table.whitelist", "closed")], "denied"),
            (
                &[("timestamp.column.name", "gone")],
                "the table shop.t: the column gone does not exist",
            ),
            (&[("timestamp.column.name", "name")], "name is not a timestamp"),
            (&[("incrementing.column.name", "at")], "at is not a whole number"),
            (&[("catalog.pattern", "other")], "no table is found for t"),
            (&[("schema.pattern", "x%")], "no table is found for t"),
            (&[query[0], query[1], ("query", "select hunter2 from shop.t")], "hunter2"),
            (
                &[query[0], query[1], ("query.masked", "select hunter2 from shop.t")],
                "query.masked hides",
            ),
        ] {
            let mut worker = db.worker(
                "timestamp+incrementing",
                &[("connection.url", &url), ("table.whitelist", "t")],
            );
            worker.set(more);
            let found = worker.validate().await;
            assert!(
                found.contains(expected) && found.is_empty() == expected.is_empty(),
                "{kind} {more:?}: {found}"
            );
            assert_eq!(found.contains("hunter2"), expected == "hunter2");
        }
    }
}

#[tokio::test]
#[ignore = "needs real servers"]
async fn select_is_enough_but_mysql_needs_process_to_see_transactions() {
    for kind in ALL {
        let db = Database::take(kind).await;
        db.create("t").await;
        let worker = db.worker("incrementing", &[("connection.url", &db.reader().await)]);
        let writer = db.connect().await;
        writer.run("begin; insert into t (name) values ('late')").await;
        db.insert("t", "a").await;
        worker
            .during(worker.warns(db.either("new rows wait", "grant it the permission PROCESS")))
            .await;
    }
}

#[tokio::test]
#[ignore = "needs real servers"]
async fn row_level_security_hides_no_row_silently() {
    let db = Database::take("postgres").await;
    db.create("t").await;
    db.insert("t", "hidden shown").await;
    db.run("alter table t enable row level security; create policy p on t using (name = 'shown')")
        .await;
    let mut worker = db.worker("incrementing", &[("connection.url", &db.reader().await)]);
    assert!(worker.validate().await.contains("BYPASSRLS"));
    worker.fails_with("BYPASSRLS").await;
    worker.set(&[("row.security.action", "filter")]);
    worker.during(worker.gets("shown")).await;
}

#[tokio::test]
#[ignore = "needs real servers"]
async fn rows_without_a_position_are_reported() {
    for kind in ALL {
        let db = Database::take(kind).await;
        db.run("create table t (name text, at timestamp null, made timestamp null)").await;
        db.run("insert into t values ('a', null, '2020-01-02'), ('b', '2020-01-01', null), ('c', null, null)").await;
        let mut worker = db.worker("timestamp", &[("timestamp.column.name", "at,made")]);
        worker.fails_with("the column at, made may be NULL").await;
        worker.set(&[("validate.non.null", "false")]);
        worker.during(worker.gets("a b")).await;
        assert!(
            worker.warning().contains("the table shop.t has 1 rows with NULL"),
            "{}",
            worker.warning()
        );
    }
}
