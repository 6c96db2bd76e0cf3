//! The command line's shape: its table of contents.

use crate::commands::{
    acl, cluster, completions, config, connector, consume, dev, drill, feature, generate, group,
    iceberg, log, manual, mirror, node, partition, perf, produce, profile, quorum, quota, schema,
    sql, streams, tier, token, topic, transaction, user,
};
use crate::exit::Failures;
use crate::help;
use crate::options::Given;
use crate::{foreign_settings, spellings};
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Arg, ArgAction, ArgMatches, CommandFactory, FromArgMatches, Parser, Subcommand};

/// Topics, configs, records, groups, cluster and log files of any Kafka cluster.
#[derive(Debug, Parser)]
#[command(
    name = "headwater",
    version = headwater_service::VERSION,
    arg_required_else_help = true,
    after_help = "Exit codes: 0 done, 1 failed, 2 wrong usage, 3 no broker reached or none answered in time."
)]
pub struct Arguments {
    #[command(flatten)]
    pub given: Given,
    #[command(subcommand)]
    pub command: Command,
}

/// What to do.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create, list, describe, alter and delete topics
    #[command(subcommand)]
    Topic(topic::Command),
    /// Move partitions between brokers or disks, and elect their leaders
    #[command(subcommand)]
    Partition(partition::Command),
    /// Describe and alter configs of topics, brokers, the cluster and groups
    #[command(subcommand)]
    Config(config::Command),
    /// List, add, remove and explain ACLs
    #[command(subcommand)]
    Acl(acl::Command),
    /// Show consumer groups, their lag and members, and change their offsets
    #[command(subcommand)]
    Group(group::Command),
    /// Show, reset and delete Kafka Streams applications
    #[command(subcommand)]
    Streams(streams::Command),
    /// Show transactions, find those that hang, and abort them
    #[command(subcommand)]
    Transaction(transaction::Command),
    /// Describe the cluster, check its health, and drain or remove nodes
    #[command(subcommand)]
    Cluster(cluster::Command),
    /// List the cluster's features, and change their levels
    #[command(subcommand)]
    Feature(feature::Command),
    /// Copy another cluster with the same offsets, and cut over to the copy
    #[command(subcommand)]
    Mirror(mirror::Command),
    /// Show, verify and restore topics with tiered storage
    #[command(subcommand)]
    Tier(tier::Command),
    /// Rehearse a restore in a cluster that cannot change the original
    #[command(subcommand)]
    Drill(drill::Command),
    /// List and read records that were taken out of their logs
    #[command(subcommand)]
    SetAside(crate::commands::set_aside::Command),
    /// Describe the metadata quorum, change its voters, and recover it
    #[command(subcommand)]
    Quorum(quorum::Command),
    /// Ask one node whether it is alive or ready, as a health check does
    #[command(subcommand)]
    Node(node::Command),
    /// List users with a SCRAM password, set passwords, and delete users
    #[command(subcommand)]
    User(user::Command),
    /// Create, list, renew and expire delegation tokens
    #[command(subcommand)]
    Token(token::Command),
    /// List and set the quotas of users, client ids and addresses
    #[command(subcommand)]
    Quota(quota::Command),
    /// Limit the partitions, replicas and configs of topics, and protect them from deletion
    #[command(subcommand)]
    Rule(crate::commands::rule::Command),
    /// List, register, check, compare, delete, export and import the schemas of a registry
    Schema(schema::Schema),
    /// Create, show, pause and delete the connectors of a Connect worker
    Connector(connector::Connector),
    /// Show the topics that are kept as Iceberg tables, replay their dead letters, and take them over
    Iceberg(iceberg::Iceberg),
    /// Run streaming SQL at a prompt, or from a script
    Sql(sql::Sql),
    /// Write records: lines, JSON, CSV or whole files
    Produce(Box<produce::Produce>),
    /// Read records and print them
    Consume(Box<consume::Consume>),
    /// Measure throughput and latency
    #[command(subcommand)]
    Perf(perf::Command),
    /// Dump, verify and repair log segments
    #[command(subcommand)]
    Log(log::Command),
    /// Save the addresses and options of clusters under names
    #[command(subcommand)]
    Profile(profile::Command),
    /// Run a cluster on this machine, to develop and to try things out
    #[command(subcommand)]
    Dev(dev::Command),
    /// Write a dashboard or alerts for this cluster's metrics
    #[command(subcommand)]
    Generate(generate::Command),
    /// Write completions for a shell
    Completions(completions::Completions),
    /// Write the man pages into a directory
    #[command(hide = true)]
    Manual(manual::Manual),
}

