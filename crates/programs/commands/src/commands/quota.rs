//! `headwater quota`: limits on the rates of users, client ids and addresses.

use super::config::parse_pair;
use super::user::parse_name;
use crate::connect::with_admin;
use crate::exit::{Failure, Failures};
use crate::options::{Format, Global};
use crate::output::{Table, print};
use clap::{Args, Subcommand};
use headwater_client::admin::QuotaEntity;
use serde::Serialize;
use std::collections::BTreeMap;

const NAMES: [&str; 5] = [
    "producer_byte_rate",
    "consumer_byte_rate",
    "request_percentage",
    "controller_mutation_rate",
    "connection_creation_rate",
];

const UNITS: [(&str, f64); 6] = [
    ("kib", 1024.0),
    ("mib", 1_048_576.0),
    ("gib", 1_073_741_824.0),
    ("kb", 1e3),
    ("mb", 1e6),
    ("gb", 1e9),
];

/// The commands for quotas.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// List all quotas, or those that name a user, client id or address
    List(Entity),
    /// Set or remove quotas; each broker applies them by itself
    Set {
        #[command(flatten)]
        entity: Entity,
        /// producer_byte_rate, consumer_byte_rate, request_percentage, controller_mutation_rate, or for addresses
        /// connection_creation_rate. Rates are per second; `none` removes a quota
        #[arg(required = true, value_name = "QUOTA=VALUE", value_parser = parse_quota)]
        quotas: Vec<(&'static str, Option<f64>)>,
    },
}

/// The clients that are meant.
#[derive(Debug, Args)]
pub struct Entity {
    /// A user
    #[arg(long, value_name = "NAME", group = "users")]
    user: Option<String>,
    /// Each user without a quota of its own
    #[arg(long, group = "users")]
    default_user: bool,
    /// A client.id
    #[arg(long, value_name = "ID", group = "clients")]
    client_id: Option<String>,
    /// Each client.id without a quota of its own
    #[arg(long, group = "clients")]
    default_client_id: bool,
    /// An IP address
    #[arg(long, value_name = "ADDRESS", conflicts_with_all = ["users", "clients", "default_ip"])]
    ip: Option<String>,
    /// Each IP address without a quota of its own
    #[arg(long, conflicts_with_all = ["users", "clients"])]
    default_ip: bool,
}

#[derive(Serialize)]
struct Report<'a> {
    quotas: Vec<Row<'a>>,
}

#[derive(Serialize)]
struct Row<'a> {
    /// The name of a default is `null`.
    entity: BTreeMap<&'a str, Option<&'a str>>,
    #[serde(skip)]
    label: String,
    quota: &'a str,
    value: Option<f64>,
}

impl Command {
    pub fn run(self, global: &Global) -> Result<(), Failures> {
        with_admin(global, |admin| async move {
            match self {
                Self::List(filter) => {
                    filter.check_user()?;
                    let all = admin.describe_quotas(&filter.named()).await?;
                    let rows = all.iter().flat_map(|(entity, quotas)| {
                        quotas.iter().map(|(name, value)| row(entity, name, Some(*value)))
                    });
                    show(rows.collect(), global.output)
                }
                Self::Set { entity, quotas } => {
                    // A quota that is stored under a wrong name must stay removable.
                    if quotas.iter().any(|(_, value)| value.is_some()) {
                        entity.check_user()?;
                    }
                    let entity = entity.named();
                    if entity == QuotaEntity::default() {
                        let remedy =
                            "add --user, --client-id or --ip, or a default such as --default-user";
                        return Err(Failure::usage("the quota applies to no client")
                            .with_remedy(remedy)
                            .into());
                    }
                    admin.alter_quotas(&entity, &quotas).await?;
                    show(
                        quotas.iter().map(|(name, value)| row(&entity, name, *value)).collect(),
                        global.output,
                    )
                }
            }
        })
    }
}

impl Entity {
    fn check_user(&self) -> Result<(), Failure> {
        self.user.as_deref().map(parse_name).transpose().map(drop).map_err(Failure::usage)
    }

    fn named(&self) -> QuotaEntity {
        let mut entity = QuotaEntity::default();
        if self.default_user || self.user.is_some() {
            entity = entity.user(self.user.as_deref());
        }
        if self.default_client_id || self.client_id.is_some() {
            entity = entity.client_id(self.client_id.as_deref());
        }
        if self.default_ip || self.ip.is_some() {
            entity = entity.ip(self.ip.as_deref());
        }
        entity
    }
}

fn row<'a>(entity: &'a QuotaEntity, quota: &'a str, value: Option<f64>) -> Row<'a> {
    Row { entity: entity.parts().collect(), label: entity.to_string(), quota, value }
}

fn show(quotas: Vec<Row<'_>>, format: Format) -> Result<(), Failures> {
    print(format, &Report { quotas }, |report, out| {
        let mut table = Table::new(["CLIENTS", "QUOTA", ">VALUE"]);
        for row in &report.quotas {
            let value = row.value.map_or_else(|| "none".to_owned(), |value| value.to_string());
            table.row([row.label.clone(), row.quota.to_owned(), value]);
        }
        table.write(out)
    })
}

fn parse_quota(text: &str) -> Result<(&'static str, Option<f64>), String> {
    let (name, value) = parse_pair(&text.to_ascii_lowercase())?;
    let name = NAMES
        .into_iter()
        .find(|known| *known == name)
        .ok_or_else(|| format!("the quotas are {}", NAMES.join(", ")))?;
    if value == "none" {
        return Ok((name, None));
    }
    let scaled = |(unit, bytes): &(&str, f64)| {
        Some((value.strip_suffix(unit)?.trim().parse::<f64>().ok()? * bytes).round())
    };
    match value
        .parse()
        .ok()
        .or_else(|| UNITS.iter().find_map(scaled).filter(|_| name.ends_with("byte_rate")))
    {
        Some(number) if number.is_finite() && number > 0.0 => Ok((name, Some(number))),
        _ => {
            Err("the value must be a number above 0, for bytes also like 10MiB, or `none`"
                .to_owned())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_bytes_have_units() {
        assert_eq!(
            parse_quota("producer_byte_rate=1.5KiB"),
            Ok(("producer_byte_rate", Some(1536.0)))
        );
        assert_eq!(parse_quota("request_percentage=none"), Ok(("request_percentage", None)));
        for value in ["", "0", "-1", "nan", "inf", "1kb"] {
            assert!(parse_quota(&format!("request_percentage={value}")).is_err(), "{value}");
        }
    }
}
