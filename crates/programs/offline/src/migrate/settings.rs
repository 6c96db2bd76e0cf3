//! Turns Kafka's configs, ACLs, users and quotas into our controller's commands, and names what has no equivalent.

use super::kraft::{Entity, Metadata};
use super::problems::Problems;
use crate::adopt::Inheritance;
use headwater_metadata::command::{
    Command, ConfigChange, ConfigOp, IncrementalAlterConfigs, ResourceChanges,
};
use headwater_metadata::config::{Status, broker_spec, is_portable, is_tiered};
use headwater_metadata::extension::{QuotaChange, QuotaEntity, QuotaKey, ScramChange};
use headwater_metadata::image::{ConfigResource, ConfigResourceKind, Configs};
use headwater_security::acl::{Acl, Fields, HostRules, Permission};
use headwater_security::sasl::{ScramCredential, ScramHash};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

/// The settings of a node's file, as they are written.
pub type File = BTreeMap<String, String>;

const AUTHORIZER: &str = "authorizer.class.name";
const MIN_IN_SYNC: &str = "min.insync.replicas";
const TIERING: &str = "remote.storage.enable";
/// `metadata.version` 4.4-IV1, from which all of Kafka's brokers match subnets. Below it, only those of 4.4 do.
const SUBNETS_VERSION: i16 = 32;
const ACLS_PER_COMMAND_MAX: usize = 1_000;

/// Names the settings in which the node would differ from Kafka. No message has a value, which may be a secret.
pub fn compare_files(kafka: &File, own: &File, metadata: &Metadata, problems: &mut Problems<'_>) {
    // A setting that only the node's file has may override one that both have.
    let added = own.keys().filter(|name| {
        broker_spec(name).is_some_and(|spec| !spec.own && spec.status == Status::Works)
    });
    let names = kafka.keys().chain(added).map(String::as_str).filter(|name| is_portable(name));
    for name in names.collect::<BTreeSet<_>>() {
        let spec = broker_spec(name).filter(|spec| spec.status != Status::Later);
        let Some(spec) = spec else {
            problems.add(
                name,
                format!("Kafka's file sets {name}, which Headwater does not implement."),
            );
            continue;
        };
        let [theirs, ours] = [kafka, own].map(|file| {
            let text = file.get(name).map(String::as_str).or(spec.default_text())?;
            let text = Some(text).filter(|text| !text.trim().is_empty())?;
            Some(spec.parse(text).map_or_else(|_| text.to_owned(), |value| value.to_text()))
        });
        if theirs == ours {
            continue;
        }
        let text = match (kafka.contains_key(name), own.contains_key(name)) {
            (true, false) => format!("Only Kafka's file sets {name}."),
            (false, true) => format!("Only the node's file sets {name}."),
            _ => format!("{name} differs between Kafka's file and the node's."),
        };
        problems.add(name, text);
    }
    let has_authorizer = |file: &File| file.get(AUTHORIZER).is_some_and(|it| !it.trim().is_empty());
    if !metadata.acls.is_empty() && !has_authorizer(kafka) && !has_authorizer(own) {
        let text =
            format!("Kafka has ACLs, and the node's file has no {AUTHORIZER} to enforce them.");
        problems.add(AUTHORIZER, text);
    }
}

/// Whether a config only describes where Kafka's replicas are, or move.
fn is_about_placement(name: &str) -> bool {
    name.ends_with(".throttled.replicas")
        || name.ends_with(".throttled.rate")
        || ["replica.alter.log.dirs.io.max.bytes.per.second", "cordoned.log.dirs"].contains(&name)
}