/// Carries out what the command line asks for.
///
/// # Errors
/// All that went wrong; results that were there are printed already.
pub fn run(arguments: Arguments) -> Result<(), Failures> {
    let registry = match &arguments.command {
        Command::Schema(command) => Some(command.address.clone()),
        Command::Produce(command) => command.registry(),
        Command::Consume(command) => command.printing.schemas.registry(),
        Command::SetAside(command) => command.registry(),
        _ => None,
    };
    let given = foreign_settings::translated(Given { registry, ..arguments.given })?;
    let global = || profile::resolve(&given);
    match arguments.command {
        Command::Topic(command) => topic::run(&global()?, command),
        Command::Partition(command) => partition::run(&global()?, command),
        Command::Config(command) => config::run(&global()?, command),
        Command::Acl(command) => acl::run(&global()?, command),
        Command::Group(command) => group::run(&global()?, command),
        Command::Streams(command) => streams::run(&global()?, command),
        Command::Transaction(command) => transaction::run(&global()?, command),
        Command::Cluster(command) => cluster::run(&global()?, command),
        Command::Feature(command) => command.run(&global()?),
        Command::Mirror(command) => mirror::run(&global()?, command),
        Command::Tier(command) => tier::run(&global()?, command),
        Command::Drill(command) => drill::run(&given, command),
        Command::SetAside(command) if command.is_offline() => {
            command.run(&profile::resolve_offline(&given)?)
        }
        Command::SetAside(command) => command.run(&global()?),
        Command::Quorum(command) => quorum::run(&given, command),
        Command::Node(command) if given.command_config.is_some() => command.run(&global()?),
        Command::Node(command) => command.run(&profile::resolve_offline(&given)?),
        Command::User(command) => command.run(&global()?),
        Command::Token(command) => command.run(&global()?),
        Command::Quota(command) => command.run(&global()?),
        Command::Rule(command) => command.run(&global()?),
        Command::Schema(command) => command.run(&global()?),
        Command::Connector(command) => command.run(&global()?),
        Command::Iceberg(command) => command.run(&global()?),
        Command::Sql(command) => command.run(&global()?),
        Command::Produce(command) => command.run(&global()?),
        Command::Consume(command) => command.run(&global()?),
        Command::Perf(command) => perf::run(&global()?, command),
        Command::Log(command @ log::Command::Compact(_)) => log::run(&global()?, command),
        Command::Log(command) => log::run(&profile::resolve_offline(&given)?, command),
        Command::Profile(command) => command.run(&given),
        Command::Dev(command) => dev::run(&profile::resolve_offline(&given)?, command),
        Command::Generate(command) => command.run(),
        Command::Completions(command) => command.run(),
        Command::Manual(command) => command.run(help::added_to(Arguments::shape())),
    }
}

