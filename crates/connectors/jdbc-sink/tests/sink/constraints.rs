//! Foreign keys and unique constraints that the order of records can break.

use crate::*;

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn postgres() {
    each_fix_works(&Database::start().await).await;
}

/// The server judges each statement that a warning or an error names.
pub async fn each_fix_works<S>(db: &Database<S>) {
    db.clear().await;
    db.ask(
        "CREATE TABLE owners (id int PRIMARY KEY, v varchar(9)); CREATE TABLE names (v varchar(9) PRIMARY KEY);
         CREATE TABLE cars (id int PRIMARY KEY, v varchar(9), CONSTRAINT named FOREIGN KEY (v) REFERENCES names (v));
         CREATE TABLE pets (id int PRIMARY KEY, CONSTRAINT owned FOREIGN KEY (id) REFERENCES owners (id));
         CREATE TABLE seats (id int PRIMARY KEY, v varchar(9), CONSTRAINT single UNIQUE (v), UNIQUE (id, v));
         CREATE TABLE desks (id int NOT NULL UNIQUE, v varchar(9)); CREATE UNIQUE INDEX plain ON desks (v);
         INSERT INTO owners VALUES (1, 'a'); INSERT INTO pets VALUES (1);
         INSERT INTO seats VALUES (1, 'a'); INSERT INTO desks VALUES (1, 'a')",
    )
    .await;
    let warnings = async |more: &str| JdbcSink.warnings(&db.settings(more)).await;
    let inserts = "pk.mode=record_key table.name.format=seats";
    assert_eq!(warnings(inserts).await, []);
    let reason = rejection(&mut db.task(inserts).await, row(1, "b")).await;
    assert!(reason.ends_with("set insert.mode=upsert"), "{reason}");
    assert_eq!(warnings(&format!("{UPSERT} topics=owners delete.enabled=false")).await, []);
    assert_eq!(warnings(&format!("{UPSERT} topics=owners,pets,absent")).await.len(), 1);

    for (table, record, constraint) in [
        ("cars", row(1, "a"), "the foreign key named "),
        ("owners", tombstone(1), "the foreign key owned "),
        ("seats", row(2, "a"), "the unique constraint single "),
        ("desks", row(2, "a"), "the unique constraint plain "),
    ] {
        let more = format!("{UPSERT} table.name.format={table}");
        assert_eq!(db.findings(&more).await, "");
        let [warning] = <[_; 1]>::try_from(warnings(&more).await).unwrap();
        assert!(warning.message.starts_with(constraint), "{warning}");
        let reason = rejection(&mut db.task(&more).await, record.clone()).await;
        assert!(reason.ends_with(&format!("); {}", warning.message)), "{reason}");

        db.ask(reason.rsplit(": run ").next().unwrap()).await;
        assert_eq!(rejection(&mut db.task(&more).await, record).await, "");
        assert_eq!(warnings(&more).await, []);
    }
}
