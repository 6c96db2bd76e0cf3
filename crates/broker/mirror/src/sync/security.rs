//! Copies ACLs and quotas from the source cluster, and lists the source's SCRAM users that are missing locally.
//!
//! Before creating an ACL or quota, the mirror records in the metadata that it owns that entry. It changes or deletes
//! only entries that it owns. A reverse mirror also owns the entries that both clusters have, because an earlier mirror
//! has copied them one way or the other.

use super::findings::{Findings, Side};
use super::{Pass, brokers, fence, hosts};
use crate::shared::submit;
use headwater_client::{AdminError, CallError, SendError, admin};
use headwater_metadata::command::{Command, CommandError, CommandReply};
use headwater_metadata::extension::{MirrorChange, QuotaChange, QuotaEntity, QuotaKey};
use headwater_metadata::image::Image;
use headwater_protocol::extension::mirror::finding;
use headwater_security::acl::{Acl, AclFilter, Fields};
use headwater_types::ErrorCode;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

pub(super) const ITEMS_PER_COMMAND_MAX: usize = 1_000;

/// ACLs, quotas or group configs by key. The metadata stores these keys to track which entries the mirror created, so their format
/// must not change.
pub(super) type Entries<T> = BTreeMap<String, T>;
type Quota = (QuotaEntity, QuotaKey, f64);

const ACL_PREFIX: &str = "acl:";
const QUOTA_PREFIX: &str = "quota:";

/// Formats `text` as `LENGTH:text`, so that a colon inside it cannot be mistaken for a separator.
pub(super) fn length_prefixed(text: &str) -> String {
    format!("{}:{text}", text.len())
}

pub(super) fn keyed_acl(acl: Acl) -> (String, Acl) {
    let Fields { resource_type, name, pattern, principal, host, operation, permission } =
        acl.fields();
    let texts = [name, principal, host].map(length_prefixed).join(":");
    (format!("{ACL_PREFIX}{resource_type}:{pattern}:{operation}:{permission}:{texts}"), acl)
}

fn keyed_quota(quota: Quota) -> (String, Quota) {
    let QuotaEntity { user, client_id, ip } = &quota.0;
    let parts =
        [user, client_id, ip].map(|part| part.as_deref().map_or(String::new(), length_prefixed));
    (format!("{QUOTA_PREFIX}{}:{}", parts.join(":"), quota.1.name()), quota)
}

/// The steps, in execution order, that make the copied ACLs or quotas equal to the source's. `mark` and `unmark` update
/// the metadata's record of which entries the mirror owns.
#[derive(Debug, PartialEq)]
struct Plan<T> {
    mark: Vec<String>,
    put: Vec<T>,
    delete: Vec<T>,
    unmark: Vec<String>,
}

fn plan<T: Clone + PartialEq>(
    source: &Entries<T>,
    local: &Entries<T>,
    marks: &BTreeSet<&str>,
    is_reverse: bool,
) -> Plan<T> {
    let mut plan =
        Plan { mark: Vec::new(), put: Vec::new(), delete: Vec::new(), unmark: Vec::new() };
    for (key, entry) in source {
        let (is_marked, existing) = (marks.contains(key.as_str()), local.get(key));
        let is_owned = is_marked || is_reverse || existing.is_none();
        if is_owned && !is_marked {
            plan.mark.push(key.clone());
        }
        if is_owned && existing != Some(entry) {
            plan.put.push(entry.clone());
        }
    }
    for &key in marks {
        if !source.contains_key(key) {
            plan.delete.extend(local.get(key).cloned());
            plan.unmark.push(key.to_owned());
        }
    }
    plan
}

/// Lists the entries in which the clusters differ, each with whether it blocks a cut-over.
fn differences<T: PartialEq + Entry>(
    source: &Entries<T>,
    local: &Entries<T>,
    marks: &BTreeSet<&str>,
    is_reverse: bool,
) -> Vec<(String, bool)> {
    let mut all = Vec::new();
    for key in source.keys().chain(local.keys()).collect::<BTreeSet<_>>() {
        let is_owned = is_reverse || marks.contains(key.as_str());
        all.push(match (source.get(key), local.get(key)) {
            (Some(theirs), None) => {
                (format!("The source has {}, but this cluster does not.", theirs.text()), true)
            }
            (Some(theirs), Some(ours)) if theirs != ours => (
                format!("The source has {}, but this cluster has {}.", theirs.text(), ours.text()),
                is_owned,
            ),
            // In a reverse mirror, the source may have revoked the entry since the last cut-over.
            (None, Some(ours)) if is_owned && !ours.is_fence() => {
                (format!("This cluster has {}, but the source does not.", ours.text()), true)
            }
            _ => continue,
        });
    }
    all
}

