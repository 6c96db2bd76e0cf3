//! The reference pages of the metrics and the health findings are made from the tables in the code.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::generated::served;
use headwater_broker::testing::TestBroker;
use headwater_operations::cluster::checks::{CHECKS, Check};
use headwater_producer::{Producer, ProducerConfig, Record};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

const METRICS_HEAD: &str = "# Metrics

`cargo xtask codegen` writes this page from the tables that give `/metrics` its types and help texts. [Monitoring](../operating/monitoring.md) is the manual.
The names that begin with `kafka_` are those of the usual exporters for Kafka. \"The alert\" is a rule of `headwater generate alerts`.
";

const PRODUCER_HEAD: &str = "
### The REST proxy's producer

| Metric | Type | Labels | Meaning |
|---|---|---|---|
";

const FINDINGS_HEAD: &str = "# Health findings

`cargo xtask codegen` writes this page from the checks of `headwater cluster health`. [Monitoring](../operating/monitoring.md) is the manual.

A critical finding means that clients are refused. A warning means present or imminent harm. Both make the command exit with 1, and advice does not.
The name is the `kind` in the JSON output. If a full disk or a certificate causes another finding, that finding's help names the cause instead of the fix below.

`--brokers-only` and `--before-stop` leave out the mirrors, the share groups and the services.
The command finds the services by their default topic names, and by Connect's `GROUP-status`, `GROUP-configs` and `GROUP-offsets`. It does not check ksqlDB.
";

/// The crates that have a `src/metrics.md`, in the order of the page.
const DESCRIBED: [&str; 7] = [
    "broker",
    "programs/parts",
    "service-common/http",
    "services/registry",
    "services/connect",
    "services/sql",
    "services/rest",
];

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// Set `HEADWATER_UPDATE_DOCS` to write the page instead of comparing it.
fn assert_fresh(name: &str, fresh: &str) {
    let page = root().join("docs/reference").join(name);
    if std::env::var_os("HEADWATER_UPDATE_DOCS").is_some() {
        std::fs::write(&page, fresh).unwrap();
    }
    let is_fresh = std::fs::read_to_string(page).unwrap() == fresh;
    assert!(is_fresh, "docs/reference/{name} is stale: run `cargo xtask codegen`");
}

fn metric_tables() -> String {
    let read = |name| std::fs::read_to_string(root().join(format!("crates/{name}/src/metrics.md")));
    DESCRIBED.map(|name| format!("\n{}", read(name).unwrap())).concat()
}

/// The cells of each metric's row, without backticks.
fn rows(tables: &str) -> Vec<[String; 4]> {
    let rows = tables.lines().filter_map(|line| line.strip_prefix("| `")?.strip_suffix(" |"));
    let cells = |row: &str| row.split('|').map(|cell| cell.trim().replace('`', "")).collect();
    rows.map(|row| Vec::try_into(cells(row)).unwrap()).collect()
}

/// The Rust files below a directory, without tests.
fn sources(directory: &Path) -> Vec<String> {
    let mut texts = Vec::new();
    for path in std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()) {
        if ["tests", "tests.rs", "node_modules"].iter().any(|name| path.ends_with(name)) {
            continue;
        }
        if path.is_dir() {
            texts.extend(sources(&path));
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let text = std::fs::read_to_string(path).unwrap();
            texts.push(text.split("\nmod tests {").next().unwrap().to_owned());
        }
    }
    texts
}

/// The rows of a producer that has sent a record, and so has its metrics for a topic and a broker.
async fn producer_rows() -> String {
    let broker = TestBroker::start();
    let producer = Producer::new(ProducerConfig::new(broker.bootstrap())).unwrap();
    producer.send(Record::to("orders").value("v")).await.unwrap().await.unwrap();
    let rows = producer.metrics().into_iter().map(|metric| {
        let (name, help) = (metric.prometheus_name(), metric.help);
        let kind = if metric.is_counter() { "counter" } else { "gauge" };
        let labels = metric.labels.iter().map(|(label, _)| format!("`{label}`").replace('-', "_"));
        format!("| `{name}` | {kind} | {} | {help} |\n", Vec::from_iter(labels).join(", "))
    });
    BTreeSet::from_iter(rows).into_iter().collect()
}

#[tokio::test]
async fn the_reference_page_is_fresh_for_metrics() {
    let (tables, producer) = (metric_tables(), producer_rows().await);
    assert_fresh("metrics.md", &format!("{METRICS_HEAD}{tables}{PRODUCER_HEAD}{producer}"));
}

