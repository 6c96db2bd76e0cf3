//! Mixes random writes, DDL, restarts and failovers, and then compares the records with the tables.
//!
//! `POSTGRES_SEEDS=0..200` chooses the seeds. A seed fixes the actions, but not the timing of the task.

use crate::harness::{Database, Worker, encode, json};
use headwater_connector::Json;
use headwater_types::SplitMix64;
use std::collections::{BTreeMap, BTreeSet};

const ROUNDS: usize = 10;
const ACTIONS_PER_ROUND: usize = 12;
const KEYS: usize = 12;

struct Random(SplitMix64);

impl Random {
    fn below(&mut self, bound: usize) -> usize {
        (self.0.draw() % bound as u64) as usize
    }
}

/// A column keeps the part of its name before `_` when it is renamed.
#[derive(Clone)]
struct Table {
    name: String,
    /// The two columns of the key, the excluded column, and then the others.
    columns: Vec<String>,
    /// The table was replaced or renamed, which justifies a warning.
    has_gap: bool,
}

struct Script {
    random: Random,
    tables: Vec<Table>,
    /// The source of unique names and values.
    serial: usize,
}

impl Script {
    fn create(&mut self) -> String {
        self.serial += 1;
        let name = format!("t{}", self.serial);
        let columns = ["a", "b", "secret", "n"].map(str::to_owned).into();
        self.tables.push(Table { name: name.clone(), columns, has_gap: false });
        format!("create table {name} (a int, b int, secret varchar, n int, primary key (b, a))")
    }

    fn action(&mut self) -> String {
        self.serial += 1;
        let Self { random, tables, serial } = self;
        let index = random.below(tables.len());
        let Table { name, columns, has_gap } = &mut tables[index];
        let (a, b, key) = (&columns[0], &columns[1], random.below(KEYS));
        let (any, other) = (random.below(columns.len()), 3 + random.below(columns.len() - 3));
        let column = &columns[other];
        let upsert = |rows: usize| {
            let values = vec![serial.to_string(); columns.len() - 2].join(", ");
            format!(
                "insert into {name} select id, -id, {values} from generate_series({key}, {key} + {rows}) id \
                on conflict ({a}, {b}) do update set {column} = {serial}"
            )
        };
        match random.below(32) {
            0..=7 => upsert(2),
            8 => upsert(700),
            9..=11 => format!("update {name} set {column} = nullif({a} % 3, 0) where {a} < {key}"),
            12..=14 => format!("delete from {name} where {a} % {KEYS} = {key}"),
            15 => format!("update {name} set {b} = {serial} * 1000 + {b} where {a} = {key}"),
            16 => format!(
                "begin; {}; savepoint s; delete from {name}; rollback to s; commit",
                upsert(1)
            ),
            17 => format!("truncate {name}"),
            18 | 19 => {
                columns.push(format!("c{serial}"));
                format!("alter table {name} add c{serial} int")
            }
            20 if columns.len() > 4 => format!("alter table {name} drop {}", columns.remove(other)),
            20..=23 => {
                let new = format!("{}_{serial}", stem(&columns[any]));
                let old = std::mem::replace(&mut columns[any], new.clone());
                format!("alter table {name} rename {old} to {new}")
            }
            24 => format!("alter table {name} alter {column} type bigint"),
            25 => format!("alter table {name} alter {column} set default {serial}"),
            26 => format!(
                "update {name} set {0} = '' where {0} is null; alter table {name} alter {0} {1} not null",
                columns[2],
                ["set", "drop"][key % 2]
            ),
            27 | 28 => {
                format!("alter table {name} replica identity {}", ["full", "default"][key % 2])
            }
            29 => format!("vacuum full {name}"),
            30 => self.create(),
            _ if key % 2 == 0 => {
                *has_gap = true;
                let old = std::mem::replace(name, format!("t{serial}"));
                format!("alter table {old} rename to {name}")
            }
            _ => {
                *has_gap = true;
                format!(
                    "create table twin (like {name} including all); insert into twin select * from {name} \
                    where {a} <> {key}; drop table {name}; alter table twin rename to {name}"
                )
            }
        }
    }

    async fn act(&mut self, database: &Database) {
        for _ in 0..ACTIONS_PER_ROUND {
            database.run(&self.action()).await;
        }
    }
}

fn stem(column: &str) -> &str {
    column.split('_').next().unwrap()
}

/// The values of the table's present columns. A column that is newer than the row's last record is null.
fn values(table: &Table, row: &Json) -> Vec<Json> {
    let fields = row.as_object().unwrap();
    let value = |column: &String| fields.iter().find(|(name, _)| stem(name) == stem(column));
    let shown = table.columns.iter().filter(|column| stem(column) != "secret");
    shown.map(|column| value(column).map_or(Json::Null, |(_, value)| value.clone())).collect()
}

