//! `headwater schema compatibility`.

use crate::exit::Failures;
use crate::options::Format;
use crate::output::{Table, print};
use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use headwater_registry_client::{Compatibility, Config, RegistryClient, RegistryError};
use serde::Serialize;
use serde_json::Value;

#[derive(Debug, Args)]
pub struct Level {
    /// The subject, or :.NAME: for a context [default: the registry's default context]
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    subject: Option<String>,

    /// The new level: NONE, or BACKWARD, FORWARD or FULL, each also with _TRANSITIVE
    #[arg(long, value_name = "LEVEL")]
    set: Option<Compatibility>,

    /// Remove the subject's own level, so that it inherits one
    #[arg(long, requires = "subject", conflicts_with = "set")]
    unset: bool,
}

#[derive(Serialize)]
struct Shown<'a> {
    subject: Option<&'a str>,
    compatibility: Compatibility,
}

impl Level {
    pub async fn run(self, registry: &RegistryClient, format: Format) -> Result<(), Failures> {
        let subject = self.subject.as_deref();
        if self.unset {
            unset(registry, subject).await?;
        }
        let compatibility = match self.set {
            Some(level) => registry.set_config(subject, &level.into()).await.map(|()| level)?,
            None => registry.compatibility(subject).await?,
        };
        print(format, &Shown { subject, compatibility }, |_, out| {
            let mut table = Table::new(["SUBJECT", "COMPATIBILITY"]);
            table.row([subject.unwrap_or("<default>").to_owned(), compatibility.to_string()]);
            table.write(out)
        })
    }
}

/// Keeps the subject's other settings, such as an alias.
async fn unset(registry: &RegistryClient, subject: Option<&str>) -> Result<(), RegistryError> {
    match registry.config(subject).await? {
        None => Ok(()),
        Some(own) if own.others.is_empty() => registry.delete_config(subject).await,
        Some(_) => {
            let mut without = Config::default();
            without.others.insert("compatibility".to_owned(), Value::Null);
            registry.set_config(subject, &without).await
        }
    }
}
