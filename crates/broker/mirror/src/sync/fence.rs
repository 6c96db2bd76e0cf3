//! Denies writes to the stopping topics at the source, and allows them again if the cut-over is cancelled.
//!
//! Before the mirror creates a fence (a deny ACL), it stores a mark in our metadata to record that it owns that ACL. It
//! never removes an ACL that an operator created.

use super::findings::{Findings, Side};
use super::security::{ITEMS_PER_COMMAND_MAX, keyed_acl};
use super::{Pass, split_outcomes};
use crate::addresses::AtConnected;
use crate::shared::change;
use headwater_client::admin::{CreateAcls, DeleteAcls};
use headwater_client::{AdminClient, AdminError};
use headwater_metadata::extension::{Mirror, MirrorChange, MirrorState};
use headwater_metadata::image::Image;
use headwater_protocol::extension::mirror::finding;
use headwater_security::acl::{
    Acl, AclFilter, Acls, EVERYONE, InvalidAcl, Operation, Resource, ResourceType,
};
use headwater_types::ErrorCode;
use std::collections::BTreeSet;

/// The prefix of the metadata key which records that this mirror created a topic's deny-write ACL. The topic name
/// follows it. The keys are persisted, so the prefix must not change.
const MARK_PREFIX: &str = "fence:";

const NO_AUTHORIZER: &str = "The source has no authorizer, so --fence-source cannot deny writes there. Stop its \
    producers, and stop the mirror without that option.";

const IN_DRILL: &str = "This cluster is a drill, so it changes no ACL at the source. Stop the mirror without --fence-source.";

/// The ACL that stops the producers of a topic.
pub(super) fn acl(topic: &str) -> Result<Acl, InvalidAcl> {
    Acl::deny(EVERYONE, Operation::Write, Resource::literal(ResourceType::Topic, topic))
}

fn is_fence(other: &Acl) -> bool {
    acl(other.resource().name).is_ok_and(|fence| fence == *other)
}

/// Removes from `acls`, the source's ACL list, the fences (deny-write ACLs) that this cluster's mirrors created. Any
/// other ACL of that form belongs to the source, and causes a warning.
pub(super) fn exclude_own(pass: &Pass<'_>, acls: &mut Vec<Acl>, findings: &mut Findings) {
    let image = pass.image();
    let mirrors =
        image.mirrors().filter(|it| it.source_cluster_id == pass.mirror.source_cluster_id);
    let marks = mirrors.flat_map(|it| image.mirror_marks(&it.name));
    let fenced: BTreeSet<&str> = marks.filter_map(|key| key.strip_prefix(MARK_PREFIX)).collect();
    acls.retain(|one| {
        let name = one.resource().name;
        if !is_fence(one) {
            return true;
        }
        if fenced.contains(name) {
            return false;
        }
        let denial = format!("An ACL at the source denies WRITE on topic '{name}' to {EVERYONE}.");
        // Do not copy this deny ACL if the topic has been cut over. A deleted mirror may have created it to stop writes
        // at the source, and here it would block the producers that have moved to this cluster.
        let has_stopped = image.mirror_topic(name).is_some_and(|it| !it.is_read_only());
        let is_copied = !has_stopped || image.acls().contains(one);
        if is_copied {
            let text =
                format!("{denial} It is copied, so it also applies here after the cut-over.");
            findings.warn(finding::PERMISSION, name, text);
        } else {
            let text = format!("{denial} It is not copied, because the topic has been cut over.");
            findings.warn(finding::UNSUPPORTED, name, text);
        }
        is_copied
    });
}

