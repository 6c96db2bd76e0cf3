//! Checks ACLs before they are stored, and deletes users.

use headwater_client::acl::{Acl, Operation, PatternType, Resource, ResourceType, WILDCARD};
use headwater_client::admin::ScramHash;
use headwater_client::{AdminClient, AdminError, ErrorCode};
use std::fmt::Display;
use std::net::IpAddr;

/// The reason why an ACL would never apply.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct NoEffect {
    /// The reason in words.
    pub message: String,
    /// The step that may help.
    pub remedy: Option<String>,
}

/// A part of an ACL as the command line writes it: `DESCRIBE_CONFIGS` becomes `describe-configs`.
pub fn word(value: impl Display) -> String {
    value.to_string().to_ascii_lowercase().replace('_', "-")
}

/// Several such words, for a sentence.
pub fn choices(values: &[impl Display]) -> String {
    values.iter().map(word).collect::<Vec<_>>().join(", ")
}

/// Checks an ACL that is about to be added.
///
/// # Errors
/// A broker would store the ACL, and it would never apply.
pub fn check_effect(acl: &Acl) -> Result<(), NoEffect> {
    let (Resource { kind, name, pattern, .. }, operation) = (acl.resource(), acl.operation());
    let refuse = |message, remedy| Err(NoEffect { message, remedy });
    // Kafka's list lacks DELETE on the cluster, but DeleteTopics asks for it.
    let is_unlisted = operation == Operation::All
        || (kind, operation) == (ResourceType::Cluster, Operation::Delete);
    if !is_unlisted && !kind.operations().contains(&operation) {
        let text = format!("a {} has no operation {}", word(kind), word(operation));
        return refuse(text, Some(format!("it has {}", choices(kind.operations()))));
    }
    if kind == ResourceType::Topic
        && name.contains(WILDCARD)
        && (name, pattern) != (WILDCARD, PatternType::Literal)
    {
        let remedy = "give '*' alone for all topics, or the beginning of the names with --prefix";
        return refuse(format!("{name} would match no topic"), Some(remedy.to_owned()));
    }
    match acl.principal().split_once(':') {
        Some((kind, name)) if kind != "User" && kind.eq_ignore_ascii_case("User") => {
            refuse(format!("case matters in a principal: write User:{name}"), None)
        }
        _ => Ok(()),
    }
}

/// Gives an ACL the host that a user has typed: `*`, an address or a subnet. An address gets the only spelling that
/// Kafka matches.
///
/// # Errors
/// No client would match the host, or it is ambiguous.
pub fn with_typed_host(acl: &Acl, host: &str) -> Result<Acl, NoEffect> {
    let refusal = |message| NoEffect { message, remedy: None };
    if let Ok(address) = host.parse::<IpAddr>() {
        if address.is_unspecified() {
            return Err(refusal(format!(
                "no client has the address {address}: leave the host out to name all"
            )));
        }
        return Ok(acl.clone().at_host(address));
    }
    let acl = acl.with_host(host).map_err(|error| refusal(error.to_string()))?;
    acl.check_host().map_err(|error| refusal(error.to_string()))?;
    if host != WILDCARD && acl.subnet().is_none() {
        let text = "the host must be an IP address or a subnet such as 10.0.0.0/8, because brokers do not compare names";
        return Err(refusal(text.to_owned()));
    }
    // A broker ignores the bits after the length, so a mistyped length would go unnoticed.
    if let Some((subnet, (address, _))) = acl.subnet().zip(host.split_once('/'))
        && address.parse().is_ok_and(|address: IpAddr| address != subnet.first())
    {
        return Err(refusal(format!(
            "{host} would match all of {subnet}: write that subnet, or only the address"
        )));
    }
    Ok(acl)
}

/// Finds out whether a cluster would store one of these ACLs and never apply it, because it knows no subnets.
///
/// # Errors
/// The cluster does not answer.
pub async fn unsupported_subnet(
    admin: &AdminClient,
    acls: &[Acl],
) -> Result<Option<NoEffect>, AdminError> {
    let Some(acl) = acls.iter().find(|acl| acl.has_cidr_host()) else { return Ok(None) };
    if admin.acl_host_rules().await?.has_subnets {
        return Ok(None);
    }
    Ok(Some(NoEffect {
        message: format!("this cluster would match no client with the subnet {}", acl.host()),
        remedy: Some("upgrade it to Kafka 4.4 or Headwater 0.1.5, or name single addresses".into()),
    }))
}

/// Deletes a user's passwords for some mechanisms.
///
/// # Errors
/// The user has none of them, or the cluster refuses or does not answer.
pub async fn delete_user(
    admin: &AdminClient,
    user: &str,
    hashes: impl IntoIterator<Item = ScramHash>,
) -> Result<(), AdminError> {
    let (mut found, mut missing, mut failed) = (false, None, None);
    for hash in hashes {
        match admin.delete_scram_password(user, hash).await {
            Ok(()) => found = true,
            Err(error) if error.error_code() == Some(ErrorCode::ResourceNotFound) => {
                missing = Some(error)
            }
            Err(error) => failed = Some(error),
        }
    }
    failed.or(missing.filter(|_| !found)).map_or(Ok(()), Err)
}
