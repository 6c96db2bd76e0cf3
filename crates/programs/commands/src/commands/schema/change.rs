//! `headwater schema register` and `headwater schema check`.

use crate::exit::{Failure, Failures};
use crate::options::Format;
use crate::output::{Table, conclude, print, printable};
use crate::schema_file::SchemaOptions;
use clap::Args;
use headwater_registry_client::{Definition, RegistryClient, RegistryError, Version};
use serde::Serialize;
use std::path::PathBuf;

#[derive(Debug, Args)]
pub struct Register {
    /// The subject, e.g. orders-value for the values of the topic orders
    subject: String,

    /// The schema; - is standard input
    file: PathBuf,

    #[command(flatten)]
    options: SchemaOptions,
}

#[derive(Debug, Args)]
pub struct Check {
    #[command(flatten)]
    new: Register,

    /// Compare with this version alone, not with those that the subject's level names
    #[arg(long, value_name = "VERSION")]
    against: Option<Version>,
}

#[derive(Serialize)]
struct Done {
    subject: String,
    /// `None` if the registry cannot look the new version up.
    version: Option<i32>,
    id: i32,
}

#[derive(Serialize)]
struct Checked<'a> {
    subject: &'a str,
    compatible: bool,
    messages: Vec<String>,
}

impl Register {
    pub async fn run(self, registry: &RegistryClient, format: Format) -> Result<(), Failures> {
        let schema = self.options.read(&self.file)?;
        let id =
            registry.register(&self.subject, &schema).await.map_err(|error| self.failure(error))?;
        // The schema is registered, so a failure here must not fail the command.
        let version = registry.lookup(&self.subject, &schema).await.ok().map(|found| found.version);
        print(format, &Done { subject: self.subject, version, id }, |done, out| {
            let mut table = Table::new(["SUBJECT", ">VERSION", ">ID"]);
            let version = done.version.map(|version| version.to_string()).unwrap_or_default();
            table.row([done.subject.clone(), version, done.id.to_string()]);
            table.write(out)
        })
    }

    /// Names the file if the registry finds fault with its schema.
    fn failure(&self, error: RegistryError) -> Failure {
        match error.code() {
            Some(42201) => Failure::failed(format!("{}: {error}", self.file.display())).with_remedy("correct the file; if it uses another schema, register that one and name it with --reference"),
            _ => error.into(),
        }
    }
}

impl Check {
    pub async fn run(self, registry: &RegistryClient, format: Format) -> Result<(), Failures> {
        let Register { subject, file, options } = &self.new;
        let schema: Definition = options.read(file)?;
        let (compatible, messages) = match registry.check(subject, &schema, self.against).await {
            Ok(verdict) => (verdict.is_compatible, verdict.messages),
            // A new subject takes any valid schema.
            Err(error) if error.is_not_found() && self.against.is_none() => {
                (registry.parse(subject, &schema).await.map(|_| true)?, Vec::new())
            }
            Err(error) => return Err(self.new.failure(error).into()),
        };
        let refusal = (!compatible).then(|| {
            let first = format!("{} is not compatible with {subject}", file.display());
            Failure::failed([&[first], messages.as_slice()].concat().join("\n"))
        });
        conclude(
            format,
            Vec::from_iter(refusal),
            &Checked { subject, compatible, messages },
            |_, out| match compatible {
                true => writeln!(
                    out,
                    "{}",
                    printable(&format!("{} is compatible with {subject}", file.display()))
                ),
                false => Ok(()),
            },
        )
    }
}
