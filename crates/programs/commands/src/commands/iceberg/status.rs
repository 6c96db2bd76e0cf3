//! `headwater iceberg status`: each table's progress from the brokers, and its state from a worker.

use super::{cell, tables, warnings};
use crate::commands::connector::worker::{Worker, items, text};
use crate::exit::{Failure, Failures};
use crate::options::Global;
use crate::output::{Table, conclude};
use headwater_client::AdminClient;
use headwater_operations::cluster::tables::{Pace, Risk, TableFacts, risks};
use headwater_operations::iceberg::gaps::GapSummary;
use headwater_operations::iceberg::{
    self, Hold, MARKER, TableProgress, TableSettings, connector_name, table_name,
};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeSet;
use std::io::{self, Write};

#[derive(Serialize)]
struct Row {
    topic: String,
    #[serde(flatten)]
    settings: TableSettings,
    #[serde(flatten)]
    progress: TableProgress,
    #[serde(flatten)]
    sink: SinkState,
    /// Only a table of the built-in catalog has these two.
    location: Option<String>,
    duckdb: Option<String>,
    gaps: Option<GapSummary>,
    damaged_files: u64,
    at_risk: Option<Risk>,
    /// Only a compacted or a CDC topic has this statement.
    current_rows: Option<String>,
}

/// The worker's view of a table.
#[derive(Default, Serialize)]
struct SinkState {
    state: String,
    table: Option<String>,
    rows: Option<u64>,
    error: Option<String>,
    warnings: BTreeSet<String>,
    /// Another cluster owns the table.
    is_refused: bool,
    /// The jumps in the offsets since the tasks have started. The lasting ones are gaps.
    offset_warnings: BTreeSet<String>,
    #[serde(skip)]
    facts: TableFacts,
    #[serde(skip)]
    current_rows: Option<CurrentRows>,
}

/// A task's fact `current_rows`.
#[derive(Deserialize)]
struct CurrentRows {
    /// Its first `{table}` stands for the table.
    statement: String,
    is_cdc: bool,
}

pub(super) async fn run(
    global: &Global,
    admin: &AdminClient,
    worker: &Worker<'_>,
    named: Vec<String>,
) -> Result<(), Failures> {
    let mut failures = Vec::new();
    let (listed, tables) = tables(admin, named, &mut failures).await?;
    let (topics, mut errors) = (Vec::from_iter(tables.keys().cloned()), Vec::new());
    let held = iceberg::held(admin, &topics).await?;
    let mut progress = iceberg::progress(admin, &listed, &topics, &mut errors).await;
    failures.extend(errors.into_iter().map(Failure::from));
    let mut connectors = None;
    // A standby's workers do not answer before the cut-over.
    if topics.iter().any(|it| held.get(it) != Some(&Hold::Standby)) {
        let answer = worker.get("/connectors?expand=status&expand=info").await;
        connectors = answer.map_err(|it| failures.push(it)).ok();
    }
    let catalog = match connectors {
        // A worker without the built-in catalog refuses this.
        Some(_) => worker.get("/iceberg/v1/config").await.unwrap_or_default(),
        None => Value::Null,
    };
    let directory = catalog.pointer("/defaults/headwater.location").and_then(Value::as_str);
    let mut rows = Vec::new();
    for (topic, settings) in tables {
        let progress = progress.remove(&topic).unwrap_or_default();
        let entry = connectors.as_ref().and_then(|it| it.get(connector_name(&topic)));
        let sink = match held.get(&topic) {
            Some(hold) => SinkState::held(*hold, worker, &catalog, &topic).await,
            None => SinkState::of(entry, progress.is_served),
        };
        failures.extend(sink.failure(&topic));
        let directory = directory.filter(|it| writes_to(entry, it));
        let location = directory.map(|it| format!("{it}/{}", table_name(&topic)));
        let duckdb = location.as_deref().map(duckdb_statement);
        let current_rows = sink.current_rows(location.as_deref(), settings.is_compacted);
        let (gaps, damaged_files) = (sink.facts.gaps.clone(), sink.facts.damaged_files);
        rows.push(Row {
            topic,
            settings,
            progress,
            sink,
            location,
            duckdb,
            gaps,
            damaged_files,
            at_risk: None,
            current_rows,
        });
    }
    let paces = Vec::from_iter(rows.iter().map(|it| (&it.topic, &it.settings, it.pace())));
    // A missing permission must not change the exit code. `cluster health` reports it.
    let mut risks = Box::pin(risks(admin, paces, &mut Vec::new())).await;
    for row in &mut rows {
        row.at_risk = risks.remove(&row.topic);
    }
    conclude(global.output, failures, &rows, |rows, out| {
        let headings =
            ["TOPIC", "TABLE", "MODE", "STATE", ">ROWS", ">LAG", ">DELAY", ">DEAD-LETTERS"];
        let mut table = Table::new(headings);
        for Row { topic, settings, progress, sink, .. } in rows {
            table.row([
                topic.clone(),
                cell(sink.table.as_ref()),
                settings.mode.clone(),
                sink.state.clone(),
                cell(sink.rows),
                cell(progress.lag),
                cell(progress.delay_ms.map(|it| format!("{}s", it / 1_000))),
                cell(progress.dead_letters),
            ]);
        }
        table.write(out)?;
        rows.iter().try_for_each(|it| it.write_warnings(out))?;
        rows.iter().try_for_each(|it| it.write_statements(out))
    })
}

