//! `headwater rule`: the operator's rules for topics.

use crate::connect::with_admin;
use crate::exit::{Failure, Failures};
use crate::options::{Format, Global};
use crate::output::{Table, print};
use clap::{Args, Subcommand};
use headwater_client::AdminClient;
use headwater_client::admin::ConfigOperation;
use headwater_operations::rules::{self, Report};
use headwater_settings::topic_rules::TopicRule;
use serde::Serialize;
use std::io::{self, Write};

/// The commands for rules.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// List the rules, and the existing topics that violate them
    List,
    /// Add rules for some topics, or replace them
    Set(Set),
    /// Delete rules
    Delete(Delete),
}

/// Adds or replaces rules.
#[derive(Debug, Args)]
pub struct Set {
    /// A topic's name, or a prefix with a star, e.g. 'team.*'
    topics: String,

    /// The allowed values, e.g. partitions=..50 or 'cleanup.policy=delete|compact'
    #[arg(required = true, value_name = "NAME=ALLOWED")]
    rules: Vec<String>,
}

/// Deletes rules.
#[derive(Debug, Args)]
pub struct Delete {
    /// The name or the prefix, as `rule list` shows it
    topics: String,

    /// The rules' names; without any, all dynamic rules for these topics
    #[arg(value_name = "NAME")]
    names: Vec<String>,
}

#[derive(Serialize)]
struct Changed {
    rules: Vec<String>,
}

impl Command {
    pub fn run(self, global: &Global) -> Result<(), Failures> {
        with_admin(global, |admin| async move {
            match self {
                Self::List => print(global.output, &rules::report(&admin, |_| true).await?, list),
                Self::Set(command) => command.run(&admin, global.output).await,
                Self::Delete(command) => command.run(&admin, global.output).await,
            }
        })
    }
}

impl Set {
    async fn run(self, admin: &AdminClient, format: Format) -> Result<(), Failures> {
        let mut rules = Vec::new();
        for rule in &self.rules {
            let rule = TopicRule::parse(&format!("{}:{rule}", self.topics));
            rules.push(rule.map_err(Failure::usage)?.to_string());
        }
        rules::change(admin, ConfigOperation::Append(rules.join(","))).await?;
        changed(format, rules, "set")
    }
}

impl Delete {
    async fn run(self, admin: &AdminClient, format: Format) -> Result<(), Failures> {
        let (all, Self { topics, names }) = (rules::read(admin).await?, self);
        let mut found: Vec<_> =
            all.iter().filter(|it| it.topics == topics && !it.is_static).collect();
        found.retain(|rule| names.is_empty() || names.contains(&rule.name));
        let missing = names.iter().find(|name| found.iter().all(|rule| rule.name != **name));
        if found.is_empty() || missing.is_some() {
            let name = missing.map(|name| format!(" {name}")).unwrap_or_default();
            let text = format!("{topics} has no dynamic rule{name}: nothing was deleted");
            let remedy = "`headwater rule list` shows the rules; `headwater rule set TOPICS 'NAME=*'` lifts a static one";
            return Err(Failure::failed(text).with_remedy(remedy).into());
        }
        let rules: Vec<_> = found.iter().map(ToString::to_string).collect();
        rules::change(admin, ConfigOperation::Subtract(rules.join(","))).await?;
        changed(format, rules, "deleted")
    }
}

fn changed(format: Format, rules: Vec<String>, status: &str) -> Result<(), Failures> {
    print(format, &Changed { rules }, |changed, out| {
        let mut table = Table::new(["RULE", "STATUS"]);
        for rule in &changed.rules {
            table.row([rule.clone(), status.to_owned()]);
        }
        table.write(out)
    })
}

fn list(report: &Report, out: &mut dyn Write) -> io::Result<()> {
    if report.rules.is_empty() {
        return writeln!(out, "There are no rules.");
    }
    let mut table = Table::new(["TOPICS", "NAME", "ALLOWED", "SOURCE"]);
    for rule in &report.rules {
        table.row([&rule.topics, &rule.name, &rule.allowed, rule.source].map(str::to_owned));
    }
    table.write(out)?;
    if !report.violations.is_empty() {
        writeln!(out)?;
        let mut table = Table::new(["TOPIC", "VALUE", "VIOLATES"]);
        for one in &report.violations {
            table.row([one.topic.clone(), one.value.clone(), one.rule.clone()]);
        }
        table.write(out)?;
    }
    match report.unchecked_topics {
        0 => Ok(()),
        count => writeln!(out, "\nTopics whose configs could not be read: {count}"),
    }
}