/// Warns about each ACL in this cluster that denies writes to everyone, if it applies to one of the mirror's topics or
/// the mirror has copied it.
pub(super) fn report_local(image: &Image, mirror: &Mirror, findings: &mut Findings) {
    let of_everyone = image.acls().iter().filter(|one| one.fields().principal == EVERYONE);
    let fences: Vec<&Acl> = of_everyone.filter(|one| is_fence(one)).collect();
    if fences.is_empty() {
        return;
    }
    let marks: BTreeSet<&str> = image.mirror_marks(&mirror.name).collect();
    for fence in fences {
        let name = fence.resource().name;
        let is_copied = marks.contains(keyed_acl(fence.clone()).0.as_str());
        if !is_copied && image.mirror_topic(name).is_none_or(|it| it.mirror != mirror.name) {
            continue;
        }
        // Escape the name for the shell command below, because an ACL's resource name may be any text.
        let quoted = name.replace('\'', r"'\''");
        let mut text = format!(
            "An ACL in this cluster denies all writes to topic '{name}', as --fence-source does. If clients are to write \
             here, run `headwater acl remove '{EVERYONE}' write topic '{quoted}' --deny`."
        );
        if is_copied && mirror.state != MirrorState::Stopped {
            text.push_str(" Do that after the cut-over, or the mirror copies the ACL again.");
        }
        findings.warn(finding::DENIED_WRITES, name, text);
    }
}

fn has_acl(acls: &Acls, topic: &str) -> bool {
    let filter = AclFilter {
        resource_type: Some(ResourceType::Topic),
        name: Some(topic.to_owned()),
        applying: true,
        ..AclFilter::default()
    };
    acls.matching(&filter).next().is_some()
}

/// Reports a source that can never be fenced.
pub(super) async fn check_is_possible(
    image: &Image,
    source: &AdminClient,
    findings: &mut Findings,
) {
    if is_drill(image) {
        return findings.block(finding::UNSUPPORTED, "", IN_DRILL.to_owned());
    }
    let filter = acl("*").map(|fence| AclFilter::from(&fence)).unwrap_or_default();
    if source.describe_acls(filter).await.is_err_and(|error| lacks_authorizer(&error)) {
        findings.block(finding::UNSUPPORTED, "", NO_AUTHORIZER.to_owned());
    }
}

fn is_drill(image: &Image) -> bool {
    image.cluster_id().is_none_or(|id| headwater_types::drill::is_drill(id))
}

fn lacks_authorizer(error: &AdminError) -> bool {
    error.error_code() == Some(ErrorCode::SecurityDisabled)
}

/// Creates ACLs at the source that deny all writes to these topics, and returns whether that succeeded.
///
/// A topic without ACLs is never fenced. With `allow.everyone.if.no.acl.found`, its first ACL would deny reads too.
/// Without that setting only super users can write to such a topic, and no ACL stops them.
pub(super) async fn create(pass: &Pass<'_>, topics: &[&str], findings: &mut Findings) -> bool {
    const ACTION: &str = "deny writes by an ACL";
    let listed = match pass.source.describe_acls(AclFilter::default()).await {
        Ok(listed) => listed,
        Err(error) if lacks_authorizer(&error) => {
            findings.block(finding::UNSUPPORTED, "", NO_AUTHORIZER.to_owned());
            return false;
        }
        Err(error) => {
            findings.record_failure(Side::Source, ACTION, &error, true);
            return false;
        }
    };
    let mut existing = Acls::default();
    for one in listed {
        existing.insert(one);
    }
    let bare: Vec<&str> = topics.iter().copied().filter(|name| !has_acl(&existing, name)).collect();
    for name in &bare {
        let text = format!(
            "Topic '{name}' has no ACL at the source, so a fence could lock out its consumers. If it is open to all, \
             first allow ALL on it to {EVERYONE} there. Otherwise stop it without --fence-source."
        );
        findings.block(finding::PERMISSION, name, text);
    }
    if !bare.is_empty() {
        return false;
    }
    let fences = topics.iter().filter_map(|name| acl(name).ok());
    let missing: Vec<Acl> = fences.filter(|fence| !existing.contains(fence)).collect();
    let names: Vec<&str> = missing.iter().map(|fence| fence.resource().name).collect();
    let mirror = &pass.mirror.name;
    if !names.is_empty() && !pass.shared.status.may_fence.lock().contains(mirror) {
        let text = format!(
            "The cut-over is older than this broker's start, so it may come from a backup, and adds no ACL at the \
             source. Run `headwater mirror resume {mirror}`, and stop the mirror again."
        );
        findings.block(finding::ERROR, "", text);
        return false;
    }
    if !mark(pass, &names, true, findings).await {
        return false;
    }
    let Some(source) = named_source(pass, findings).await else { return false };
    let error = split_outcomes(source.run(AtConnected(CreateAcls::from(missing))).await).1;
    if let Some(error) = &error {
        findings.record_failure(Side::Source, ACTION, error, true);
    }
    error.is_none()
}