impl Row {
    /// A held table has no facts, and waits on purpose.
    fn pace(&self) -> Pace {
        if self.progress.is_served == Some(false) { Pace::Stalled } else { self.sink.facts.pace }
    }

    /// They stay until someone acts, so they do not change the exit code.
    fn write_warnings(&self, out: &mut dyn Write) -> io::Result<()> {
        let Self { topic, progress, sink, at_risk, .. } = self;
        let of_sink = sink.warnings.iter().map(|it| format!(": {it}"));
        let own = warnings::of(topic, &sink.facts, progress.dead_letters, *at_risk);
        for line in of_sink.chain(own.iter().map(|it| format!(" {it}"))) {
            writeln!(out, "WARNING: the table of topic {topic}{line}")?;
        }
        // Only a restart ends these, so they are no warnings.
        sink.offset_warnings.iter().try_for_each(|it| writeln!(out, "NOTE: {it}"))
    }

    fn write_statements(&self, out: &mut dyn Write) -> io::Result<()> {
        let Self { topic, sink, .. } = self;
        if let Some(statement) = &self.duckdb {
            let has_rows = sink.is_refused || sink.rows.is_some_and(|it| it > 0);
            let condition = if has_rows { "" } else { ", once its first record is committed" };
            writeln!(out, "\nRead the table of {topic} in DuckDB{condition}:\n  {statement}")?;
        }
        if let Some(statement) = &self.current_rows {
            let condition = if self.location.is_some() { "" } else { ", with its catalog in USE" };
            writeln!(out, "\nRead the current rows of {topic} in DuckDB{condition}:")?;
            writeln!(out, "  {};", statement.replace('\n', "\n  "))?;
        }
        Ok(())
    }
}

/// A connector keeps its warehouse when the worker gets another one. Only its config tells that.
fn writes_to(entry: Option<&Value>, directory: &str) -> bool {
    let Some(config) = entry.and_then(|it| it.pointer("/info/config")) else { return true };
    let stored = text(config, "/headwater.iceberg.warehouse");
    let rest = directory.rsplit_once('/').and_then(|(warehouse, _)| stored.strip_prefix(warehouse));
    rest.is_some_and(|it| it.is_empty() || it.starts_with(" ("))
}

fn duckdb_statement(location: &str) -> String {
    format!("SELECT * FROM {};", scan_of(location))
}

fn scan_of(location: &str) -> String {
    let path = location.strip_prefix("file://").unwrap_or(location);
    format!("iceberg_scan('{}')", path.replace('\'', "''"))
}

/// A topic's table has no dot in its own name, but its namespace may have some.
fn quoted(table: &str) -> String {
    let quote = |name: &str| format!("\"{}\"", name.replace('"', "\"\""));
    match table.rsplit_once('.') {
        Some((namespace, name)) => format!("{}.{}", quote(namespace), quote(name)),
        None => quote(table),
    }
}

