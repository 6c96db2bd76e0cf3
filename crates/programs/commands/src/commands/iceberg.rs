//! `headwater iceberg`: the topics that are kept as Iceberg tables.

mod answer;
mod replay;
mod take_over;
mod verify;

use super::connector::worker::{Address, Worker, items, text};
use crate::connect::with_admin;
use crate::exit::{Failure, Failures};
use crate::options::Global;
use crate::output::{Table, conclude};
use clap::{Args, Subcommand};
use headwater_client::admin::TopicListing;
use headwater_client::{AdminClient, ErrorCode};
use headwater_operations::internal::iceberg::{
    self, Hold, MARKER, TableProgress, TableSettings, connector_name, dead_letter_topic, table_name,
};
use serde::Serialize;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The worker, and the question.
#[derive(Debug, Args)]
pub struct Iceberg {
    #[command(flatten)]
    address: Address,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Show each table's rows, delay and errors; the exit code is 1 if a table is not being written
    Status {
        /// The topics [default: all that have headwater.iceberg.mode]
        topics: Vec<String>,
    },
    /// Compare a table with its topic, and fill or accept its gaps; the exit code is 1 while it has gaps or damaged files
    Verify(verify::Verify),
    /// Write a table's dead letters to it, and delete them; the exit code is 1 if one fails again
    Replay(replay::Replay),
    /// Make this cluster the owner of tables; the exit code is 1 while the owner still runs
    TakeOver(take_over::TakeOver),
}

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
}

impl Iceberg {
    /// Carries it out.
    ///
    /// # Errors
    /// The cluster or the worker cannot be asked, a table is not being written or has gaps, a dead letter fails again, or
    /// a take-over is refused.
    pub fn run(self, global: &Global) -> Result<(), Failures> {
        let (worker, command) = (&Worker::new(self.address, global)?, self.command);
        with_admin(global, |admin| async move {
            match command {
                Command::Status { topics } => status(global, &admin, worker, topics).await,
                Command::Verify(verify) => verify.run(global, worker).await,
                Command::Replay(replay) => replay.run(global, &admin, worker).await,
                Command::TakeOver(it) => it.run(global, &admin, worker).await,
            }
        })
    }
}

/// All topics, and the settings of the named ones. Without names it gives all that have a table.
async fn tables(
    admin: &AdminClient,
    named: Vec<String>,
    failures: &mut Vec<Failure>,
) -> Result<(Vec<TopicListing>, BTreeMap<String, TableSettings>), Failures> {
    let (listed, wants_all) = (admin.list_topics().await?, named.is_empty());
    let topics = if wants_all { listed.iter().map(|it| it.name.clone()).collect() } else { named };
    let mut tables = BTreeMap::new();
    for (topic, outcome) in iceberg::settings(admin, &topics).await {
        match outcome {
            Ok(Some(settings)) => drop(tables.insert(topic, settings)),
            Ok(None) if wants_all => {}
            Ok(None) => failures.push(
                Failure::failed(format!("topic {topic} has no table, or does not exist"))
                    .with_remedy("set headwater.iceberg.mode with `headwater config alter`"),
            ),
            Err(it)
                if wants_all && it.error_code() == Some(ErrorCode::TopicAuthorizationFailed) => {}
            Err(error) => failures.push(error.into()),
        }
    }
    Ok((listed, tables))
}

async fn status(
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
        rows.push(Row { topic, settings, progress, sink, location, duckdb });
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
        for Row { topic, progress, sink, .. } in rows {
            let of_sink =
                sink.warnings.iter().map(|it| format!("WARNING: the table of topic {topic}: {it}"));
            for line in of_sink.chain(warning(topic, progress.dead_letters)) {
                writeln!(out, "{line}")?;
            }
        }
        for Row { topic, sink, duckdb, .. } in rows {
            let Some(statement) = duckdb else { continue };
            let has_rows = sink.is_refused || sink.rows.is_some_and(|it| it > 0);
            let condition = if has_rows { "" } else { ", once its first record is committed" };
            writeln!(out, "\nRead the table of {topic} in DuckDB{condition}:\n  {statement}")?;
        }
        Ok(())
    })
}

/// A connector keeps its warehouse when the worker gets another one. Only its config tells that.
fn writes_to(entry: Option<&Value>, directory: &str) -> bool {
    let Some(config) = entry.and_then(|it| it.pointer("/info/config")) else { return true };
    let stored = text(config, "/headwater.iceberg.warehouse");
    let rest = directory.rsplit_once('/').and_then(|(warehouse, _)| stored.strip_prefix(warehouse));
    rest.is_some_and(|it| it.is_empty() || it.starts_with(" ("))
}

fn duckdb_statement(location: &str) -> String {
    let path = location.strip_prefix("file://").unwrap_or(location);
    format!("SELECT * FROM iceberg_scan('{}');", path.replace('\'', "''"))
}

/// Dead letters stay until someone deletes them, so they do not change the exit code.
fn warning(topic: &str, dead_letters: Option<i64>) -> Option<String> {
    let (count, dead) = (dead_letters.filter(|it| *it > 0)?, dead_letter_topic(topic));
    Some(format!(
        "WARNING: the table of topic {topic} lacks {count} of its records at most; they are in the topic {dead}, and `headwater iceberg replay {topic}` tries them again"
    ))
}

fn cell(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |it| it.to_string())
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
        Self { state, table, rows, error, warnings, is_refused }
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
    fn dead_letters_get_a_warning() {
        assert_eq!((warning("t", None), warning("t", Some(0))), (None, None));
        let text = warning("t", Some(3)).unwrap();
        assert!(text.contains("lacks 3 ") && text.contains("t.iceberg-dlq"), "{text}");
    }
}
