//! The commands of `headwater connector` that take a file or change something.

use super::show::write_rows;
use super::worker::{Worker, items, path_of, segment, text};
use crate::commands::config::parse_pair;
use crate::exit::{Failure, Failures};
use crate::options::Format;
use crate::output::{NOT_EXECUTED, Table, conclude, print, printable};
use crate::{json_file, text_file};
use clap::Args;
use headwater_connector::Definition;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

#[derive(Debug, Args)]
pub struct File {
    /// The config as .properties or JSON, flat or with name and config; - is standard input
    file: PathBuf,

    /// The connector's name, in place of the file's
    #[arg(long)]
    name: Option<String>,

    /// One setting, stronger than the file; may be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse_pair)]
    set: Vec<(String, String)>,
}

#[derive(Debug, Args)]
pub struct Names {
    /// The connectors
    #[arg(required = true)]
    names: Vec<String>,
}

#[derive(Debug, Args)]
pub struct Restart {
    /// The connector
    name: String,

    /// Restart only the parts that have failed
    #[arg(long)]
    failed: bool,

    /// Restart only this task
    #[arg(long, value_name = "NUMBER", conflicts_with = "failed")]
    task: Option<u32>,
}

#[derive(Debug, Args)]
pub struct Offsets {
    /// The connector
    name: String,

    /// Remove all offsets, so that the connector starts from the beginning
    #[arg(long, group = "change")]
    reset: bool,

    /// Set the offsets of this file, which has the form of `-o json`; - is standard input
    #[arg(long, value_name = "FILE", group = "change")]
    from_file: Option<PathBuf>,

    /// Make the change; without it the command only shows the plan
    #[arg(long, requires = "change")]
    execute: bool,
}

fn read<T>(path: &Path, parse: impl FnOnce(&[u8]) -> Result<T, String>) -> Result<T, Failure> {
    let content = text_file::bytes(path, u64::MAX);
    let parsed = content.map_err(|error| error.to_string()).and_then(|content| parse(&content));
    parsed.map_err(|error| Failure::usage(format!("{}: {error}", path.display())))
}

fn parse_json<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    json_file::parse(&headwater_types::text::decode(bytes).map_err(|error| error.to_string())?)
}

/// Prints the outcome for each connector.
fn report(format: Format, failures: Vec<Failure>, rows: &[(&str, &str)]) -> Result<(), Failures> {
    let json: Vec<_> = rows.iter().map(|(name, it)| json!({"name": name, "status": it})).collect();
    conclude(format, failures, &json, |_, out| {
        let mut table = Table::new(["NAME", "STATUS"]);
        for (name, status) in rows {
            table.row([(*name).to_owned(), (*status).to_owned()]);
        }
        table.write_outcomes(out)
    })
}

impl File {
    /// The connector and its name.
    fn read(&self) -> Result<(Definition, String), Failure> {
        let mut definition = read(&self.file, |bytes| {
            let text = &Definition::decode(bytes)?;
            if text.trim_start().starts_with(['{', '[']) {
                json_file::parse::<IgnoredAny>(text)?;
            }
            Definition::parse(text)
        })?;
        definition.config.extend(self.set.iter().cloned());
        definition.config.extend(self.name.clone().map(|name| ("name".to_owned(), name)));
        let name = definition.name().map(str::to_owned).ok_or_else(|| {
            Failure::usage(format!("{} has no name", self.file.display()))
                .with_remedy("add one, or give --name")
        })?;
        Ok((definition, name))
    }

