//! Plants a marker in each secret setting and in a masked field, and a hidden name in some topics. Two users then use all
//! APIs, routes and commands. No answer, log, metric or unprotected topic may have a marker, and no answer to the user `ops`
//! the hidden name. That user may alter the cluster, and describe only topics that begin with `team`.
//!
//! The settings, routes and commands come from the generated reference pages, and the APIs from their definitions.

mod apis;
mod commands;
mod pages;
mod routes;
mod site;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use site::Site;

/// Each secret begins with this.
const MARKER: &str = "hush-";
/// The names of the hidden topics end with this.
const HIDDEN: &str = "vault";

/// A name and a password.
type User = (&'static str, &'static str);
const ADMIN: User = ("admin", "hush-admin");
const OPS: User = ("ops", "ops");

/// Uses all commands, routes or APIs as one user.
type Sweep = fn(&Site, User) -> Texts;

/// Some texts, each with its origin.
#[derive(Default)]
struct Texts(Vec<(String, String)>);

impl Texts {
    fn add(&mut self, origin: impl Into<String>, text: impl Into<String>) {
        self.0.push((origin.into(), text.into()));
    }

    /// Each text that has the word, with the surroundings of its first occurrence.
    fn find(&self, word: &str) -> Vec<String> {
        let found = self.0.iter().filter_map(|(origin, text)| {
            let (before, after) = text.split_once(word)?;
            let start = before.char_indices().rev().nth(120).map_or(0, |(at, _)| at);
            Some(format!("{origin:.100}: {}{word}{after:.60}", &before[start..]))
        });
        found.collect()
    }

    /// The text of the last origin that ends so.
    fn of(&self, origin: &str) -> &str {
        &self.0.iter().rfind(|it| it.0.ends_with(origin)).unwrap().1
    }
}

#[test]
fn no_secret_and_no_hidden_topic_is_given_away() {
    let site = Site::start();
    let secret_forms =
        [MARKER.to_owned(), STANDARD.encode("admin:hush-"), STANDARD.encode("node:hush")]
            .map(|form| form.trim_end_matches('=').chars().take(12).collect::<String>());
    let find_secrets =
        |texts: &Texts| secret_forms.iter().flat_map(|form| texts.find(form)).collect::<Vec<_>>();
    let mut leaks = find_secrets(&site.setup);

    let sweeps: [(&str, Sweep); 3] =
        [("commands", commands::run_all), ("routes", routes::ask_all), ("APIs", apis::ask_all)];
    for (name, sweep) in sweeps {
        let (of_ops, of_admin) = (sweep(&site, OPS), sweep(&site, ADMIN));
        leaks
            .extend([find_secrets(&of_ops), find_secrets(&of_admin), of_ops.find(HIDDEN)].concat());
        assert!(
            !of_admin.find(HIDDEN).is_empty(),
            "the {name} show the administrator no hidden topic"
        );
        assert!(!of_ops.find("[hidden:").is_empty(), "the {name} show no alias");
        if name == "commands" {
            check_hidden_topics_count(&of_ops);
        }
    }

    let (protected, others) = site.read_topics();
    assert!(!find_secrets(&protected).is_empty(), "the search misses the stored passwords");
    assert!(
        !others.find("unmasked").is_empty(),
        "the search misses the record with the masked field"
    );
    let log = site.stop();
    assert!(!log.find("DEBUG").is_empty(), "the log lacks the level debug");
    leaks.extend([find_secrets(&others), find_secrets(&log)].concat());
    assert!(leaks.is_empty(), "{}", leaks.join("\n\n"));
}

/// An answer without the names must not look complete.
fn check_hidden_topics_count(of_ops: &Texts) {
    for (command, text) in [
        ("cluster drain 1", "replicas of topics that you may not describe"),
        ("partition reassign --balance", "partitions of topics that you may not describe"),
        ("cluster health", "topics that you may not describe"),
        ("cluster health --before-stop 1", "[hidden:"),
        ("mirror describe old --partitions", "[hidden:"),
        ("tier status", "[hidden:"),
    ] {
        assert!(of_ops.of(command).contains(text), "{command}: {}", of_ops.of(command));
    }
}
