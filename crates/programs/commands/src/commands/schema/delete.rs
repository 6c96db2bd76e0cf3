//! `headwater schema delete`.
//!
//! A permanent deletion takes two commands, as in the registry's API. So one typing error cannot make records
//! unreadable.

use crate::exit::{Failure, Failures};
use crate::options::Format;
use crate::output::{Table, joined, print};
use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use headwater_registry_client::{Deletion, RegistryClient, RegistryError};
use serde::Serialize;

#[derive(Debug, Args)]
pub struct Delete {
    /// The subject, e.g. orders-value
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    subject: String,

    /// Only this version [default: all]
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(i32).range(1..))]
    version: Option<i32>,

    /// Remove soft-deleted versions for good; records with their schemas become unreadable
    #[arg(long)]
    permanent: bool,
}

#[derive(Serialize)]
struct Deleted {
    subject: String,
    versions: Vec<i32>,
    permanent: bool,
}

impl Delete {
    pub async fn run(self, registry: &RegistryClient, format: Format) -> Result<(), Failures> {
        let Self { subject, version, permanent } = self;
        let deletion = if permanent { Deletion::Permanent } else { Deletion::Soft };
        let versions = match version {
            Some(one) => registry.delete_version(&subject, one, deletion).await.map(|()| vec![one]),
            None => registry.delete_subject(&subject, deletion).await,
        };
        let versions = versions.map_err(|error| failure(error, &subject, version))?;
        let deleted = Deleted { subject, versions, permanent };
        print(format, &deleted, |deleted, out| {
            let status = if permanent { "permanently deleted" } else { "soft-deleted" };
            let mut table = Table::new(["SUBJECT", "VERSIONS", "STATUS"]);
            table.row([deleted.subject.clone(), joined(&deleted.versions), status.to_owned()]);
            table.write(out)
        })
    }
}

/// The registry's own words for the order of deletions name HTTP parameters.
fn failure(error: RegistryError, subject: &str, version: Option<i32>) -> Failure {
    let name = match version {
        Some(version) => format!("version {version} of subject {subject}"),
        None => format!("subject {subject}"),
    };
    match error.code() {
        Some(40404 | 40406) => Failure::failed(format!("{name} is already soft-deleted"))
            .with_remedy(
                "--permanent removes it for good; records with its schemas become unreadable",
            ),
        Some(40405 | 40407) => Failure::failed(format!("{name} is not soft-deleted yet"))
            .with_remedy("run the command without --permanent first"),
        Some(42206) => {
            Failure::from(error).with_remedy("delete the schemas that refer to it first")
        }
        _ => error.into(),
    }
}
