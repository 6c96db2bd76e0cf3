//! Collects the findings of a sync pass: warnings, and problems that block a cut-over.

use headwater_client::AdminError;
use headwater_metadata::extension::Mirror;
use headwater_metadata::image::Image;
use headwater_node::MirrorDiagnostic;
use headwater_protocol::ApiKey;
use headwater_protocol::extension::mirror::{difference_id, finding};
use headwater_protocol::records::crc32c;
use headwater_types::ErrorCode;
use std::collections::{BTreeMap, BTreeSet};

/// The most findings of one kind that are listed. Further ones are only counted.
const FINDINGS_PER_KIND_MAX: usize = 1_000;

/// The longest subject or message of a difference. Responses cut off longer texts, which would change its id.
const DIFFERENCE_CHARS_MAX: usize = 1_500;

/// The kinds of findings that are also written to the broker's log, because they need an operator.
const LOGGED: [&str; 6] = [
    finding::SOURCE,
    finding::PERMISSION,
    finding::CONFLICT,
    finding::ERROR,
    finding::DELETED_TOPIC,
    finding::NEW_TOPIC,
];

/// Identifies which of a mirror's two clusters responded to a call.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Side {
    Source,
    Local,
}

impl Side {
    pub fn place(self) -> &'static str {
        if self == Self::Source { "at the source" } else { "in this cluster" }
    }
}