    pub async fn store(
        self,
        worker: &Worker<'_>,
        format: Format,
        may_replace: bool,
    ) -> Result<(), Failures> {
        let (definition, name) = self.read()?;
        let config = json!(definition.config);
        // Only a creation takes an initial state.
        let replaces = may_replace
            && (definition.initial_state.is_none()
                || items(&worker.get("/connectors").await?, "").contains(&json!(name)));
        let (method, path, body) = match (replaces, definition.initial_state) {
            (true, _) => ("PUT", format!("{}/config", path_of(&name)), config),
            (false, None) => {
                ("POST", "/connectors".into(), json!({"name": name, "config": config}))
            }
            (false, Some(state)) => {
                let body = json!({"name": name, "config": config, "initial_state": state});
                ("POST", "/connectors".into(), body)
            }
        };
        let (status, _) = worker.ask(method, &path, Some(&body)).await?;
        report(format, Vec::new(), &[(&name, if status == 201 { "created" } else { "replaced" })])
    }

    pub async fn validate(self, worker: &Worker<'_>, format: Format) -> Result<(), Failures> {
        let (definition, name) = self.read()?;
        let class = definition.config.get("connector.class").ok_or_else(|| {
            Failure::failed(format!("{} has no connector.class", self.file.display()))
        })?;
        let path = format!("/connector-plugins/{}/config/validate", segment(class.trim()));
        let (_, answer) = worker.ask("PUT", &path, Some(&json!(definition.config))).await?;
        let mut errors = Vec::new();
        for setting in items(&answer, "/configs") {
            let line = |error| format!("{}: {}", text(setting, "/value/name"), text(error, ""));
            errors.extend(items(setting, "/value/errors").iter().map(line));
        }
        let (warnings, is_valid) = (items(&answer, "/warnings"), errors.is_empty());
        let verdict =
            json!({"name": name, "valid": is_valid, "errors": errors, "warnings": warnings});
        conclude(format, errors.iter().map(Failure::failed).collect(), &verdict, |_, out| {
            for warning in warnings {
                writeln!(out, "warning: {}", printable(&text(warning, "")))?;
            }
            if is_valid { writeln!(out, "{} is valid", printable(&name)) } else { Ok(()) }
        })
    }
}

impl Names {
    pub async fn run(
        self,
        worker: &Worker<'_>,
        format: Format,
        method: &str,
        action: &str,
        done: &str,
    ) -> Result<(), Failures> {
        let (mut failures, mut rows) = (Vec::new(), Vec::new());
        for name in &self.names {
            let failure = worker.ask(method, &(path_of(name) + action), None).await.err();
            rows.push((name.as_str(), if failure.is_some() { "failed" } else { done }));
            failures.extend(failure);
        }
        report(format, failures, &rows)
    }
}

impl Restart {
    pub async fn run(self, worker: &Worker<'_>, format: Format) -> Result<(), Failures> {
        let action = match self.task {
            Some(task) => format!("/tasks/{task}/restart"),
            None => format!("/restart?includeTasks=true&onlyFailed={}", self.failed),
        };
        Names { names: vec![self.name] }.run(worker, format, "POST", &action, "restarting").await
    }
}

impl Offsets {
    pub async fn run(self, worker: &Worker<'_>, format: Format) -> Result<(), Failures> {
        let path = format!("{}/offsets", path_of(&self.name));
        let wanted: Option<Value> =
            self.from_file.map(|file| read(&file, parse_json)).transpose()?;
        let is_plan = !self.execute && (self.reset || wanted.is_some());
        if self.execute {
            let method = if self.reset { "DELETE" } else { "PATCH" };
            worker.ask(method, &path, wanted.as_ref()).await?;
        }
        let shown = match wanted {
            Some(wanted) if is_plan => wanted,
            _ => worker.get(&path).await?,
        };
        print(format, &shown, |shown, out| {
            let heading = match (is_plan, self.reset) {
                (false, _) => "OFFSET",
                (true, true) => "OFFSET-TO-REMOVE",
                (true, false) => "NEW-OFFSET",
            };
            let (table, rows) = (Table::new(["PARTITION", heading]), items(shown, "/offsets"));
            write_rows(table, rows, &["/partition", "/offset"], out)?;
            if is_plan { writeln!(out, "{NOT_EXECUTED}") } else { Ok(()) }
        })
    }
}