/// Many metrics appear only after a failure, so this reads their names from the files that fill a `Page`.
#[test]
fn the_tables_have_exactly_the_metrics_in_the_source() {
    let mut sources = sources(&root().join("crates"));
    sources.retain(|text| text.contains("Page") && text.contains(".add("));
    // A client's metrics carry their own help texts.
    sources.retain(|text| !text.contains("fn prometheus_name"));
    let is_name = |string: &&str| {
        ["headwater_", "kafka_", "process_"].iter().any(|prefix| string.starts_with(prefix))
    };
    sources.push(std::fs::read_to_string(root().join("crates/broker/src/process.rs")).unwrap());
    let emitted: BTreeSet<_> =
        sources.iter().flat_map(|text| text.split('"')).filter(is_name).collect();
    // A format string stands for all names with its start and its end.
    let gives = |string: &str, name: &str| match string.split_once('{').zip(string.split_once('}'))
    {
        Some(((start, _), (_, end))) => name.starts_with(start) && name.ends_with(end),
        None => string == name,
    };
    let listed: Vec<_> = rows(&metric_tables()).into_iter().map(|[name, ..]| name).collect();
    for string in &emitted {
        assert!(listed.iter().any(|name| gives(string, name)), "no metrics.md has {string}");
    }
    for name in &listed {
        assert!(emitted.iter().any(|string| gives(string, name)), "nothing emits {name}");
    }
    assert_eq!(BTreeSet::from_iter(&listed).len(), listed.len(), "a metric has two rows");
}

#[tokio::test]
async fn a_broker_serves_its_metrics_as_the_table_describes_them() {
    let broker = TestBroker::start_with([("metrics.listener", "127.0.0.1:0")]);
    let producer = Producer::new(ProducerConfig::new(broker.bootstrap())).unwrap();
    producer.send(Record::to("orders").value("v")).await.unwrap().await.unwrap();
    let page = served(broker.metrics_address().unwrap());
    let rows = rows(&metric_tables());
    let rows: BTreeMap<_, _> =
        rows.iter().map(|[name, kind, labels, _]| (name.as_str(), (kind, labels))).collect();
    for family in page.lines().filter_map(|line| line.strip_prefix("# TYPE ")) {
        let (name, kind) = family.split_once(' ').unwrap();
        assert_eq!(rows.get(name).map(|row| row.0.as_str()), Some(kind), "{name}");
        assert!(page.contains(&format!("# HELP {name} ")), "{name}");
    }
    let samples = page.lines().filter(|line| !line.starts_with('#'));
    for (name, rest) in samples.filter_map(|line| line.split_once('{')) {
        let labels = rest.split("\",").map(|pair| pair.split('=').next().unwrap());
        assert_eq!(*rows.get(name).unwrap().1, Vec::from_iter(labels).join(", "), "{name}");
    }
    assert!(page.contains("# TYPE kafka_network_requestmetrics_totaltimems_count counter\n"));
}

/// A message of the command as a sentence.
fn sentence(text: &str) -> String {
    let (first, rest) = text.split_at(1);
    format!("{}{rest}.", first.to_uppercase()).replace(".*", ".\\*")
}

#[test]
fn the_reference_page_is_fresh_for_findings() {
    let row = |Check { severity, kind, message, details, remedy, .. }: &Check| {
        let severity = format!("{severity:?}").to_lowercase();
        let meaning = format!("{} {details}", sentence(message));
        format!("| `{kind}` | {severity} | {} | {} |\n", meaning.trim_end(), sentence(remedy))
    };
    let sections = CHECKS.iter().map(|(title, checks)| {
        let rows: String = checks.iter().map(row).collect();
        format!("\n## {title}\n\n| Name | Severity | Meaning | Fix |\n|---|---|---|---|\n{rows}")
    });
    assert_fresh("findings.md", &format!("{FINDINGS_HEAD}{}", String::from_iter(sections)));
}

/// The compiler reports a check that no rule uses.
#[test]
fn only_the_table_of_checks_names_a_finding() {
    let sources = sources(&root().join("crates/service-common/operations/src/cluster"));
    let names = sources.iter().flat_map(|text| text.split(" kind: \"").skip(1));
    let mut named: Vec<_> = names.map(|rest| rest.split('"').next().unwrap()).collect();
    named.sort_unstable();
    let listed = CHECKS.iter().flat_map(|(_, checks)| *checks).map(|check| check.kind);
    assert_eq!(named, Vec::from_iter(BTreeSet::from_iter(listed)));
}
