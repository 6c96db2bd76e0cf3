//! `headwater user`: the users whose SCRAM passwords the cluster stores.

use crate::connect::with_admin;
use crate::exit::{Failure, Failures};
use crate::options::{Format, Global};
use crate::output::{JsonError, Table, conclude, joined, noted, print, printable};
use crate::password;
use clap::{Args, Subcommand};
use headwater_client::AdminClient;
use headwater_client::admin::ScramHash;
use headwater_operations::access;
use serde::Serialize;
use std::path::PathBuf;

/// The commands for users.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// List the users and their mechanisms
    List,
    /// Create a user, or change its password
    Set(Set),
    /// Delete the passwords of users; their ACLs and quotas stay
    Delete(Delete),
}

/// Sets a password.
#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("password").required(true))]
pub struct Set {
    /// The user's name, without `User:`
    #[arg(value_parser = parse_name)]
    user: String,
    /// Read the password from a file; - is standard input
    #[arg(long, value_name = "FILE", group = "password")]
    password_file: Option<PathBuf>,
    /// Make a random password, and print it once
    #[arg(long, group = "password")]
    generate: bool,
    /// How often the password is hashed
    #[arg(long, value_name = "COUNT", default_value = "4096", value_parser = clap::value_parser!(u32).range(4096..=16384))]
    iterations: u32,
    #[command(flatten)]
    mechanisms: Mechanisms,
}

/// Deletes passwords.
#[derive(Debug, Args)]
pub struct Delete {
    /// The users
    #[arg(required = true, value_name = "USER")]
    users: Vec<String>,
    #[command(flatten)]
    mechanisms: Mechanisms,
}

#[derive(Debug, Args)]
struct Mechanisms {
    /// Only SCRAM-SHA-256 or SCRAM-SHA-512 [default: both]
    #[arg(long, value_name = "NAME", value_parser = parse_mechanism)]
    mechanism: Option<ScramHash>,
}

#[derive(Serialize)]
struct Report<Row> {
    users: Vec<Row>,
}

#[derive(Serialize)]
struct Listed<'a> {
    user: &'a str,
    mechanism: &'static str,
    iterations: i32,
}

#[derive(Serialize)]
struct Changed {
    user: String,
    mechanisms: Vec<&'static str>,
    /// Only one that was generated.
    password: Option<String>,
}

#[derive(Serialize)]
struct Deleted {
    user: String,
    deleted: bool,
    error: Option<JsonError>,
}

impl Command {
    pub fn run(self, global: &Global) -> Result<(), Failures> {
        with_admin(global, |admin| async move {
            match self {
                Self::List => list(&admin, global.output).await,
                Self::Set(command) => command.run(&admin, global.output).await,
                Self::Delete(command) => command.run(&admin, global.output).await,
            }
        })
    }
}

async fn list(admin: &AdminClient, format: Format) -> Result<(), Failures> {
    let users = admin.describe_scram_users().await?;
    let rows = users.iter().flat_map(|(user, hashes)| {
        hashes.iter().map(|(hash, &iterations)| Listed { user, mechanism: hash.name(), iterations })
    });
    print(format, &Report { users: rows.collect() }, |report, out| {
        let mut table = Table::new(["USER", "MECHANISM", ">ITERATIONS"]);
        for row in &report.users {
            table.row([row.user.to_owned(), row.mechanism.to_owned(), row.iterations.to_string()]);
        }
        table.write(out)
    })
}

impl Set {
    async fn run(self, admin: &AdminClient, format: Format) -> Result<(), Failures> {
        let password =
            self.password_file.as_deref().map_or_else(password::random, password::read)?;
        let (mut mechanisms, mut failures) = (Vec::new(), Vec::new());
        for hash in self.mechanisms.chosen() {
            match admin.set_scram_password(&self.user, hash, &password, self.iterations).await {
                Ok(()) => mechanisms.push(hash.name()),
                Err(error) if mechanisms.is_empty() => return Err(error.into()),
                // One mechanism has the new password already, so it must be printed.
                Err(error) => failures.push(Failure::from(error)),
            }
        }
        let report =
            Changed { user: self.user, mechanisms, password: self.generate.then_some(password) };
        conclude(format, failures, &report, |report, out| {
            writeln!(
                out,
                "{} has a new password for {}",
                printable(&report.user),
                joined(&report.mechanisms)
            )?;
            report
                .password
                .iter()
                .try_for_each(|password| writeln!(out, "sasl.password={password}"))
        })
    }
}

impl Delete {
    async fn run(self, admin: &AdminClient, format: Format) -> Result<(), Failures> {
        let (mut users, mut failures) = (Vec::new(), Vec::new());
        for user in self.users {
            let outcome = access::delete_user(admin, &user, self.mechanisms.chosen()).await;
            let error = outcome.err().map(|error| noted(&mut failures, error));
            users.push(Deleted { user, deleted: error.is_none(), error });
        }
        conclude(format, failures, &Report { users }, |report, out| {
            let mut table = Table::new(["USER", "STATUS"]);
            for row in &report.users {
                table.row([
                    row.user.clone(),
                    if row.deleted { "deleted" } else { "failed" }.to_owned(),
                ]);
            }
            table.write_outcomes(out)
        })
    }
}

impl Mechanisms {
    fn chosen(&self) -> impl Iterator<Item = ScramHash> {
        ScramHash::ALL.into_iter().filter(|hash| self.mechanism.is_none_or(|only| only == *hash))
    }
}

/// Refuses a name such as `User:alice`, which would be another user. A cluster of Kafka would accept it.
pub fn parse_name(text: &str) -> Result<String, String> {
    access::check_new_user(text).map(|()| text.to_owned()).map_err(|why| why.with_remedy())
}

fn parse_mechanism(text: &str) -> Result<ScramHash, &'static str> {
    ScramHash::from_name(&text.to_ascii_uppercase()).ok_or("must be SCRAM-SHA-256 or SCRAM-SHA-512")
}
