//! Random DDL, writes, restarts and failovers, on servers whose logs name no columns.
//!
//! After each write the test reads the row back. Each record must equal such a row, and each such row must have a record.
//! `CDC_SEEDS=0..100` runs other seeds.

use crate::harness::{Database, Worker, until};
use headwater_connector::{Error, Json};
use headwater_types::SplitMix64;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// Together they have each kind of failover, with and without GTIDs.
const SEEDS: Range<u64> = 0..4;
const ROUNDS: usize = 6;
const STEPS: usize = 12;
const TABLES: [&str; 3] = ["t0", "t1", "t2"];
/// Most pairs have the same form in the log, so only the DDL tells them apart.
const TYPES: [&str; 11] = [
    "int",
    "int unsigned",
    "int not null default 7",
    "varchar(20)",
    "varchar(20) charset latin1",
    "char(20) collate utf8mb4_bin",
    "text",
    "enum('x', 'y', 'z')",
    "enum('z', 'é', 'x')",
    "set('p', 'q')",
    "decimal(12, 2)",
];

type Row = BTreeMap<String, String>;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Failover {
    /// The replica has applied all transactions.
    Clean,
    /// The replica is still applying transactions that the task has read.
    Lagging,
    /// The replica never gets transactions that the task has read.
    Lossy,
    /// MySQL has its default, no GTIDs.
    WithoutGtids,
}

struct Run<'a> {
    random: SplitMix64,
    database: &'a Database,
    /// It numbers rows, writes and new columns.
    counter: u64,
    /// Each row as the server showed it after each write.
    written: BTreeSet<Row>,
    script: Vec<String>,
}

