//! The choice of the one registry that writes. Registries form a group of type `sr`, with Confluent's messages.

use crate::shared::Shared;
use bytes::Bytes;
use headwater_consumer::internal::membership::{Assignor, Candidate};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

pub(crate) const PROTOCOL_TYPE: &str = "sr";
const PROTOCOL: &str = "v0";
const FORMAT: u32 = 1;

/// The `error` for a member whose address another member has too.
const DUPLICATE_URL: i16 = 1;

/// A registry, as its peers know it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Identity {
    #[serde(default)]
    version: u32,
    host: String,
    port: u16,
    master_eligibility: bool,
    scheme: String,
    /// It led before this election.
    #[serde(default)]
    leader: bool,
    /// It writes in transactions. In an assignment it holds for all registries that may lead. Others lack this field.
    #[serde(default)]
    fences: bool,
    /// The kind of its obstacle, for `cluster health`.
    #[serde(skip_deserializing, skip_serializing_if = "Option::is_none")]
    refuses_changes: Option<&'static str>,
}

#[derive(Deserialize)]
struct Assignment {
    #[serde(default)]
    error: i16,
    master: Option<String>,
    master_identity: Option<Identity>,
}

/// The leader as a member of the group, and its address.
pub(crate) struct Elected {
    pub member_id: String,
    pub host: String,
    pub port: u16,
}

impl Elected {
    /// The leader, if each possible successor would fence it.
    pub(crate) fn removable(assignment: &[u8]) -> Option<Self> {
        let Assignment { master, master_identity, .. } = serde_json::from_slice(assignment).ok()?;
        let Identity { host, port, .. } = master_identity.filter(|it| it.fences)?;
        Some(Self { member_id: master?, host: host.trim_matches(['[', ']']).to_owned(), port })
    }
}

/// This registry's place in the group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    /// An election is under way.
    Undecided,
    Leader,
    /// The leader has this URL.
    Follower(Arc<str>),
    /// The election has ended without a leader that this registry can use, for this reason.
    Leaderless(&'static str),
}

impl Identity {
    pub(crate) fn new(scheme: &str, host: &str, port: u16, may_lead: bool) -> Self {
        let (scheme, host) = (scheme.to_owned(), host.to_owned());
        let (leader, fences, refuses_changes) = (false, false, None);
        Self {
            version: FORMAT,
            host,
            port,
            master_eligibility: may_lead,
            scheme,
            leader,
            fences,
            refuses_changes,
        }
    }

    pub(crate) fn url(&self) -> String {
        let Self { scheme, host, port, .. } = self;
        if host.contains(':') && !host.starts_with('[') {
            return format!("{scheme}://[{host}]:{port}");
        }
        format!("{scheme}://{host}:{port}")
    }

    /// The role that an assignment gives this registry.
    pub(crate) fn role(&self, assignment: &[u8]) -> Role {
        match serde_json::from_slice(assignment) {
            Ok(Assignment { error: 0, master_identity: Some(leader), .. }) => match leader.url() {
                url if url == self.url() => Role::Leader,
                url => Role::Follower(url.into()),
            },
            Ok(Assignment { error: DUPLICATE_URL, .. }) => Role::Leaderless(
                "two registries have the same address; give each its own host.name",
            ),
            Ok(Assignment { error: 0, .. }) => {
                Role::Leaderless("no running registry has leader.eligibility=true")
            }
            Ok(_) | Err(_) => Role::Leaderless(
                "the group's assignment is not a registry's; check schema.registry.group.id",
            ),
        }
    }
}

pub(crate) struct Elector {
    pub identity: Identity,
    pub has_led: Arc<AtomicBool>,
    pub fences: Arc<AtomicBool>,
    pub shared: Arc<Shared>,
    /// The kind of obstacle that the group was told last.
    pub announced: Arc<Mutex<Option<&'static str>>>,
}

impl Assignor for Elector {
    fn protocols(&mut self) -> Vec<(String, Bytes)> {
        let refuses_changes = self.shared.obstacle_kind();
        *self.announced.lock() = refuses_changes;
        let identity = Identity {
            refuses_changes,
            leader: self.has_led.load(Ordering::Relaxed),
            fences: self.fences.load(Ordering::Relaxed),
            ..self.identity.clone()
        };
        vec![(PROTOCOL.to_owned(), json!(identity).to_string().into())]
    }

