//! Checks that the source shows the mirror all topics and groups that it is to copy.
//!
//! A source silently leaves out what the mirror's user may not describe, and does not tell that user its principal. But
//! it treats two names alike if the same ACLs apply to both. So the mirror asks for one name of each such set.

use super::findings::{Findings, Side};
use super::security::is_unsupported;
use super::topics::Listing;
use super::{Pass, groups};
use crate::config::{Config, alternatives, has_reserved_prefix};
use headwater_client::internal::core::metadata_request;
use headwater_client::{AdminError, Destination, MetadataRequestFor};
use headwater_metadata::extension::MirrorSettings;
use headwater_security::acl::{Acl, AclFilter, PatternType, ResourceType};
use headwater_types::ErrorCode;
use headwater_types::topics::check_name;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The first version of Metadata that can forbid the creation of topics.
const NO_CREATION_VERSION: i16 = 4;
const NAMES_PER_REQUEST_MAX: usize = 1_000;
/// The special characters of a regular expression, without the dot.
const SPECIAL: &str = r"\*+?()[]{}|^$";

/// The names that an ACL or a pattern of the mirror can match.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Names {
    One(String),
    /// The empty prefix stands for all names.
    Prefixed(String),
}

/// The source's answer when the mirror lists its ACLs.
enum SourceAcls {
    NoAuthorizer,
    Listed(Vec<Acl>),
    Secret,
}

/// Blocks a cut-over unless the source shows all groups of the mirror. With the source's `listing`, it checks the topics too.
pub(super) async fn check(pass: &Pass<'_>, listing: Option<&Listing>, findings: &mut Findings) {
    if let Err(error) = try_check(pass, listing, findings).await {
        findings.record_failure(Side::Source, "check what the mirror may see", &error, true);
    }
}

async fn try_check(
    pass: &Pass<'_>,
    listing: Option<&Listing>,
    findings: &mut Findings,
) -> Result<(), AdminError> {
    let acls = match source_acls(pass).await? {
        SourceAcls::NoAuthorizer => return Ok(()),
        // Listing ACLs needs DESCRIBE on the cluster, and with that the source lists all groups.
        SourceAcls::Listed(acls) => Some(acls),
        SourceAcls::Secret => {
            check_groups(pass, findings).await?;
            None
        }
    };
    let Some(listing) = listing else { return Ok(()) };
    let selection = Selection::of(&pass.mirror.settings, "topics");
    let mut probes = match acls {
        Some(acls) => selection.probes(&topic_names(&acls), pass.config),
        None if selection.has_prefix() => {
            findings.differ("", unproven("topics"));
            return Ok(());
        }
        None => selection.probes(&BTreeSet::new(), pass.config),
    };
    probes.retain(|probe, _| !listing.contains_key(probe));
    for probe in denied(pass, probes.keys().cloned().collect()).await? {
        if let Some(names) = probes.get(&probe) {
            report_hidden(&pass.mirror.name, names, findings);
        }
    }
    Ok(())
}

async fn source_acls(pass: &Pass<'_>) -> Result<SourceAcls, AdminError> {
    let filter = AclFilter { resource_type: Some(ResourceType::Topic), ..AclFilter::default() };
    match pass.source.describe_acls(filter).await {
        Ok(acls) => Ok(SourceAcls::Listed(acls)),
        Err(error) => match error.error_code() {
            Some(ErrorCode::SecurityDisabled) => Ok(SourceAcls::NoAuthorizer),
            Some(ErrorCode::ClusterAuthorizationFailed) => Ok(SourceAcls::Secret),
            _ if is_unsupported(&error) => Ok(SourceAcls::Secret),
            _ => Err(error),
        },
    }
}

/// Checks the groups of a source that may list only some.
async fn check_groups(pass: &Pass<'_>, findings: &mut Findings) -> Result<(), AdminError> {
    let selection = Selection::of(&pass.mirror.settings, "groups");
    if selection.has_prefix() {
        findings.differ("", unproven("groups"));
        return Ok(());
    }
    let mut names = Vec::new();
    for one in selection.included {
        match one {
            Names::One(name) if pass.config.includes_group(&name) => names.push(name),
            Names::One(_) | Names::Prefixed(_) => {}
        }
    }
    for (name, outcome) in
        groups::offsets_by_group(pass.source, &names, &Arc::default(), false).await
    {
        let Err(error) = outcome else { continue };
        match error.error_code() {
            Some(ErrorCode::GroupIdNotFound) => {}
            Some(ErrorCode::GroupAuthorizationFailed) => {
                let text = format!(
                    "The mirror's user may not describe group '{name}' at the source, so its offsets are not copied. Give \
                     it DESCRIBE there, or remove the group from groups.include."
                );
                findings.differ(&name, text);
            }
            _ => return Err(error),
        }
    }
    Ok(())
}

