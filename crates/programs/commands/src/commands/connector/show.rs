//! `headwater connector list`, `describe` and `plugins`.

use super::worker::{Worker, items, path_of, segment, text};
use crate::exit::Failures;
use crate::options::Format;
use crate::output::{Table, print, printable};
use clap::Args;
use headwater_settings::{Declared, Masked, Properties};
use serde_json::{Value, json};
use std::io::{self, Write};

#[derive(Debug, Args)]
pub struct Describe {
    /// The connector
    name: String,
}

#[derive(Debug, Args)]
pub struct Plugins {
    /// Show the settings of this class
    class: Option<String>,
}

pub async fn list(worker: &Worker<'_>, format: Format) -> Result<(), Failures> {
    let all = worker.get("/connectors?expand=status&expand=info").await?;
    let rows: Vec<Value> = all.as_object().into_iter().flatten().map(row).collect();
    print(format, &rows, |rows, out| {
        let headings =
            ["NAME", "TYPE", "STATE", ">TASKS", ">RUNNING", ">FAILED", "CLASS", ">RETRYING"];
        let columns =
            ["/name", "/type", "/state", "/tasks", "/running", "/failed", "/class", "/retrying"];
        write_rows(Table::new(headings), rows, &columns, out)?;
        let held = rows.iter().filter(|it| it.get("held") == Some(&Value::Bool(true)));
        let held: Vec<String> = held.map(|it| text(it, "/name")).collect();
        if held.is_empty() {
            return Ok(());
        }
        writeln!(
            out,
            "\nThis cluster is a drill, so these connectors wait: {}.\n\
             Check that a config names no system of the original, and then run `headwater connector resume NAME`.",
            printable(&held.join(", "))
        )
    })
}

/// Headwater's worker keeps the state `RUNNING` while a task waits to retry after an error.
fn state_of(part: &Value) -> String {
    let is_retrying = part.pointer("/details/restarting") == Some(&Value::Bool(true));
    match text(part, "/state") {
        state if state == "RUNNING" && is_retrying => "RETRYING".to_owned(),
        state => state,
    }
}

/// A caller with only DESCRIBE gets the status without the info.
fn row((name, entry): (&String, &Value)) -> Value {
    let tasks = items(entry, "/status/tasks");
    let count = |state: &str| tasks.iter().filter(|it| state_of(it) == state).count();
    json!({
        "name": name,
        "type": text(entry, "/status/type"),
        "state": text(entry, "/status/connector/state"),
        "held": entry.pointer("/status/held") == Some(&Value::Bool(true)),
        "tasks": tasks.len(),
        "running": count("RUNNING"),
        "retrying": count("RETRYING"),
        "failed": count("FAILED"),
        "class": text(entry, "/info/config/connector.class"),
    })
}

pub fn write_rows(
    mut table: Table,
    rows: &[Value],
    columns: &[&str],
    out: &mut dyn Write,
) -> io::Result<()> {
    for row in rows {
        table.row(columns.iter().map(|pointer| text(row, pointer)));
    }
    table.write(out)
}

impl Describe {
    pub async fn run(self, worker: &Worker<'_>, format: Format) -> Result<(), Failures> {
        let path = path_of(&self.name);
        let mut config = worker.get(&format!("{path}/config")).await?;
        let mut status = worker.get(&format!("{path}/status")).await?;
        // A worker may have turned the tracking of topics off, or lack the plugin.
        let topics = worker.get(&format!("{path}/topics")).await.unwrap_or_default();
        let topics = topics.get(&self.name).map_or(&[][..], |it| items(it, "/topics"));
        let settings = settings_of(worker, &text(&config, "/connector.class")).await;
        hide_secrets(&mut config, &mut status, &settings.unwrap_or_default());
        print(format, &json!({"status": status, "topics": topics, "config": config}), |_, out| {
            write_status(&status, out)?;
            let topics: Vec<String> = topics.iter().map(|topic| text(topic, "")).collect();
            writeln!(out, "\nTopics: {}\n", printable(&topics.join(", ")))?;
            let mut table = Table::new(["SETTING", "VALUE"]);
            for (name, value) in config.as_object().into_iter().flatten() {
                table.row([name.clone(), text(value, "")]);
            }
            table.write(out)
        })
    }
}

