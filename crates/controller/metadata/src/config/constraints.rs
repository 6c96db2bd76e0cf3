//! Apache Kafka's constraints on broker settings that go beyond a single value.
//!
//! At startup, a broker rejects the same settings as Kafka 4.4, with Kafka's messages. If none of the settings
//! involved has an effect in Headwater, the broker only warns, so that an existing config file keeps working.

use super::lints::LintWarning;
use super::merged::MergedSettings;
use super::rules::CLEANER_BYTES_MIN;
use super::server::ServerConfigError;
use super::sources::SourceLocation;
use super::table::ConfigTable;
use headwater_settings::config::{Status, split_list};

/// The highest compression codec id (zstd).
const CODEC_MAX: i64 = 4;

/// How one setting must compare with another one.
#[derive(Clone, Copy)]
enum Relation {
    AtLeast,
    AtMost,
    Below,
}

impl Relation {
    fn holds(self, one: i64, other: i64) -> bool {
        match self {
            Relation::AtLeast => one >= other,
            Relation::AtMost => one <= other,
            Relation::Below => one < other,
        }
    }

    fn description(self) -> &'static str {
        match self {
            Relation::AtLeast => "greater than or equal to",
            Relation::AtMost => "less than or equal to",
            Relation::Below => "less than",
        }
    }
}

/// For each group type, the settings whose value must lie between `group.TYPE.min.NAME` and `group.TYPE.max.NAME`.
const BOUNDED: &[(&str, &[&str])] = &[
    ("consumer", &["heartbeat.interval.ms", "session.timeout.ms", "assignment.interval.ms"]),
    (
        "share",
        &[
            "heartbeat.interval.ms",
            "session.timeout.ms",
            "assignment.interval.ms",
            "record.lock.duration.ms",
            "delivery.count.limit",
            "partition.max.record.locks",
        ],
    ),
    ("streams", &["heartbeat.interval.ms", "session.timeout.ms", "assignment.interval.ms"]),
];

/// The violated constraints.
#[derive(Default)]
pub(super) struct Violations {
    /// Violations that prevent the broker from starting.
    pub errors: Vec<ServerConfigError>,
    /// Violations that would stop Apache Kafka. They are only warnings here, because Headwater does not use the
    /// settings.
    pub warnings: Vec<LintWarning>,
}

/// Returns every violated constraint.
pub(super) fn check(merged: &MergedSettings) -> Violations {
    let mut checker = ConstraintChecker { merged, violations: Violations::default() };
    checker.check_groups();
    checker.check_replication();
    checker.check_network();
    checker.check_cleaners();
    checker.check_log_dirs();
    checker.violations
}

struct ConstraintChecker<'a> {
    merged: &'a MergedSettings,
    violations: Violations,
}

