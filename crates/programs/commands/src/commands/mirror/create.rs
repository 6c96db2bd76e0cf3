//! `headwater mirror create` and `alter`.

use super::change::{Change, before_change};
use super::remark;
use super::show::{write_findings, write_fix};
use crate::client_settings::Pairs;
use crate::commands::config::parse_pair;
use crate::commands::partition::throttle::parse_rate;
use crate::exit::{FAILED, Failure, Failures};
use crate::options::Format;
use crate::output::{conclude, counted, joined, printable};
use clap::Args;
use headwater_client::{AdminClient, ErrorCode};
use headwater_metadata::extension::MirrorSettings;
use headwater_operations::Error;
use headwater_operations::mirror::{self, CheckReport, State};
use headwater_protocol::extension::mirror::finding;
use serde::Serialize;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// A reverse mirror counts as stuck if it makes no topic read-only for this long.
const TAKE_OVER_STALL_MAX: Duration = Duration::from_secs(30);
const POLL_EVERY: Duration = Duration::from_millis(100);

/// Creates a mirror.
#[derive(Debug, Args)]
pub struct Create {
    /// The mirror's name
    #[arg(value_name = "NAME")]
    name: String,

    /// Any broker of the source, as the brokers of this cluster reach it; several with commas
    #[arg(long, value_name = "HOST:PORT", required_unless_present = "source_config")]
    source: Option<String>,

    /// A client.properties with the source's TLS and SASL; the brokers open the files that it names
    #[arg(long, value_name = "FILE")]
    source_config: Option<PathBuf>,

    /// Copy only topics whose whole name matches; may be repeated
    #[arg(long, value_name = "REGEX")]
    include: Vec<String>,

    /// Leave out topics whose whole name matches; may be repeated
    #[arg(long, value_name = "REGEX")]
    exclude: Vec<String>,

    /// Bytes a second that each broker may copy, e.g. 50M
    #[arg(long, value_name = "RATE", value_parser = parse_rate)]
    throttle: Option<i64>,

    /// Take over the topics that the source has mirrored from this cluster, to fail back
    #[arg(long)]
    reverse: bool,

    /// A setting of the mirror, e.g. groups.exclude=test-.*; may be repeated
    #[arg(long = "config", value_name = "NAME=VALUE", value_parser = parse_pair)]
    configs: Vec<(String, String)>,

    /// Only list what is in the way; the exit code is 1 if there is a blocker
    #[arg(long)]
    dry_run: bool,
}

#[derive(Serialize)]
struct Report {
    #[serde(flatten)]
    check: CheckReport,
    /// It is false in a dry run, and if the mirror existed already.
    changed: bool,
}

impl Create {
    pub async fn run(self, admin: &AdminClient, format: Format) -> Result<(), Failures> {
        let (name, settings) = (&self.name, self.settings()?);
        warn_of_secrets(&settings);
        let before = before_change(admin, name).await.filter(|it| it.state != State::Stopped);
        let mut report = match mirror::check(admin, name, &settings.0).await {
            // The check of a large source takes long, but the source may be fine.
            Err(Error::Admin(error))
                if !self.dry_run && error.error_code() == Some(ErrorCode::RequestTimedOut) =>
            {
                remark("the check has timed out; `headwater mirror describe` shows the findings");
                if self.reverse {
                    remark("each topic takes writes until `headwater mirror describe` lists it");
                }
                mirror::create(admin, name, &settings.0).await?;
                let mut change = Change::new(name, &[], "created");
                change.changed = before.is_none();
                return change.with_gaps(before).print(format, Vec::new());
            }
            outcome => outcome?,
        };
        if report.topics.is_empty() {
            remark(
                "no topic of the source matches; a pattern must match the whole name, and the mirror's user needs DESCRIBE on the topic",
            );
        }
        if !self.dry_run {
            mirror::create(admin, name, &settings.0).await?;
        }
        let mut failures = Vec::new();
        if self.reverse && !self.dry_run {
            failures.extend(await_read_only(admin, name, &report).await.err());
        }
        let existed = before.is_some();
        let known = before.into_iter().flat_map(|it| it.findings);
        report.findings.extend(known.filter(|one| one.kind == finding::FAILURE && !self.dry_run));
        let is_blocked = self.dry_run && report.findings.iter().any(|one| one.is_blocker);
        let report = Report { check: report, changed: !self.dry_run && !existed };
        let printed = conclude(format, failures, &report, |Report { check: report, .. }, out| {
            if existed && !self.dry_run {
                writeln!(out, "Nothing was changed: mirror {name} exists already.")?;
            }
            let conflicts = report.findings.iter().filter(|one| one.kind == finding::CONFLICT);
            let except = match conflicts.filter(|one| !one.subject.is_empty()).count() {
                0 => String::new(),
                count => format!(", except for {} with a conflict", counted(count, "topic")),
            };
            writeln!(
                out,
                "Mirror {name} {} {} with {} from cluster {}{except}.",
                if self.dry_run { "would copy" } else { "copies" },
                counted(report.topics.len(), "topic"),
                counted(report.partitions, "partition"),
                printable(&report.source_cluster_id),
            )?;
            write_findings(&report.findings, out)?;
            write_fix(name, &report.findings, out)
        });
        if is_blocked { Err(Failures::Told(FAILED)) } else { printed }
    }

