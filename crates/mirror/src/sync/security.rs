//! Copies ACLs and quotas from the source cluster, and lists the source's SCRAM users that are missing locally.
//!
//! Before creating an ACL or quota, the mirror records in the metadata that it owns that entry. It changes or deletes
//! only entries that it owns.

use super::findings::{Findings, Side};
use super::{Pass, fence};
use crate::shared::submit;
use headwater_client::{AdminError, CallError, SendError, admin};
use headwater_metadata::command::CommandError;
use headwater_metadata::extension::{
    Extension, MirrorChange, QuotaChange, QuotaEntity, QuotaKey, Reply,
};
use headwater_protocol::extension::mirror::finding;
use headwater_security::acl::{Acl, AclFilter, Fields};
use headwater_types::ErrorCode;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

pub(super) const ITEMS_PER_COMMAND_MAX: usize = 1_000;

/// ACLs or quotas by key. The metadata stores these keys to track which entries the mirror created, so their format
/// must not change.
type Entries<T> = BTreeMap<String, T>;
type Quota = (QuotaEntity, QuotaKey, f64);

const ACL_PREFIX: &str = "acl:";
const QUOTA_PREFIX: &str = "quota:";

/// Formats `text` as `LENGTH:text`, so that a colon inside it cannot be mistaken for a separator.
fn length_prefixed(text: &str) -> String {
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
) -> Plan<T> {
    let mut plan =
        Plan { mark: Vec::new(), put: Vec::new(), delete: Vec::new(), unmark: Vec::new() };
    for (key, entry) in source {
        let (is_marked, existing) = (marks.contains(key.as_str()), local.get(key));
        if existing.is_none() && !is_marked {
            plan.mark.push(key.clone());
        }
        if existing.is_none_or(|existing| is_marked && existing != entry) {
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

/// Unwraps the source's response to a list request. Returns `None` if the source lacks the feature, or if the request
/// failed, which is added to `findings`.
fn listed<T>(outcome: Result<T, AdminError>, action: &str, findings: &mut Findings) -> Option<T> {
    match outcome {
        Ok(value) => Some(value),
        Err(AdminError::Call(CallError::Send { cause: SendError::Unsupported(_), .. })) => None,
        Err(error) => {
            let code = error.error_code();
            if !matches!(code, Some(ErrorCode::SecurityDisabled | ErrorCode::UnsupportedVersion)) {
                findings.record_failure(Side::Source, action, &error, false);
            }
            None
        }
    }
}

/// Whether this cluster enforces ACLs.
pub(super) fn has_authorizer(pass: &Pass<'_>) -> bool {
    let class = pass.shared.node.server().given().get("authorizer.class.name");
    class.is_some_and(|class| !class.trim().is_empty())
}

pub(super) async fn read_acls(pass: &Pass<'_>, findings: &mut Findings) -> Option<Entries<Acl>> {
    if !pass.config.copies_acls {
        return None;
    }
    let mut all =
        listed(pass.source.describe_acls(AclFilter::default()).await, "list ACLs", findings)?;
    fence::exclude_own(pass, &mut all, findings);
    if !all.is_empty() && !has_authorizer(pass) {
        let text =
            "The source has ACLs, but this cluster enforces none. Set authorizer.class.name.";
        findings.warn(finding::UNSUPPORTED, "", text.to_owned());
    }
    Some(all.into_iter().map(keyed_acl).collect())
}

pub(super) async fn read_quotas(
    pass: &Pass<'_>,
    findings: &mut Findings,
) -> Option<Entries<Quota>> {
    if !pass.config.copies_quotas {
        return None;
    }
    let all = pass.source.describe_quotas(&admin::QuotaEntity::default()).await;
    let mut quotas = Entries::new();
    for (entity, values) in listed(all, "list quotas", findings)? {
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

pub(super) async fn copy(pass: &Pass<'_>, findings: &mut Findings) {
    if let Some(source) = read_acls(pass, findings).await {
        let local: Entries<Acl> = pass.image().acls().iter().cloned().map(keyed_acl).collect();
        let command = |acls: &[Acl], is_set: bool| match is_set {
            true => Extension::CreateAcls(acls.to_vec()),
            false => Extension::DeleteAcls(acls.iter().map(AclFilter::from).collect()),
        };
        if let Err(error) = apply(pass, ACL_PREFIX, &source, &local, command).await {
            findings.warn(finding::ERROR, "", format!("Cannot copy ACLs: {error}"));
        }
    }
    if let Some(source) = read_quotas(pass, findings).await {
        let mut local = Entries::new();
        for (entity, values) in pass.image().quotas().iter() {
            local.extend(
                values.iter().map(|(key, value)| keyed_quota((entity.clone(), *key, *value))),
            );
        }
        if let Err(error) = apply(pass, QUOTA_PREFIX, &source, &local, alter_quotas).await {
            findings.warn(finding::ERROR, "", format!("Cannot copy quotas: {error}"));
        }
    }
}

/// Builds one command with the quotas grouped by entity, because a command may name an entity only once.
fn alter_quotas(quotas: &[Quota], is_set: bool) -> Extension {
    let mut by_entity: BTreeMap<QuotaEntity, Vec<(QuotaKey, Option<f64>)>> = BTreeMap::new();
    for (entity, key, value) in quotas {
        by_entity.entry(entity.clone()).or_default().push((*key, is_set.then_some(*value)));
    }
    let changes = by_entity.into_iter().map(|(entity, values)| QuotaChange { entity, values });
    Extension::AlterQuotas { changes: changes.collect(), validate_only: false }
}

/// Makes the ACLs or quotas that this mirror manages match the source's. `command(entries, true)` builds a command that
/// sets the entries, and `command(entries, false)` one that deletes them.
async fn apply<T: Clone + PartialEq>(
    pass: &Pass<'_>,
    prefix: &str,
    source: &Entries<T>,
    local: &Entries<T>,
    command: impl Fn(&[T], bool) -> Extension,
) -> Result<(), CommandError> {
    let (image, name) = (pass.image(), &pass.mirror.name);
    // Check the mirror's state again, because it may have stopped while the source's ACLs or quotas were being read.
    if !image.mirror(name).is_some_and(|mirror| mirror.state.is_copying()) {
        return Ok(());
    }
    let marks: BTreeSet<&str> =
        image.mirror_marks(name).filter(|key| key.starts_with(prefix)).collect();
    let plan = plan(source, local, &marks);
    let mark = |keys: &[String], is_set: bool| Extension::Mirror {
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

async fn execute(pass: &Pass<'_>, command: Extension) -> Result<(), CommandError> {
    let reply = submit(pass.shared, command.into()).await?;
    Reply::items(reply).unwrap_or_default().into_iter().collect()
}

/// Reports the source's SCRAM users that are missing here. Kafka does not reveal credentials, so an operator must
/// create them.
pub(super) async fn check_users(pass: &Pass<'_>, findings: &mut Findings) {
    let users = listed(pass.source.describe_scram_users().await, "list SCRAM users", findings);
    let image = pass.image();
    for (user, hashes) in users.unwrap_or_default() {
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
        assert_eq!(plan(&source, &local, &marks), expected);
    }

    #[test]
    fn the_stored_keys_keep_their_form() {
        assert_eq!(keyed_acl(fence::acl("orders").unwrap()).0, "acl:2:3:4:2:6:orders:6:User:*:1:*");
        let entity = own_entity(&admin::QuotaEntity::default().user(Some("al")).client_id(None));
        let (key, _) = keyed_quota((entity.unwrap(), QuotaKey::Produce, 1.0));
        assert_eq!(key, "quota:2:al:0:::producer_byte_rate");
    }
}
