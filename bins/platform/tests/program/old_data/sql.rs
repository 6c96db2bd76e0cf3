//! The persistent queries of `queries.sql`, with open windows and unmatched join rows. Their state files are those of Streams.
//!
//! In second `n`, customer `n % 2` visits and orders for the amount 2ⁿ. So a sum shows each lost or doubled order.

use super::support::*;
use crate::support::{Running, ask};
use headwater_harness::wait::until_equal;
use serde_json::{Value, json};
use std::collections::BTreeSet;

const QUERIES: &str = include_str!("queries.sql");
const START_MS: i64 = 1_700_000_000_000;

pub async fn write(platform: &Platform) {
    let mut running = start(platform);
    QUERIES.trim().split_inclusive(';').for_each(|statement| execute(&running.sql(), statement));
    run_round(&mut running, 0).await;
    await_progress(&running.broker(), QUERIES.matches("SELECT").count()).await;
    stop(running);
}

/// The server records a query's progress in the catalogue some seconds after its first commit.
pub async fn await_progress(broker: &str, queries: usize) {
    let recorded = async || {
        let catalogue = records(broker, "_headwater-sql-default__catalog").await;
        let keys = catalogue.iter().filter_map(|record| record.key());
        BTreeSet::from_iter(keys.filter(|key| key.starts_with(b"progress/"))).len()
    };
    until_equal(queries, recorded).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn queries_continue_from_their_state_files() {
    for platform in Platform::upgraded("sql") {
        assert_eq!(continue_queries(&platform).await, 0, "a task has read its changelog");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn queries_continue_from_their_changelogs() {
    for platform in Platform::upgraded("sql") {
        std::fs::remove_dir_all(platform.path("state")).unwrap();
        assert_ne!(continue_queries(&platform).await, 0);
    }
}

/// Returns the number of changelog records that the tasks have restored.
async fn continue_queries(platform: &Platform) -> u64 {
    let mut running = start(platform);
    run_round(&mut running, 1).await;
    // A new query uses the old catalogue, schema and records.
    execute(&running.sql(), "CREATE STREAM again AS SELECT * FROM orders;");
    let orders = input_through(1).map(|n| json!([n, n % 2, amount(n)]));
    await_rows(&running.sql(), "again", orders).await;

    let log = stop(running);
    assert!(!log.contains("rebuilding the state"), "{log}");
    restored_records(&log)
}

pub fn restored_records(log: &str) -> u64 {
    let tasks = log.lines().filter(|line| line.contains("the task is running"));
    let restored =
        tasks.map(|line| line.split_once("restored=").unwrap().1.parse::<u64>().unwrap());
    restored.reduce(|sum, count| sum + count).unwrap()
}

pub fn start(platform: &Platform) -> Running {
    let others = "--without connect,rest,console --broker-listen 0 --registry-listen 0";
    platform.start(&format!("{others} {}", server_options()))
}

/// Changelogs and state files never get too old, and a busy machine aborts no transaction.
pub fn server_options() -> String {
    format!(
        "--sql-listen 0 \
         --sql-set ksql.streams.state.dir=state --sql-set ksql.streams.auto.offset.reset=earliest \
         --sql-set ksql.streams.topic.retention.ms=-1 \
         --sql-set ksql.streams.topic.delete.retention.ms={CENTURY_MS} \
         --sql-set ksql.streams.transaction.timeout.ms=120000"
    )
}

async fn run_round(running: &mut Running, round: i64) {
    let sql = running.sql();
    for n in input(round) {
        let (time, customer, amount, order) = (time_ms(n), n % 2, amount(n), order_paid_in(n));
        let inserts = format!(
            "INSERT INTO orders (ROWTIME, id, customer, amount) VALUES ({time}, {n}, {customer}, {amount});
             INSERT INTO payments (ROWTIME, id, receipt) VALUES ({time}, {order}, {n});
             INSERT INTO visits (ROWTIME, customer, n) VALUES ({time}, {customer}, {n});"
        );
        execute(&sql, &inserts);
    }
    check(&sql, &running.broker(), input(round).end).await;
}

/// Compares the result of each query with a computation over the seconds before `end`.
async fn check(sql: &str, broker: &str, end: i64) {
    let [mut totals, mut windows, mut sessions, mut closed] = [const { Vec::new() }; 4];
    let sum = |seconds: &[i64]| seconds.iter().copied().map(amount).sum::<i64>();
    for customer in 0..2 {
        let all = Vec::from_iter((0..end).filter(|n| n % 2 == customer));
        let (first, last) = (all[0], all[all.len() - 1]);
        let mean = sum(&all) as f64 / all.len() as f64;
        let kinds = BTreeSet::from_iter(all.iter().map(|n| n % 7)).len();
        totals.push(json!([customer, all.len(), amount(first), mean, kinds, [-first, -all[1]]]));
        sessions.push(json!([customer, time_ms(first), time_ms(last), all]));
        for from in (-5..=last).step_by(5) {
            let to = from + 10;
            let inside = Vec::from_iter(all.iter().copied().filter(|n| (from..to).contains(n)));
            windows.push(json!([customer, time_ms(from), time_ms(to), sum(&inside)]));
            if from % 10 == 0 && to < end {
                closed.push(json!({"VISITS": inside}));
            }
        }
    }
    await_rows(sql, "totals", totals).await;
    await_rows(sql, "per_window", windows).await;
    await_rows(sql, "per_session", sessions).await;
    let paid = (0..end).map(|n| (order_paid_in(n), n)).filter(|&(order, _)| order < end);
    await_rows(sql, "paid", paid.map(|(order, n)| json!([order, amount(order), n]))).await;
    let named = (0..end).map(|n| json!([n % 2, n, format!("customer {}", n % 2)]));
    await_rows(sql, "named", named).await;
    // Only the topic shows whether a window was emitted twice.
    let emitted = async || {
        let records = records(broker, "CLOSED").await;
        sorted(records.iter().map(|it| serde_json::from_slice(it.value().unwrap()).unwrap()))
    };
    until_equal(sorted(closed), emitted).await;
}

fn time_ms(second: i64) -> i64 {
    START_MS + second * 1000
}

fn amount(order: i64) -> i64 {
    1 << order
}

/// After round 0, six orders wait for their payments, and six payments for their orders.
fn order_paid_in(second: i64) -> i64 {
    (second + 6) % input(1).end
}

pub fn execute(sql: &str, statements: &str) {
    call(sql, "POST /ksql", json!({"ksql": statements}));
}

pub async fn await_rows(sql: &str, source: &str, expected: impl IntoIterator<Item = Value>) {
    let query = json!({"sql": format!("SELECT * FROM {source};")}).to_string();
    let rows = async || match ask(sql, "POST /query-stream", "", &query) {
        (200, text) => Ok(sorted(text.lines().skip(1).map(|row| row.parse().unwrap()))),
        refusal => Err(refusal),
    };
    until_equal(Ok(sorted(expected)), rows).await;
}

fn sorted(rows: impl IntoIterator<Item = Value>) -> Vec<String> {
    let mut rows = Vec::from_iter(rows.into_iter().map(|row| row.to_string()));
    rows.sort();
    rows
}