pub fn take_configs(
    metadata: &Metadata,
    kafka: &File,
    into: &mut Inheritance,
    problems: &mut Problems<'_>,
) {
    for (resource, configs) in &metadata.configs {
        let (ConfigResource { kind, name }, mut configs) = (resource, configs.clone());
        configs.retain(|name, _| !is_about_placement(name));
        let owner = match kind {
            ConfigResourceKind::Topic => format!("Topic '{name}'"),
            ConfigResourceKind::Group => format!("Group '{name}'"),
            ConfigResourceKind::Broker if name.is_empty() => "The cluster".to_owned(),
            ConfigResourceKind::Broker => {
                report_broker(name, &configs, problems);
                continue;
            }
            ConfigResourceKind::ClientMetrics => {
                if !configs.is_empty() {
                    let text =
                        format!("The subscription '{name}' would get no metrics of clients.");
                    problems.add("client-metrics", text);
                }
                continue;
            }
        };
        // Kafka's controller stores its own default. Ours protects more.
        let is_default = configs.get(MIN_IN_SYNC).is_some_and(|count| &**count == "1");
        if *kind == ConfigResourceKind::Broker && is_default && !kafka.contains_key(MIN_IN_SYNC) {
            configs.remove(MIN_IN_SYNC);
        }
        if is_tiered(&configs) {
            configs.remove(TIERING);
            let text = format!(
                "{owner} would lose its records in Kafka's remote tier. A mirror copies them."
            );
            problems.add(TIERING, text);
        }
        let (accepted, refused) = into.rules.honoured(resource, &configs);
        for (config, reason) in refused {
            problems.add(&config, format!("{owner} cannot have {config}: {reason}"));
        }
        if *kind == ConfigResourceKind::Topic {
            into.topic_configs.insert(name.to_string(), accepted);
        } else if !accepted.is_empty() {
            into.commands.push((owner, set(resource, &accepted)));
        }
    }
}

/// The other brokers do not exist yet, so their configs belong in their files.
fn report_broker(id: &str, configs: &Configs, problems: &mut Problems<'_>) {
    for name in configs.keys() {
        if broker_spec(name).is_none_or(|spec| spec.status != Status::Inapplicable) {
            let text = format!(
                "Broker {id} has its own {name}. Put it into that node's file, and then give it up here."
            );
            problems.add(name, text);
        }
    }
}

fn set(resource: &ConfigResource, configs: &Configs) -> Command {
    let changes = configs.iter().map(|(name, value)| ConfigChange {
        name: name.to_string(),
        op: ConfigOp::Set,
        value: Some(value.to_string()),
    });
    let resources =
        vec![ResourceChanges { resource: resource.clone(), changes: changes.collect() }];
    Command::IncrementalAlterConfigs(IncrementalAlterConfigs { resources, validate_only: false })
}

pub fn take_acls(metadata: &Metadata, into: &mut Inheritance, problems: &mut Problems<'_>) {
    let rules =
        HostRules { has_subnets: metadata.version >= SUBNETS_VERSION, has_all_spellings: false };
    let mut copies = Vec::new();
    for record in metadata.acls.values() {
        let (name, principal, host) = (&*record.resource_name, &*record.principal, &*record.host);
        let fields = Fields {
            resource_type: record.resource_type,
            name,
            pattern: record.pattern_type,
            principal,
            host,
            operation: record.operation,
            permission: record.permission_type,
        };
        let owner = format!("The ACL of {principal} at {host} on '{name}'");
        match Acl::from_fields(fields) {
            Ok(acl) => copies.push(copy_of(acl, rules, problems)),
            Err(error) => problems.add("invalid-acls", format!("{owner} is invalid: {error}")),
        }
    }
    for acls in copies.chunks(ACLS_PER_COMMAND_MAX) {
        into.commands.push(("An ACL".to_owned(), Command::CreateAcls(acls.to_vec())));
    }
}

/// The ACL as the node must store it. A copy never allows more than the original.
fn copy_of(acl: Acl, rules: HostRules, problems: &mut Problems<'_>) -> Acl {
    const ITEM: &str = "acl-hosts";
    let doubt = match acl.has_cidr_host() {
        true => "counts only in Kafka 4.4, whose metadata.version you would have to upgrade first",
        false => "matches no client in Kafka",
    };
    if acl.check_host().is_err() {
        return acl.unmatched();
    } else if rules.apply_by_zone(&acl) {
        problems.add(
            ITEM,
            format!("The ACL '{acl}' would match no client, because its address has a zone."),
        );
    } else if rules.ignore(&acl) && acl.permission() == Permission::Allow {
        let text = format!("The ACL '{acl}' {doubt}. Its copy would match no client.");
        problems.add(ITEM, text);
        return acl.unmatched();
    } else if rules.ignore(&acl) {
        let text = format!("The ACL '{acl}' {doubt}. Its copy would deny.");
        problems.add(ITEM, text);
    }
    acl
}

