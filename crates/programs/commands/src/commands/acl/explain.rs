//! `headwater acl explain`: runs the broker's own decision on the cluster's ACLs and settings.

use super::list::{Row, host_rules};
use super::words;
use crate::exit::{FAILED, Failure, Failures};
use crate::options::Format;
use crate::output::print;
use clap::Args;
use headwater_client::acl::derived::topic_of_dead_letters;
use headwater_client::acl::{
    Access, Acl, AclFilter, Acls, Decision, Operation, Policy, ResourceType, Subnet,
};
use headwater_client::admin::{ConfigResource, DescribeConfigs};
use headwater_client::{AdminClient, ErrorCode};
use serde::Serialize;
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

const SETTINGS_UNKNOWN: &str = "The answer counts only ACLs, because the broker does not show whether \
                                super.users or allow.everyone.if.no.acl.found allow it.";

/// Explains a decision.
#[derive(Debug, Args)]
pub struct Explain {
    /// For example User:alice
    #[arg(value_parser = words::principal)]
    principal: String,

    /// read, write, create, delete, alter, describe, describe-configs, alter-configs, ...
    #[arg(value_parser = words::operation)]
    operation: Operation,

    /// topic, group, cluster, transactional-id, delegation-token or user
    #[arg(value_name = "TYPE", value_parser = words::resource_type)]
    kind: ResourceType,

    /// The name of the resource; the cluster has none
    name: Option<String>,

    /// The client's IP address; without it, one of IPv4 that only 0.0.0.0/0 matches
    #[arg(long, value_name = "ADDRESS")]
    host: Option<IpAddr>,
}

#[derive(Debug, Default, Serialize)]
struct Report {
    allowed: bool,
    reason: String,
    acl: Option<Row>,
    notes: Vec<String>,
}

impl Explain {
    pub async fn run(self, admin: &AdminClient, format: Format) -> Result<(), Failures> {
        let name = words::resource_name(self.kind, self.name.as_deref())?;
        if self.operation == Operation::All {
            return Err(Failure::usage("ask about one operation at a time").into());
        }
        // The ACLs of a table's topic decide on its dead letters too.
        let filter = match topic_of_dead_letters(name) {
            Some(_) => AclFilter::default(),
            None => AclFilter::applying_to(self.kind, name),
        };
        let report = match admin.describe_acls(filter).await {
            Err(error) if error.error_code() == Some(ErrorCode::SecurityDisabled) => Report {
                allowed: true,
                reason: "the cluster has no authorizer".to_owned(),
                ..Report::default()
            },
            acls => {
                let acls = acls?;
                let rules = host_rules(admin, &acls).await?;
                let as_applied = |acl: Acl| if rules.ignore(&acl) { acl.unmatched() } else { acl };
                let acls = acls.into_iter().map(as_applied).collect();
                self.decide(name, &acls, policy_of(admin).await)
            }
        };
        let printed = print(format, &report, |report, out| {
            writeln!(out, "{}: {}", yes_or_no(report.allowed), report.reason)?;
            report.notes.iter().try_for_each(|note| writeln!(out, "{note}"))
        });
        if report.allowed { printed } else { Err(Failures::Told(FAILED)) }
    }

    fn decide(&self, name: &str, acls: &Acls, policy: Option<Policy>) -> Report {
        let (is_known, policy) = (policy.is_some(), policy.unwrap_or_default());
        let access = |host| Access::new(&self.principal, host, self.operation, self.kind, name);
        let from = |host| policy.decide(Some(acls), &access(host));
        // Subnets may cover all addresses together, so no address can stand for one that no ACL names.
        let unnamed = |acl: &Acl| match acl.subnet() {
            Some(subnet) if !is_whole_family(subnet) => acl.unmatched(),
            _ => acl.clone(),
        };
        let general: Acls = acls.iter().map(unnamed).collect();
        let decision = match self.host {
            Some(host) => from(host),
            None => policy.decide(Some(&general), &access(Ipv4Addr::UNSPECIFIED.into())),
        };
        let allowed = decision.is_allowed();
        let mut notes = Vec::new();
        if self.host.is_none() {
            let subnets: BTreeSet<_> = acls.iter().filter_map(Acl::subnet).collect();
            let in_v6 = policy.decide(Some(&general), &access(Ipv6Addr::UNSPECIFIED.into()));
            if in_v6.is_allowed() != allowed {
                notes.push(format!("But {} over IPv6: {in_v6}", yes_or_no(!allowed)));
            }
            let wide = |host: IpAddr| if host.is_ipv4() { allowed } else { in_v6.is_allowed() };
            for (subnet, host) in exceptions(&subnets, wide, |host| from(host).is_allowed()) {
                let decision = from(host);
                notes.push(format!(
                    "But {} from {subnet}: {decision}",
                    yes_or_no(decision.is_allowed())
                ));
            }
        }
        if !allowed && !is_known {
            notes.push(SETTINGS_UNKNOWN.to_owned());
        }
        Report {
            allowed,
            reason: decision.to_string(),
            acl: if let Decision::Acl(acl) = decision { Some(acl.into()) } else { None },
            notes,
        }
    }
}

fn is_whole_family(subnet: Subnet) -> bool {
    subnet.first().is_unspecified() && subnet.end().is_none()
}

/// The subnets whose answer differs from that of the next wider one, or else from `general`. Each comes with one of its
/// addresses that is in no narrower subnet.
fn exceptions(
    subnets: &BTreeSet<Subnet>,
    general: impl Fn(IpAddr) -> bool,
    allows: impl Fn(IpAddr) -> bool,
) -> Vec<(Subnet, IpAddr)> {
    let (mut found, mut wider) = (Vec::new(), Vec::<(Subnet, bool)>::new());
    for &subnet in subnets {
        let mut free = Some(subnet.first());
        for narrower in subnets.range(subnet..).skip(1) {
            match free {
                Some(address) if narrower.contains(address) => free = narrower.end(),
                Some(address) if narrower.first() < address => {}
                _ => break,
            }
        }
        let Some(address) = free.filter(|address| subnet.contains(*address)) else { continue };
        wider.retain(|(other, _)| other.contains(address));
        let is_allowed = allows(address);
        if is_allowed != wider.last().map_or(general(address), |(_, is_allowed)| *is_allowed) {
            found.push((subnet, address));
        }
        wider.push((subnet, is_allowed));
    }
    found
}

/// The settings of one broker, if the caller may read them. Apache Kafka hides their values.
async fn policy_of(admin: &AdminClient) -> Option<Policy> {
    let broker = admin.describe_cluster(Default::default()).await.ok()?.brokers.first()?.id;
    let call = DescribeConfigs {
        resources: [(ConfigResource::broker(broker), None)].into(),
        ..Default::default()
    };
    let configs = admin.describe_configs(call).await.into_values().next()?.ok()?;
    let entry = |name: &str| configs.iter().find(|entry| entry.name == name);
    let is_hidden = |name| entry(name).is_some_and(|entry| entry.sensitive);
    if is_hidden("super.users") || is_hidden("allow.everyone.if.no.acl.found") {
        return None;
    }
    Policy::from_settings(&|name| entry(name)?.value.clone()).ok()?
}

fn yes_or_no(allowed: bool) -> &'static str {
    if allowed { "yes" } else { "no" }
}