/// Options of every command that mean nothing to some: these still take them, and do not offer them.
const NOT_OFFERED: &[(&[&str], &[&str])] = &[
    (&["completions"], &["bootstrap_server", "profile", "command_config", "output", "timeout"]),
    (&["config", "list"], &["bootstrap_server", "command_config", "timeout"]),
    (&["connector"], &["bootstrap_server"]),
    (&["dev"], &["bootstrap_server", "profile", "command_config", "output"]),
    (&["drill", "prepare"], &["bootstrap_server", "command_config", "timeout"]),
    (&["drill", "run"], &["bootstrap_server", "command_config"]),
    (&["generate"], &["bootstrap_server", "profile", "command_config", "output", "timeout"]),
    (&["log", "adopt"], &["bootstrap_server", "command_config", "timeout"]),
    (&["log", "dump"], &["bootstrap_server", "command_config", "timeout"]),
    (&["log", "format"], &["bootstrap_server", "command_config", "timeout"]),
    (&["log", "migrate"], &["bootstrap_server", "command_config", "timeout"]),
    (&["log", "recover"], &["bootstrap_server", "command_config", "timeout"]),
    (&["log", "repair"], &["bootstrap_server", "command_config", "timeout"]),
    (&["log", "verify"], &["bootstrap_server", "command_config", "timeout"]),
    (&["manual"], &["bootstrap_server", "profile", "command_config", "output", "timeout"]),
    (&["node"], &["bootstrap_server"]),
    (
        &["profile", "delete"],
        &["bootstrap_server", "profile", "command_config", "output", "timeout"],
    ),
    (&["profile", "list"], &["bootstrap_server", "profile", "command_config", "timeout"]),
    (&["schema"], &["bootstrap_server"]),
    (&["sql"], &["bootstrap_server"]),
    (&["profile", "use"], &["bootstrap_server", "profile", "command_config", "output", "timeout"]),
];

impl Arguments {
    /// Reads the command line.
    ///
    /// # Errors
    /// It makes no sense, or asks for help.
    pub fn read() -> Result<Self, clap::Error> {
        let mut shape = Self::shape();
        let matches =
            shape.try_get_matches_from_mut(spellings::arguments()).map_err(with_long_help);
        let matches = matches.map_err(with_tip).map_err(spellings::with_tip)?;
        if let Some(text) = config::repeated_option(&shape, &matches) {
            return Err(clap::Error::raw(ErrorKind::ArgumentConflict, text + "\n"));
        }
        let mut arguments = Self::from_arg_matches(&matches)?;
        arguments.given.settings.0 = settings_in(&shape, &matches);
        arguments.given.producer_address = producer_address(&shape, &matches);
        Ok(arguments)
    }

    /// The command line's shape.
    pub fn shape() -> clap::Command {
        let mut command = Self::command();
        for (path, ids) in NOT_OFFERED {
            let options =
                command.get_arguments().filter(|option| ids.contains(&option.get_id().as_str()));
            let hidden: Vec<Arg> = options.map(|option| option.clone().hide(true)).collect();
            command = with_options(command, path, hidden);
        }
        with_settings(command, false)
    }
}

/// Answers `--help` again, now with the examples. Other command lines do not load them.
fn with_long_help(error: clap::Error) -> clap::Error {
    match error.kind() {
        ErrorKind::DisplayHelp => {
            help::added_to(Arguments::shape()).try_get_matches_from(spellings::arguments()).err()
        }
        _ => None,
    }
    .unwrap_or(error)
}

/// The id of `-X`, except in the commands that have it for their producer.
const SETTING: &str = "client_setting";

fn setting_option(command: &clap::Command) -> Option<&Arg> {
    command.get_arguments().find(|option| option.get_short() == Some('X'))
}

/// Gives each command `-X`. A global option would lose the values in front of a subcommand that has some too.
fn with_settings(mut command: clap::Command, is_hidden: bool) -> clap::Command {
    let is_hidden = is_hidden
        || command
            .get_arguments()
            .any(|option| option.get_id() == "command_config" && option.is_hide_set());
    if setting_option(&command).is_none() {
        let option = Arg::new(SETTING)
            .short('X')
            .value_name("NAME=VALUE")
            .value_parser(config::parse_pair)
            .action(ArgAction::Append)
            .help("One setting of a client.properties, e.g. security.protocol=SSL; may be repeated")
            .help_heading("For every command")
            .hide(is_hidden);
        command = command.arg(option);
    }
    command.mut_subcommands(|command| with_settings(command, is_hidden))
}