pub fn take_users(
    metadata: &Metadata,
    now_ms: i64,
    into: &mut Inheritance,
    problems: &mut Problems<'_>,
) {
    for ((user, mechanism), record) in &metadata.credentials {
        let owner = format!("User '{user}'");
        let Some(hash) = ScramHash::from_code(*mechanism) else {
            problems.add("invalid-users", format!("{owner} has an unknown SCRAM mechanism."));
            continue;
        };
        let credential = ScramCredential::new(
            record.salt.to_vec(),
            record.stored_key.to_vec().into(),
            record.server_key.to_vec().into(),
            record.iterations.unsigned_abs(),
        );
        let change = ScramChange { user: user.clone(), hash, credential: Some(credential) };
        into.commands.push((owner, Command::AlterScram(vec![change])));
    }
    let tokens = metadata.tokens.values().filter(|expiry_ms| **expiry_ms > now_ms).count();
    if tokens > 0 {
        problems.add(
            "delegation-tokens",
            format!("All delegation tokens ({tokens}) would stop working."),
        );
    }
}

pub fn take_quotas(metadata: &Metadata, into: &mut Inheritance, problems: &mut Problems<'_>) {
    for ((entity, name), value) in &metadata.quotas {
        let parts = entity.iter().map(|(kind, name)| match name {
            Some(name) => format!("{kind} '{name}'"),
            None => format!("the default {kind}"),
        });
        let owner = format!("The quota {name} of {}", Vec::from_iter(parts).join(" and "));
        let Some((entity, key)) = own_entity(entity).zip(QuotaKey::from_name(name)) else {
            problems.add(name, format!("{owner} has no equivalent."));
            continue;
        };
        let changes = vec![QuotaChange { entity, values: vec![(key, Some(*value))] }];
        into.commands.push((owner, Command::AlterQuotas { changes, validate_only: false }));
    }
}

fn own_entity(entity: &Entity) -> Option<QuotaEntity> {
    let mut own = QuotaEntity::default();
    for (kind, name) in entity {
        // In our metadata, an empty name is the default.
        let (part, name) = match (kind.as_str(), name.as_deref()) {
            (_, Some("")) => return None,
            ("user", name) => (&mut own.user, name.unwrap_or_default().to_owned()),
            ("client-id", name) => (&mut own.client_id, name.unwrap_or_default().to_owned()),
            ("ip", None) => (&mut own.ip, String::new()),
            ("ip", Some(ip)) => {
                (&mut own.ip, ip.parse::<IpAddr>().ok()?.to_canonical().to_string())
            }
            _ => return None,
        };
        *part = Some(name.into());
    }
    Some(own)
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_security::acl::{Operation, Resource};

    #[test]
    fn a_setting_of_either_file_is_named_unless_clients_cannot_notice_it() {
        let file = |text: &str| -> File {
            let pairs = text.split(' ').filter_map(|pair| pair.split_once('='));
            pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
        };
        let kafka = file(
            "log.dirs=/a num.io.threads=9 num.partitions=1 ssl.principal.mapping.rules=RULE:a/b/ vendor.x=1 \
             client.quota.callback.class=a.B alter.config.policy.class.name=",
        );
        let own = file("log.dirs=/b log.retention.ms=5 registry.port=1 vendor.x=1");
        let mut problems = Problems::new(&[]);
        compare_files(&kafka, &own, &Metadata::default(), &mut problems);
        let items = Vec::from_iter(problems.all.into_iter().filter_map(|one| one.item));
        let expected = [
            "client.quota.callback.class",
            "log.retention.ms",
            "ssl.principal.mapping.rules",
            "vendor.x",
        ];
        assert_eq!(items, expected);
    }

    #[test]
    fn the_copy_of_a_subnet_that_kafka_may_ignore_opens_nothing() {
        let rules = HostRules { has_subnets: false, has_all_spellings: false };
        let mut problems = Problems::new(&[]);
        let acls = [
            Acl::allow("User:a", Operation::Alter, Resource::CLUSTER),
            Acl::deny("User:a", Operation::Alter, Resource::CLUSTER),
        ];
        let hosts = acls.map(|acl| {
            let acl = acl.unwrap().with_host("10.0.0.0/8").unwrap();
            copy_of(acl, rules, &mut problems).host().to_owned()
        });
        assert_eq!(hosts, ["unmatched:10.0.0.0_8", "10.0.0.0/8"]);
        assert_eq!(problems.all.len(), 2);
    }
}
