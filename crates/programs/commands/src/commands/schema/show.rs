//! `headwater schema list` and `headwater schema get`.

use crate::exit::Failures;
use crate::options::Format;
use crate::output::{Table, print, printable};
use clap::Args;
use headwater_registry_client::{
    Definition, Deleted, Reference, Registered, RegistryClient, SchemaType, Version, readable,
};
use serde::Serialize;
use serde_json::Value;
use std::io::{self, IsTerminal};

#[derive(Debug, Args)]
pub struct List {
    /// List all versions of this subject; without it, the latest version of each subject
    subject: Option<String>,

    /// Only subjects that begin with this text; :.NAME: chooses a context
    #[arg(long, value_name = "TEXT", conflicts_with = "subject")]
    prefix: Option<String>,

    /// Also list soft-deleted subjects and versions
    #[arg(long)]
    deleted: bool,
}

#[derive(Debug, Args)]
pub struct Get {
    /// The subject, e.g. orders-value
    #[arg(required_unless_present = "id")]
    subject: Option<String>,

    /// A number, or latest
    #[arg(default_value = "latest")]
    version: Version,

    /// The schema with this id, instead of a version; SUBJECT or :.NAME: then chooses the context
    #[arg(long, value_name = "NUMBER", conflicts_with = "version")]
    id: Option<i32>,

    /// Also find a soft-deleted version
    #[arg(long)]
    deleted: bool,
}

#[derive(Serialize)]
struct Listed {
    schemas: Vec<Row>,
}

#[derive(Serialize)]
struct Row {
    subject: String,
    version: i32,
    id: i32,
    r#type: SchemaType,
    deleted: bool,
}

#[derive(Serialize)]
struct Shown {
    subject: Option<String>,
    version: Option<i32>,
    id: i32,
    r#type: SchemaType,
    schema: String,
    references: Vec<Reference>,
    metadata: Option<Value>,
}

fn seen(deleted: bool) -> Deleted {
    if deleted { Deleted::Included } else { Deleted::Hidden }
}

impl List {
    pub async fn run(self, registry: &RegistryClient, format: Format) -> Result<(), Failures> {
        let subjects = match &self.subject {
            Some(subject) => vec![subject.clone()],
            None => {
                registry
                    .subjects(self.prefix.as_deref().unwrap_or_default(), seen(self.deleted))
                    .await?
            }
        };
        let mut schemas = Vec::new();
        for subject in subjects {
            let live = match registry.versions(&subject, Deleted::Hidden).await {
                Err(error) if error.is_not_found() && (self.deleted || self.subject.is_none()) => {
                    Vec::new()
                }
                live => live?,
            };
            let all = if self.deleted {
                registry.versions(&subject, Deleted::Included).await?
            } else {
                live.clone()
            };
            let latest = live.last().or(all.last());
            for &version in
                all.iter().filter(|version| self.subject.is_some() || Some(*version) == latest)
            {
                let Registered { id, definition, .. } = registry
                    .version(&subject, Version::Number(version), seen(self.deleted))
                    .await?;
                let deleted = live.binary_search(&version).is_err();
                schemas.push(Row {
                    subject: subject.clone(),
                    version,
                    id,
                    r#type: definition.schema_type,
                    deleted,
                });
            }
        }
        print(format, &Listed { schemas }, |listed, out| {
            let mut table = Table::new(["SUBJECT", ">VERSION", ">ID", "TYPE", "STATE"]);
            for row in &listed.schemas {
                let state = if row.deleted { "deleted" } else { "live" };
                table.row([
                    row.subject.clone(),
                    row.version.to_string(),
                    row.id.to_string(),
                    row.r#type.to_string(),
                    state.to_owned(),
                ]);
            }
            table.write(out)
        })
    }
}

impl Get {
    pub async fn run(self, registry: &RegistryClient, format: Format) -> Result<(), Failures> {
        let subject = self.subject.as_deref().unwrap_or_default();
        let (version, id, definition) = match self.id {
            Some(id) => (None, id, registry.by_id_in(subject, id).await?),
            None => {
                let found = registry.version(subject, self.version, seen(self.deleted)).await?;
                (Some(found.version), found.id, found.definition)
            }
        };
        let Definition { schema_type, schema, references, metadata, .. } = definition;
        let shown = Shown {
            subject: self.subject.filter(|_| version.is_some()),
            version,
            id,
            r#type: schema_type,
            schema,
            references,
            metadata,
        };
        print(format, &shown, |shown, out| {
            // A file must get the exact text, so that it can be registered again.
            let is_terminal = io::stdout().is_terminal();
            let safe = |line: &str| if is_terminal { printable(line) } else { line.to_owned() };
            readable(shown.r#type, &shown.schema)
                .lines()
                .try_for_each(|line| writeln!(out, "{}", safe(line)))
        })
    }
}
