//! A restore brings back topic ids, schemas, committed offsets and the definitions of the other topics.

use super::support::until;
use crate::mirror::support::{Side, same};
use crate::tier::backups;
use crate::tier::bucket::Bucket;
use crate::tier::support::{TOPIC, start};
use headwater_client::acl::{Acl, AclFilter, Operation, Resource, ResourceType};
use headwater_client::admin::{
    AlterGroupOffsets, CommittedOffset, DeleteGroups, ListGroupOffsets, PartitionKey,
};
use headwater_consumer::{Checkpoint, Consumer, Isolation, StartAt, TopicIdentity, Verdict};
use headwater_operations::transactions::hanging;
use headwater_operations::{Error, Selection, tier};
use headwater_producer::Record;

const SCHEMAS: &str = "_schemas";
const MODE: &str = "headwater.iceberg.mode";
const SECURED: [(&str, &str); 2] = [
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ("allow.everyone.if.no.acl.found", "true"),
];
const AT_ONCE: [(&str, &str); 1] = [("local.retention.bytes", "0")];

impl Side {
    async fn create_compacted(&self, name: &str) {
        self.create_topic(name, 1, &[("cleanup.policy", "compact")]).await;
    }

    async fn register(&self, subject: &str, id: i32) {
        let key = format!(r#"{{"keytype":"SCHEMA","subject":"{subject}","version":1,"magic":1}}"#);
        let value = format!(r#"{{"id":{id},"schema":"{subject}"}}"#);
        let producer = self.producer(&[]);
        let sent = producer.send(Record::to(SCHEMAS).key(&key).value(&value)).await;
        sent.unwrap().await.unwrap();
    }

    async fn records_of(&self, topic: &str) -> Vec<headwater_consumer::Record> {
        let mut consumer = Consumer::from_properties(self.with(&[])).unwrap();
        consumer.assign([((topic, 0), StartAt::Earliest)]);
        let (mut rest, mut records) = (consumer.until_end().await.unwrap(), Vec::new());
        while let Some(batch) = rest.next_batch().await.unwrap() {
            records.extend(batch);
        }
        records
    }

    async fn commit_with_note(&self, group: &str, offset: i64) {
        self.commit_with_metadata(group, offset, "note").await;
    }

    async fn commit_with_metadata(&self, group: &str, offset: i64, metadata: &str) {
        let committed =
            CommittedOffset { metadata: metadata.into(), ..CommittedOffset::new(offset) };
        let offsets = [(PartitionKey::new(TOPIC, 0), committed)].into();
        let call = AlterGroupOffsets { group: group.to_owned(), offsets };
        assert!(self.admin.alter_group_offsets(call).await.values().all(Result::is_ok));
    }

    async fn offset_with_note(&self, group: &str) -> Option<(i64, String)> {
        let call = ListGroupOffsets { groups: vec![group.to_owned()], require_stable: false };
        let offsets = self.admin.list_group_offsets(call).await.remove(group)?.ok()?;
        offsets.into_values().next().map(|it| (it.offset, it.metadata))
    }
}

/// Waits until the pages that an index lists have all these texts. Returns the folder of that backup.
async fn until_saved(bucket: &Bucket, texts: &[&str]) -> std::path::PathBuf {
    until("the backup", async || {
        let folder = std::fs::read_dir(bucket.path("backups"))?.next().ok_or("no backup")??.path();
        let (index, mut pages) =
            (std::fs::read_to_string(folder.join("index.json"))?, String::new());
        for entry in std::fs::read_dir(&folder)? {
            let path = entry?.path();
            let name = path.file_name().unwrap().to_string_lossy().into_owned();
            let crc = name.split('-').nth(1).and_then(|it| u32::from_str_radix(it, 16).ok());
            if crc.is_some_and(|crc| index.contains(&crc.to_string())) {
                pages += &std::fs::read_to_string(path)?;
            }
        }
        same(texts.iter().all(|it| pages.contains(it)), true).map(|()| folder)
    })
    .await
}

#[tokio::test]
async fn a_restore_brings_back_ids_schemas_and_offsets_and_readers_find_the_lost_records() {
    let (bucket, first, side) = start(&AT_ONCE).await;
    side.write(TOPIC, 0..60).await;
    side.until_local_start(60).await;
    side.set("local.retention.bytes", "-2").await;
    side.set("internal.segment.bytes", "1000000").await;
    for topic in [SCHEMAS, "plain"] {
        side.create_compacted(topic).await;
    }
    side.register("a", 7).await;
    side.write(TOPIC, 60..63).await;
    side.commit_with_note("behind", 20).await;
    side.commit_with_note("ahead", 63).await;
    let identity = TopicIdentity::fetch(side.admin.client(), TOPIC).await.unwrap();
    let records = side.records_of(TOPIC).await;
    let [kept, lost] = [59, 62].map(|it| Checkpoint::after(identity, &records[it]));
    until_saved(&bucket, &["plain", "behind", "ahead", "SCHEMA"]).await;
    drop(first);

    let second = bucket.broker("second");
    let side = Side::new(second.bootstrap(), Vec::new());
    side.create_compacted(SCHEMAS).await;
    let plan = tier::plan_restore(&side.admin, &[]).await.unwrap();
    assert_eq!(
        (&plan.backup.empty_topics[..], plan.backup.warnings.len()),
        (&["plain".into()][..], 0)
    );
    plan.execute(&side.admin, true, None).await.unwrap();
    assert_eq!(side.write(TOPIC, 100..110).await, Vec::from_iter(60..70));
    // An interrupted restore is repeated after new records have come.
    side.admin.delete_groups(DeleteGroups { groups: vec!["ahead".into()] }).await;
    plan.execute(&side.admin, true, None).await.unwrap();

    assert_eq!(side.offset_with_note("behind").await, Some((20, "note".into())));
    assert_eq!(side.offset_with_note("ahead").await, Some((60, "note".into())));
    assert_eq!(side.config("plain", "cleanup.policy").await.unwrap(), "compact");
    let schemas = side.records_of(SCHEMAS).await;
    let values =
        Vec::from_iter(schemas.iter().map(|it| str::from_utf8(it.value().unwrap()).unwrap()));
    assert_eq!(values, [r#"{"format":1,"highestId":100007}"#, r#"{"id":7,"schema":"a"}"#]);
    let (client, at) = (side.admin.client(), (TOPIC, 0).into());
    let verify =
        async |it: Checkpoint| it.verify(client, &at, Isolation::ReadUncommitted).await.unwrap();
    assert_eq!([verify(kept).await, verify(lost).await], [Verdict::Valid, Verdict::Diverged]);
    let divergence = lost.divergence(client, &at).await.unwrap().unwrap();
    assert_eq!((divergence.offset, divergence.is_certain), (60, true));

    side.admin.delete_groups(DeleteGroups { groups: vec!["behind".into()] }).await;
    assert!(tier::plan_restore(&side.admin, &[]).await.unwrap().backup.is_empty());
}

#[tokio::test]
async fn a_backup_that_resumes_gets_the_newer_schemas_and_can_restore_the_newer_topics() {
    let (bucket, mut broker, side, backup) = backups::with_backup().await;
    for topic in [SCHEMAS, "newer"] {
        side.create_compacted(topic).await;
    }
    side.register("a", 7).await;
    side.commit_with_note("ahead", 99).await;
    until_saved(&bucket, &["newer", "ahead", "SCHEMA"]).await;

    let side = backups::restore(&mut broker, backup.path());
    for _ in 0..2 {
        tier::resume(&side.admin, tier::ResumeOptions::default()).await.unwrap();
        let schemas = side.records_of(SCHEMAS).await;
        assert_eq!(schemas.len(), 2);
        assert_eq!(schemas[1].value().unwrap(), br#"{"id":7,"schema":"a"}"#);
    }
    let plan = tier::plan_restore(&side.admin, &[]).await.unwrap();
    assert_eq!(plan.backup.empty_topics, ["newer"]);

    // The group has not read the records that now take the offsets from 60 on.
    side.write(TOPIC, 60..70).await;
    plan.execute(&side.admin, false, None).await.unwrap();
    assert_eq!(side.offset_with_note("ahead").await, Some((60, "note".into())));
}

#[tokio::test]
async fn a_restore_refuses_a_used_schema_id_and_a_damaged_backup() {
    let (bucket, first, side) = start(&[]).await;
    side.fill(0..40).await;
    side.create_compacted(SCHEMAS).await;
    side.register("a", 1).await;
    let folder = until_saved(&bucket, &["SCHEMA"]).await;
    drop(first);

    let second = bucket.broker("second");
    let side = Side::new(second.bootstrap(), Vec::new());
    side.create_compacted(SCHEMAS).await;
    side.register("b", 1).await;
    let refusal = async || {
        let plan = tier::plan_restore(&side.admin, &[]).await.unwrap();
        match plan.execute(&side.admin, true, None).await {
            Err(Error::IncompleteRestore(problems)) => problems.concat(),
            other => panic!("{other:?}"),
        }
    };
    assert!(refusal().await.contains("has registered id 1"));
    std::fs::write(folder.join("index.json"), "{}").unwrap();
    assert!(refusal().await.contains("index.json is damaged"));
    let mut plan = tier::plan_restore(&side.admin, &[]).await.unwrap();
    assert!(plan.needs_take_over, "the refusals have changed nothing");
    plan.accept_problems();
    plan.execute(&side.admin, true, None).await.unwrap();
    assert_eq!(side.records_of(SCHEMAS).await.len(), 1);
    assert!(!side.records_of(TOPIC).await.is_empty());
}

#[tokio::test]
async fn a_user_who_may_only_create_the_tiered_topics_gets_those_and_warnings() {
    let (bucket, first, side) = start(&[(MODE, "value_json")]).await;
    side.fill(0..40).await;
    side.create_compacted(SCHEMAS).await;
    side.register("a", 1).await;
    side.commit_with_note("readers", 5).await;
    // This table's sink has inherited its positions, so it must not start without its group's offsets.
    let (table_group, mark) = (format!("connect-iceberg-{TOPIC}"), ";;;;;;;;;;earlier-cluster");
    side.commit_with_metadata(&table_group, 5, mark).await;
    until_saved(&bucket, &["SCHEMA", "readers", MODE, mark]).await;
    drop(first);

    let second = bucket.broker_with("second", &SECURED);
    let side = Side::new(second.bootstrap(), Vec::new());
    let acls = [
        (ResourceType::Topic, TOPIC),
        (ResourceType::Topic, SCHEMAS),
        (ResourceType::Group, "readers"),
    ]
    .map(|(kind, name)| {
        Acl::allow("User:other", Operation::All, Resource::literal(kind, name)).unwrap()
    });
    assert!(side.admin.create_acls(acls.into()).await.iter().all(Result::is_ok));
    let refusal = tier::plan_restore(&side.admin, &[]).await.unwrap_err().to_string();
    assert!(refusal.contains("DESCRIBE on all topics"), "{refusal}");
    let acls = [TOPIC, SCHEMAS].map(|name| {
        let topic = Resource::literal(ResourceType::Topic, name);
        Acl::allow("User:ANONYMOUS", Operation::Describe, topic).unwrap()
    });
    assert!(side.admin.create_acls(acls.into()).await.iter().all(Result::is_ok));
    let restore = async || {
        let plan = tier::plan_restore(&side.admin, &[]).await.unwrap();
        let denied = plan.execute(&side.admin, true, None).await.unwrap();
        [plan.backup.warnings, denied].concat().concat()
    };
    let warnings = restore().await;
    for part in ["the schemas are not restored", "committed offsets are not restored"] {
        assert!(warnings.contains(part), "{warnings}");
    }

    assert!(side.admin.delete_acls(vec![AclFilter::default()]).await.iter().all(Result::is_ok));
    assert!(!side.records_of(TOPIC).await.is_empty());
    assert_eq!(side.config(TOPIC, MODE).await.unwrap(), "disabled");
    assert_eq!(restore().await, "");
    assert_eq!(side.offset_with_note(&table_group).await, Some((5, mark.into())));
    assert_eq!(side.config(TOPIC, MODE).await.unwrap(), "value_json");
    assert_eq!(side.offset_with_note("readers").await, Some((5, "note".into())));
    assert_eq!(side.records_of(SCHEMAS).await.len(), 2);
}

#[tokio::test]
async fn neither_a_backup_nor_a_search_succeeds_without_a_hidden_topic() {
    let bucket = Bucket::create();
    let broker = bucket.broker_with("first", &SECURED);
    let side = Side::new(broker.bootstrap(), Vec::new());
    side.create_tiered(&[], &[]).await;
    let topic = Resource::literal(ResourceType::Topic, TOPIC);
    let acl = Acl::allow("User:other", Operation::All, topic).unwrap();
    assert!(side.admin.create_acls(vec![acl]).await.iter().all(Result::is_ok));

    let errors = hanging::find(&side.admin, &Selection::default()).await.unwrap().errors;
    assert!(matches!(errors[..], [Error::HiddenPartitions(1)]), "{errors:?}");
    until("the backup has failed", async || {
        let problem = tier::status(&side.admin, &[]).await?.backup_problem.ok_or("no problem")?;
        same(problem.contains("the broker may not describe [hidden:"), true)
    })
    .await;
}
