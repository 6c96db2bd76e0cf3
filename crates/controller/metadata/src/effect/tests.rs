//! Tries the near misses of each config, and lists entries that an earlier release has stored.

use super::*;
use crate::command::{Command, IncrementalAlterConfigs};
use crate::config::{
    BrokerConfig, Check, ConfigSpec, ConfigTable, ConfigType, Layers, Status, TableRules,
    TopicConfig, UpdateMode, describe_group, describe_topic,
};
use crate::decide::ConfigRules;
use crate::decide::tests::TestCluster;
use crate::extension::{QuotaKey, ScramChange};
use headwater_security::acl::{Operation, Resource, ResourceType};
use headwater_security::sasl::ScramCredential;

/// The broker configs that the controller reads from the metadata, or that a broker reads by name.
const READ_ELSEWHERE: [&str; 1] = ["version.raise.delay.ms"];

/// The configs whose items may be a `*`, or any text. The broker's handler checks the paths of log directories, and
/// the Iceberg sink the names of columns.
const FREE_TEXT: [&str; 5] = [
    "cordoned.log.dirs",
    "follower.replication.throttled.replicas",
    "headwater.iceberg.partition.spec",
    "leader.replication.throttled.replicas",
    "streams.rack.aware.assignment.tags",
];

fn resource(kind: ConfigResourceKind, name: &str) -> ConfigResource {
    ConfigResource { kind, name: name.into() }
}

fn change(resource: &ConfigResource, op: ConfigOp, name: &str, value: &str) -> ResourceChanges {
    let change = ConfigChange { name: name.into(), op, value: Some(value.into()) };
    ResourceChanges { resource: resource.clone(), changes: vec![change] }
}

/// One resource of a cluster without configs.
struct Level {
    rules: TableRules,
    server: ServerConfig,
    resource: ConfigResource,
}

impl Level {
    fn new(kind: ConfigResourceKind, name: &str) -> Self {
        Self {
            rules: TableRules::default(),
            server: ServerConfig::default(),
            resource: resource(kind, name),
        }
    }

    /// The settings in force after a client's change, or the reason why the broker or the controller refuses it.
    fn set(&self, name: &str, value: &str) -> Result<String, String> {
        let configs = Configs::from([(name.into(), value.into())]);
        check_configs(
            &self.server,
            &Image::default(),
            &change(&self.resource, ConfigOp::Set, name, value),
        )
        .and_then(|()| self.rules.validate(&self.resource, &configs, &Configs::new()))
        .map_err(|error| error.message.unwrap())?;
        Ok(self.in_force(&configs))
    }

    fn in_force(&self, configs: &Configs) -> String {
        let layers = Layers::at_start(&self.server);
        let described = match self.resource.kind {
            ConfigResourceKind::Broker => {
                let layers = match self.resource.name.is_empty() {
                    true => Layers { cluster_default: configs, ..layers },
                    false => Layers { broker: configs, ..layers },
                };
                let of_topics = TopicConfig::resolve(layers, &Configs::new());
                return format!("{:?} {of_topics:?}", BrokerConfig::resolve(layers));
            }
            ConfigResourceKind::Topic => describe_topic(layers, configs),
            ConfigResourceKind::Group => describe_group(layers, configs),
            ConfigResourceKind::ClientMetrics => Vec::new(),
        };
        format!("{:?}", Vec::from_iter(described.into_iter().map(|it| (it.name, it.value))))
    }
}

/// Values of the config's type other than its default.
fn other_values(spec: &ConfigSpec) -> Vec<String> {
    let texts: &[&str] = match (spec.kind, spec.check) {
        (_, Check::OneOf(all) | Check::OneOfAnyCase(all) | Check::SomeOf(all)) => all,
        (ConfigType::Boolean, _) => &["true", "false"],
        (ConfigType::Int | ConfigType::Short | ConfigType::Long, _) => {
            &["2", "6000", "50000", "3000000", "200"]
        }
        (ConfigType::Double, _) => &["0.25"],
        _ => &["earliest", "1", "0:1", "a:partitions=1", "day(a)"],
    };
    texts
        .iter()
        .filter(|text| Some(**text) != spec.default_text())
        .map(|it| (*it).to_owned())
        .collect()
}