    /// The file's settings, then those of `--config`, then the other options.
    fn settings(&self) -> Result<MirrorSettings, Failure> {
        let joined = |patterns: &[String]| (!patterns.is_empty()).then(|| patterns.join(","));
        let options = [
            ("bootstrap.servers", self.source.clone()),
            ("topics.include", joined(&self.include)),
            ("topics.exclude", joined(&self.exclude)),
            ("mirror.replication.throttled.rate", self.throttle.map(|rate| rate.to_string())),
            (MirrorSettings::REVERSE, self.reverse.then(|| "true".to_owned())),
        ];
        let options =
            options.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?)));
        let more = self.configs.iter().cloned().chain(options);
        let pairs = Pairs::of(self.source_config.as_deref(), more)?;
        Ok(MirrorSettings(pairs.0.into_iter().collect()))
    }
}

/// Waits until a reverse mirror has made its topics read-only, which it does only after it has read the source.
async fn await_read_only(
    admin: &AdminClient,
    name: &str,
    check: &CheckReport,
) -> Result<(), Failure> {
    let mut writable = BTreeSet::from_iter(check.topics.iter().map(String::as_str));
    let mut progressed = Instant::now();
    loop {
        let mirror = match mirror::describe(admin, name).await {
            Err(Error::Admin(error))
                if error.error_code() == Some(ErrorCode::ClusterAuthorizationFailed) =>
            {
                remark(
                    "without DESCRIBE on the cluster, this command cannot wait until the topics are read-only",
                );
                return Ok(());
            }
            described => described.ok(),
        };
        let count = writable.len();
        let topics = mirror.iter().flat_map(|it| &it.topics);
        let copies = topics.filter(|topic| topic.state != State::Stopped);
        let findings = mirror.iter().flat_map(|it| &it.findings).chain(&check.findings);
        let conflicts = findings.filter(|one| one.kind == finding::CONFLICT);
        for topic in copies.map(|it| &it.name).chain(conflicts.map(|it| &it.subject)) {
            writable.remove(topic.as_str());
        }
        if writable.is_empty() {
            return Ok(());
        } else if writable.len() < count {
            progressed = Instant::now();
        } else if progressed.elapsed() > TAKE_OVER_STALL_MAX {
            let text = format!("these topics are not read-only copies yet: {}", joined(writable));
            let remedy = format!("keep clients away, and see `headwater mirror describe {name}`");
            return Err(Failure::failed(text).with_remedy(remedy));
        }
        tokio::time::sleep(POLL_EVERY).await;
    }
}

/// Changes settings of a mirror.
#[derive(Debug, Args)]
pub struct Alter {
    /// The mirror's name
    #[arg(value_name = "NAME")]
    name: String,

    /// A setting; an empty value removes it; may be repeated
    #[arg(long = "config", value_name = "NAME=VALUE", value_parser = parse_pair, required = true)]
    configs: Vec<(String, String)>,
}

impl Alter {
    pub async fn run(self, admin: &AdminClient, format: Format) -> Result<(), Failures> {
        let settings = MirrorSettings(self.configs.into_iter().collect());
        warn_of_secrets(&settings);
        let mut before = before_change(admin, &self.name).await;
        mirror::alter(admin, &self.name, &settings.0).await?;
        let mut change = Change::new(&self.name, &[], "altered");
        // A secret is hidden, so it counts as changed.
        change.changed = !before.as_ref().is_some_and(|before| {
            let stored = |name: &String| before.settings.get(name).map_or("", String::as_str);
            settings.0.iter().all(|(name, value)| stored(name) == value)
        });
        // Other settings may resolve a conflict, but no failure.
        if let Some(before) = before.as_mut().filter(|_| change.changed) {
            before.findings.retain(|one| one.kind != finding::CONFLICT);
        }
        change.with_gaps(before).print(format, Vec::new())
    }
}

fn warn_of_secrets(settings: &MirrorSettings) {
    for name in literal_secrets(settings) {
        remark(&format!(
            "{name} is stored in the cluster's metadata as plain text; a reference like ${{file:PATH:KEY}} avoids that, if the brokers' mirror.allowed.references lists it"
        ));
    }
}

/// The names of the secrets that refer to no config provider.
fn literal_secrets(settings: &MirrorSettings) -> Vec<&str> {
    let is_literal = |name: &str, shown: &str| {
        settings.get(name).is_some_and(|it| it != shown && !it.contains("${"))
    };
    settings
        .redacted()
        .filter(|(name, shown)| is_literal(name, shown))
        .map(|(name, _)| name)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::FromArgMatches;

    #[test]
    fn options_become_settings_and_literal_secrets_are_found() {
        let line = "create m --source a:1 --include x --include y.* --throttle 1K --reverse \
                    --config sasl.password=p --config ssl.key.password=${env:KEY}";
        let shape = Create::augment_args(clap::Command::new("create"));
        let matches = shape.try_get_matches_from(line.split(' ')).unwrap();
        let settings = Create::from_arg_matches(&matches).unwrap().settings().unwrap();
        let expected = [
            ("bootstrap.servers", "a:1"),
            ("mirror.replication.throttled.rate", "1024"),
            ("mirror.reverse", "true"),
            ("sasl.password", "[hidden]"),
            ("ssl.key.password", "${env:KEY}"),
            ("topics.include", "x,y.*"),
        ];
        let expected = expected.map(|(name, value)| (name, value.to_owned()));
        assert_eq!(settings.redacted().collect::<Vec<_>>(), expected);
        assert_eq!(literal_secrets(&settings), ["sasl.password"]);
    }
}