/// The topics whose writes this mirror has denied at the source, and whose mirroring has since been resumed. Paused
/// topics are excluded and keep their deny ACL, because a forced stop pauses them first.
pub(super) fn resumed<'a>(image: &'a Image, mirror: &str) -> Vec<&'a str> {
    let marked = image.mirror_marks(mirror).filter_map(|key| key.strip_prefix(MARK_PREFIX));
    let is_resumed =
        |name: &str| image.mirror_topic(name).is_some_and(|it| it.state == MirrorState::Mirroring);
    marked.filter(|name| is_resumed(name)).collect()
}

pub(super) async fn remove(pass: &Pass<'_>, topics: &[&str], findings: &mut Findings) {
    let fences = topics.iter().filter_map(|name| acl(name).ok());
    let filters: Vec<AclFilter> = fences.map(|fence| AclFilter::from(&fence)).collect();
    let Some(source) = named_source(pass, findings).await else { return };
    let error = split_outcomes(source.run(AtConnected(DeleteAcls::from(filters))).await).1;
    if let Some(error) = error {
        findings.record_failure(Side::Source, "remove the ACL that denies writes", &error, false);
    } else {
        mark(pass, topics, false, findings).await;
    }
}

/// A new client, whose only connection leads to `bootstrap.servers`. The addresses that a copy of a cluster advertises
/// may be those of its original.
async fn named_source(pass: &Pass<'_>, findings: &mut Findings) -> Option<AdminClient> {
    if is_drill(&pass.image()) {
        findings.block(finding::UNSUPPORTED, "", IN_DRILL.to_owned());
        return None;
    }
    let connecting = async {
        let source = crate::config::connect(pass.shared, &pass.mirror.settings)?;
        match super::cluster_id(&source).await.map_err(|error| error.to_string())? {
            id if id == pass.mirror.source_cluster_id => Ok(source),
            id => Err(format!("its address leads to cluster {id}")),
        }
    };
    let report = |error: String| {
        findings.block(finding::ERROR, "", format!("Cannot change the source's ACLs: {error}"));
    };
    connecting.await.map_err(report).ok()
}

/// Records in the metadata that this mirror owns these topics' deny-write ACLs, or clears that record if `is_set` is
/// false. Returns whether that succeeded.
async fn mark(pass: &Pass<'_>, topics: &[&str], is_set: bool, findings: &mut Findings) -> bool {
    for names in topics.chunks(ITEMS_PER_COMMAND_MAX) {
        let keys = names.iter().map(|name| format!("{MARK_PREFIX}{name}")).collect();
        let command = MirrorChange::Mark { keys, is_set };
        if let Err(error) = change(pass.shared, &pass.mirror.name, command).await {
            findings.add(finding::ERROR, "", format!("Cannot record the fences: {error}"), is_set);
            return false;
        }
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_literal_write_denial_for_everyone_is_a_fence() {
        let prefixed = Resource::prefixed(ResourceType::Topic, "orders");
        let literal = Resource::literal(ResourceType::Topic, "orders");
        assert!(is_fence(&acl("orders").unwrap()));
        assert!(!is_fence(&Acl::deny(EVERYONE, Operation::Write, prefixed).unwrap()));
        assert!(!is_fence(&Acl::deny("User:eve", Operation::Write, literal).unwrap()));
    }

    #[test]
    fn a_topic_has_an_acl_by_its_name_a_prefix_or_the_wildcard() {
        let found = [
            Resource::literal(ResourceType::Topic, "orders"),
            Resource::prefixed(ResourceType::Topic, "ord"),
            Resource::literal(ResourceType::Topic, "*"),
            Resource::literal(ResourceType::Topic, "ord"),
            Resource::literal(ResourceType::Group, "orders"),
        ]
        .map(|resource| {
            let mut acls = Acls::default();
            acls.insert(Acl::allow("User:al", Operation::Read, resource).unwrap());
            has_acl(&acls, "orders")
        });
        assert_eq!(found, [true, true, true, false, false]);
    }
}