/// A mirror's findings. The key is a finding's kind, subject and message. The value says whether it blocks a cut-over.
#[derive(Default)]
pub(super) struct Findings(BTreeMap<(&'static str, String, String), bool>);

impl Findings {
    pub fn add(&mut self, kind: &'static str, subject: &str, message: String, is_blocker: bool) {
        *self.0.entry((kind, subject.to_owned(), message)).or_default() |= is_blocker;
    }

    pub fn warn(&mut self, kind: &'static str, subject: &str, message: String) {
        self.add(kind, subject, message, false);
    }

    pub fn block(&mut self, kind: &'static str, subject: &str, message: String) {
        self.add(kind, subject, message, true);
    }

    /// Records a difference between the clusters, which blocks a cut-over until the operator accepts it. The message
    /// must name both values and nothing that changes by itself, because the difference's id is a checksum of it.
    pub fn differ(&mut self, subject: &str, message: String) {
        self.block(finding::DIFFERENCE, &abridged(subject.to_owned()), abridged(message));
    }

    /// Turns the blockers that the operator has accepted into notes.
    pub fn apply_accepted(&mut self, image: &Image, mirror: &str) {
        let marks = image.mirror_marks(mirror);
        let accepted: BTreeSet<&str> =
            marks.filter_map(|key| key.strip_prefix(Mirror::ACCEPTED_PREFIX)).collect();
        if accepted.is_empty() {
            return;
        }
        for ((kind, subject, message), is_blocker) in &mut self.0 {
            *is_blocker &=
                difference_id(kind, subject, message).is_none_or(|id| !accepted.contains(&*id));
        }
    }

    /// Turns the blockers of one kind into notes.
    pub fn allow(&mut self, kind: &str) {
        for (key, is_blocker) in &mut self.0 {
            *is_blocker &= key.0 != kind;
        }
    }

    /// The kind and the subject of each blocker.
    pub fn blockers(&self) -> impl Iterator<Item = (&'static str, &str)> {
        self.0.iter().filter(|(_, is_blocker)| **is_blocker).map(|(key, _)| (key.0, key.1.as_str()))
    }

    pub fn has_blocker(&self) -> bool {
        self.blockers().next().is_some()
    }

    /// Records a failed call. The message begins with "Cannot" and `action`.
    pub fn record_failure(
        &mut self,
        side: Side,
        action: &str,
        error: &AdminError,
        is_blocker: bool,
    ) {
        let is_denied = matches!(
            error.error_code(),
            Some(
                ErrorCode::TopicAuthorizationFailed
                    | ErrorCode::GroupAuthorizationFailed
                    | ErrorCode::ClusterAuthorizationFailed
            )
        );
        let kind = if is_denied { finding::PERMISSION } else { finding::ERROR };
        let place = side.place();
        let cause = missing_permission(error).unwrap_or_else(|| error.to_string());
        let mut message = format!("Cannot {action} {place}: {cause}");
        if is_denied && side == Side::Local {
            message.push_str(". Add the brokers' principal to super.users.");
        }
        self.add(kind, "", message, is_blocker);
    }

    pub fn extend(&mut self, other: &Self) {
        for ((kind, subject, message), is_blocker) in &other.0 {
            self.add(kind, subject, message.clone(), *is_blocker);
        }
    }

    /// Logs the problems that are new since the previous sync pass.
    pub fn log_new(&self, mirror: &str, logged: &mut BTreeSet<(&'static str, String)>) {
        let before = std::mem::take(logged);
        for (kind, subject, message) in self.0.keys().filter(|key| LOGGED.contains(&key.0)) {
            let key = (*kind, subject.clone());
            if !before.contains(&key) {
                tracing::warn!(mirror, kind = *kind, "{message}");
            }
            logged.insert(key);
        }
    }

    pub fn finish(self) -> Vec<MirrorDiagnostic> {
        let mut findings = Vec::new();
        // For each kind, the number of findings and whether an omitted one blocks the cut-over.
        let mut kinds: BTreeMap<&'static str, (usize, bool)> = BTreeMap::new();
        // Choose the blockers first, so that accepted differences make room for the omitted ones.
        let (blockers, notes): (Vec<_>, Vec<_>) =
            self.0.into_iter().partition(|(_, is_blocker)| *is_blocker);
        for ((kind, subject, message), is_blocker) in blockers.into_iter().chain(notes) {
            let (count, hides_blocker) = kinds.entry(kind).or_default();
            *count += 1;
            if *count <= FINDINGS_PER_KIND_MAX {
                findings.push(MirrorDiagnostic { kind, subject, message, is_blocker });
            } else {
                *hides_blocker |= is_blocker;
            }
        }
        findings.sort_by(|a, b| {
            (a.kind, &a.subject, &a.message).cmp(&(b.kind, &b.subject, &b.message))
        });
        for (kind, (count, is_blocker)) in kinds {
            if count > FINDINGS_PER_KIND_MAX {
                let message =
                    format!("There are {} more of this kind.", count - FINDINGS_PER_KIND_MAX);
                findings.push(MirrorDiagnostic {
                    kind,
                    subject: String::new(),
                    message,
                    is_blocker,
                });
            }
        }
        findings
    }
}

/// Replaces the end of a long text by a checksum, so that different texts stay different.
fn abridged(text: String) -> String {
    match text.char_indices().nth(DIFFERENCE_CHARS_MAX).and_then(|(at, _)| text.get(..at)) {
        Some(start) => format!("{start}... ({:08x})", crc32c(text.as_bytes())),
        None => text,
    }
}

/// Names the permission that a denied call needs. Kafka's own message is a dump of the request.
fn missing_permission(error: &AdminError) -> Option<String> {
    let AdminError::Refused(refusal) = error else { return None };
    let operation = match refusal.api {
        ApiKey::CreateAcls | ApiKey::DeleteAcls => "ALTER",
        ApiKey::DescribeConfigs | ApiKey::DescribeClientQuotas => "DESCRIBE_CONFIGS",
        ApiKey::OffsetCommit | ApiKey::AlterShareGroupOffsets => "READ",
        _ => "DESCRIBE",
    };
    let resource = match error.error_code()? {
        ErrorCode::ClusterAuthorizationFailed => "the cluster".to_owned(),
        ErrorCode::TopicAuthorizationFailed => format!("the topic ({})", refusal.subject),
        ErrorCode::GroupAuthorizationFailed => format!("the group ({})", refusal.subject),
        _ => return None,
    };
    Some(format!("the principal lacks {operation} on {resource}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notes_beyond_the_limit_are_counted_and_hide_no_blocker() {
        let mut findings = Findings::default();
        for number in 0..FINDINGS_PER_KIND_MAX + 1 {
            findings.warn(finding::CONFLICT, &format!("a{number}"), String::new());
        }
        findings.block(finding::CONFLICT, "b", String::new());
        findings.warn(finding::CONFLICT, "b", String::new());
        let findings = findings.finish();
        assert_eq!(findings.len(), FINDINGS_PER_KIND_MAX + 1);
        let last = findings.last().unwrap();
        assert_eq!(last.message, "There are 2 more of this kind.");
        assert!(findings.iter().any(|one| one.subject == "b" && one.is_blocker));
    }

    #[test]
    fn a_blocker_beyond_the_limit_is_counted_and_still_blocks() {
        let mut findings = Findings::default();
        for number in 0..FINDINGS_PER_KIND_MAX + 1 {
            findings.block(finding::CONFLICT, &format!("a{number}"), String::new());
        }
        let last = findings.finish().pop().unwrap();
        assert_eq!((&*last.message, last.is_blocker), ("There are 1 more of this kind.", true));
    }
}