/// Tries the names of all levels, and the near misses of each name and value that this level accepts.
fn assert_each_applies_or_is_refused(level: &Level) {
    let (table, before) = (ConfigTable::get(), level.in_force(&Configs::new()));
    let specs = table
        .topics()
        .chain(table.groups())
        .chain(table.client_metrics_all())
        .chain(table.brokers());
    let (mut wrong, mut accepted) = (Vec::new(), 0);
    for spec in specs {
        let name = spec.name;
        let mut values = other_values(spec).into_iter();
        let is_own =
            spec_of(level.resource.kind, name).is_some_and(|it| it.update != UpdateMode::ReadOnly);
        let tried = values.by_ref().take(if is_own { usize::MAX } else { 1 });
        let Some((value, after)) =
            tried.filter_map(|it| Some((it.clone(), level.set(name, &it).ok()?))).next()
        else {
            continue;
        };
        accepted += 1;
        let is_tuning =
            spec_of(level.resource.kind, name).is_some_and(|it| it.status == Status::Inapplicable);
        if is_tuning {
            continue;
        }
        if after == before && !READ_ELSEWHERE.contains(&name) {
            wrong.push(format!("{name}={value} changes nothing"));
        }
        for near in [
            format!(" {name}"),
            format!("{name} "),
            name.to_uppercase(),
            format!("{name}*"),
            format!("{name},{name}"),
            format!("listener.name.plaintext.{name}"),
            format!("listener.name.plaintxt.{name}"),
        ] {
            if level.set(&near, &value).is_ok_and(|after| after == before) {
                wrong.push(format!("'{near}'={value} changes nothing"));
            }
        }
        for near in [format!(" {value} "), format!("{value},{value}")] {
            if level.set(name, &near).is_ok_and(|near| near == before && near != after) {
                wrong.push(format!("{name}='{near}' changes nothing"));
            }
        }
        for near in ["*".to_owned(), format!("{value}*"), format!("{value} {value}")] {
            if !FREE_TEXT.contains(&name) && level.set(name, &near).is_ok() {
                wrong.push(format!("{name}='{near}' is accepted"));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert_eq!(
        accepted > 20,
        level.resource.kind != ConfigResourceKind::ClientMetrics,
        "{accepted}"
    );
}

#[test]
fn each_near_miss_of_a_cluster_config_applies_or_is_refused() {
    assert_each_applies_or_is_refused(&Level::new(ConfigResourceKind::Broker, ""));
}

#[test]
fn each_near_miss_of_a_broker_config_applies_or_is_refused() {
    assert_each_applies_or_is_refused(&Level::new(ConfigResourceKind::Broker, "1"));
}

#[test]
fn each_near_miss_of_another_config_applies_or_is_refused() {
    for kind in
        [ConfigResourceKind::Topic, ConfigResourceKind::Group, ConfigResourceKind::ClientMetrics]
    {
        assert_each_applies_or_is_refused(&Level::new(kind, "a"));
    }
}

#[test]
fn a_refusal_names_the_right_spelling() {
    use ConfigResourceKind::{Broker, Group, Topic};
    for (kind, owner, name, value, expected) in [
        (Broker, "", "retention.ms", "-1", "write log.retention.ms"),
        (Broker, "", "log.retention.hours", "1", "set log.retention.ms instead"),
        (Broker, "", "log.retention.mss", "1", "did you mean log.retention.ms?"),
        (Broker, "", "deletion.protection", "true", "rule set '*' deletion.protection=true"),
        (
            Broker,
            "",
            "share.delivery.count.limit",
            "3",
            "write group.share.delivery.count.limit into",
        ),
        (Broker, "", "share.isolation.level", "read_committed", "on each group"),
        (Broker, "", "listener.name.plain.max.connections", "1", "one of [plaintext]"),
        (Broker, "1", "listener.name.plaintext.max.connections.per.ip", "1", "prefix out"),
        (Broker, "", "confluent.balancer.exclude.topic.names", "a,b-*", "topic.prefixes"),
        (Broker, "", "topic.rules", "a:replicas=1,a:replicas=3", "join the values with |"),
        (Broker, "", "topic.rules", "__consumer_offsets:replicas=3", "an internal topic"),
        (Broker, "1", "listener.name.plaintext.ssl.keystore.location", "/a", "with TLS"),
        (Broker, "1", "ssl.endpoint.identification.algorithm", "", "restart it"),
        (Broker, "1", "listeners", "PLAINTEXT://:1", "restart it"),
        (Broker, "1", "unclean.leader.election.enable", "true", "whole cluster"),
        (Broker, "01", "log.retention.ms", "1", "write 1"),
        (Topic, "t", "log.retention.hours", "1", "A topic calls it retention.ms."),
        (
            Group,
            "g",
            "group.share.delivery.count.limit",
            "3",
            "calls it share.delivery.count.limit.",
        ),
        (Group, "jobs-*", "share.delivery.count.limit", "3", "on each group"),
    ] {
        let refusal = Level::new(kind, owner).set(name, value).map(drop).unwrap_err();
        assert!(refusal.contains(expected), "{name}: {refusal}");
    }
}

/// A cluster whose controller has stored these configs of all brokers unchecked.
fn with_stored(configs: &[(&str, &str)]) -> TestCluster {
    let mut cluster = TestCluster::default();
    for (name, value) in configs {
        let resources = vec![change(&ConfigResource::all_brokers(), ConfigOp::Set, name, value)];
        let command = IncrementalAlterConfigs { resources, validate_only: false };
        cluster.run(Command::IncrementalAlterConfigs(command)).unwrap();
    }
    cluster
}

#[test]
fn a_stored_entry_blocks_no_change_and_can_be_removed() {
    let (rules, names) = ("nonsense,a:replicas=1", "confluent.balancer.exclude.topic.names");
    let stored =
        [("retention.ms", "-1"), ("log.roll.ms", "soon"), ("topic.rules", rules), (names, "a*")];
    let (image, all) = (with_stored(&stored).image, ConfigResource::all_brokers());
    let check = |op, name, value| {
        check_configs(&ServerConfig::default(), &image, &change(&all, op, name, value)).is_ok()
    };
    for (name, value) in stored {
        assert!(check(ConfigOp::Set, name, value) && check(ConfigOp::Delete, name, ""), "{name}");
    }
    assert!(check(ConfigOp::Set, names, "a*,b") && !check(ConfigOp::Set, names, "a*,b*"));
    assert!(!check(ConfigOp::Set, "retention.ms", "5"));
    assert!(check(ConfigOp::Delete, "absent", "") && !check(ConfigOp::Delete, "segment.ms", ""));

    let existing = image.configs(&all).unwrap();
    let mut wanted = Configs::clone(existing);
    wanted.insert("topic.rules".into(), format!("{rules},b:replicas=1").into());
    assert_eq!(TableRules::default().validate(&all, &wanted, existing), Ok(()));
}

#[test]
fn each_stored_entry_has_its_repair() {
    let rules = ("topic.rules", "a:replicas=1,a:replicas=3");
    let mut cluster = with_stored(&[("retention.ms", "-1"), ("log.retention.ms", "5"), rules]);
    let topic = |name| Resource::literal(ResourceType::Topic, name);
    let acls = [("User:a", "a,b"), ("User:a", "a"), ("User:it's *", "-a")];
    let acls =
        acls.map(|(principal, name)| Acl::deny(principal, Operation::Read, topic(name)).unwrap());
    cluster.run(Command::CreateAcls(acls.to_vec())).unwrap();
    let entity = QuotaEntity { user: Some("".into()), client_id: Some("app-*".into()), ip: None };
    let quota = QuotaChange { entity, values: vec![(QuotaKey::Produce, Some(1.0))] };
    cluster
        .run(Command::AlterQuotas { changes: vec![quota.clone()], validate_only: false })
        .unwrap();
    let credential = Some(ScramCredential::new(vec![1], "a".into(), "b".into(), 4096));
    let user = ScramChange { user: "bob ".into(), hash: ScramHash::Sha256, credential };
    cluster.run(Command::AlterScram(vec![user])).unwrap();

    let server = ServerConfig::builder()
        .set("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
        .set("super.users", "User:CN=a,O=b;User:c,User:d")
        .build()
        .unwrap();
    let found = stored_entries(&server, &cluster.image);
    let mut repairs = Vec::from_iter(found.iter().map(|entry| entry.repair.as_str()));
    repairs.sort_unstable();
    let expected = [
        "",
        r"headwater acl remove --deny -- 'User:it'\''s *' read topic -a",
        "headwater acl remove --deny User:a read topic a,b",
        "headwater config alter --cluster --append=topic.rules=a:replicas=3",
        "headwater config alter --cluster --delete=retention.ms",
        "headwater quota set --default-user --client-id='app-*' producer_byte_rate=none",
        "headwater user delete 'bob '",
    ];
    assert_eq!(repairs, expected);

    // Only the stored ones pass again.
    for (image, is_stored) in [(&cluster.image, true), (&Image::default(), false)] {
        assert_eq!(check_acl(image, &acls[0]).is_ok(), is_stored);
        assert_eq!(check_quotas(image, &quota).is_ok(), is_stored);
        assert_eq!(check_user(image, "bob ").is_ok(), is_stored);
    }
}