#[tokio::test]
#[ignore = "needs MySQL"]
async fn the_copy_of_mysql_is_right_or_the_task_stops() {
    run_seeds("mysql").await;
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn the_copy_of_mariadb_is_right_or_the_task_stops() {
    run_seeds("mariadb").await;
}

async fn run_seeds(kind: &'static str) {
    let seeds = std::env::var("CDC_SEEDS").map_or(SEEDS, |text| {
        let (first, end) = text.split_once("..").unwrap();
        first.parse().unwrap()..end.parse().unwrap()
    });
    let (primary, replica) = (Database::numbered(kind, 1).await, Database::numbered(kind, 2).await);
    for seed in seeds {
        println!("CDC_SEEDS={seed}..{}", seed + 1);
        run_seed(seed, &primary, &replica).await;
    }
}

async fn run_seed(seed: u64, primary: &Database, replica: &Database) {
    use Failover::{Clean, Lagging, Lossy, WithoutGtids};
    let failover = match [Clean, Lagging, Lossy, WithoutGtids][seed as usize % 4] {
        WithoutGtids if primary.kind == "mariadb" => Clean,
        failover => failover,
    };
    replicate(primary, replica, failover != WithoutGtids).await;
    let random = SplitMix64::new(seed);
    let mut run =
        Run { random, database: primary, counter: 0, written: BTreeSet::new(), script: Vec::new() };
    for table in TABLES {
        run.create(table).await;
        run.insert(table).await;
    }
    let mut worker = primary.worker(&[
        ("table.include.list", r"shop.t\d"),
        ("column.exclude.list", ".*secret"),
        ("decimal.handling.mode", "string"),
        // The test knows a row's values only after a write.
        ("snapshot.after.ddl", "false"),
        ("snapshot.locking.mode", if seed % 2 == 1 { "none" } else { "minimal" }),
    ]);
    worker.drain(primary).await;
    for round in 0..ROUNDS {
        run.round(&worker).await;
        // A restart costs MySQL many seconds, so only the run on its default settings has one.
        if round == 2 && (primary.kind == "mariadb" || failover == WithoutGtids) {
            let more: &[&str] = if failover == WithoutGtids { &["--gtid-mode=OFF"] } else { &[] };
            let work = async {
                run.steps().await;
                primary.restart(more).await;
                run.steps().await;
            };
            supervise(&worker, work).await.unwrap();
            replica.run("stop replica; start replica").await;
        }
    }
    fail_over(failover, &mut run, &mut worker, replica).await;
    let records = &worker.recorder.state;
    if matches!(failover, Clean | Lagging) {
        for _ in 0..2 {
            run.round(&worker).await;
        }
        let rows = run.touch_all().await;
        let (file, pos) = replica.log_end().await;
        let identity =
            replica.either("select @@server_uuid", "select @@server_id").await.concat().concat();
        let is_there = async || {
            let offset = records.lock().offset.clone().unwrap();
            offset["headwater_server"] == *identity
                && (offset["file"].as_str(), offset["pos"].as_u64()) >= (Some(&file), Some(pos))
        };
        supervise(&worker, until("the offset is at the end", is_there)).await.unwrap();
        assert_eq!(run.check(&worker), rows, "{}", run.script.join(";\n"));
    } else {
        // The new primary's log outgrows the offset, so only the history tells the two apart.
        let written = run.written.clone();
        run.steps().await;
        run.steps().await;
        run.written = written;
        worker.fails_with("reset the offsets").await;
        run.check(&worker);
    }
}

/// Empties both servers, and starts the replication.
async fn replicate(primary: &Database, replica: &Database, has_gtids: bool) {
    replica.run("stop replica; reset replica all").await;
    for database in [primary, replica] {
        database.run("drop database shop; create database shop; use shop").await;
        if database.kind == "mysql"
            && (database.rows("select @@gtid_mode").await[0][0] == "ON") != has_gtids
        {
            let modes = ["OFF", "OFF_PERMISSIVE", "ON_PERMISSIVE", "ON"];
            for step in 1..4 {
                let mode = modes[if has_gtids { step } else { 3 - step }];
                database.run(&format!("set global gtid_mode = {mode}")).await;
            }
        }
        for row in database
            .rows("select id from information_schema.processlist where command like 'Binlog Dump%'")
            .await
        {
            // The connection may have ended meanwhile.
            let _ = database.try_run(&format!("kill {}", row[0])).await;
        }
        database.until_log_is_free().await;
        database.either("reset binary logs and gtids", "reset master").await;
    }
    let port = primary.server().port();
    let mysql = format!(
        "change replication source to source_host = '127.0.0.1', source_port = {port}, source_user = 'connect', \
         source_password = 'connect', get_source_public_key = 1, source_auto_position = {}",
        u8::from(has_gtids)
    );
    let mariadb = format!(
        "set global gtid_slave_pos = ''; change master to master_host = '127.0.0.1', master_port = {port}, \
         master_user = 'connect', master_password = 'connect', master_use_gtid = slave_pos"
    );
    replica.run(if replica.kind == "mysql" { &mysql } else { &mariadb }).await;
    replica.run("start replica").await;
}

async fn await_replica(primary: &Database, replica: &Database) {
    let (file, pos) = primary.log_end().await;
    let wait = format!("_pos_wait('{file}', {pos}, 300)");
    let events =
        replica.either(&format!("select source{wait}"), &format!("select master{wait}")).await;
    assert!(events[0][0].parse::<u64>().is_ok(), "{:?}", replica.rows("show replica status").await);
}

async fn fail_over<'a>(
    failover: Failover,
    run: &mut Run<'a>,
    worker: &mut Worker,
    replica: &'a Database,
) {
    let primary = run.database;
    await_replica(primary, replica).await;
    match failover {
        Failover::Lagging => replica.run("stop replica sql_thread").await,
        Failover::Lossy => replica.run("stop replica").await,
        Failover::Clean | Failover::WithoutGtids => {}
    }
    run.insert(TABLES[0]).await;
    if failover != Failover::Lossy {
        run.steps().await;
    }
    if failover != Failover::Clean {
        worker.drain(primary).await;
    }
    worker.set(&[("database.port", &replica.server().port().to_string())]);
    if failover == Failover::Lagging {
        let error = worker.run().await.unwrap_err();
        assert!(error.is_transient() && error.to_string().contains("replica"), "{error}");
        replica.run("start replica sql_thread").await;
    }
    if failover != Failover::Lossy {
        await_replica(primary, replica).await;
    }
    replica.run("stop replica; reset replica all").await;
    // A session of MariaDB keeps the character set that its database had when it chose that database.
    replica.run("use mysql; use shop").await;
    run.script.push(format!("-- failover: {failover:?}"));
    run.database = replica;
}