/// An ACL, a quota or a group config.
pub(super) trait Entry {
    fn text(&self) -> String;

    /// Whether this is the ACL of `--fence-source`, which has a finding of its own.
    fn is_fence(&self) -> bool {
        false
    }
}

impl Entry for Acl {
    fn text(&self) -> String {
        format!("the ACL '{self}'")
    }

    fn is_fence(&self) -> bool {
        fence::acl(self.resource().name).is_ok_and(|fence| fence == *self)
    }
}

impl Entry for Quota {
    fn text(&self) -> String {
        let (QuotaEntity { user, client_id, ip }, key, value) = self;
        let parts = [("user", user), ("client-id", client_id), ("ip", ip)];
        let parts = parts.iter().filter_map(|(kind, name)| match name.as_deref()? {
            "" => Some(format!("the default {kind}")),
            name => Some(format!("{kind} '{name}'")),
        });
        format!("the quota {}={value} of {}", key.name(), parts.collect::<Vec<_>>().join(" and "))
    }
}

pub(super) fn is_unsupported(error: &AdminError) -> bool {
    error.error_code() == Some(ErrorCode::UnsupportedVersion)
        || matches!(
            error,
            AdminError::Call(CallError::Send { cause: SendError::Unsupported(_), .. })
        )
}

/// Whether this cluster enforces ACLs.
pub(super) fn has_authorizer(pass: &Pass<'_>) -> bool {
    let class = pass.shared.node.server().given().get("authorizer.class.name");
    class.is_some_and(|class| !class.trim().is_empty())
}

/// Returns the source's ACLs, unless they are not to be copied or cannot be read.
pub(super) async fn read_acls(pass: &Pass<'_>, findings: &mut Findings) -> Option<Entries<Acl>> {
    source_acls(pass, false, findings).await
}

/// With `is_needed`, a failure to read them blocks the cut-over.
async fn source_acls(
    pass: &Pass<'_>,
    is_needed: bool,
    findings: &mut Findings,
) -> Option<Entries<Acl>> {
    if !pass.config.copies_acls {
        return None;
    }
    let mut all = match hosts::source_acls(pass.source, &pass.image(), findings).await {
        Ok(all) => all,
        // A source without an authorizer has no ACLs.
        Err(error) if error.error_code() == Some(ErrorCode::SecurityDisabled) => return None,
        Err(error) => {
            findings.record_failure(Side::Source, "list ACLs", &error, is_needed);
            return None;
        }
    };
    fence::exclude_own(pass, &mut all, findings);
    if !has_authorizer(pass) {
        let text =
            "The source enforces ACLs, but this cluster enforces none. Set authorizer.class.name.";
        findings.differ("", text.to_owned());
    }
    Some(all.into_iter().map(keyed_acl).collect())
}

/// Returns the source's quotas, unless they are not to be copied or cannot be read.
pub(super) async fn read_quotas(
    pass: &Pass<'_>,
    findings: &mut Findings,
) -> Option<Entries<Quota>> {
    source_quotas(pass, false, findings).await
}

/// With `is_needed`, a failure to read them blocks the cut-over.
async fn source_quotas(
    pass: &Pass<'_>,
    is_needed: bool,
    findings: &mut Findings,
) -> Option<Entries<Quota>> {
    if !pass.config.copies_quotas {
        return None;
    }
    let all = match pass.source.describe_quotas(&admin::QuotaEntity::default()).await {
        Ok(all) => all,
        Err(error) if is_unsupported(&error) => {
            let text = "The source cannot list its quotas, as Kafka before 2.6. Set them here by hand, and then set \
                mirror.sync.quotas=false.";
            match is_needed {
                true => findings.differ("", text.to_owned()),
                false => findings.warn(finding::UNSUPPORTED, "", text.to_owned()),
            }
            return None;
        }
        Err(error) => {
            findings.record_failure(Side::Source, "list quotas", &error, is_needed);
            return None;
        }
    };
    let mut quotas = Entries::new();
    for (entity, values) in all {
        for (name, value) in values {
            if let Some((own, key)) = own_entity(&entity).zip(QuotaKey::from_name(&name)) {
                let (mark, quota) = keyed_quota((own, key, value));
                quotas.insert(mark, quota);
            } else {
                let text = format!("The quota {name} of {entity} is not copied.");
                findings.warn(finding::UNSUPPORTED, "", text);
            }
        }
    }
    Some(quotas)
}