/// The values of `-X` at all levels. A command that produces keeps all but the addresses and logins for its producer.
fn settings_in(command: &clap::Command, matches: &ArgMatches) -> Vec<(String, String)> {
    let id = setting_option(command).map_or(SETTING, |option| option.get_id().as_str());
    let given = matches.try_get_many::<(String, String)>(id).ok().flatten().into_iter().flatten();
    let below = matches
        .subcommand()
        .and_then(|(name, matches)| Some(settings_in(command.find_subcommand(name)?, matches)));
    given
        .filter(|(name, _)| id == SETTING || foreign_settings::is_for_all_clients(name))
        .cloned()
        .chain(below.unwrap_or_default())
        .collect()
}

/// The last `bootstrap.servers` in the `-X` of a command that produces.
fn producer_address(command: &clap::Command, matches: &ArgMatches) -> Option<String> {
    if let Some((name, matches)) = matches.subcommand() {
        return producer_address(command.find_subcommand(name)?, matches);
    }
    let id = setting_option(command).map(|option| option.get_id().as_str());
    let given =
        matches.try_get_many::<(String, String)>(id.filter(|id| *id != SETTING)?).ok()??;
    given.rev().find(|(name, _)| name == "bootstrap.servers").map(|(_, it)| it.trim().to_owned())
}

/// Names `--from` to users of kcat and rpk, where `-o` is the offset.
fn with_tip(mut error: clap::Error) -> clap::Error {
    let text = |kind| error.get(kind).map(ToString::to_string).unwrap_or_default();
    let (option, value) = (text(ContextKind::InvalidArg), text(ContextKind::InvalidValue));
    let is_place = ["beginning", "start", "end", "earliest", "latest"].contains(&value.as_str())
        || value.parse::<i64>().is_ok();
    if option.starts_with("--output") && is_place {
        let tip = "'--from' says where 'headwater consume' begins";
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
    }
    error
}

/// Gives further options to the command behind a path of names.
fn with_options(command: clap::Command, path: &[&'static str], options: Vec<Arg>) -> clap::Command {
    match path {
        [] => command.args(options),
        [name, rest @ ..] => {
            // `mut_subcommand` would move the command to the end of the help.
            command.mut_subcommands(|command| match command.get_name() == *name {
                true => with_options(command, rest, options.clone()),
                false => command,
            })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::Format;
    use std::time::Duration;

    #[test]
    fn the_command_line_is_consistent() {
        Arguments::shape().debug_assert();
    }

    #[test]
    fn settings_count_wherever_they_stand() {
        for (line, names) in [
            ("headwater -X a=1 topic -X b=2 list -X c=3", "a b c"),
            ("headwater -X a=1 produce t -X acks=1 --set sasl.username=u", "a sasl.username"),
            ("headwater config alter --topic t --set ssl.key.password=p", ""),
        ] {
            let matches = Arguments::shape().try_get_matches_from(line.split(' ')).unwrap();
            let found: Vec<_> = settings_in(&Arguments::shape(), &matches)
                .into_iter()
                .map(|(name, _)| name)
                .collect();
            assert_eq!(found.join(" "), names);
        }
    }

    #[test]
    fn options_that_mean_nothing_are_taken_and_not_offered() {
        let words = ["headwater", "log", "dump", "x", "-b", "h:1", "--timeout", "2s", "-o", "json"];
        let matches = Arguments::shape().try_get_matches_from(words).unwrap();
        let given = Arguments::from_arg_matches(&matches).unwrap().given;
        assert_eq!(given.bootstrap_server.as_deref(), Some("h:1"));
        assert_eq!(
            (given.timeout, given.output),
            (Some(Duration::from_secs(2)), Some(Format::Json))
        );
        let help = Arguments::shape().try_get_matches_from(["headwater", "log", "dump", "--help"]);
        let help = help.unwrap_err().to_string();
        assert!(help.contains("--output") && !help.contains("--bootstrap-server"), "{help}");
    }

    #[test]
    fn help_names_the_options_that_apply() {
        let said = |line: &str| {
            with_tip(Arguments::shape().try_get_matches_from(line.split(' ')).unwrap_err())
                .to_string()
        };
        assert!(said("headwater consume t -o beginning").contains("--from"));
        assert!(!said("headwater consume t -o yaml").contains("--from"));
        assert!(!said("headwater log format -h").contains("--timeout"));
    }
}