/// Those of the `topics` that the mirror's user may not describe, whether they exist or not.
async fn denied(pass: &Pass<'_>, topics: Vec<String>) -> Result<Vec<String>, AdminError> {
    let mut denied = Vec::new();
    for topics in topics.chunks(NAMES_PER_REQUEST_MAX) {
        let request =
            metadata_request(&MetadataRequestFor::Topics(topics.to_vec()), NO_CREATION_VERSION);
        for topic in pass.source.client().call(&Destination::AnyBroker, &request).await?.topics {
            if topic.error_code == ErrorCode::TopicAuthorizationFailed.code() {
                denied.extend(topic.name.as_deref().map(str::to_owned));
            }
        }
    }
    Ok(denied)
}

fn unproven(kind: &str) -> String {
    format!(
        "The source may hide {kind} from the mirror, and does not show it the ACLs. Give the mirror's user DESCRIBE on the \
         cluster there, or name each of the {kind} in its setting {kind}.include."
    )
}

fn report_hidden(mirror: &str, names: &Names, findings: &mut Findings) {
    let (subject, hidden, resource) = match names {
        Names::One(name) => (name.as_str(), format!("topic '{name}'"), "that topic, if it exists"),
        Names::Prefixed(prefix) if prefix.is_empty() => {
            ("", "all topics".to_owned(), "the topic '*'")
        }
        Names::Prefixed(prefix) => {
            (prefix.as_str(), format!("all topics that begin with '{prefix}'"), "that prefix")
        }
    };
    let text = format!(
        "The mirror's user may not describe {hidden} at the source, so a copy may be missing. Allow it READ and \
         DESCRIBE_CONFIGS on {resource}, or list only the topics that it sees: \
         `headwater mirror alter {mirror} --config topics.include=TOPIC,TOPIC`."
    );
    findings.differ(subject, text);
}

/// The names that ACLs for topics single out, without those that no topic can have.
fn topic_names(acls: &[Acl]) -> BTreeSet<Names> {
    let mut all = BTreeSet::new();
    for resource in acls.iter().map(Acl::resource) {
        if resource.name.chars().all(is_name_letter) {
            all.insert(match resource.pattern {
                PatternType::Literal => Names::One(resource.name.to_owned()),
                PatternType::Prefixed => Names::Prefixed(resource.name.to_owned()),
            });
        }
    }
    all
}

fn is_name_letter(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || matches!(letter, '.' | '_' | '-')
}

/// A superset of the names that a mirror's patterns select. A bare dot counts as a dot, as users mean it.
struct Selection {
    included: BTreeSet<Names>,
    /// The patterns exclude each name with one of these prefixes.
    excluded_prefixes: Vec<String>,
}

impl Selection {
    fn of(settings: &MirrorSettings, kind: &str) -> Self {
        let mut excluded_prefixes = Vec::new();
        for pattern in alternatives(settings, &format!("{kind}.exclude")) {
            if let Some(Names::One(prefix)) = pattern.strip_suffix(".*").map(names_of) {
                excluded_prefixes.push(prefix);
            }
        }
        let patterns = alternatives(settings, &format!("{kind}.include"));
        let mut included = BTreeSet::from_iter(patterns.into_iter().map(names_of));
        if included.is_empty() {
            included.insert(Names::Prefixed(String::new()));
        }
        Self { included, excluded_prefixes }
    }

    fn excludes(&self, prefix: &str) -> bool {
        self.excluded_prefixes.iter().any(|excluded| prefix.starts_with(excluded))
    }

    /// Whether it selects names that it does not list.
    fn has_prefix(&self) -> bool {
        self.included
            .iter()
            .any(|it| matches!(it, Names::Prefixed(prefix) if !self.excludes(prefix)))
    }

    fn includes_prefix_of(&self, name: &str) -> bool {
        self.included
            .iter()
            .any(|it| matches!(it, Names::Prefixed(prefix) if name.starts_with(prefix)))
    }

