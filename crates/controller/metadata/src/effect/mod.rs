//! Decides whether an entry of the metadata takes effect: an ACL, a quota, a user, a config or a mirror's pattern.
//!
//! A broker refuses a client's new entry that takes none, and [`stored_entries`] lists such entries for the health check.
//! The controller does not make these checks, because a mirror and a migration must copy whatever their source has. An
//! entry that is stored already passes again, so that a tool which applies a whole list keeps working.

mod lists;
mod patterns;
mod stored;
#[cfg(test)]
mod tests;

pub use stored::{StoredEntry, shell_word, stored_entries};

use crate::command::{CommandError, ConfigChange, ConfigOp, ItemResult, ResourceChanges};
use crate::config::{BrokerScope, ServerConfig, check_dynamic, right_name, spec_of};
use crate::extension::{MirrorSettings, QuotaChange, QuotaEntity};
use crate::image::{ConfigResource, ConfigResourceKind, Configs, Image};
use headwater_security::acl::Acl;
use headwater_security::acl::effect::{self, NoEffect, check_id, quoted};
use headwater_security::sasl::ScramHash;
use headwater_types::{ErrorCode, nearest};
use std::net::IpAddr;

/// Checks an ACL that a client creates.
///
/// # Errors
/// It is new, and would decide no request.
pub fn check_acl(image: &Image, acl: &Acl) -> ItemResult<()> {
    if image.acls().contains(acl) {
        return Ok(());
    }
    effect::check_acl(acl, |user| has_user(image, user)).map_err(invalid)
}

/// Checks the owner or a renewer of a delegation token.
///
/// # Errors
/// No client would have this principal.
pub fn check_principal(image: &Image, principal: &str) -> ItemResult<()> {
    effect::check_principal(principal, |user| has_user(image, user)).map_err(invalid)
}

/// Checks the name of a user that gets a password.
///
/// # Errors
/// The user is new, and its clients and ACLs would have another name.
pub fn check_user(image: &Image, user: &str) -> ItemResult<()> {
    if has_user(image, user) {
        return Ok(());
    }
    effect::check_new_user(user)
        .map_err(|why| CommandError::new(ErrorCode::UnacceptableCredential, why.with_remedy()))
}

/// Checks a client's change of quotas.
///
/// # Errors
/// It sets a new value for an entity that matches no client.
pub fn check_quotas(image: &Image, QuotaChange { entity, values }: &QuotaChange) -> ItemResult<()> {
    let stored = |key| image.quotas().get(entity, key);
    if values.iter().all(|(key, value)| value.is_none() || stored(*key) == *value) {
        return Ok(());
    }
    check_entity(image, entity).map_err(invalid)
}

/// Checks the patterns among the settings that a client gives a mirror.
///
/// # Errors
/// A new pattern would not select the names that it seems to.
pub fn check_mirror(image: &Image, mirror: &str, given: &MirrorSettings) -> ItemResult<()> {
    for (name, list) in &given.0 {
        let stored = image.mirror(mirror).and_then(|mirror| mirror.settings.get(name));
        if stored != Some(list.as_str())
            && let Some(right) = patterns::corrected(name, list)
        {
            let text = patterns::explained(name, &right).with_remedy();
            return Err(CommandError::new(ErrorCode::InvalidConfig, text));
        }
    }
    Ok(())
}

/// Checks a client's changes of one resource's configs. The controller validates the result too.
///
/// # Errors
/// A change would take no effect on the broker with the settings `server`.
pub fn check_configs(
    server: &ServerConfig,
    image: &Image,
    ResourceChanges { resource, changes }: &ResourceChanges,
) -> ItemResult<()> {
    let none = Configs::new();
    let stored = image.configs(resource).map_or(&none, |configs| &**configs);
    for ConfigChange { name, op, value } in changes {
        let old = stored.get(name.as_str()).map(|text| &**text);
        match (op, value.as_deref()) {
            (ConfigOp::Set | ConfigOp::Append, Some(value)) if old != Some(value) => {
                check_config(server, image, resource, (name, value)).map_err(invalid)?;
                if resource.kind == ConfigResourceKind::Broker {
                    check_new_value(name, value, old.unwrap_or_default()).map_err(invalid)?;
                }
            }
            (ConfigOp::Delete, _) if old.is_none() => {
                check_deletion(resource.kind, name, stored).map_err(invalid)?;
            }
            _ => {}
        }
    }
    Ok(())
}