/// Runs the task until `work` is done, and starts it again after each transient error, as a worker does.
async fn supervise(worker: &Worker, work: impl Future<Output = ()>) -> Result<(), Error> {
    let task = async {
        loop {
            match worker.run().await {
                Err(error) if error.is_transient() => println!("restart: {error}"),
                outcome => return outcome,
            }
        }
    };
    tokio::select! {
        outcome = task => Err(outcome.unwrap_err()),
        () = work => Ok(()),
    }
}

impl Run<'_> {
    fn below(&mut self, end: usize) -> usize {
        (self.random.draw() % end as u64) as usize
    }

    fn pick<T: Clone>(&mut self, all: &[T]) -> T {
        all[self.below(all.len())].clone()
    }

    fn next(&mut self) -> u64 {
        self.counter += 1;
        self.counter
    }

    async fn run(&mut self, sql: String) {
        self.database.run(&format!("set sql_mode = '', names utf8mb4; {sql}")).await;
        self.script.push(sql);
    }

    /// The task is stopped, or runs and is dropped at any point, or stops after one batch.
    async fn round(&mut self, worker: &Worker) {
        let mode = self.below(3);
        if mode == 0 {
            return self.steps().await;
        }
        worker.recorder.state.lock().batches_left = (mode == 1).then_some(1);
        let count = worker.recorder.state.lock().records.len();
        let work = async {
            self.steps().await;
            self.insert(TABLES[0]).await;
            until("a record is sent", async || worker.recorder.state.lock().records.len() > count)
                .await;
        };
        let outcome = supervise(worker, work).await;
        outcome.unwrap_or_else(|error| panic!("{error}\n{}", self.script.join(";\n")));
        worker.recorder.state.lock().batches_left = None;
    }

    async fn steps(&mut self) {
        for _ in 0..STEPS {
            let table = self.pick(&TABLES);
            match self.below(16) {
                0..=3 => self.insert(table).await,
                4 => self.touch(table, "order by id limit 2").await,
                5 => self.run(format!("delete from {table} order by id desc limit 1")).await,
                6..=10 => {
                    let sql = self.alteration(table, table).await;
                    self.run(sql).await;
                    self.insert(table).await;
                }
                11 => self.swap(table).await,
                12 => {
                    self.run("rename table t0 to spare, t1 to t0, t2 to t1, spare to t2".to_owned())
                        .await
                }
                13 => {
                    let charset = self.pick(&["latin1", "utf8mb4", "utf16"]);
                    self.run(format!("delete from {table}; drop table {table}; alter database shop charset {charset}")).await;
                    self.create(table).await;
                }
                14 => {
                    let copy =
                        format!("create table copy as select * from {table}; drop table {table}");
                    self.run(format!("{copy}; alter table copy add primary key (id), rename to {table}; flush logs")).await;
                }
                _ => {
                    self.run("begin".to_owned()).await;
                    self.insert(table).await;
                    let undone =
                        format!("create temporary table scratch (a int); delete from {table}");
                    self.run(format!(
                        "savepoint s; {undone}; rollback to s; commit; drop temporary table scratch"
                    ))
                    .await;
                }
            }
        }
    }

    async fn create(&mut self, table: &str) {
        let (one, other) = (self.pick(&TYPES), self.pick(&TYPES));
        let columns = format!(
            "id int primary key, rev int, a {one}, secret varchar(20), b {other}, name varchar(20)"
        );
        self.run(format!("create table if not exists {table} ({columns})")).await;
    }

    /// The name and the type of each column.
    async fn columns(&self, table: &str) -> Vec<Vec<String>> {
        let sql = format!(
            "select column_name, data_type from information_schema.columns \
             where table_schema = 'shop' and table_name = '{table}' order by ordinal_position"
        );
        self.database.rows(&sql).await
    }

    /// A statement for `target`, which has the columns of `table`.
    async fn alteration(&mut self, table: &str, target: &str) -> String {
        let columns = self.columns(table).await;
        let has_labels = columns.iter().any(|it| it[1] == "enum" || it[1] == "set");
        let all: Vec<_> = columns.into_iter().map(|mut it| it.remove(0)).collect();
        let mut free = all.clone();
        free.retain(|it| !["id", "rev", "secret"].contains(&it.as_str()));
        let one = free.remove(self.below(free.len()));
        let (new, kind) = (format!("c{}", self.next()), self.pick(&TYPES));
        let place = match self.pick(&all) {
            other if other == one || other == "secret" => "first".to_owned(),
            other => format!("after `{other}`"),
        };
        let clause = match (self.below(9), free.first()) {
            (0, Some(_)) => format!("drop `{one}`"),
            (1, Some(two)) => {
                format!("rename column `{one}` to `{two}`, rename column `{two}` to `{one}`")
            }
            (2, _) => format!("modify `secret` varchar(20) {place}"),
            (3, _) => format!("drop `{one}`, add `{one}` {kind} {place}"),
            (4, _) => format!("change `{one}` `{new}` text {place}"),
            // The servers garble labels when they convert them.
            (5, _) if !has_labels => {
                format!("convert to character set {}", self.pick(&["utf8mb4", "utf16"]))
            }
            (6, _) => format!(
                "/*!50100 add `{new}` {kind} */ /*!99999 , drop `{one}` */, default charset latin1"
            ),
            _ => format!("add `{new}` {kind} {place}"),
        };
        let sql = format!("alter table `{target}` {clause}");
        if self.below(3) == 0 {
            format!("set sql_mode = ANSI_QUOTES; {}", sql.replace('`', "\""))
        } else {
            sql
        }
    }

    /// Alters a copy and swaps it in, as gh-ost and pt-online-schema-change do.
    async fn swap(&mut self, table: &str) {
        let alteration = self.alteration(table, "ghost").await;
        self.run(format!("create table ghost like {table}; {alteration}")).await;
        let copy = format!("insert into ghost (id, rev) select id, rev from {table}");
        self.run(format!("{copy}; rename table {table} to old, ghost to {table}; drop table old"))
            .await;
    }

    async fn insert(&mut self, table: &str) {
        let id = self.next();
        let mut values = Vec::new();
        for column in self.columns(table).await {
            values.push(match (column[0].as_str(), column[1].as_str()) {
                ("id" | "rev", _) => id.to_string(),
                (_, "enum" | "set") => (1 + self.below(3)).to_string(),
                (_, "int" | "decimal") => self.pick(&["-5", "4000000000", "12"]).to_owned(),
                (name, _) => format!("'é{name}'"),
            });
        }
        self.run(format!("insert into {table} values ({})", values.join(", "))).await;
        self.read_back(table, id).await;
    }

    async fn touch(&mut self, table: &str, limit: &str) {
        let rev = self.next();
        self.run(format!("update {table} set rev = {rev} {limit}")).await;
        self.read_back(table, rev).await;
    }

    /// DDL changes rows without a record, so each row gets one more change. Returns all rows.
    async fn touch_all(&mut self) -> BTreeSet<Row> {
        let before = self.written.clone();
        for table in TABLES {
            self.touch(table, "").await;
        }
        &self.written - &before
    }

    async fn read_back(&mut self, table: &str, rev: u64) {
        let names = self.columns(table).await.into_iter().map(|mut it| it.remove(0));
        for values in self.database.rows(&format!("select * from {table} where rev = {rev}")).await
        {
            let row = names.clone().zip(values).filter(|it| it.0 != "secret");
            self.written.insert(row.chain([("table".to_owned(), table.to_owned())]).collect());
        }
    }

    /// Checks the records against the writes, and returns the last state of each row.
    fn check(&self, worker: &Worker) -> BTreeSet<Row> {
        let text = |value: &Json| match value {
            Json::Null => String::new(),
            Json::String(text) => text.clone(),
            other => other.to_string(),
        };
        let (mut sent, mut copy) = (BTreeSet::new(), BTreeMap::new());
        for value in worker.take_values() {
            if let Some(after) = value["after"].as_object() {
                let mut row: Row =
                    after.iter().map(|(name, it)| (name.clone(), text(it))).collect();
                row.insert("table".to_owned(), text(&value["source"]["table"]));
                copy.insert(row["id"].clone(), row.clone());
                sent.insert(row);
            } else {
                copy.remove(&text(&value["before"]["id"]));
            }
        }
        let (wrong, missing) = (&sent - &self.written, &self.written - &sent);
        assert!(
            wrong.is_empty() && missing.is_empty(),
            "{}\nwrong: {wrong:?}\nmissing: {missing:?}",
            self.script.join(";\n")
        );
        copy.into_values().collect()
    }
}
