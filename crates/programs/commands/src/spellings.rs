//! The command lines of rpk and kcat. A few work as they are, and the others get a tip from [`TIPS`].
//!
//! Only a command line that the parser would reject is rewritten.

use clap::error::{ContextKind, ContextValue, ErrorKind};
use std::ffi::OsString;

/// The options with a value that may stand before a command's name.
const GLOBAL_OPTIONS: [&str; 8] = [
    "-b",
    "--bootstrap-server",
    "--profile",
    "--command-config",
    "-o",
    "--output",
    "--timeout",
    "-X",
];

/// Their spellings, with `|` between alternatives, and ours. The longest match counts.
#[rustfmt::skip]
const TIPS: &[(&str, &str)] = &[
    ("--brokers", "name the brokers with `-b HOST:PORT`"),
    ("--user|--password|--sasl-mechanism|--tls-enabled|--tls-truststore|--tls-cert|--tls-key|-F",
        "put the client's settings in a file for `--command-config FILE`, or pass each with `-X NAME=VALUE`"),
    ("--format|-J", "`-o json` prints JSON"),
    ("-X", "-X takes the settings of Kafka's Java client and of librdkafka, such as `-X security.protocol=SSL`"),
    ("-C|-G", "use `headwater consume TOPIC`, with `--group GROUP` for a consumer group"),
    ("-P", "use `headwater produce TOPIC`"),
    ("-L", "use `headwater cluster describe` and `headwater topic describe`"),
    ("-Q", "use `headwater topic describe TOPIC --offsets`"),
    ("-t", "the topic follows the command, as in `headwater consume TOPIC`"),
    ("version", "use `headwater --version`"),
    ("container", "use `headwater dev cluster`"),
    ("shadow", "use `headwater mirror`"),
    ("generate shell-completion", "use `headwater completions bash`"),
    ("generate grafana-dashboard", "use `headwater generate grafana`"),

    ("topic add-partitions", "use `headwater topic alter TOPIC --partitions COUNT`, with the new total"),
    ("topic alter-config", "use `headwater config alter --topic TOPIC --set NAME=VALUE`"),
    ("topic trim-prefix|trim", "use `headwater topic delete-records TOPIC --partition 0 --to-offset OFFSET --execute`"),
    ("topic delete-records --to-offset", "give an offset from 0 on, or leave out --to-offset to delete all records"),
    ("topic describe-storage", "use `headwater tier status TOPIC`"),
    ("topic create --replicas", "use `--replication-factor COUNT`"),
    ("topic create --topic-config", "use `--config NAME=VALUE`"),
    ("topic create --dry|-d", "use `--validate-only`"),
    ("topic list -i", "use `--internal`"),
    ("topic list --detailed|-d", "use `headwater topic describe`"),
    ("topic describe -p|--print-partitions|-a|--print-all", "partitions are always shown, and `--offsets` adds their offsets"),
    ("topic describe -c|--print-configs", "use `headwater config describe --topic TOPIC --all`"),
    ("topic|group|consume -r|--regex", "names are no patterns here; `headwater topic list` and `headwater group list` show them"),

    ("consume --from", "`--until-end` stops at the current end, and `--group GROUP` begins at the stored offsets"),
    ("consume -G", "use `--group GROUP`"),
    ("consume -s|-r|--use-schema-registry", "`--schemas` or `--registry URL` decodes records, and topics are no patterns"),
    ("consume -K|-D|--meta-only", r"use a template, such as `--format '%k:%s\n'`"),
    ("consume -Z", "`-o json` prints a tombstone as null"),
    ("consume -q|-u", "leave it out: standard output has only records, and no buffer"),
    ("consume|produce -C|-P", "leave it out: the command's name selects the mode"),
    ("produce -z", "use `--compression CODEC`"),
    ("produce -l", "leave it out: each line of a file is a record, unless you pass `--whole-files`"),
    ("produce -f|--format|-D", "use `--key-separator TEXT`, `--json-lines`, `--json-array`, `--csv` or `--whole-files`"),
    ("produce --schema-id", "use `--value-schema-id NUMBER`, or `--schemas` for the topic's latest schema"),
    ("produce --schema-key-id", "use `--key-schema-id NUMBER`"),
    ("produce --allow-auto-topic-creation", "leave it out: brokers that allow it create a missing topic"),

    ("group seek", "use `headwater group reset-offsets GROUP --all-topics --to-earliest`; its --help has other targets"),
    ("group offset-delete", "use `headwater group delete-offsets GROUP --topic TOPIC`"),

    ("cluster info|metadata|status|brokers", "use `headwater cluster describe`"),
    ("cluster logdirs", "use `headwater cluster describe --log-dirs`"),
    ("cluster config", "use `headwater config describe --cluster`"),
    ("cluster config set", "use `headwater config alter --cluster --set NAME=VALUE`"),
    ("cluster maintenance", "`headwater cluster health --before-stop NODE` tells whether a node may stop"),
    ("cluster brokers decommission", "use `headwater cluster drain BROKER --remove`"),
    ("redpanda admin brokers decommission", "use `headwater cluster drain BROKER --remove`"),
    ("cluster partitions", "use `headwater partition reassign`"),
    ("cluster partitions list", "use `headwater topic describe`"),
    ("cluster partitions balance", "use `headwater partition reassign --balance`"),
    ("cluster partitions balancer-status", "use `headwater cluster balancer`"),
    ("cluster partitions move-cancel", "use `headwater partition reassign --cancel`"),
    ("cluster partitions transfer-leadership", "use `headwater partition elect`"),
    ("cluster quotas", "use `headwater quota list` and `headwater quota set`"),
    ("cluster txn", "use `headwater transaction list`, `headwater transaction describe` and `headwater transaction producers`"),
    ("cluster storage", "use `headwater tier status` and `headwater tier restore`"),
    ("cluster self-test", "use `headwater perf produce TOPIC`"),

    ("feature describe", "use `headwater feature list`"),
    ("feature upgrade", "use `headwater feature set FEATURE=LEVEL`"),
    ("feature downgrade|disable", "use `headwater feature set FEATURE=LEVEL --downgrade`; level 0 turns a feature off"),

    ("schema compatibility --level", "use `--set LEVEL`"),
    ("schema delete --schema-version", "use `--version NUMBER`"),
    ("schema delete --version",
        "give the version's number, so that a repeated command deletes no other; `headwater schema list SUBJECT` shows them"),
    ("registry", "use `headwater schema`"),
    ("registry subject|schema list", "use `headwater schema list`"),
    ("registry subject|schema delete", "use `headwater schema delete SUBJECT`"),
    ("registry schema create", "use `headwater schema register SUBJECT FILE`"),
    ("registry schema get", "use `headwater schema get SUBJECT`"),
    ("registry schema check-compatibility", "use `headwater schema check SUBJECT FILE`"),
    ("registry compatibility-level", "use `headwater schema compatibility SUBJECT`, with `--set LEVEL` to change it"),

    ("security", "use `headwater acl` and `headwater user`"),
    ("security acl", "use `headwater acl list`"),
    ("security acl create", ADD_ACL),
    ("acl create", ADD_ACL),
    ("security acl delete", REMOVE_ACL),
    ("acl delete", REMOVE_ACL),
    ("security|acl user", "use `headwater user list` and `headwater user delete NAME`"),
    ("security|acl user create|update", SET_USER),
    ("user create|update", SET_USER),

    ("profile create|edit", "use `headwater profile set NAME -b HOST:PORT`"),
    ("profile current|print", "use `headwater profile list`"),
    ("profile clear", "use `headwater profile use` without a name"),
];