/// Each table equals the last records of its keys, unless the status names a gap that the script has caused.
async fn assert_equal(database: &Database, worker: &Worker<'_>, tables: &[Table]) {
    let (records, warnings) = (worker.take(), worker.warnings());
    let gaps = warnings.lines().find_map(|it| it.strip_prefix("the topic may differ from "));
    for table in tables {
        let name = &table.name;
        if gaps.is_some_and(|gaps| gaps.contains(&format!("public.{name},"))) {
            assert!(table.has_gap, "{name}: {warnings}");
            continue;
        }
        let mut copy = BTreeMap::new();
        for record in records.iter().filter(|it| it.topic == format!("shop.public.{name}")) {
            let (key, value) = (format!("{:?}", record.key.value), json(&record.value, false));
            if value["op"] == "t" {
                copy.clear();
            } else if value["after"].is_null() {
                copy.remove(&key);
            } else {
                copy.insert(key, Json::from(values(table, &value["after"])).to_string());
            }
        }
        let rows =
            database.text(&format!("select coalesce(json_agg(t), '[]') from {name} t")).await;
        let rows: Vec<Json> = serde_json::from_str(&rows).unwrap();
        let count = copy.len();
        let copy: BTreeSet<_> = copy.into_values().collect();
        let rows: BTreeSet<_> =
            rows.iter().map(|row| Json::from(values(table, row)).to_string()).collect();
        assert_eq!((copy.symmetric_difference(&rows).next(), count), (None, rows.len()), "{name}");
    }
    for record in &records {
        assert!(!String::from_utf8(encode(&record.value, false)).unwrap().contains("secret"));
    }
}

/// Runs the task while the script acts. It then stops at once, within a backlog, or after it has caught up.
async fn round(database: &Database, worker: &Worker<'_>, script: &mut Script) {
    match script.random.below(4) {
        0 => script.act(database).await,
        1 => {
            script.act(database).await;
            worker.cut_after(1).await;
        }
        2 => {
            let work = async {
                worker.catch_up().await;
                script.act(database).await;
            };
            worker.during(work).await;
        }
        _ => {
            let work = async {
                script.act(database).await;
                worker.catch_up().await;
            };
            worker.during(work).await;
        }
    }
}

/// Returns whether the run has ended with a stop.
async fn run(seed: u64) -> bool {
    println!("POSTGRES_SEEDS={seed}..{}", seed + 1);
    let database = Database::start(&[]).await;
    let mut script =
        Script { random: Random(SplitMix64::new(seed)), tables: Vec::new(), serial: 0 };
    for _ in 0..3 {
        database.run(&script.create()).await;
    }
    script.act(&database).await;
    script.tables.iter_mut().for_each(|table| table.has_gap = false);
    let config = [("skipped.operations", "none"), ("column.exclude.list", ".*secret.*")];
    let worker = database.worker(&config);
    worker.drain().await;
    for _ in 0..ROUNDS {
        round(&database, &worker, &mut script).await;
        match script.random.below(20) {
            0 | 1 => {
                database.server.stop();
                database.start_again().await;
            }
            2 | 3 => {
                let (outcome, ()) = tokio::join!(worker.run(), async {
                    worker.catch_up().await;
                    script.act(&database).await;
                    database.server.kill();
                });
                assert!(outcome.unwrap_err().is_transient());
                database.start_again().await;
            }
            4 | 5 => drop(database.fail_over().await),
            6 => {
                // The standby misses one round.
                database.make_standby().await;
                let tables = script.tables.clone();
                round(&database, &worker, &mut script).await;
                let fork = database.fail_over().await;
                // The task may have seen the lost DDL in the catalogue.
                let lost = std::mem::replace(&mut script.tables, tables);
                script
                    .tables
                    .iter_mut()
                    .zip(lost)
                    .for_each(|(own, lost)| own.has_gap = lost.has_gap);
                script.act(&database).await;
                let offset = worker.state.lock().offset.clone().unwrap();
                if offset["lsn"].as_u64().max(offset["lsn_commit"].as_u64()) > Some(fork) {
                    let failure = worker.failure().await;
                    assert!(failure.contains("left that timeline"), "{failure}");
                    return true;
                }
            }
            _ => {}
        }
    }
    // The start of a task audits the tables.
    worker.drain().await;
    database.run("checkpoint").await;
    worker.drain().await;
    assert_equal(&database, &worker, &script.tables).await;
    false
}

/// Any other stop than that for an offset beyond the fork fails the run.
#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn each_run_ends_with_equal_data_or_with_a_justified_stop() {
    let seeds = std::env::var("POSTGRES_SEEDS").unwrap_or("0..3".into());
    let (first, end) = seeds.split_once("..").unwrap();
    for seed in first.parse().unwrap()..end.parse().unwrap() {
        println!("{}", if run(seed).await { "stopped" } else { "equal" });
    }
}
