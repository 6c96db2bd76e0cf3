//! `--demo`: generated orders flow through a connector, a topic and a SQL query into a table.
//!
//! The demo must never write among a user's own data. So it works in a temporary folder, or in one that an earlier
//! demo has marked, and no part may name another cluster or service. `demo.sql` holds all that it creates.

use crate::part::{Fault, Part, Run, Running};
use crate::status::Statuses;
use clap::{Arg, ArgAction};
use headwater_client::internal::http::Call;
use serde_json::{Value as Json, json};
use std::collections::BTreeMap;
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;

pub(crate) const NAME: &str = "demo";

const STATEMENTS: &str = include_str!("demo.sql");
const NEEDED_PARTS: [&str; 4] = ["broker", "registry", "connect", "sql"];
/// The SQL server gives up after 90 s.
const STATEMENTS_TIME_MAX: Duration = Duration::from_secs(100);
/// This file in a log folder says that a demo has created the folder's data.
const MARK: &str = "demo";
/// The ends of the settings that lead a part to another cluster or service.
const WAYS_OUT: [&str; 4] = ["bootstrap.servers", "registry.url", "connect.url", "sql.url"];

pub(crate) fn option() -> Arg {
    Arg::new(NAME).long(NAME).action(ArgAction::SetTrue).help(
        "Fill the platform with generated orders and a SQL query over them; \
         the stop removes the data unless log.dirs is set",
    )
}

/// The demo's temporary folder. Dropping it removes the folder.
pub(crate) fn folder(parts: &[&str]) -> Result<TempDir, String> {
    if let Some(missing) = NEEDED_PARTS.iter().find(|needed| !parts.contains(needed)) {
        return Err(format!("--demo needs the embedded part {missing}"));
    }
    let private = Permissions::from_mode(0o700);
    let folder = tempfile::Builder::new().prefix("headwater-demo-").permissions(private).tempdir();
    folder
        .map_err(|error| format!("--demo cannot create a temporary directory; set TMPDIR: {error}"))
}

/// The broker's defaults, as `KEY=VALUE`.
pub(crate) fn broker_defaults(temporary: &Path) -> [String; 2] {
    [
        format!("log.dirs={}", temporary.join("data").display()),
        // Retention and compaction spare the newest segment, so only short segments bound the disk.
        "log.roll.ms=600000".to_owned(),
    ]
}

/// Refuses a folder with data that no demo has created.
pub(crate) fn check_log_folder(folder: &Path) -> Result<(), String> {
    if folder.join("meta.properties").exists() && !folder.join(MARK).exists() {
        let shown = folder.display();
        return Err(format!(
            "{shown} holds data that --demo did not create: name an empty directory, or none"
        ));
    }
    Ok(())
}

/// Call it after the broker's start, because the broker takes a new folder only if it is empty.
pub(crate) fn mark_log_folder(folder: &Path) -> Result<(), Fault> {
    let path = folder.join(MARK);
    std::fs::write(&path, "`headwater-platform --demo` has created this directory.\n")
        .map_err(|error| Fault::permanent(format!("{}: {error}", path.display())))
}

/// Keeps a part within this process.
pub(crate) fn confine(given: &BTreeMap<String, String>) -> Result<(), String> {
    if let Some(name) = given.keys().find(|name| WAYS_OUT.iter().any(|end| name.ends_with(end))) {
        return Err(format!("--demo uses only the embedded parts: remove the setting {name}"));
    }
    Ok(())
}

/// The part that starts last. It sends the statements to the SQL server.
pub(crate) struct Demo {
    sql: String,
    console: Option<String>,
}

impl Demo {
    /// The other parts have started.
    pub fn new(statuses: &Statuses) -> Demo {
        let url = |part| {
            let (_, url) = statuses.of(part).facts?.into_iter().find(|it| it.0 == "listens on")?;
            Some(url)
        };
        Demo { sql: url("sql").unwrap_or_default(), console: url("console") }
    }

    /// The last line of the start.
    pub fn invitation(&self) -> String {
        match &self.console {
            Some(console) => format!("open {console}"),
            None => format!("run headwater sql {} -e 'SELECT * FROM revenue_by_product'", self.sql),
        }
    }

    async fn create(&self) -> Result<(), Fault> {
        let url = format!("{}/ksql", self.sql);
        if url.starts_with("https") {
            return Err(Fault::permanent("--demo needs a SQL server without TLS"));
        }
        let call = Call {
            headers: vec![("content-type", "application/json".to_owned())],
            body: json!({"ksql": STATEMENTS}).to_string().into(),
            timeout: STATEMENTS_TIME_MAX,
            ..Call::post(&url)
        };
        let answer = call.send().await.map_err(Fault::passing)?;
        let body: Json = serde_json::from_slice(&answer.body).unwrap_or_default();
        let reason = body.get("message").and_then(Json::as_str).unwrap_or("it names no reason");
        let text = format!("the SQL server refuses the demo's statements: {reason}");
        match answer.status {
            200 => Ok(()),
            401 => Err(Fault::permanent("--demo needs a SQL server without a login")),
            400..500 => Err(Fault::permanent(text)),
            _ => Err(Fault::passing(text)),
        }
    }
}

impl Part for Demo {
    fn run(self: Arc<Self>, Run { started, mut stop }: Run) -> Running {
        Box::pin(async move {
            tokio::select! {
                created = self.create() => created?,
                () = stop.wished() => return Ok(()),
            }
            let flow =
                "the connector orders-generator, the topic orders, the table revenue_by_product";
            // The supervisor is gone only if the program ends.
            let _ = started.send(vec![("runs", flow.to_owned())]);
            stop.wished().await;
            Ok(())
        })
    }
}