impl SinkState {
    /// No task reports the rows, so they come from the worker's built-in catalog.
    async fn held(hold: Hold, worker: &Worker<'_>, catalog: &Value, topic: &str) -> Self {
        let mut state = Self { state: hold.name().to_uppercase(), ..Self::default() };
        let (namespace, name) = (text(catalog, "/defaults/headwater.namespace"), table_name(topic));
        if !namespace.is_empty() {
            let path = format!("/iceberg/v1/namespaces/{namespace}/tables/{name}");
            let table = worker.get(&path).await.unwrap_or_default();
            let current = table.pointer("/metadata/current-snapshot-id");
            let head = items(&table, "/metadata/snapshots")
                .iter()
                .find(|it| it.get("snapshot-id") == current);
            state.rows = head.and_then(|it| text(it, "/summary/total-records").parse().ok());
            state.table = Some(format!("{namespace}.{name}"));
        }
        state
    }

    /// `entry` has the connector's status, and its config if the caller may read that.
    fn of(entry: Option<&Value>, is_served: Option<bool>) -> Self {
        let plain = |state: &str| Self { state: state.to_owned(), ..Self::default() };
        let Some(entry) = entry else {
            return plain(if is_served == Some(false) { "UNSERVED" } else { "UNKNOWN" });
        };
        if entry.pointer("/info/config").is_some_and(|it| it.get(MARKER).is_none()) {
            return plain("NAME_TAKEN");
        }
        let tasks = items(entry, "/status/tasks");
        let mut parts = entry.pointer("/status/connector").into_iter().chain(tasks);
        let failed = parts.find(|it| text(it, "/state") == "FAILED");
        let retrying = tasks.iter().find(|it| text(it, "/details/restarting") == "true");
        let refusal = tasks.iter().map(|it| text(it, "/details/refused")).find(|it| !it.is_empty());
        let is_refused = refusal.is_some();
        let (state, error) = match (failed, retrying) {
            (Some(part), _) => ("FAILED".to_owned(), Some(text(part, "/trace"))),
            _ if is_refused => ("RETRYING".to_owned(), refusal),
            (_, Some(task)) => ("RETRYING".to_owned(), Some(text(task, "/details/last_error"))),
            _ => (text(entry, "/status/connector/state"), None),
        };
        let table = Some(text(entry, "/info/config/iceberg.tables")).filter(|it| !it.is_empty());
        let rows = tasks.iter().filter_map(|it| it.pointer("/details/table_rows")?.as_u64()).max();
        let warnings = tasks
            .iter()
            .flat_map(|it| {
                ["warning", "maintenance_warning", "waiting"]
                    .map(|name| text(it, &format!("/details/{name}")))
            })
            .filter(|it| !it.is_empty())
            .collect();
        let offset_warnings = tasks.iter().flat_map(|it| items(it, "/details/offset_warnings"));
        let offset_warnings = offset_warnings.map(|it| text(it, "")).collect();
        // A task that has seen a newer schema names more columns.
        let current_rows = tasks
            .iter()
            .filter_map(|it| CurrentRows::deserialize(it.pointer("/details/current_rows")?).ok())
            .max_by_key(|it| (it.is_cdc, it.statement.len()));
        let facts = TableFacts::of(tasks);
        Self {
            state,
            table,
            rows,
            error,
            warnings,
            is_refused,
            offset_warnings,
            facts,
            current_rows,
        }
    }

    fn current_rows(&self, location: Option<&str>, is_compacted: bool) -> Option<String> {
        let fact = self.current_rows.as_ref().filter(|it| it.is_cdc || is_compacted)?;
        let table = location.map(scan_of).or_else(|| self.table.as_deref().map(quoted))?;
        Some(fact.statement.replacen("{table}", &table, 1))
    }