const ADD_ACL: &str = "use `headwater acl add User:NAME read topic TOPIC`";
const REMOVE_ACL: &str = "use `headwater acl remove User:NAME read topic TOPIC`";
const SET_USER: &str = "use `headwater user set NAME --password-file FILE`";

/// The arguments of this process. `topic produce` and `topic consume` lose their first word, and the `-o` of `consume`
/// becomes `--from` unless its value is a format.
pub fn arguments() -> Vec<OsString> {
    let mut arguments: Vec<OsString> = std::env::args_os().collect();
    if let [(at, "topic"), (_, "produce" | "consume"), ..] = words(&arguments)[..] {
        arguments.remove(at);
    }
    let Some(&(start, "consume")) = words(&arguments).first() else { return arguments };
    let mut rest = arguments.split_off(start).into_iter().peekable();
    while let Some(argument) = rest.next_if(|argument| argument != "--") {
        let next = rest.peek().and_then(|next| next.to_str());
        arguments.push(match argument.to_str().and_then(|text| text.strip_prefix("-o")) {
            Some("") if next.is_some_and(is_offset) => "--from".into(),
            Some(value) if is_offset(value) => format!("--from={value}").into(),
            _ => argument,
        });
    }
    arguments.extend(rest);
    arguments
}

fn is_offset(value: &str) -> bool {
    let names = ["beginning", "start", "oldest", "earliest", "end", "newest", "latest", "stored"];
    names.contains(&value) || value.contains(|it: char| it.is_ascii_digit() || "@:".contains(it))
}

