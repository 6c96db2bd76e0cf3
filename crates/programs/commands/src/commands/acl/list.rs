//! `headwater acl list`, and the table that the other commands print too.

use super::words::{self, word};
use crate::exit::{Failure, Failures};
use crate::options::Format;
use crate::outages::tell;
use crate::output::{Table, conclude};
use clap::Args;
use headwater_client::acl::{Acl, AclFilter, EVERYONE, HostRules, ResourceType};
use headwater_client::{AdminClient, AdminError};
use serde::Serialize;

/// Lists ACLs.
#[derive(Debug, Args)]
pub struct List {
    /// Only this type of resource: topic, group, cluster, transactional-id, delegation-token or user
    #[arg(value_name = "TYPE", value_parser = words::resource_type)]
    kind: Option<ResourceType>,

    /// Only the ACLs that apply to this name, also by a prefix or by '*'
    name: Option<String>,

    /// Only the ACLs that apply to this principal, also as 'User:*'
    #[arg(long, value_parser = words::principal)]
    principal: Option<String>,
}

#[derive(Debug, Serialize)]
struct Report {
    acls: Vec<Row>,
}

#[derive(Clone, Debug, Serialize)]
pub struct Row {
    permission: String,
    principal: String,
    host: String,
    operation: String,
    resource_type: String,
    pattern: String,
    name: String,
}

impl List {
    pub async fn run(self, admin: &AdminClient, format: Format) -> Result<(), Failures> {
        let mut filter = AclFilter::default();
        (filter.resource_type, filter.name, filter.applying) = (self.kind, self.name, true);
        let mut acls = admin.describe_acls(filter).await?;
        if let Some(principal) = self.principal.as_deref() {
            acls.retain(|acl| [principal, EVERYONE].contains(&acl.principal()));
        }
        let rules = host_rules(admin, &acls).await?;
        for acl in acls.iter().filter(|acl| rules.ignore(acl) || acl.check_host().is_err()) {
            tell(&format!("warning: this cluster matches no client with the host of {acl}"));
        }
        show(format, Vec::new(), &acls)
    }
}

/// Asks the cluster only if its rules matter for these ACLs.
pub async fn host_rules(admin: &AdminClient, acls: &[Acl]) -> Result<HostRules, AdminError> {
    let strictest = HostRules { has_subnets: false, has_all_spellings: false };
    match acls.iter().any(|acl| strictest.ignore(acl)) {
        true => admin.acl_host_rules().await,
        false => Ok(HostRules::OWN),
    }
}

pub fn show(format: Format, failures: Vec<Failure>, acls: &[Acl]) -> Result<(), Failures> {
    if acls.is_empty() && !failures.is_empty() {
        return Failures::check(failures);
    }
    conclude(
        format,
        failures,
        &Report { acls: acls.iter().map(Row::from).collect() },
        |report, out| {
            let mut table = Table::new([
                "PERMISSION",
                "PRINCIPAL",
                "HOST",
                "OPERATION",
                "TYPE",
                "PATTERN",
                "NAME",
            ]);
            for row in report.acls.iter().cloned() {
                let Row { permission, principal, host, operation, resource_type, pattern, name } =
                    row;
                table.row([permission, principal, host, operation, resource_type, pattern, name]);
            }
            table.write(out)
        },
    )
}

impl From<&Acl> for Row {
    fn from(acl: &Acl) -> Row {
        let resource = acl.resource();
        Row {
            permission: word(acl.permission()),
            principal: acl.principal().to_owned(),
            host: acl.host().to_owned(),
            operation: word(acl.operation()),
            resource_type: word(resource.kind),
            pattern: word(resource.pattern),
            name: resource.name.to_owned(),
        }
    }
}
