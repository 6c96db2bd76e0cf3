//! Names for a shell to complete: topics and groups of the cluster that the command line means, and
//! profiles.

use crate::commands::profile;
use crate::connect::{block_on, with_admin};
use crate::options::{Given, Global};
use crate::registry::{self, RegistryOption};
use clap::{Arg, Command, FromArgMatches};
use clap_complete::{ArgValueCandidates, CompletionCandidate};
use headwater_client::AdminClient;
use headwater_registry_client::Deleted;
use std::ffi::OsString;
use std::future::Future;
use std::time::Duration;

/// How long a shell waits for a cluster. A person who presses Tab gets nothing rather than an error.
const PATIENCE: Duration = Duration::from_secs(1);

/// Has every argument that names something existing offer the names that there are.
pub fn offered_in(command: Command, given: &Given) -> Command {
    // Nobody completes the name of a new topic.
    let is_new = command.get_name() == "create";
    let is_consume = command.get_name() == "consume";
    let counts_acks = command.get_name() == "end-to-end";
    let is_profile = command.get_name() == "profile";
    let command = command.mut_args(|argument| match argument.get_id().as_str() {
        _ if !argument.get_action().takes_values() => argument,
        "topic" | "topics" if !is_new => offering(argument, given, topics),
        "group" | "groups" => offering(argument, given, groups),
        "subject" => offering(argument, given, subjects),
        "schema_type" => offering_words(argument, &["avro", "protobuf", "json"]),
        "profile" => offering(argument, given, profiles),
        "acks" if counts_acks => offering_words(argument, &["1", "-1"]),
        "acks" => offering_words(argument, &["0", "1", "all"]),
        "compression" => offering_words(argument, &["none", "gzip", "snappy", "lz4", "zstd"]),
        "from" if is_consume => offering_words(argument, &["beginning", "end"]),
        _ => argument,
    });
    command.mut_subcommands(|command| match is_profile {
        true => command.mut_args(|argument| match argument.get_id().as_str() {
            "name" => offering(argument, given, profiles),
            _ => argument,
        }),
        false => offered_in(command, given),
    })
}

fn offering(argument: Arg, given: &Given, names: fn(&Given) -> Vec<String>) -> Arg {
    let given = given.clone();
    let candidates = move || names(&given).into_iter().map(CompletionCandidate::new).collect();
    argument.add(ArgValueCandidates::new(candidates))
}

fn offering_words(argument: Arg, words: &'static [&'static str]) -> Arg {
    let candidates = move || words.iter().map(CompletionCandidate::new).collect();
    argument.add(ArgValueCandidates::new(candidates))
}

fn profiles(_: &Given) -> Vec<String> {
    profile::names()
}

fn topics(given: &Given) -> Vec<String> {
    ask(given, |admin| async move {
        let topics = admin.list_topics().await.unwrap_or_default();
        topics.into_iter().map(|topic| topic.name).collect()
    })
}

fn groups(given: &Given) -> Vec<String> {
    ask(given, |admin| async move {
        let listed = admin.list_groups(Vec::new(), Vec::new()).await.unwrap_or_default();
        let groups = listed.into_values().filter_map(Result::ok).flatten();
        groups.map(|group| group.group).collect()
    })
}

fn subjects(given: &Given) -> Vec<String> {
    let mut words = std::env::args_os().map(|word| word.to_string_lossy().into_owned());
    let option = RegistryOption {
        registry: words.find(|word| word == "--registry").and_then(|_| words.next()),
    };
    let global = profile::resolve(&Given { registry: Some(option), ..given.clone() });
    let mut names = Vec::new();
    // If anything goes wrong, there are no names.
    let _ = block_on(async {
        let registry = registry::client(&global?)?;
        let listed = tokio::time::timeout(PATIENCE, registry.subjects("", Deleted::Hidden)).await;
        names = listed.unwrap_or(Ok(Vec::new()))?;
        Ok(())
    });
    names
}

/// Asks the cluster that the unfinished command line means.
fn ask<F: Future<Output = Vec<String>>>(
    given: &Given,
    question: impl FnOnce(AdminClient) -> F,
) -> Vec<String> {
    let mut names = Vec::new();
    if let Ok(global) = profile::resolve(given) {
        let global = Global { timeout: PATIENCE, ..global };
        let found = &mut names;
        // If anything goes wrong, there are no names.
        let _ = with_admin(&global, |admin| async move {
            *found = question(admin).await;
            Ok(())
        });
    }
    names
}

/// The options that the shell's command line has, which may end anywhere.
pub fn given_so_far(shape: Command) -> Given {
    // The shell's script calls the program as `headwater -- WORD...`.
    let words: Vec<OsString> =
        std::env::args_os().skip_while(|word| word != "--").skip(1).collect();
    let matches = shape.ignore_errors(true).try_get_matches_from(words);
    matches.ok().and_then(|matches| Given::from_arg_matches(&matches).ok()).unwrap_or_default()
}