    /// One topic name for each set of selected names to which the same ACLs apply, with that set.
    fn probes(&self, of_acls: &BTreeSet<Names>, config: &Config) -> BTreeMap<String, Names> {
        let mut sets = self.included.clone();
        for names in of_acls {
            match names {
                Names::Prefixed(prefix) if !self.includes_prefix_of(prefix) => {}
                Names::One(_) | Names::Prefixed(_) => sets.extend([names.clone()]),
            }
        }
        let is_taken = |name: &String| {
            let both = [Names::One(name.clone()), Names::Prefixed(name.clone())];
            both.iter().any(|names| of_acls.contains(names) || sets.contains(names))
        };
        let mut probes = BTreeMap::new();
        for names in &sets {
            let probe = match names {
                Names::One(name) if config.includes_topic(name) => Some(name.clone()),
                Names::One(_) => None,
                Names::Prefixed(prefix) if self.excludes(prefix) => None,
                Names::Prefixed(prefix) if has_reserved_prefix(prefix) => None,
                Names::Prefixed(prefix) => {
                    let letters = ('A'..='z').chain('-'..='9').filter(|it| is_name_letter(*it));
                    letters.map(|letter| format!("{prefix}{letter}")).find(|it| !is_taken(it))
                }
            };
            if let Some(probe) = probe
                && check_name(&probe).is_ok()
            {
                probes.insert(probe, names.clone());
            }
        }
        probes
    }
}

/// The name that a pattern without alternatives spells, or else the text with which all its matches begin.
fn names_of(pattern: &str) -> Names {
    let pattern = pattern.strip_prefix('^').unwrap_or(pattern);
    let pattern =
        pattern.strip_suffix('$').unwrap_or(pattern).replace(r"\.", ".").replace(r"\-", "-");
    let Some((text, rest)) = pattern.find(|it| SPECIAL.contains(it)).map(|at| pattern.split_at(at))
    else {
        return Names::One(pattern);
    };
    let mut prefix = text.to_owned();
    // A quantifier belongs to the letter before it.
    if rest.starts_with(['*', '+', '?', '{']) {
        prefix.pop();
    }
    Names::Prefixed(prefix)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(text: &str) -> Names {
        match text.strip_suffix('*') {
            Some(prefix) => Names::Prefixed(prefix.to_owned()),
            None => Names::One(text.to_owned()),
        }
    }

    fn settings(include: &str, exclude: &str) -> MirrorSettings {
        let given = [
            ("bootstrap.servers", "a:1"),
            ("topics.include", include),
            ("topics.exclude", exclude),
        ];
        MirrorSettings(given.map(|(name, text)| (name.into(), text.into())).into())
    }

    fn probes(include: &str, exclude: &str, acls: &[&str]) -> Vec<String> {
        let settings = settings(include, exclude);
        let acls = acls.iter().map(|it| names(it)).collect();
        let config = Config::parse(&settings).unwrap();
        Selection::of(&settings, "topics").probes(&acls, &config).into_keys().collect()
    }

    #[test]
    fn a_pattern_gives_its_name_or_its_prefix() {
        for (pattern, expected) in [
            ("", &["*"][..]),
            ("orders.v1", &["orders.v1"]),
            (r"^orders\.v1$", &["orders.v1"]),
            ("shop.orders.*", &["shop.orders*"]),
            (r"shop\..+", &["shop.*"]),
            ("logs?", &["log*"]),
            (r"log-\d+", &["log-*"]),
            ("a|b.*", &["a", "b*"]),
            ("shop-(a|b)", &["shop-*"]),
            ("a(1|2)|b[|(]+", &["a*", "b*"]),
            ("(a|b)-eu", &["*"]),
            ("team:billing/eu", &["team:billing/eu"]),
            ("(?i)orders", &["*"]),
        ] {
            let expected = expected.iter().map(|it| names(it)).collect();
            let selection = Selection::of(&settings(pattern, ""), "topics");
            assert_eq!(selection.included, expected, "{pattern}");
        }
    }

    #[test]
    fn each_selected_set_of_names_with_other_acls_gets_one_probe() {
        let acls = ["A", "hr-*", "shop*", "shopA*", "shop-orders"];
        for (include, exclude, expected) in [
            ("", "", &["A", "B", "hr-A", "shop-orders", "shopAA", "shopB"][..]),
            ("", "hr.*,shopA.*", &["A", "B", "shop-orders", "shopB"]),
            ("shop-.*", "", &["shop-A", "shop-orders"]),
            ("hr-pay,orders", "", &["hr-pay", "orders"]),
            ("", "hr.*|shopA.*", &["A", "B", "shop-orders", "shopB"]),
            ("", ".*", &[]),
        ] {
            assert_eq!(probes(include, exclude, &acls), expected, "{include} without {exclude}");
        }
    }

    #[test]
    fn the_probes_follow_what_the_mirror_copies() {
        let acls = ["orders.iceberg-dlq", "shop-eu", "_confluent-metrics*", "__consumer_offsets"];
        assert_eq!(probes("orders", "", &acls), ["orders", "orders.iceberg-dlq"]);
        assert_eq!(probes("shop.eu", "", &acls), ["shop-eu", "shop.eu"]);
        assert_eq!(probes("", "", &acls), ["A", "orders.iceberg-dlq", "shop-eu"]);
    }
}