fn check_config(
    server: &ServerConfig,
    image: &Image,
    ConfigResource { kind, name: owner }: &ConfigResource,
    config: (&str, &str),
) -> Result<(), NoEffect> {
    match kind {
        ConfigResourceKind::Broker if owner.is_empty() => {
            check_dynamic(server, image, BrokerScope::ClusterDefault, config)
        }
        ConfigResourceKind::Broker => match owner.parse::<i32>() {
            Ok(id) if id.to_string() != **owner => {
                let text = format!("no broker reads the configs of {}", quoted(owner));
                Err(NoEffect::new(text, format!("write {id}")))
            }
            _ => check_dynamic(server, image, BrokerScope::OneBroker, config),
        },
        ConfigResourceKind::Group => check_id(owner, "group", "set the config on each group"),
        ConfigResourceKind::ClientMetrics if spec_of(*kind, config.0).is_some() => Err(
            NoEffect::new("brokers collect no metrics of clients", "read them from the clients"),
        ),
        // The controller knows all names and values of these.
        ConfigResourceKind::ClientMetrics | ConfigResourceKind::Topic => Ok(()),
    }
}

fn check_new_value(name: &str, value: &str, old: &str) -> Result<(), NoEffect> {
    if name == Image::FULL_LOG_DIRS {
        let text = format!("the broker sets {name} itself");
        return Err(NoEffect::new(text, "cordoned.log.dirs keeps new replicas out of a directory"));
    }
    let stored = lists::ineffective_items(name, old);
    let mut found = lists::ineffective_items(name, value).into_iter();
    found.find(|item| !stored.contains(item)).map_or(Ok(()), |item| Err(item.why))
}

/// As in Kafka, the deletion of an absent config succeeds. That would mislead if the client means one that stays.
fn check_deletion(kind: ConfigResourceKind, name: &str, stored: &Configs) -> Result<(), NoEffect> {
    let meant = right_name(kind, name).filter(|right| stored.contains_key(*right));
    let similar = match spec_of(kind, name) {
        Some(_) => None,
        None => nearest(name, stored.keys().map(|name| &**name)),
    };
    match meant.or(similar) {
        Some(meant) => {
            Err(NoEffect::new(format!("{} is not set", quoted(name)), format!("delete {meant}")))
        }
        None => Ok(()),
    }
}

/// An empty name stands for the default.
fn check_entity(image: &Image, entity: &QuotaEntity) -> Result<(), NoEffect> {
    let for_many =
        |option: &str| format!("name each one, or set the default quota (--default-{option})");
    for (option, name) in [("user", &entity.user), ("client-id", &entity.client_id)] {
        match name.as_deref() {
            None | Some("") => {}
            Some(user) if option == "user" && has_user(image, user) => {}
            Some("<default>") => {
                return Err(NoEffect::new(
                    "'<default>' is only how tools show the default",
                    for_many(option),
                ));
            }
            Some(user) if option == "user" => effect::check_user(user, &for_many(option))?,
            Some(id) => check_id(id, "client id", &for_many(option))?,
        }
    }
    match entity.ip.as_deref().and_then(|ip| ip.parse::<IpAddr>().ok()) {
        Some(ip) if ip.is_unspecified() => {
            Err(NoEffect::new(format!("no client has the address {ip}"), for_many("ip")))
        }
        _ => Ok(()),
    }
}

fn has_user(image: &Image, user: &str) -> bool {
    ScramHash::ALL.into_iter().any(|hash| image.scram(hash, user).is_some())
}

fn invalid(why: NoEffect) -> CommandError {
    CommandError::new(ErrorCode::InvalidRequest, why.with_remedy())
}
