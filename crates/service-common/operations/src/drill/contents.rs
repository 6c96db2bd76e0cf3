//! Lists the parts of a drill beside its topics. It reads the services' topics, so no service has to run.

use super::Report;
use crate::groups::GroupKind;
use crate::layout::{Layout, config_values};
use crate::{Error, iceberg, mirror};
use headwater_client::AdminClient;
use headwater_client::acl::AclFilter;
use headwater_client::admin::{ConfigResource, PartitionKey, QuotaEntity};
use headwater_consumer::{Consumer, ConsumerError, Isolation, Settings, StartAt};
use headwater_types::ErrorCode;
use serde_json::Value;
use std::collections::BTreeSet;
use std::time::Duration;

/// How long a read of a service's topic may deliver nothing.
const SILENCE_MAX: Duration = Duration::from_secs(60);

pub(super) async fn add(admin: &AdminClient, report: &mut Report) {
    let groups = groups(admin).await;
    report.groups = report.note("the groups cannot be listed", groups).unwrap_or_default();
    let users = report.note("the users cannot be listed", admin.describe_scram_users().await);
    report.users = users.unwrap_or_default().into_keys().collect();
    report.acls = match admin.describe_acls(AclFilter::default()).await {
        Err(error) if error.error_code() == Some(ErrorCode::SecurityDisabled) => None,
        acls => report.note("the ACLs cannot be listed", acls).map(|acls| acls.len()),
    };
    let quotas = admin.describe_quotas(&QuotaEntity::default()).await;
    report.quotas = report.note("the quotas cannot be listed", quotas).map_or(0, |it| it.len());
    let mirrors = report.note("the mirrors cannot be listed", mirror::list(admin).await);
    let mirrors = mirrors.into_iter().flatten().filter(|it| it.state != mirror::State::Stopped);
    report.mirrors = mirrors.map(|mirror| mirror.name).collect();
    let names = Vec::from_iter(report.topics.iter().map(|topic| topic.name.clone()));
    for (topic, settings) in iceberg::settings(admin, &names).await {
        let settings = report.note("a topic's configs cannot be read", settings);
        report.tables.extend(settings.flatten().map(|_| topic));
    }
    let services = add_services(admin, report).await;
    report.note("the schemas and connectors cannot be listed", services);
}

async fn groups(admin: &AdminClient) -> Result<Vec<String>, Error> {
    let mut names = BTreeSet::new();
    for listed in admin.list_groups(Vec::new(), Vec::new()).await?.into_values() {
        for one in listed? {
            let kind = GroupKind::of(&one.group, &one.protocol_type);
            let is_election = matches!(kind, Some(GroupKind::Registry | GroupKind::ConnectWorkers));
            names.extend((!is_election).then_some(one.group));
        }
    }
    Ok(names.into_iter().collect())
}

/// Both the registry's topic and Connect's are compacted, and have one partition. Their keys tell them apart.
async fn add_services(admin: &AdminClient, report: &mut Report) -> Result<(), Error> {
    let Layout { partitions, .. } = Layout::read_without_controller(admin).await?;
    let candidates = partitions.iter().filter(|(key, one)| {
        one.leader.is_some()
            && (key.topic.contains("schema") || key.topic.contains("config"))
            && !partitions.contains_key(&PartitionKey::new(&key.topic, 1))
    });
    let resources = candidates.map(|(key, _)| ConfigResource::topic(&key.topic)).collect();
    for (topic, policy) in config_values(admin, resources, "cleanup.policy").await? {
        if !policy.contains("compact") {
            continue;
        }
        let mut subjects = BTreeSet::new();
        for key in live_keys(admin, &topic.name).await? {
            let connector = key.strip_prefix("connector-");
            let is_of_table =
                |name: &&str| report.tables.iter().any(|it| iceberg::connector_name(it) == *name);
            report.connectors.extend(connector.filter(|it| !is_of_table(it)).map(str::to_owned));
            let key: Value = serde_json::from_str(&key).unwrap_or_default();
            if key.get("keytype").is_some_and(|kind| kind == "SCHEMA") {
                subjects.extend(key.get("subject").map(Value::to_string));
                report.schema_versions += 1;
            }
        }
        report.subjects += subjects.len();
    }
    Ok(())
}

/// The keys whose last record is no tombstone.
async fn live_keys(admin: &AdminClient, topic: &str) -> Result<BTreeSet<String>, Error> {
    let unreadable = |reason: String| Error::NotRestored(format!("topic {topic}: {reason}"));
    let failed = |error: ConsumerError| unreadable(error.to_string());
    let settings = Settings { isolation: Isolation::ReadCommitted, ..Settings::default() };
    let mut consumer = Consumer::on(admin.client().clone(), settings);
    consumer.assign([((topic, 0), StartAt::Earliest)]);
    let (mut keys, mut rest) = (BTreeSet::new(), consumer.until_end().await.map_err(failed)?);
    loop {
        let next = tokio::time::timeout(SILENCE_MAX, rest.next_batch()).await;
        let next = next.map_err(|_| unreadable("its records do not arrive".to_owned()))?;
        let Some(batch) = next.map_err(failed)? else { return Ok(keys) };
        for record in batch {
            let key = String::from_utf8_lossy(record.key().unwrap_or_default()).into_owned();
            match record.value() {
                Some(_) => keys.insert(key),
                None => keys.remove(&key),
            };
        }
    }
}