/// Converts a quota entity from the admin client's type to the metadata's type. Returns `None` if that type cannot
/// represent it.
fn own_entity(entity: &admin::QuotaEntity) -> Option<QuotaEntity> {
    let mut own = QuotaEntity::default();
    for (kind, name) in entity.parts() {
        let (part, name) = match (kind, name) {
            // An empty name cannot be represented, because in Headwater's metadata it denotes the default entity.
            (_, Some("")) => return None,
            ("user", _) => (&mut own.user, name.map(str::to_owned)),
            ("client-id", _) => (&mut own.client_id, name.map(str::to_owned)),
            ("ip", None) => (&mut own.ip, None),
            ("ip", Some(ip)) => {
                (&mut own.ip, Some(ip.parse::<IpAddr>().ok()?.to_canonical().to_string()))
            }
            _ => return None,
        };
        *part = Some(name.unwrap_or_default().into());
    }
    Some(own)
}

fn local_acls(image: &Image) -> Entries<Acl> {
    image.acls().iter().cloned().map(keyed_acl).collect()
}

fn local_quotas(image: &Image) -> Entries<Quota> {
    let mut local = Entries::new();
    for (entity, values) in image.quotas().iter() {
        local.extend(values.iter().map(|(key, value)| keyed_quota((entity.clone(), *key, *value))));
    }
    local
}

/// Reports the entries that differ, including those that the mirror leaves alone.
pub(super) fn report<T: PartialEq + Entry>(
    pass: &Pass<'_>,
    source: &Entries<T>,
    local: impl Fn(&Image) -> Entries<T>,
    findings: &mut Findings,
) {
    let (image, is_reverse) = (pass.image(), pass.mirror.settings.is_reverse());
    let marks = image.mirror_marks(&pass.mirror.name).collect();
    for (text, blocks) in differences(source, &local(&image), &marks, is_reverse) {
        if blocks {
            findings.differ("", text);
        } else {
            findings.warn(
                finding::UNSUPPORTED,
                "",
                format!("{text} It was set here, so it stays."),
            );
        }
    }
}

/// Lists the ACLs, quotas and users that differ between the clusters, and changes nothing.
pub(super) async fn compare(pass: &Pass<'_>, findings: &mut Findings) {
    if let Some(source) = source_acls(pass, true, findings).await {
        report(pass, &source, local_acls, findings);
        brokers::compare_access(pass, findings).await;
    }
    if let Some(source) = source_quotas(pass, true, findings).await {
        report(pass, &source, local_quotas, findings);
    }
    check_users(pass, findings).await;
}

/// Copies the ACLs and quotas, and reports the differences that remain.
pub(super) async fn copy(pass: &Pass<'_>, findings: &mut Findings) {
    if let Some(source) = read_acls(pass, findings).await {
        let local = local_acls(&pass.image());
        let command = |acls: &[Acl], is_set: bool| match is_set {
            true => Command::CreateAcls(acls.to_vec()),
            false => Command::DeleteAcls(acls.iter().map(AclFilter::from).collect()),
        };
        if let Err(error) = apply(pass, ACL_PREFIX, &source, &local, command).await {
            findings.warn(finding::ERROR, "", format!("Cannot copy ACLs: {error}"));
        }
        report(pass, &source, local_acls, findings);
    }
    if let Some(source) = read_quotas(pass, findings).await {
        let local = local_quotas(&pass.image());
        if let Err(error) = apply(pass, QUOTA_PREFIX, &source, &local, alter_quotas).await {
            findings.warn(finding::ERROR, "", format!("Cannot copy quotas: {error}"));
        }
        report(pass, &source, local_quotas, findings);
    }
}

/// Builds one command with the quotas grouped by entity, because a command may name an entity only once.
fn alter_quotas(quotas: &[Quota], is_set: bool) -> Command {
    let mut by_entity: BTreeMap<QuotaEntity, Vec<(QuotaKey, Option<f64>)>> = BTreeMap::new();
    for (entity, key, value) in quotas {
        by_entity.entry(entity.clone()).or_default().push((*key, is_set.then_some(*value)));
    }
    let changes = by_entity.into_iter().map(|(entity, values)| QuotaChange { entity, values });
    Command::AlterQuotas { changes: changes.collect(), validate_only: false }
}