fn write_status(status: &Value, out: &mut dyn Write) -> io::Result<()> {
    let connector = status.get("connector").map(|it| ("connector".to_owned(), it));
    let tasks = items(status, "/tasks").iter().map(|it| (format!("task {}", text(it, "/id")), it));
    let parts: Vec<(String, &Value)> = connector.into_iter().chain(tasks).collect();
    let mut table = Table::new(["PART", "STATE", "WORKER", "DETAILS"]);
    for (name, part) in &parts {
        let details = part.get("details").and_then(Value::as_object).into_iter().flatten();
        let details = details.filter(|(_, value)| !value.is_null());
        let details: Vec<_> = details.map(|(name, it)| format!("{name}={it}")).collect();
        table.row([name.clone(), state_of(part), text(part, "/worker_id"), details.join(" ")]);
    }
    table.write(out)?;
    for (name, part) in &parts {
        // The frames of a Java stack trace begin with a tab.
        for line in text(part, "/trace").lines().filter(|line| !line.starts_with('\t')) {
            writeln!(out, "{}", printable(&format!("{name}: {line}")))?;
        }
    }
    for warning in items(status, "/warnings") {
        writeln!(out, "warning: {}", printable(&text(warning, "")))?;
    }
    Ok(())
}

/// Java's worker answers with the secrets. `settings` is the table of the connector's class.
fn hide_secrets(config: &mut Value, status: &mut Value, settings: &Value) {
    let given = config.as_object().into_iter().flatten();
    let given: Properties =
        given.filter_map(|(name, it)| Some((name.clone(), it.as_str()?.to_owned()))).collect();
    let Masked { config: shown, secrets } = Masked::new(&given, |_, name| {
        let row = items(settings, "").iter().find(|it| text(it, "/name") == name);
        Declared::of_type(row.and_then(|it| it.get("type")?.as_str()))
    });
    if let Some(config) = config.as_object_mut() {
        config.extend(shown.into_iter().map(|(name, value)| (name, Value::from(value))));
    }
    let tasks = (0..items(status, "/tasks").len()).map(|task| format!("/tasks/{task}/trace"));
    for pointer in tasks.chain(["/connector/trace".to_owned()]) {
        if let Some(Value::String(trace)) = status.pointer_mut(&pointer) {
            *trace = secrets.hide(trace);
        }
    }
}

async fn settings_of(worker: &Worker<'_>, class: &str) -> Result<Value, Failures> {
    Ok(worker.get(&format!("/connector-plugins/{}/config", segment(class))).await?)
}

impl Plugins {
    pub async fn run(self, worker: &Worker<'_>, format: Format) -> Result<(), Failures> {
        let (answer, table, columns): (_, _, &[&str]) = match self.class {
            Some(class) => (
                settings_of(worker, &class).await?,
                Table::new(["SETTING", "TYPE", "REQUIRED", "DEFAULT", "MEANING"]),
                &["/name", "/type", "/required", "/default_value", "/documentation"],
            ),
            None => (
                worker.get("/connector-plugins?connectorsOnly=false").await?,
                Table::new(["CLASS", "TYPE", "VERSION"]),
                &["/class", "/type", "/version"],
            ),
        };
        print(format, &answer, |answer, out| write_rows(table, items(answer, ""), columns, out))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_secrets_in_the_answers_of_javas_worker_are_hidden() {
        let mut config =
            json!({"connector.class": "A", "pin": "hunter2", "url": "a://b:hunter3@c", "d": null});
        let mut status = json!({"tasks": [{"trace": "hunter2 or hunter3"}]});
        hide_secrets(&mut config, &mut status, &json!([{"name": "pin", "type": "PASSWORD"}]));
        let shown = json!({"connector.class": "A", "pin": "[hidden]", "url": "a://b:[hidden]@c", "d": null});
        assert_eq!(config, shown);
        assert_eq!(status["tasks"][0]["trace"], "[hidden] or [hidden]");
    }

    #[test]
    fn a_row_has_the_type_without_the_config() {
        assert_eq!(row((&"a".to_owned(), &json!({"status": {"type": "sink"}})))["type"], "sink");
    }

    #[test]
    fn a_retrying_task_does_not_count_as_running() {
        let task = |waits: bool| json!({"state": "RUNNING", "details": {"restarting": waits}});
        let entry = json!({"status": {"tasks": [task(true), task(false), task(true)]}});
        let row = row((&"a".to_owned(), &entry));
        assert_eq!((&row["running"], &row["retrying"]), (&json!(1), &json!(2)));
    }

    #[test]
    fn secrets_are_hidden_by_type_by_name_and_in_urls() {
        let mut config = json!({
            "connector.class": "A", "topic": "t",
            "pin": "1", "database.Password": "2", "a": "x://u:3@h", "b": "x://h?password=4"
        });
        hide_secrets(&mut config, &mut Value::Null, &json!([{"name": "pin", "type": "PASSWORD"}]));
        assert!(!config.to_string().contains(|it: char| it.is_ascii_digit()), "{config}");
        assert_eq!(text(&config, "/topic"), "t");
    }
}