/// The arguments that are neither options nor values of global options, with their positions.
fn words(arguments: &[OsString]) -> Vec<(usize, &str)> {
    let texts = || arguments.iter().map(|argument| argument.to_str().unwrap_or_default());
    let all = texts().enumerate().skip(1).zip(texts());
    all.filter(|((_, word), before)| !word.starts_with('-') && !GLOBAL_OPTIONS.contains(before))
        .map(|(word, _)| word)
        .collect()
}

/// Replaces the parser's guesses by our spelling, if the command line is one of rpk or kcat.
pub fn with_tip(mut error: clap::Error) -> clap::Error {
    let named = error.get(ContextKind::InvalidArg).map(ToString::to_string).unwrap_or_default();
    let option = named.split(' ').next().unwrap_or_default();
    let is_refused = match error.kind() {
        ErrorKind::InvalidSubcommand | ErrorKind::UnknownArgument => true,
        ErrorKind::ValueValidation => {
            ["-X", "--from", "--to-offset", "--version"].contains(&option)
        }
        _ => false,
    };
    let arguments = arguments();
    let words: Vec<&str> = words(&arguments).into_iter().map(|(_, word)| word).collect();
    let matches = |theirs: &str| {
        theirs.split(' ').enumerate().all(|(at, choices)| {
            let is_option = choices.starts_with('-');
            let given = if is_option { Some(option) } else { words.get(at).copied() };
            choices.split('|').any(|choice| Some(choice) == given)
        })
    };
    let found = TIPS.iter().filter(|(theirs, _)| is_refused && matches(theirs));
    if let Some((_, tip)) = found.max_by_key(|(theirs, _)| theirs.split(' ').count()) {
        error.remove(ContextKind::SuggestedSubcommand);
        error.remove(ContextKind::SuggestedArg);
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![(*tip).into()]));
    }
    error
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::arguments::Arguments;

    #[test]
    fn each_tip_names_commands_and_options_that_exist() {
        let mut program = Arguments::shape();
        let quoted = TIPS.iter().flat_map(|(_, tip)| tip.split('`').skip(1).step_by(2));
        for line in quoted.filter(|line| line.starts_with("headwater ")) {
            let error = program.try_get_matches_from_mut(line.split(' ')).err();
            let is_unknown = error.is_some_and(|error| {
                matches!(error.kind(), ErrorKind::InvalidSubcommand | ErrorKind::UnknownArgument)
            });
            assert!(!is_unknown, "{line}");
        }
    }
}
