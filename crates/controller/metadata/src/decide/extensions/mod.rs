//! Handles the controller commands for ACLs, SCRAM users, quotas, delegation tokens, mirrors, tiered storage and the
//! balancer, with Kafka's error codes.

pub(super) mod balancer;
pub(super) mod dead_letters;
pub(super) mod growth;
pub(super) mod mirrors;
pub(super) mod quotas;
#[cfg(test)]
mod tests;
pub(super) mod tiers;
pub(super) mod tokens;

pub(super) use mirrors::check_not_mirrored;

use super::topics::duplicates;
use super::{Emitter, check_item_count, features};
use crate::command::{CommandError, CommandReply, ItemResult};
use crate::extension::{Record, ScramChange};
use crate::image::Image;
use crate::limits::{RECORDS_PER_COMMAND_MAX, SECURITY_ENTRIES_MAX};
use crate::version;
use headwater_security::Principal;
use headwater_security::acl::{Acl, AclFilter};
use headwater_security::sasl::{SCRAM_ITERATIONS, ScramHash};
use headwater_types::ErrorCode;
use headwater_types::topics::CONFIG_VALUE_BYTES_MAX;
use std::collections::BTreeSet;

/// The maximum number of filter-to-ACL comparisons in one command. The limit is needed because the controller sends no
/// heartbeats while it compares.
const COMPARISONS_MAX: usize = 10_000_000;

pub(super) fn create_acls(out: &mut Emitter, acls: &[Acl]) -> Result<CommandReply, CommandError> {
    decide_each(out, acls, create_acl)
}

pub(super) fn alter_scram(
    out: &mut Emitter,
    changes: &[ScramChange],
) -> Result<CommandReply, CommandError> {
    let twice = duplicates(changes.iter().map(|change| &change.user));
    let before = out.image().clone();
    let reply = decide_each(out, changes, |image, change| {
        if twice.contains(&change.user) {
            let text = "A user credential cannot be altered twice in the same request";
            return Err(CommandError::new(ErrorCode::DuplicateResource, text));
        }
        alter_credential(image, change)
    })?;
    let has_user = |image: &Image, user: &str| {
        ScramHash::ALL.into_iter().any(|hash| image.scram(hash, user).is_some())
    };
    let mut deleted = BTreeSet::new();
    for ScramChange { user, .. } in changes {
        if has_user(&before, user) && !has_user(out.image(), user) {
            deleted.insert(Principal::user(user).as_str().to_owned());
        }
    }
    tokens::remove_of(out, &deleted)?;
    Ok(reply)
}

/// Emits an extension record. It is encoded first and decoded again to update the image, so a record that cannot be
/// decoded never reaches the metadata log.
pub(super) fn emit(out: &mut Emitter, record: &Record) -> Result<(), CommandError> {
    features::require(out, record.level())?;
    out.emit(record.wrap())
}

/// Accepts or rejects each item of a command separately. No metadata record is written for an item that changes
/// nothing.
fn decide_each<T>(
    out: &mut Emitter,
    items: &[T],
    decide: impl Fn(&Image, &T) -> ItemResult<Option<Record>>,
) -> Result<CommandReply, CommandError> {
    check_item_count(items.len())?;
    let mut results = Vec::with_capacity(items.len());
    for item in items {
        let decided =
            decide(out.image(), item).and_then(|record| record.map(check_record_size).transpose());
        if let Ok(Some(record)) = &decided {
            emit(out, record)?;
        }
        results.push(decided.map(drop));
    }
    Ok(CommandReply::Items(results))
}

/// Rejects a record that exceeds the size limit of a config value. The limit is needed because snapshots are split by
/// record count and not by size.
fn check_record_size(record: Record) -> ItemResult<Record> {
    match record.stored_value().len() {
        ..=CONFIG_VALUE_BYTES_MAX => Ok(record),
        bytes => Err(invalid(format!(
            "The entry would take {bytes} bytes; {CONFIG_VALUE_BYTES_MAX} are allowed."
        ))),
    }
}

fn invalid(text: impl Into<String>) -> CommandError {
    CommandError::new(ErrorCode::InvalidRequest, text)
}

fn check_capacity(count: usize, limit: usize, things: &str) -> ItemResult<()> {
    if count >= limit {
        let text = format!("There are {limit} {things}, which is the limit.");
        return Err(CommandError::new(ErrorCode::PolicyViolation, text));
    }
    Ok(())
}

/// Checks the host of an ACL that a client wants to create. The broker calls this too, because a controller of 0.1.4
/// stores any host.
///
/// # Errors
/// The host is invalid, or it is a new subnet that an older node would not enforce.
pub fn check_new_acl(image: &Image, acl: &Acl) -> ItemResult<()> {
    acl.check_host().map_err(|error| invalid(error.to_string()))?;
    if acl.has_cidr_host() && !image.acls().contains(acl) {
        features::check_nodes_support(image, version::SUBNET_ACLS)?;
    }
    Ok(())
}

fn create_acl(image: &Image, acl: &Acl) -> ItemResult<Option<Record>> {
    check_new_acl(image, acl)?;
    if image.acls().contains(acl) {
        return Ok(None);
    }
    check_capacity(image.acls().len(), SECURITY_ENTRIES_MAX, "ACLs")?;
    Ok(Some(Record::Acl(acl.clone())))
}

/// Deletes the matching ACLs. As in Kafka, each filter's result lists all of its matches, including those that an
/// earlier filter also matched.
pub(super) fn delete_acls(
    out: &mut Emitter,
    filters: &[AclFilter],
) -> Result<CommandReply, CommandError> {
    check_item_count(filters.len())?;
    let before = out.image().acls().clone();
    // Count only the filters without a resource name, because they scan all ACLs. The others use the index by name.
    let scans = filters.iter().filter(|filter| filter.name.is_none()).count();
    if scans.saturating_mul(before.len()) > COMPARISONS_MAX {
        return Err(invalid("The request has too many filters without a resource name."));
    }
    let mut lists = Vec::with_capacity(filters.len());
    let mut capacity = RECORDS_PER_COMMAND_MAX;
    for filter in filters {
        let matched: Vec<Acl> = before.matching(filter).take(capacity + 1).cloned().collect();
        capacity = capacity.checked_sub(matched.len()).ok_or_else(|| {
            invalid(format!("One request can delete at most {RECORDS_PER_COMMAND_MAX} ACLs."))
        })?;
        for acl in &matched {
            if out.image().acls().contains(acl) {
                emit(out, &Record::RemoveAcl(acl.clone()))?;
            }
        }
        lists.push(matched);
    }
    Ok(CommandReply::Acls(lists))
}

fn alter_credential(image: &Image, change: &ScramChange) -> ItemResult<Option<Record>> {
    let unacceptable = |text| Err(CommandError::new(ErrorCode::UnacceptableCredential, text));
    let exists = image.scram(change.hash, &change.user).is_some();
    match change.credential.as_ref().map(|credential| credential.iterations) {
        _ if change.user.is_empty() => return unacceptable("Username must not be empty"),
        Some(count) if count < *SCRAM_ITERATIONS.start() => {
            return unacceptable("Too few iterations");
        }
        Some(count) if count > *SCRAM_ITERATIONS.end() => {
            return unacceptable("Too many iterations");
        }
        _ if exists => {}
        Some(_) => check_capacity(image.scram_users().len(), SECURITY_ENTRIES_MAX, "users")?,
        None => {
            let text = "Attempt to delete a user credential that does not exist";
            return Err(CommandError::new(ErrorCode::ResourceNotFound, text));
        }
    }
    Ok(Some(Record::Scram(change.clone())))
}
