//! Checks ACLs before they are stored, and deletes users.

use headwater_client::acl::Acl;
use headwater_client::acl::effect::check_typed_acl;
use headwater_client::admin::ScramHash;
use headwater_client::{AdminClient, AdminError, ErrorCode};
use std::net::IpAddr;

pub use headwater_client::acl::effect::{NoEffect, check_new_user, choices, word};

/// Checks an ACL that a user has typed. Its host is `*`, an address or a subnet. An address gets the only spelling that
/// Kafka matches.
///
/// # Errors
/// The ACL would never apply, or its host is ambiguous.
pub fn typed_acl(acl: &Acl) -> Result<Acl, NoEffect> {
    check_typed_acl(acl)?;
    let host = acl.host();
    if let Ok(address) = host.parse::<IpAddr>() {
        return Ok(acl.clone().at_host(address));
    }
    // A broker ignores the bits after the length, so a mistyped length would go unnoticed.
    if let Some((subnet, (address, _))) = acl.subnet().zip(host.split_once('/'))
        && address.parse().is_ok_and(|address: IpAddr| address != subnet.first())
    {
        return Err(NoEffect::bare(format!(
            "{host} would match all of {subnet}: write that subnet, or only the address"
        )));
    }
    Ok(acl.clone())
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
