//! `headwater schema diff`.

use crate::exit::{Failure, Failures};
use crate::options::Format;
use crate::output::{print, printable};
use crate::schema_file::SchemaOptions;
use clap::Args;
use headwater_registry_client::{
    Comparison, Deleted, Difference, RegistryClient, RegistryError, Version,
};
use serde::Serialize;
use std::io::{self, Write};
use std::path::PathBuf;

/// The unchanged lines that are shown before and after a change.
const CONTEXT_LINES: usize = 3;

#[derive(Debug, Args)]
pub struct Diff {
    /// The subject, e.g. orders-value
    subject: String,

    /// The older version [default: the one before the latest; with --file, the latest]
    old: Option<Version>,

    /// The newer version [default: latest]
    #[arg(conflicts_with = "file")]
    new: Option<Version>,

    /// Take this file as the newer schema
    #[arg(long, value_name = "FILE")]
    file: Option<PathBuf>,

    #[command(flatten)]
    options: SchemaOptions,
}

#[derive(Serialize)]
struct Report {
    old: String,
    new: String,
    same: bool,
    lines: Vec<String>,
    backward: Vec<Breach>,
    forward: Vec<Breach>,
}

/// A difference that keeps a reader from reading.
#[derive(Serialize)]
struct Breach {
    rule: &'static str,
    path: String,
    message: String,
}

impl Diff {
    pub async fn run(self, registry: &RegistryClient, format: Format) -> Result<(), Failures> {
        let subject = &self.subject;
        let fetch = async |version| {
            let deleted =
                if version == Version::Latest { Deleted::Hidden } else { Deleted::Included };
            let found = registry.version(subject, version, deleted).await?;
            let name = format!("{subject} version {}", found.version);
            Ok::<_, RegistryError>((name, registry.parse(&found.subject, &found.definition).await?))
        };
        let (old, older) = match (self.old, &self.file) {
            (Some(version), _) => fetch(version).await?,
            (None, Some(_)) => fetch(Version::Latest).await?,
            (None, None) => match registry.versions(subject, Deleted::Hidden).await?.as_slice() {
                [.., before, _] => fetch(Version::Number(*before)).await?,
                _ => {
                    let failure = Failure::failed(format!("{subject} has only one version"));
                    return Err(failure.with_remedy("compare it with a file by --file").into());
                }
            },
        };
        let (new, newer) = match &self.file {
            None => fetch(self.new.unwrap_or(Version::Latest)).await?,
            Some(path) => match registry.parse(subject, &self.options.read(path)?).await {
                Err(RegistryError::Schema(reason)) => {
                    return Err(Failure::failed(format!("{}: {reason}", path.display())).into());
                }
                parsed => (path.display().to_string(), parsed?),
            },
        };
        let comparison = Comparison::of(&older, &newer);
        let same = comparison.is_same();
        let Comparison { lines, backward, forward, .. } = comparison;
        print(
            format,
            &Report {
                old,
                new,
                same,
                lines,
                backward: breaches(backward),
                forward: breaches(forward),
            },
            write,
        )
    }
}

fn breaches(differences: Vec<Difference>) -> Vec<Breach> {
    let breaking = differences.into_iter().filter(|one| !one.compatible);
    breaking.map(|Difference { rule, path, message, .. }| Breach { rule, path, message }).collect()
}

fn write(report: &Report, out: &mut dyn Write) -> io::Result<()> {
    let mut line = |text: &str| writeln!(out, "{}", printable(text));
    line(&format!("--- {}", report.old))?;
    line(&format!("+++ {}", report.new))?;
    let mut is_skipping = false;
    for (index, text) in report.lines.iter().enumerate() {
        let around = report
            .lines
            .iter()
            .take(index + CONTEXT_LINES + 1)
            .skip(index.saturating_sub(CONTEXT_LINES));
        let is_near = around.into_iter().any(|line| !line.starts_with(' '));
        match (is_near, std::mem::replace(&mut is_skipping, !is_near)) {
            (true, _) => line(text)?,
            (false, false) => line(if report.same { "the schemas are the same" } else { "..." })?,
            (false, true) => {}
        }
    }
    let directions = [
        ("backward (the newer schema reads older records)", &report.backward),
        ("forward (the older schema reads newer records)", &report.forward),
    ];
    for (direction, breaches) in directions {
        line(&format!(
            "{direction}: {}",
            if breaches.is_empty() { "compatible" } else { "not compatible" }
        ))?;
        for Breach { rule, path, message } in breaches {
            line(&format!("  {rule} at {path}: {message}"))?;
        }
    }
    Ok(())
}