/// Makes the ACLs or quotas that this mirror manages match the source's. `command(entries, true)` builds a command that
/// sets the entries, and `command(entries, false)` one that deletes them.
pub(super) async fn apply<T: Clone + PartialEq>(
    pass: &Pass<'_>,
    prefix: &str,
    source: &Entries<T>,
    local: &Entries<T>,
    command: impl Fn(&[T], bool) -> Command,
) -> Result<(), CommandError> {
    let (image, name) = (pass.image(), &pass.mirror.name);
    // Check the mirror's state again, because it may have stopped while the source's ACLs or quotas were being read.
    if !image.mirror(name).is_some_and(|mirror| mirror.state.is_copying()) {
        return Ok(());
    }
    let marks: BTreeSet<&str> =
        image.mirror_marks(name).filter(|key| key.starts_with(prefix)).collect();
    let plan = plan(source, local, &marks, pass.mirror.settings.is_reverse());
    let mark = |keys: &[String], is_set: bool| Command::Mirror {
        name: name.clone(),
        change: MirrorChange::Mark { keys: keys.to_vec(), is_set },
    };
    for keys in plan.mark.chunks(ITEMS_PER_COMMAND_MAX) {
        execute(pass, mark(keys, true)).await?;
    }
    // Continue after an error here, because one rejected ACL or quota must not keep the others from being created or
    // deleted.
    let mut outcome = Ok(());
    for entries in plan.put.chunks(ITEMS_PER_COMMAND_MAX) {
        outcome = outcome.and(execute(pass, command(entries, true)).await);
    }
    for entries in plan.delete.chunks(ITEMS_PER_COMMAND_MAX) {
        execute(pass, command(entries, false)).await?;
    }
    for keys in plan.unmark.chunks(ITEMS_PER_COMMAND_MAX) {
        execute(pass, mark(keys, false)).await?;
    }
    outcome
}

async fn execute(pass: &Pass<'_>, command: Command) -> Result<(), CommandError> {
    match submit(pass.shared, command).await? {
        CommandReply::ConfigsAltered(results) => results.into_iter().try_for_each(|one| one.1),
        reply => reply.into_items().unwrap_or_default().into_iter().collect(),
    }
}

/// Reports the source's SCRAM users that are missing here. Kafka does not reveal credentials, so an operator must
/// create them.
pub(super) async fn check_users(pass: &Pass<'_>, findings: &mut Findings) {
    let users = match pass.source.describe_scram_users().await {
        Ok(users) => users,
        Err(error) if is_unsupported(&error) => {
            let text = "The source cannot list its SCRAM users, as Kafka before 2.7. Create those that you need here.";
            return findings.warn(finding::UNSUPPORTED, "", text.to_owned());
        }
        Err(error) => {
            return findings.record_failure(Side::Source, "list SCRAM users", &error, false);
        }
    };
    let image = pass.image();
    for (user, hashes) in users {
        if hashes.keys().all(|hash| image.scram(*hash, &user).is_none()) {
            let text = format!("SCRAM user '{user}' is missing here. Passwords cannot be copied.");
            findings.warn(finding::MISSING_USER, &user, text);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entries(pairs: &[(&str, u8)]) -> Entries<u8> {
        pairs.iter().map(|&(key, value)| (key.to_owned(), value)).collect()
    }

    #[test]
    fn only_marked_entries_are_changed_or_deleted() {
        let source = entries(&[("changed", 1), ("lost", 2), ("new", 3), ("own", 4), ("same", 5)]);
        let local = entries(&[("changed", 6), ("gone", 7), ("other", 8), ("own", 9), ("same", 5)]);
        let marks = BTreeSet::from(["changed", "deleted", "gone", "lost", "same"]);
        let expected = Plan {
            mark: vec!["new".to_owned()],
            put: vec![1, 2, 3],
            delete: vec![7],
            unmark: vec!["deleted".to_owned(), "gone".to_owned()],
        };
        assert_eq!(plan(&source, &local, &marks, false), expected);
        let reverse = plan(&source, &local, &marks, true);
        assert_eq!(
            (reverse.mark, reverse.put),
            (vec!["new".into(), "own".into()], vec![1, 2, 3, 4])
        );
    }

    impl Entry for u8 {
        fn text(&self) -> String {
            self.to_string()
        }
    }

    #[test]
    fn a_reverse_mirror_names_every_difference() {
        let source = entries(&[("missing", 1), ("own", 2), ("same", 3)]);
        let local = entries(&[("extra", 4), ("own", 5), ("same", 3)]);
        let blocks = |is_reverse| {
            let all = differences(&source, &local, &BTreeSet::new(), is_reverse);
            all.into_iter().map(|(_, blocks)| blocks).collect::<Vec<_>>()
        };
        assert_eq!((blocks(false), blocks(true)), (vec![true, false], vec![true; 3]));
    }

    #[test]
    fn the_stored_keys_keep_their_form() {
        assert_eq!(keyed_acl(fence::acl("orders").unwrap()).0, "acl:2:3:4:2:6:orders:6:User:*:1:*");
        let entity = own_entity(&admin::QuotaEntity::default().user(Some("al")).client_id(None));
        let (key, _) = keyed_quota((entity.unwrap(), QuotaKey::Produce, 1.0));
        assert_eq!(key, "quota:2:al:0:::producer_byte_rate");
    }
}
