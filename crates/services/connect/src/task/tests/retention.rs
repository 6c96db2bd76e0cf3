//! The topics of tables keep their rows, or the status says that they do not.

use super::{Rig, Running, admin, create, until};
use crate::task::routes::Routes;
use headwater_broker::testing::{Api, ErrorCode, TestBroker};
use headwater_client::acl::{Acl, AclFilter, Operation, Resource, ResourceType};
use headwater_client::admin::{ConfigResource, DescribeConfigs};
use headwater_connector::Properties;
use headwater_connector::internal::Needed;

const COPY: &str = "connector.class=Table topics=in copies.tables=true";
const DEFAULT: &str = "delete 0 86400000";
const WEEK: &str = "compact 604800000 604800000";

impl Rig {
    /// Starts a source that keeps running, and waits for so many records.
    async fn capture(&self, config: &str, records: u64) -> Running {
        self.numbers.limit.send_replace(0);
        let task = self.spawn(0, &format!("connector.class=Numbers {config}"));
        task.until("records", |it| it == records).await;
        task
    }

    async fn cleanup(&self, topic: &str) -> String {
        self.configs(topic, ["cleanup.policy", "min.compaction.lag.ms", "delete.retention.ms"])
            .await
    }

    async fn configs<const N: usize>(&self, topic: &str, names: [&str; N]) -> String {
        let resources = [(ConfigResource::topic(topic), None)].into();
        let call = DescribeConfigs { resources, ..Default::default() };
        let described = admin(&self.broker).describe_configs(call).await;
        let entries = described.into_values().next().unwrap().unwrap();
        let value =
            |name| entries.iter().find(|it| it.name == name).unwrap().value.clone().unwrap();
        names.map(value).join(" ")
    }
}

