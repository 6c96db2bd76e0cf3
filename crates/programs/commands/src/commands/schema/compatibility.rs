//! `headwater schema compatibility`.

use crate::exit::Failures;
use crate::options::Format;
use crate::outages::tell;
use crate::output::{Table, print};
use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use headwater_registry_client::{Compatibility, Config, Deleted, RegistryClient, RegistryError};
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
    pub fn is_change(&self) -> bool {
        self.set.is_some() || self.unset
    }

    pub async fn run(self, registry: &RegistryClient, format: Format) -> Result<(), Failures> {
        let subject = self.subject.as_deref();
        if self.unset {
            unset(registry, subject).await?;
        }
        let compatibility = match self.set {
            Some(level) => registry.set_config(subject, &level.into()).await.map(|()| level)?,
            None => registry.compatibility(subject).await?,
        };
        if let Some(subject) = subject.filter(|name| !self.is_change() && !name.ends_with(':')) {
            hint_if_missing(registry, subject).await;
        }
        print(format, &Shown { subject, compatibility }, |_, out| {
            let mut table = Table::new(["SUBJECT", "COMPATIBILITY"]);
            table.row([subject.unwrap_or("<default>").to_owned(), compatibility.to_string()]);
            table.write(out)
        })
    }
}

/// A registry reports a level for any name, also for a misspelt one.
async fn hint_if_missing(registry: &RegistryClient, subject: &str) {
    if registry.versions(subject, Deleted::Hidden).await.is_err_and(|error| error.is_not_found()) {
        let is_inherited = matches!(registry.config(Some(subject)).await, Ok(None));
        let level = if is_inherited { ", and this level is inherited" } else { "" };
        tell(&format!(
            "hint: subject {subject} does not exist{level}; `headwater schema list` shows the subjects"
        ));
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
