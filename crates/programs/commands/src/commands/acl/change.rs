//! `headwater acl add` and `headwater acl remove`. Both print the ACLs that they have changed.

use super::list::show;
use super::words;
use crate::exit::{Failure, Failures};
use crate::options::Format;
use clap::Args;
use headwater_client::AdminClient;
use headwater_client::acl::{Acl, AclFilter, Operation, Resource, ResourceType};
use headwater_operations::access::{self, NoEffect};
use std::collections::BTreeSet;
use std::net::IpAddr;

/// Adds ACLs.
#[derive(Debug, Args)]
#[command(mut_arg("operations", |it| it.required(true)), mut_arg("kind", |it| it.required(true)))]
pub struct Add {
    #[command(flatten)]
    named: Named,
}

/// Removes ACLs.
#[derive(Debug, Args)]
pub struct Remove {
    #[command(flatten)]
    named: Named,

    /// Every ACL that names the principal, also those that deny
    #[arg(long, conflicts_with_all = ["operations", "prefix", "deny", "host"])]
    all: bool,
}

#[derive(Debug, Args)]
struct Named {
    /// For example User:alice; 'User:*' is everyone
    #[arg(index = 1, value_parser = words::principal)]
    principal: String,

    /// With commas: read, write, create, delete, alter, describe, describe-configs, alter-configs, all, ...
    #[arg(index = 2, value_parser = words::operations)]
    operations: Option<Box<[Operation]>>,

    /// topic, group, cluster, transactional-id, delegation-token or user
    #[arg(index = 3, value_name = "TYPE", value_parser = words::resource_type)]
    kind: Option<ResourceType>,

    /// The name of the resource, or '*' for all; the cluster has none
    #[arg(index = 4)]
    name: Option<String>,

    /// The ACL is for all names that begin with NAME
    #[arg(long, requires = "name")]
    prefix: bool,

    /// The ACL denies; it wins over every ACL that allows
    #[arg(long)]
    deny: bool,

    /// The ACL is only for clients with this IP address, or in a subnet such as 10.0.0.0/8; may be given several times
    #[arg(long, value_name = "ADDRESS")]
    host: Vec<String>,
}

impl Add {
    pub async fn run(self, admin: &AdminClient, format: Format) -> Result<(), Failures> {
        let acls: Result<BTreeSet<_>, _> =
            self.named.acls()?.iter().map(access::typed_acl).collect();
        let acls = Vec::from_iter(acls.map_err(refusal)?);
        if let Some(idle) = access::unsupported_subnet(admin, &acls).await? {
            return Err(refusal(idle).into());
        }
        let (mut failures, mut added) = (Vec::new(), Vec::new());
        for (outcome, acl) in admin.create_acls(acls.clone()).await.into_iter().zip(acls) {
            match outcome {
                Ok(()) => added.push(acl),
                Err(error) => failures.push(error.into()),
            }
        }
        show(format, failures, &added)
    }
}

impl Remove {
    pub async fn run(self, admin: &AdminClient, format: Format) -> Result<(), Failures> {
        // Each item has the filters for one ACL, and the error if none of them matches.
        let wanted: Vec<(Vec<AclFilter>, String)> = if self.all {
            let filter =
                AclFilter { principal: Some(self.named.principal.clone()), ..Default::default() };
            vec![(vec![filter], format!("no ACL names {}", self.named.principal))]
        } else {
            let acls = self.named.acls()?;
            acls.iter().map(|acl| (spellings(acl), format!("no ACL says {acl}"))).collect()
        };
        let filters = wanted.iter().flat_map(|(filters, _)| filters).cloned().collect();
        let mut outcomes = admin.delete_acls(filters).await.into_iter();
        let (mut failures, mut removed) = (Vec::new(), Vec::new());
        for (filters, absence) in wanted {
            let before = (failures.len(), removed.len());
            for outcome in outcomes.by_ref().take(filters.len()) {
                match outcome {
                    Ok(acls) => removed.extend(acls),
                    Err(error) => failures.push(error.into()),
                }
            }
            // After a typing error the right is still there, so this must not look like success.
            if (failures.len(), removed.len()) == before {
                failures.push(
                    Failure::failed(absence).with_remedy("`headwater acl list` shows the ACLs"),
                );
            }
        }
        show(format, failures, &removed)
    }
}

/// Selects an ACL with its host as typed, and as `add` would store it.
fn spellings(acl: &Acl) -> Vec<AclFilter> {
    let respelled = acl.host().parse::<IpAddr>().map(|host| acl.clone().at_host(host));
    let other = respelled.ok().filter(|other| other != acl);
    other.iter().chain([acl]).map(AclFilter::from).collect()
}

impl Named {
    /// The hosts stay as typed, because `remove` must also name those that `add` refuses.
    fn acls(&self) -> Result<Vec<Acl>, Failure> {
        let (Some(operations), Some(kind)) = (&self.operations, self.kind) else {
            return Err(Failure::usage("name the operations and the resource, or give --all"));
        };
        let name = words::resource_name(kind, self.name.as_deref())?;
        let resource = if self.prefix {
            Resource::prefixed(kind, name)
        } else {
            Resource::literal(kind, name)
        };
        let make = if self.deny { Acl::deny } else { Acl::allow };
        let mut acls = BTreeSet::new();
        for operation in operations {
            let acl = make(&self.principal, *operation, resource).map_err(Failure::usage)?;
            for host in &self.host {
                acls.insert(acl.with_host(host).map_err(Failure::usage)?);
            }
            acls.extend(self.host.is_empty().then_some(acl));
        }
        Ok(acls.into_iter().collect())
    }
}

fn refusal(idle: NoEffect) -> Failure {
    Failure::usage(idle.message).with_better_remedy(idle.remedy)
}