    fn assign(
        &mut self,
        _protocol: &str,
        _leader: &str,
        members: &[Candidate],
    ) -> Vec<(String, Bytes)> {
        let each =
            members.iter().map(|it| (it.id.to_string(), serde_json::from_slice(&it.metadata).ok()));
        elect(&each.collect::<Vec<_>>())
    }
}

/// The last leader stays. Otherwise the lowest URL wins.
fn elect(members: &[(String, Option<Identity>)]) -> Vec<(String, Bytes)> {
    let eligible = members.iter().filter_map(|(id, identity)| {
        Some((id, identity.as_ref().filter(|it| it.master_eligibility)?))
    });
    let fences = eligible.clone().all(|(_, identity)| identity.fences);
    let winner = eligible.min_by_key(|(id, identity)| (!identity.leader, identity.url(), *id));
    let (master, master_identity) =
        winner.map(|(id, it)| (id, Identity { fences, ..it.clone() })).unzip();
    let assignment = |(id, identity): &(String, Option<Identity>)| {
        // Such a member would take itself for the leader.
        let is_twin = master != Some(id)
            && identity
                .as_ref()
                .zip(master_identity.as_ref())
                .is_some_and(|(own, its)| own.url() == its.url());
        let error = if is_twin { DUPLICATE_URL } else { 0 };
        let text = json!({"error": error, "master": master, "master_identity": master_identity, "version": FORMAT});
        (id.clone(), text.to_string().into())
    };
    members.iter().map(assignment).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn roles(members: &[Identity]) -> Vec<Role> {
        let named = members.iter().enumerate().map(|(id, it)| (id.to_string(), Some(it.clone())));
        let assignments = elect(&named.collect::<Vec<_>>());
        members.iter().zip(assignments).map(|(member, (_, bytes))| member.role(&bytes)).collect()
    }

    fn at(host: &str) -> Identity {
        Identity::new("http", host, 8081, true)
    }

    #[test]
    fn the_lowest_eligible_url_wins_unless_another_has_led() {
        let shy = Identity { master_eligibility: false, ..at("a") };
        let b = Role::Follower("http://b:8081".into());
        assert_eq!(roles(&[at("c"), at("b"), shy.clone()]), [b.clone(), Role::Leader, b]);
        let old = Identity { leader: true, ..at("::1") };
        assert_eq!(
            roles(&[at("0"), old]),
            [Role::Follower("http://[::1]:8081".into()), Role::Leader]
        );
        assert!(matches!(roles(&[shy])[..], [Role::Leaderless(_)]));
    }

    #[test]
    fn of_two_registries_with_one_address_only_one_leads() {
        assert!(matches!(roles(&[at("a"), at("a")])[..], [Role::Leader, Role::Leaderless(_)]));
    }

    #[test]
    fn a_leader_is_removable_only_if_all_that_may_lead_fence() {
        let removable = |one: &Identity, other: &Identity| {
            let members =
                [("1".to_owned(), Some(one.clone())), ("2".to_owned(), Some(other.clone()))];
            Elected::removable(&elect(&members)[1].1).map(|it| it.member_id)
        };
        let [a, b] = ["a", "b"].map(|host| Identity { fences: true, ..at(host) });
        assert_eq!(removable(&a, &b).as_deref(), Some("1"));
        assert_eq!(removable(&at("a"), &b), None);
        assert_eq!(removable(&a, &at("b")), None);
        let reader = Identity { master_eligibility: false, ..at("b") };
        assert_eq!(removable(&a, &reader).as_deref(), Some("1"));
    }

    #[test]
    fn assignments_of_other_registries_are_read() {
        let karapace = br#"{"master":"m","master_identity":{"version":2,"karapace_version":"4","host":"k","port":1,"scheme":"http","master_eligibility":true},"error":0}"#;
        assert_eq!(at("a").role(karapace), Role::Follower("http://k:1".into()));
        assert!(Elected::removable(karapace).is_none());
        assert!(matches!(at("a").role(b""), Role::Leaderless(_)));
    }
}