impl Running {
    async fn topic_warnings(&self, count: usize) -> Vec<String> {
        self.until("topic_warnings", |it| it.as_array().is_some_and(|it| it.len() == count)).await;
        serde_json::from_value(self.handle.details()["topic_warnings"].clone()).unwrap()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_topic_is_compacted_after_the_brokers_retention() {
    let cases = [
        ("48", "", "compact 172800000 172800000"),
        ("1", "exactly.once.source.support=enabled", "compact 3600000 86400000"),
        ("-1", "", DEFAULT),
        ("48", "topic.creation.enable=false", DEFAULT),
    ];
    for (hours, worker, expected) in cases {
        let rig = Rig::on(TestBroker::start_with([("log.retention.hours", hours)]), worker).await;
        let _task = rig.capture("first.tables=a:last,b:all,c:none", 3).await;
        assert_eq!(rig.cleanup("a").await, expected, "{hours} {worker}");
        assert_eq!([rig.cleanup("b").await, rig.cleanup("c").await], [DEFAULT; 2]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_users_settings_and_routes_decide_on_compaction() {
    let rig = Rig::new("").await;
    let rule = "topic.creation.default.partitions=1 topic.creation.default.replication.factor=1 topic.creation.default";
    let route = "transforms=r transforms.r.type=RegexRouter transforms.r.regex=@.* transforms.r.replacement=@";
    let logical = "transforms=r transforms.r.type=ByLogicalTableRouter transforms.r.topic.regex=@.*
        transforms.r.topic.replacement=@ first.tables=@1quiet:last,@2quiet:last,@:last
        transforms.r.predicate=p predicates=p predicates.p.type=TopicNameMatches predicates.p.pattern=.*quiet";
    let cases = [
        ("topic.keep.rows=false".to_owned(), DEFAULT),
        (format!("{rule}.cleanup.policy=delete"), DEFAULT),
        (format!("{rule}.retention.ms=9000000"), DEFAULT),
        (format!("{rule}.min.compaction.lag.ms=5"), "compact 5 604800000"),
        (format!("{route} first.tables=@1:last"), WEEK),
        (format!("{route} first.tables=@1:last,@quiet:last"), DEFAULT),
        (format!("{route} first.tables=@1:last,@quiet:none"), DEFAULT),
        (logical.to_owned(), WEEK),
        (format!("{logical} transforms.r.key.enforce.uniqueness=false"), DEFAULT),
        ("transforms=o transforms.o.type=io.debezium.transforms.outbox.EventRouter transforms.o.predicate=p
            predicates=p predicates.p.type=TopicNameMatches predicates.p.pattern=outbox".to_owned(), WEEK),
        ("transforms=u transforms.u.type=ExtractNewRecordState transforms.u.delete.tombstone.handling.mode=drop".to_owned(), DEFAULT),
    ];
    for (topic, (config, expected)) in ('a'..).map(String::from).zip(cases) {
        let config = format!("first.tables=@:last {config}").replace('@', &topic);
        let _task = rig.capture(&config, 1).await;
        assert_eq!(rig.cleanup(&topic).await, expected, "{config}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_existing_topic_that_loses_rows_gets_a_warning_with_its_fix() {
    let rig = Rig::new("").await;
    let topics = [
        ("aquiet", "retention.ms=200000000"),
        ("bquiet", "cleanup.policy=compact,delete retention.ms=-1 retention.bytes=9000000"),
        ("compacted", "cleanup.policy=compact"),
        ("endless", "retention.ms=-1"),
        ("outboxquiet", ""),
        ("rekeyedquiet", ""),
    ];
    for (topic, configs) in topics {
        create(&rig.broker, topic, 1, configs).await;
    }
    let config = "first.tables=aquiet:last,bquiet:last,compacted:last,endless:last,log:none,new:last,outboxquiet:last,rekeyedquiet:last,absentquiet:last
        transforms=o,k predicates=o,k
        transforms.o.type=EventRouter transforms.o.predicate=o predicates.o.type=TopicNameMatches predicates.o.pattern=outbox.*
        transforms.k.type=ValueToKey transforms.k.fields=id
        transforms.k.predicate=k predicates.k.type=TopicNameMatches predicates.k.pattern=rekeyed.*";
    let warnings = rig.capture(config, 4).await.topic_warnings(3).await;
    let fixes = [
        "--topic aquiet --set cleanup.policy=compact --set min.compaction.lag.ms=200000000 ",
        "--topic bquiet --set retention.ms=-1 --set retention.bytes=-1`",
        "--topic rekeyedquiet --set retention.ms=-1 ",
    ];
    assert!(warnings.iter().zip(fixes).all(|(it, fix)| it.contains(fix)), "{warnings:#?}");
    assert_eq!(rig.cleanup("aquiet").await, DEFAULT);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_permission_does_not_stop_the_source() {
    let settings = [
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("allow.everyone.if.no.acl.found", "true"),
        ("log.retention.hours", "48"),
    ];
    let rig = Rig::on(TestBroker::start_with(settings), "").await;
    rig.broker.refuse(Api::CreateTopics, ErrorCode::TopicAuthorizationFailed, 1);
    let task = rig.capture("first.tables=a:last", 1).await;
    assert!(task.topic_warnings(1).await[0].contains("--topic a --set cleanup.policy=compact"));
    task.handle.stop().await;

    let acls = [
        (Operation::Write, Resource::literal(ResourceType::Topic, "b")),
        (Operation::Create, Resource::CLUSTER),
        (Operation::Describe, Resource::CLUSTER),
    ];
    let acls = acls.map(|(operation, resource)| Acl::allow("User:*", operation, resource).unwrap());
    let admin = admin(&rig.broker);
    assert!(admin.create_acls(acls.into()).await.iter().all(Result::is_ok));
    let count = async || admin.describe_acls(AclFilter::default()).await.map_or(0, |it| it.len());
    until("the ACLs", async || count().await == 3).await;
    let task = rig.capture("first.tables=b:last,c:last", 2).await;
    let warnings = task.topic_warnings(2).await;
    assert!(warnings[0].contains("min.compaction.lag.ms=172800000 "), "{warnings:?}");
    assert!(warnings[1].contains("such as b: give it DESCRIBE_CONFIGS"), "{warnings:?}");
    task.handle.stop().await;
    assert_eq!(rig.cleanup("c").await, DEFAULT, "the brokers' retention is unknown");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_is_compacted_only_if_the_worker_could_take_that_back() {
    let settings = [
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("allow.everyone.if.no.acl.found", "true"),
    ];
    let rig = Rig::on(TestBroker::start_with(settings), "").await;
    let acls = [Operation::Write, Operation::Create, Operation::DescribeConfigs]
        .map(|it| Acl::allow("User:*", it, Resource::literal(ResourceType::Topic, "a")).unwrap());
    let admin = admin(&rig.broker);
    assert!(admin.create_acls(acls.into()).await.iter().all(Result::is_ok));
    let count = async || admin.describe_acls(AclFilter::default()).await.map_or(0, |it| it.len());
    until("the ACLs", async || count().await == 3).await;
    let _task = rig.capture("first.tables=a:keyless,b:last", 2).await;
    assert_eq!([rig.cleanup("a").await, rig.cleanup("b").await], [DEFAULT, WEEK]);
}

#[test]
fn only_transforms_that_keep_keys_apart_suit_compaction() {
    let extract = "a.type=ExtractField$Key a.field=id";
    let logical = "type=ByLogicalTableRouter #.topic.regex=t.* #.topic.replacement=t";
    let [first, second] = ["a", "b"].map(|it| format!("#.{logical}").replace('#', it));
    let merge = "type=RegexRouter #.regex=t.* #.replacement=t";
    let [merge_first, merge_second] = ["a", "b"].map(|it| format!("#.{merge}").replace('#', it));
    let (one, pair) = (Needed::LastOfKey, Needed::LastOfCompositeKey);
    // The last two say whether a table's keys stay unique, and whether those of two tables differ.
    for (line, needed, is_unique, are_apart) in [
        (extract, one, true, false),
        (extract, pair, false, false),
        ("a.type=HoistField$Key a.field=k b.type=ExtractField$Key b.field=k", pair, false, false),
        (
            "a.type=InsertField$Key a.topic.field=k b.type=ExtractField$Key b.field=k",
            one,
            false,
            false,
        ),
        ("a.type=MaskField$Key a.fields=id", one, false, false),
        ("a.type=ReplaceField$Key a.exclude=id", pair, false, false),
        ("a.type=ReplaceField$Key a.renames=id:no", pair, true, false),
        ("a.type=Cast$Key a.spec=id:string", one, true, false),
        ("a.type=Cast$Key a.spec=id:int8", one, false, false),
        ("a.type=HeaderFrom$Key a.fields=id a.headers=h a.operation=move", pair, false, false),
        (&first, one, true, true),
        (&format!("{first} a.key.enforce.uniqueness=false"), one, true, false),
        (&format!("{first} a.key.field.regex=t.* a.key.field.replacement=x"), one, true, false),
        (&format!("{first} a.key.field.regex=t(.*) a.key.field.replacement=$1"), one, true, true),
        (&format!("{first} b.type=ExtractField$Key b.field=id"), one, false, true),
        (&format!("{first} {merge_second}"), one, true, true),
        (&format!("{merge_first} {second}"), one, true, false),
    ] {
        let pairs = line.split(' ').filter_map(|it| it.split_once('='));
        let mut config: Properties =
            pairs.map(|(name, it)| (format!("transforms.{name}"), it.to_owned())).collect();
        config.insert("transforms".to_owned(), "a,b".to_owned());
        let mut routes = Routes::new(&config).unwrap();
        let [a, b] = ["t1", "t2"].map(|it| routes.follow(&it.into(), needed).unwrap().1);
        assert_eq!((a.needed == one, a.marks != b.marks), (is_unique, are_apart), "{line}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_worker_takes_back_its_own_compaction() {
    for worker in ["", "exactly.once.source.support=enabled"] {
        let rig = Rig::new(worker).await;
        rig.capture("first.tables=a:last", 1).await.handle.stop().await;
        let task = rig.capture("first.tables=a:keyless,a:last", 2).await;
        let warnings = task.topic_warnings(1).await;
        assert!(
            warnings[0].contains("compaction of a, because a record has no key"),
            "{warnings:?}"
        );
        assert_eq!(rig.configs("a", ["cleanup.policy", "retention.ms"]).await, "delete -1");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_compacted_topic_whose_table_needs_all_records_keeps_them_or_gets_a_warning() {
    let rig = Rig::new("").await;
    create(&rig.broker, "theirs", 1, "cleanup.policy=compact min.compaction.lag.ms=5").await;
    rig.capture("first.tables=ours:last", 1).await.handle.stop().await;
    let config =
        "first.tables=ours:pair,theirs:pair transforms.k.type=HoistField$Key transforms.k.field=k
        transforms=k,m transforms.m.type=MaskField$Key transforms.m.fields=k";
    let warnings = rig.capture(config, 2).await.topic_warnings(2).await;
    assert!(
        warnings[0].contains("--topic theirs --set cleanup.policy=delete --set retention.ms=-1"),
        "{warnings:?}"
    );
    assert!(warnings[1].contains("has ended the compaction of ours"), "{warnings:?}");
    assert_eq!(rig.configs("ours", ["cleanup.policy", "retention.ms"]).await, "delete -1");
    assert_eq!(rig.cleanup("theirs").await, "compact 5 86400000");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_without_a_key_stops_the_task_with_the_fix() {
    for worker in ["", "exactly.once.source.support=enabled"] {
        let rig = Rig::new(worker).await;
        create(&rig.broker, "a", 1, "cleanup.policy=compact").await;
        let failure = rig.spawn(0, "connector.class=Numbers first.tables=a:all").failure().await;
        assert!(failure.contains("--topic a --set cleanup.policy=delete"), "{failure}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_without_a_key_changes_no_topic_that_the_worker_has_not_compacted() {
    let like_ours =
        "cleanup.policy=compact min.compaction.lag.ms=604800000 delete.retention.ms=604800000";
    for (own, config) in [
        ("", "first.tables=aquiet:last first.templates=true"),
        ("retention.ms=604800000", "first.tables=rows:keyless"),
        ("retention.bytes=9000000", "first.tables=rows:keyless"),
    ] {
        let rig = Rig::new("").await;
        create(&rig.broker, "rows", 1, format!("{like_ours} {own}").trim()).await;
        rig.spawn(0, &format!("connector.class=Numbers {config}")).failure().await;
        assert_eq!(rig.cleanup("rows").await, WEEK, "{own}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_copy_of_a_topic_that_has_lost_rows_gets_a_warning() {
    let rig = Rig::with_input("", 1).await;
    let warnings = async |group: &str, more: &str| {
        let task = rig.spawn(0, &format!("{COPY} consumer.override.group.id={group} {more}"));
        task.until("records", |it| it == 1).await;
        let warnings = task.handle.details()["offset_warnings"].to_string();
        task.handle.stop().await;
        warnings
    };
    rig.feed([0]).await;
    assert_eq!(warnings("early", "").await, "null");
    rig.expire().await;
    rig.feed([1]).await;
    assert_eq!(warnings("early", "").await, "null");
    assert_eq!(warnings("log", "copies.tables=false").await, "null");
    let late = warnings("late", "").await;
    assert!(late.contains("may lack rows") && late.contains("before offset 1;"), "{late}");
    assert!(late.contains("retention.ms=-1") && !late.contains("compact"), "{late}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_that_may_have_missed_a_tombstone_gets_a_warning() {
    for (life_ms, warns) in [(0, true), (86_400_000, false)] {
        let rig = Rig::new("").await;
        let configs = format!("cleanup.policy=compact delete.retention.ms={life_ms}");
        create(&rig.broker, "in", 1, &configs).await;
        for (number, expected) in [(0, false), (1, warns)] {
            rig.feed([number]).await;
            let task = rig.spawn(0, COPY);
            task.until("records", |it| it == 1).await;
            let warnings = task.handle.details()["offset_warnings"].to_string();
            assert_eq!(warnings.contains("may keep deleted rows"), expected, "{warnings}");
            task.handle.stop().await;
        }
    }
}