impl ConstraintChecker<'_> {
    /// Records a constraint violation by the settings `names`. It is an error if Headwater implements any of them, and
    /// otherwise a warning.
    fn refuse(&mut self, names: &[&str], text: impl std::fmt::Display) {
        let has_effect = |name: &&str| {
            ConfigTable::get().broker(name).is_some_and(|spec| spec.status == Status::Works)
        };
        // Only warn about streams and share group settings. An earlier release accepted any values for them, and its
        // config files must still work.
        let is_tolerated =
            |name: &&str| name.starts_with("group.streams.") || name.starts_with("group.share.");
        if names.iter().any(has_effect) && !names.iter().all(is_tolerated) {
            let location = self.location_of(names);
            self.violations.errors.push(ServerConfigError::Demand(format!("{location}: {text}")));
        } else {
            self.warn(names, text);
        }
    }

    fn warn(&mut self, names: &[&str], text: impl std::fmt::Display) {
        let location = self.location_of(names);
        let text = format!("{text} (Apache Kafka would not start so)");
        self.violations.warnings.push(LintWarning { place: location, text });
    }

    /// The source location of the first of these settings that is set.
    fn location_of(&self, names: &[&str]) -> SourceLocation {
        let first_set = names.iter().find(|name| self.merged.text(name).is_some());
        first_set.map_or(SourceLocation::Program, |name| self.merged.location(name))
    }

    /// Returns `None` if either value is not a number. That error is reported elsewhere.
    fn int_pair(&self, one: &str, other: &str) -> Option<(i64, i64)> {
        Some((self.merged.int(one)?, self.merged.int(other)?))
    }

    fn compare(&mut self, one: &str, relation: Relation, other: &str) {
        if self.int_pair(one, other).is_some_and(|(a, b)| !relation.holds(a, b)) {
            self.refuse(
                &[one, other],
                format_args!("{one} must be {} {other}", relation.description()),
            );
        }
    }

    fn check_groups(&mut self) {
        for (kind, names) in BOUNDED {
            for name in *names {
                let [value, least, most] =
                    ["", "min.", "max."].map(|bound| format!("group.{kind}.{bound}{name}"));
                if self.int_pair(&most, &least).is_some_and(|(most, least)| most < least) {
                    self.compare(&most, Relation::AtLeast, &least);
                    continue;
                }
                self.compare(&value, Relation::AtLeast, &least);
                self.compare(&value, Relation::AtMost, &most);
            }
            let [heartbeat, session] = ["heartbeat.interval.ms", "session.timeout.ms"]
                .map(|name| format!("group.{kind}.{name}"));
            self.compare(&heartbeat, Relation::Below, &session);
        }
        let most = "group.streams.max.standby.replicas";
        self.compare("group.streams.num.standby.replicas", Relation::AtMost, most);
        let most = "group.streams.max.warmup.replicas";
        self.compare("group.streams.num.warmup.replicas", Relation::AtMost, most);
        let least = "group.streams.min.task.offset.interval.ms";
        self.compare("group.streams.task.offset.interval.ms", Relation::AtLeast, least);
        self.compare("group.share.max.share.sessions", Relation::AtLeast, "group.share.max.size");
        let codec = "offsets.topic.compression.codec";
        if let Some(id) = self.merged.int(codec).filter(|id| !(0..=CODEC_MAX).contains(id)) {
            self.refuse(&[codec], format_args!("{codec}: Unknown compression type id: {id}"));
        }
    }

    fn check_replication(&mut self) {
        let wait = "replica.fetch.wait.max.ms";
        for (other, text) in [
            (
                "replica.socket.timeout.ms",
                "replica.socket.timeout.ms should always be at least replica.fetch.wait.max.ms to \
                 prevent unnecessary socket timeouts",
            ),
            (
                "replica.lag.time.max.ms",
                "replica.fetch.wait.max.ms should always be less than or equal to \
                 replica.lag.time.max.ms to prevent frequent changes in ISR",
            ),
        ] {
            match self.int_pair(wait, other) {
                // On a single node, only warn, because it does not replicate and earlier releases accepted these values
                // there.
                Some((wait_ms, other_ms)) if wait_ms > other_ms && self.merged.is_single_node() => {
                    self.warn(&[wait, other], text);
                }
                Some((wait_ms, other_ms)) if wait_ms > other_ms => {
                    self.refuse(&[wait, other], text);
                }
                _ => {}
            }
        }
    }

    fn check_network(&mut self) {
        let (queued, request) = ("queued.max.request.bytes", "socket.request.max.bytes");
        if self.int_pair(queued, request).is_some_and(|(all, one)| all > 0 && all < one) {
            self.refuse(
                &[queued, request],
                format_args!("{queued} must be larger or equal to {request}"),
            );
        }
        let (delay, idle) =
            ("connection.failed.authentication.delay.ms", "connections.max.idle.ms");
        if let Some((delay_ms, idle_ms)) = self.int_pair(delay, idle)
            && idle_ms >= 0
            && delay_ms >= idle_ms
        {
            let text = format!(
                "{delay}={delay_ms} should always be less than {idle}={idle_ms} to prevent failed \
                 authentication responses from timing out"
            );
            self.refuse(&[idle, delay], text);
        }
        let names = |config: &str| split_list(self.merged.text_or_default(config));
        let listeners = names("listeners");
        let mut known: Vec<&str> =
            listeners.iter().filter_map(|one| Some(one.split_once("://")?.0)).collect();
        let controllers = names("controller.listener.names");
        known.extend(controllers.iter().map(String::as_str));
        let early = "early.start.listeners";
        if let Some(unknown) = names(early).iter().find(|name| !known.contains(&name.as_str())) {
            let text = format!(
                "{early} contains listener {unknown}, but this is not contained in listeners or \
                 controller.listener.names"
            );
            self.refuse(&[early], text);
        }
    }

    /// Enforces a minimum dedupe buffer size, because a small buffer forces many passes over a log. A program that
    /// embeds a broker, such as a simulation, may set less on purpose.
    fn check_cleaners(&mut self) {
        let (memory, threads) = ("log.cleaner.dedupe.buffer.size", "log.cleaner.threads");
        let by_program = self.merged.text(memory).is_some()
            && self.merged.location(memory) == SourceLocation::Program;
        let Some((bytes, count)) = self.int_pair(memory, threads) else { return };
        if count == 0 {
            self.refuse(&[threads], "log.cleaner.threads must be at least 1");
        } else if !by_program && bytes / count <= CLEANER_BYTES_MIN {
            let text = format!("{memory} must be at least 1MB per cleaner thread.");
            self.refuse(&[memory, threads], text);
        }
    }

    fn check_log_dirs(&mut self) {
        let cordoned = "cordoned.log.dirs";
        let names = split_list(self.merged.text_or_default(cordoned));
        if names.iter().any(|name| name == "*") {
            if names.len() > 1 {
                let text = format!("When {cordoned} is set to *, it must not contain other values");
                self.refuse(&[cordoned], text);
            }
            return;
        }
        let dirs = split_list(self.merged.log_dirs_text());
        let missing: Vec<_> = names.into_iter().filter(|name| !dirs.contains(name)).collect();
        if !missing.is_empty() {
            let text = format!(
                "All entries in {cordoned} must be present in log.dirs or log.dir. Missing entries : \
                 {}",
                missing.join(", ")
            );
            self.refuse(&[cordoned], text);
        }
    }
}
