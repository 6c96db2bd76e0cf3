//! The ACLs. Their parts travel as the words of `headwater acl`.

use super::refusal;
use crate::api::changes::until_shown;
use crate::calls::{Calls, Nothing};
use crate::failure::{Failure, Outcome};
use crate::session::Session;
use headwater_client::ErrorCode;
use headwater_client::acl::{
    Acl, AclFilter, Fields, Operation, PatternType, Permission, ResourceType,
};
use headwater_operations::access::{self, word};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use ts_rs::TS;

#[derive(Serialize, Deserialize, TS)]
struct AclEntry {
    principal: String,
    host: String,
    operation: String,
    kind: String,
    name: String,
    is_prefix: bool,
    denies: bool,
}

#[derive(Serialize, TS)]
struct Acls {
    /// `None` if the cluster has no authorizer.
    entries: Option<Vec<AclEntry>>,
    /// The operations of each type of resource.
    operations: BTreeMap<String, Vec<String>>,
}

pub(super) fn add(calls: &mut Calls) {
    calls.read("acls.list", list);
    calls.change("acls.add", create);
    calls.change("acls.remove", remove);
}

impl From<&Acl> for AclEntry {
    fn from(acl: &Acl) -> AclEntry {
        AclEntry {
            principal: acl.principal().to_owned(),
            host: acl.host().to_owned(),
            operation: word(acl.operation()),
            kind: word(acl.resource().kind),
            name: acl.resource().name.to_owned(),
            is_prefix: acl.resource().pattern == PatternType::Prefixed,
            denies: acl.permission() == Permission::Deny,
        }
    }
}

impl AclEntry {
    fn acl(&self) -> Outcome<Acl> {
        let unknown = |text: &str| Failure::bad(format!("An ACL cannot name {text:?}"));
        let fields = Fields {
            resource_type: ResourceType::parse(&self.kind)
                .ok_or_else(|| unknown(&self.kind))?
                .code(),
            name: self.name.as_str(),
            pattern: if self.is_prefix { PatternType::Prefixed } else { PatternType::Literal }
                .code(),
            principal: &self.principal,
            host: &self.host,
            operation: Operation::parse(&self.operation)
                .ok_or_else(|| unknown(&self.operation))?
                .code(),
            permission: if self.denies { Permission::Deny } else { Permission::Allow }.code(),
        };
        Acl::from_fields(fields).map_err(Failure::bad)
    }

    /// Refuses an ACL that would never apply.
    fn new_acl(&self) -> Outcome<Acl> {
        access::typed_acl(&self.acl()?).map_err(refusal)
    }
}

async fn list(session: Arc<Session>, _: Nothing) -> Outcome<Acls> {
    let entries = match session.admin.describe_acls(AclFilter::default()).await {
        Err(error) if error.error_code() == Some(ErrorCode::SecurityDisabled) => None,
        outcome => {
            let mut acls = outcome?;
            acls.sort_by(|one, other| (one.principal(), one).cmp(&(other.principal(), other)));
            Some(acls.iter().map(AclEntry::from).collect())
        }
    };
    let of_kind = |kind: &ResourceType| (word(kind), kind.operations().iter().map(word).collect());
    Ok(Acls { entries, operations: ResourceType::ALL.iter().map(of_kind).collect() })
}

async fn create(session: Arc<Session>, entries: Vec<AclEntry>) -> Outcome<()> {
    let acls: Vec<_> = entries.iter().map(AclEntry::new_acl).collect::<Outcome<_>>()?;
    if let Some(idle) = access::unsupported_subnet(&session.admin, &acls).await? {
        return Err(refusal(idle));
    }
    session.admin.create_acls(acls.clone()).await.into_iter().collect::<Result<(), _>>()?;
    if let Some(last) = acls.last() {
        settle(&session, last, true).await;
    }
    Ok(())
}

/// The filter names all parts, so it matches this ACL alone.
async fn remove(session: Arc<Session>, entry: AclEntry) -> Outcome<()> {
    let acl = entry.acl()?;
    let removed = session.admin.delete_acls(vec![AclFilter::from(&acl)]).await.pop().transpose()?;
    if removed.is_none_or(|acls| acls.is_empty()) {
        return Err(Failure::missing(format!("There is no such ACL: {acl}")));
    }
    settle(&session, &acl, false).await;
    Ok(())
}

/// Waits a moment until a broker lists the ACL, or no longer does.
async fn settle(session: &Session, acl: &Acl, exists: bool) {
    until_shown(|| async {
        let found = session.admin.describe_acls(AclFilter::from(acl)).await;
        found.map(|found| found.is_empty() != exists)
    })
    .await;
}