    fn failure(&self, topic: &str) -> Option<Failure> {
        let (name, error) = (connector_name(topic), self.error.as_deref().unwrap_or_default());
        let (problem, remedy) = match self.state.as_str() {
            "UNSERVED" => (
                "no worker serves it yet",
                "a start takes a few seconds, so ask again; if this stays, give each Connect worker \
                 iceberg.warehouse or iceberg.catalog.uri, and DESCRIBE_CONFIGS on the topic"
                    .to_owned(),
            ),
            "NAME_TAKEN" => (
                "a user's connector has the name of its sink",
                format!("create that connector under another name, and delete {name}"),
            ),
            "FAILED" => {
                (error, format!("fix it, and run `headwater connector restart {name} --failed`"))
            }
            "RETRYING" if self.is_refused => {
                (error, format!("`headwater iceberg take-over {topic}` shows the owner and the plan, and changes nothing"))
            }
            "RETRYING" => (error, "the sink continues when that is fixed".to_owned()),
            _ => return None,
        };
        Some(Failure::failed(format!("the table of topic {topic}: {problem}")).with_remedy(remedy))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_worst_part_gives_the_state() {
        let of = |config: &Value, task: Value| {
            let status = json!({"connector": {"state": "RUNNING"}, "tasks": [task]});
            let entry = json!({"info": {"config": config}, "status": status});
            let it = SinkState::of(Some(&entry), Some(true));
            format!("{} {} {}", it.state, cell(it.rows), cell(it.error))
        };
        let own = json!({"headwater.iceberg.topic.id": "a"});
        assert_eq!(of(&own, json!({"details": {"table_rows": 7}})), "RUNNING 7 -");
        assert_eq!(of(&own, json!({"state": "FAILED", "trace": "401"})), "FAILED - 401");
        let retrying = json!({"details": {"restarting": true, "last_error": "503"}});
        assert_eq!(of(&own, retrying), "RETRYING - 503");
        assert_eq!(of(&own, json!({"details": {"refused": "not ours"}})), "RETRYING - not ours");
        assert_eq!(of(&json!({}), json!({})), "NAME_TAKEN - -");
        assert!(SinkState::of(None, Some(false)).failure("t").is_some());
    }

    #[test]
    fn the_statement_quotes_its_path() {
        assert_eq!(
            duckdb_statement("file:///Jo's lake/t"),
            "SELECT * FROM iceberg_scan('/Jo''s lake/t');"
        );
        assert_eq!(duckdb_statement("s3://b/t"), "SELECT * FROM iceberg_scan('s3://b/t');");
    }

    #[test]
    fn a_connector_of_another_warehouse_has_no_location() {
        let writes = |stored| {
            let entry = json!({"info": {"config": {"headwater.iceberg.warehouse": stored}}});
            writes_to(Some(&entry), "file:///lake/headwater")
        };
        assert_eq!(
            ["file:///lake (created 2027)", "file:///lake2", ""].map(writes),
            [true, false, false]
        );
    }

    #[test]
    fn the_same_warning_of_several_tasks_comes_once() {
        let task = json!({"details": {"maintenance_warning": "the store is full"}});
        let state = SinkState::of(Some(&json!({"status": {"tasks": [task, {}, task]}})), None);
        assert!(state.failure("t").is_none());
        assert_eq!(Vec::from_iter(state.warnings), ["the store is full"]);
    }

    #[test]
    fn only_a_compacted_or_a_cdc_topic_has_current_rows() {
        let statement = |is_cdc: bool, location, is_compacted| {
            let fact = json!({"statement": "FROM {table} WHERE \"{table}\"", "is_cdc": is_cdc});
            let config = json!({MARKER: "id", "iceberg.tables": "a.b\".order"});
            let tasks = json!([{}, {"details": {"current_rows": fact}}]);
            let entry = json!({"info": {"config": config}, "status": {"tasks": tasks}});
            SinkState::of(Some(&entry), None).current_rows(location, is_compacted)
        };
        assert_eq!(statement(false, Some("file:///t"), false), None);
        assert_eq!(
            statement(false, Some("file:///it's"), true).unwrap(),
            r#"FROM iceberg_scan('/it''s') WHERE "{table}""#
        );
        assert_eq!(
            statement(true, None, false).unwrap(),
            r#"FROM "a.b"""."order" WHERE "{table}""#
        );
    }
}
