//! A console with one identity for all, on a cluster with ACLs. Its services know no ACLs, so it alone decides.

use crate::support::*;
use headwater_client::acl::AclFilter;
use headwater_client::admin::{
    AlterConfigs, AlterGroupOffsets, CommittedOffset, ConfigChange, ConfigOperation,
    ConfigResource, PartitionKey,
};
use headwater_console::ROUTES;
use headwater_harness::wait::until;
use headwater_producer::{Record, TransactionalProducer};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

enum Lacking {
    /// The call is denied.
    Denied,
    /// The answer lacks this text.
    Hidden(&'static str),
    /// Any caller gets an answer.
    Served,
}
use Lacking::*;

/// A call, its input, too little permission, enough permission, and the effect of too little.
type Case = (&'static str, Value, &'static str, &'static str, Lacking);

const LOOK: &str = "DESCRIBE cluster";
const ALTER: &str = "ALTER cluster";
const SEE: &str = "DESCRIBE topic orders";
const READ: &str = "READ topic orders";
const WRITE: &str = "WRITE topic orders";
const OTHER: &str = "ALL topic other";
const GROUP: &str = "DESCRIBE group billing";
const BOTH: &str = "DESCRIBE topic orders, DESCRIBE group billing";
const SCHEMA: &str = "DESCRIBE topic orders, DESCRIBE cluster";

#[rustfmt::skip]
fn cases() -> Vec<Case> {
    let (none, name) = (|| json!({}), |name: &str| json!({"name": name}));
    let (orders, billing) = (|| name("orders"), || name("billing"));
    let reset = |topic: Value| json!({"group": "billing", "topic": topic, "to": "earliest"});
    let setting = |owner: Value, name: &str| json!({"owner": owner, "name": name});
    let acl = json!({"principal": "User:x", "host": "*", "operation": "read", "kind": "topic", "name": "x", "is_prefix": false, "denies": false});
    let schema = || json!({"subject": "orders-value", "version": 1, "kind": "AVRO", "schema": "\"int\"", "references": [], "is_permanent": false});
    let part = |topic: &str| json!({"topic": topic, "partitions": [], "to": "balance", "is_unclean": false});
    let draft = || json!({"config": {"name": "feed", "connector.class": "Feed"}});
    vec![
        ("about", none(), "", "", Served),
        ("permissions.check", json!([]), "", "", Served),
        ("cluster.id", none(), "", "", Served),
        ("drain.list", none(), "", "", Served),
        ("session.logout", none(), "", "", Served),
        ("cluster.health", none(), "DESCRIBE_CONFIGS cluster", LOOK, Denied),
        ("cluster.overview", none(), OTHER, SEE, Hidden("orders")),
        ("history.cluster", none(), GROUP, BOTH, Hidden(r#""value":3.0"#)),
        ("flow", json!({"search": ""}), SEE, BOTH, Hidden("billing")),
        ("topics.list", none(), LOOK, SEE, Hidden("orders")),
        ("topics.describe", orders(), OTHER, SEE, Denied),
        ("topics.partitions", orders(), OTHER, SEE, Denied),
        ("topics.table", orders(), READ, "DESCRIBE_CONFIGS topic orders", Denied),
        ("topics.readers", orders(), GROUP, SEE, Denied),
        ("topics.readers", orders(), SEE, BOTH, Hidden("billing")),
        ("topics.create", json!({"name": "new", "settings": {}}), "WRITE topic new", "CREATE topic new", Denied),
        ("topics.grow", json!({"name": "new", "total": 2}), "WRITE topic new", "ALTER topic new", Denied),
        ("topics.preview_empty", part("new"), OTHER, "DESCRIBE topic new", Denied),
        ("topics.empty", part("new"), "ALTER topic new", "DELETE topic new", Denied),
        ("topics.delete", name("new"), "ALTER topic new", "DELETE topic new", Denied),
        ("settings.list", json!({"topic": "orders"}), READ, "DESCRIBE_CONFIGS topic orders", Denied),
        ("settings.list", json!({"broker": 1}), LOOK, "DESCRIBE_CONFIGS cluster", Denied),
        ("settings.alter", setting(json!({"topic": "orders"}), "segment.ms"), "DESCRIBE_CONFIGS topic orders", "ALTER_CONFIGS topic orders", Denied),
        ("settings.alter", setting(json!({"broker": 1}), "log.roll.ms"), "DESCRIBE_CONFIGS cluster", "ALTER_CONFIGS cluster", Denied),
        ("records", records_of("orders"), WRITE, READ, Denied),
        ("records/live", records_of("orders"), WRITE, READ, Denied),
        ("records/one", records_of("orders"), WRITE, READ, Denied),
        ("records/download?csv", records_of("orders"), WRITE, READ, Denied),
        ("records/export", json!({"kind": "csv", "query": records_of("orders")}), WRITE, READ, Denied),
        ("records/messages", json!({"topic": "orders", "files": []}), WRITE, READ, Denied),
        ("records/sample", json!({"topic": "orders", "subject": "none"}), OTHER, SEE, Denied),
        ("records/subjects", orders(), OTHER, SEE, Denied),
        ("records/schema-id", json!({"topic": "orders", "subject": "none"}), OTHER, SEE, Denied),
        ("groups.list", none(), SEE, GROUP, Hidden("billing")),
        ("groups.list", none(), GROUP, BOTH, Hidden("orders")),
        ("groups.describe", billing(), SEE, GROUP, Denied),
        ("groups.describe", billing(), GROUP, BOTH, Hidden("orders")),
        ("groups.preview_reset", reset(json!("orders:0")), GROUP, BOTH, Denied),
        ("groups.preview_reset", reset(Value::Null), GROUP, BOTH, Hidden("orders")),
        ("groups.reset", reset(json!("orders")), "READ topic orders, DESCRIBE group billing", "READ topic orders, READ group billing", Denied),
        ("groups.reset", reset(Value::Null), "DESCRIBE topic orders, READ group billing", "READ topic orders, READ group billing", Denied),
        ("groups.delete_offsets", reset(json!("orders")), "DESCRIBE topic orders, DELETE group billing", "READ topic orders, DELETE group billing", Denied),
        ("groups.delete", billing(), "READ group billing", "DELETE group billing", Denied),
        ("records/produce", json!({"topic": "orders", "headers": []}), READ, WRITE, Denied),
        ("records/resend", resend("orders", 0, "orders"), READ, "READ topic orders, WRITE topic orders", Denied),
        ("records/resend", resend("orders", 0, "other"), OTHER, "READ topic orders, WRITE topic other", Denied),
        ("transactions.open", none(), OTHER, "DESCRIBE transactional_id payer", Hidden("payer")),
        ("transactions.open", none(), "DESCRIBE transactional_id payer", "DESCRIBE transactional_id payer, ALL topic other", Hidden("other")),
        ("transactions.hanging", none(), "", "", Served),
        ("brokers.list", json!({"with_replicas": true}), SEE, LOOK, Denied),
        ("brokers.quorum", none(), SEE, LOOK, Denied),
        ("balancer.status", none(), SEE, LOOK, Denied),
        ("balancer.preview", json!({"brokers": [1], "racks": []}), SEE, LOOK, Denied),
        ("moves.list", none(), SEE, LOOK, Denied),
        ("moves.cancel", none(), LOOK, ALTER, Denied),
        ("moves.unthrottle", none(), LOOK, ALTER, Denied),
        ("reassign.plan", part("orders"), LOOK, SCHEMA, Denied),
        ("reassign.start", part("orders"), SCHEMA, "DESCRIBE topic orders, ALTER cluster", Denied),
        ("leaders.plan", part("orders"), LOOK, SCHEMA, Denied),
        ("leaders.elect", part("orders"), SCHEMA, "DESCRIBE topic orders, ALTER cluster", Denied),
        ("drain.plan", json!({"broker": 9}), SEE, LOOK, Denied),
        ("drain.start", json!({"broker": 9}), LOOK, ALTER, Denied),
        ("mirrors.list", none(), SEE, LOOK, Denied),
        ("acls.list", none(), SEE, LOOK, Denied),
        ("acls.add", json!([acl]), LOOK, ALTER, Denied),
        ("acls.remove", acl, LOOK, ALTER, Denied),
        ("users.list", none(), SEE, LOOK, Denied),
        ("users.set", json!({"name": "carol", "password": "not-for-logs"}), LOOK, ALTER, Denied),
        ("users.delete", name("carol"), LOOK, ALTER, Denied),
        ("quotas.list", none(), LOOK, "DESCRIBE_CONFIGS cluster", Denied),
        ("quotas.set", json!({"quota": {"entity": {"user": "x"}, "limits": {"producer_byte_rate": 9}}, "was": {}}), ALTER, "ALTER_CONFIGS cluster", Denied),
        ("rules.list", none(), LOOK, "DESCRIBE_CONFIGS cluster", Denied),
        ("schemas.list", none(), SEE, LOOK, Denied),
        ("schemas.subject", name("orders-value"), LOOK, SCHEMA, Denied),
        ("schemas.version", schema(), SEE, SCHEMA, Denied),
        ("schemas.check", schema(), LOOK, SCHEMA, Denied),
        ("schemas.register", schema(), WRITE, "WRITE topic orders, ALTER cluster", Denied),
        ("schemas.set_level", schema(), SCHEMA, ALTER, Denied),
        ("schemas.delete", schema(), ALTER, "DELETE topic orders, ALTER cluster", Denied),
        ("connectors.list", none(), SEE, LOOK, Denied),
        ("connectors.describe", name("feed"), LOOK, "DESCRIBE_CONFIGS group connect-feed, DESCRIBE cluster", Denied),
        ("connectors.offsets", name("feed"), LOOK, "DESCRIBE_CONFIGS group connect-feed, DESCRIBE cluster", Denied),
        ("connectors.control", json!({"name": "feed", "verb": "pause"}), LOOK, ALTER, Denied),
        ("connectors.plugins", none(), SEE, LOOK, Denied),
        ("connectors.form", name("Feed"), LOOK, ALTER, Denied),
        ("connectors.check", draft(), LOOK, ALTER, Denied),
        ("connectors.save", draft(), LOOK, ALTER, Denied),
        ("sql.catalogue", none(), SEE, LOOK, Denied),
        ("sql.words", none(), SEE, LOOK, Denied),
        ("sql.run", script("SELECT * FROM orders;"), LOOK, ALTER, Denied),
    ]
}

#[test]
fn each_call_has_a_permission_and_a_case() {
    let routes: BTreeSet<_> = ROUTES.iter().map(|it| it.path.trim_start_matches("/api/")).collect();
    let tested = cases().into_iter().map(|case| case.0.split('?').next().unwrap());
    assert_eq!(
        routes,
        tested.chain(["session.login", "session.sso", "session.callback"]).collect::<BTreeSet<_>>()
    );
    let types = headwater_console::typescript();
    let declared = types.lines().filter_map(|line| line.strip_prefix("  \"")?.split('"').next());
    assert_eq!(
        routes,
        declared.chain(["records/download", "records/export"]).collect::<BTreeSet<_>>()
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_callers_acls_decide_each_call() {
    let (site, cases) = (Site::with_acls(), cases());
    site.fill("orders", &[("1", "a"), ("2", "b"), ("3", "c")]).await;
    site.fill("other", &[]).await;
    let offsets = [(PartitionKey::new("orders", 0), CommittedOffset::new(0))].into();
    let call = AlterGroupOffsets { group: "billing".into(), offsets };
    assert!(site.admin.alter_group_offsets(call).await.values().all(Result::is_ok));
    let own = [("transactional.id", "payer"), ("transaction.timeout.ms", "900000")];
    let own = own.map(|(name, value)| (name.to_owned(), value.to_owned()));
    let mut payer =
        TransactionalProducer::from_properties(site.properties().into_iter().chain(own))
            .await
            .unwrap();
    let open = payer.begin();
    open.send(Record::to("other").value("open")).await.unwrap().await.unwrap();

    // A user's name tells its ACLs.
    let user = |acls: &str| format!("has-{}", acls.replace(", ", "-").replace(' ', "-"));
    let lists: BTreeSet<_> = cases.iter().flat_map(|case| [case.2, case.3]).collect();
    let users: Vec<_> = lists.iter().map(|acls| user(acls)).collect();
    site.allow(&users.iter().map(String::as_str).zip(lists).collect::<Vec<_>>()).await;
    let file = site.users_file(users.iter().map(String::as_str));
    let console = site.console_as_node(&format!("{file} {}", foreign_services().await)).await;

    let mut wrong = Vec::new();
    for (name, input, too_little, enough, lacking) in cases {
        assert_eq!(console.call(name, input.clone()).await.0, 401, "{name} without a login");
        for acls in ["", too_little, enough] {
            let (status, text) = console.of(&user(acls)).call(name, input.clone()).await;
            let is_served = matches!(status, 200 | 400 | 404) && !text.contains("input is wrong");
            let is_right = match lacking {
                Denied if acls != enough => status == 403,
                Hidden(mark) if acls != enough => status < 500 && !text.contains(mark),
                Hidden(mark) => status == 200 && text.contains(mark),
                Denied | Served => is_served,
            };
            if !is_right {
                wrong.push(format!("{name} with {acls:?}: {status} {text:.300}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
    // serde also reads a struct from an array, where the table finds no name.
    assert_eq!(console.of(&user(SEE)).call("topics.partitions", json!(["other"])).await.0, 400);

    let line = |acls, outcome| {
        format!(
            r#"principal="User:{}" address=127.0.0.1 action="delete a topic" object="topic new" outcome="{outcome}""#,
            user(acls)
        )
    };
    let denial = |acls| {
        line(
            acls,
            format!("denied: User:{} lacks the permission DELETE on the topic new", user(acls)),
        )
    };
    assert_eq!(
        audit_lines(r#""delete a topic" object="topic new""#),
        [denial(""), denial("ALTER topic new"), line("DELETE topic new", "succeeded".to_owned())]
    );
    assert_eq!(audit_lines(r#""set a password" object="user carol" outcome="succeeded""#).len(), 1);
    assert!(audit_lines("not-for-logs").is_empty());
}

#[tokio::test]
async fn health_and_a_drain_name_only_the_topics_that_the_user_may_describe() {
    let site = Site::with_acls();
    site.fill("orders", &[]).await;
    site.allow(&[("ops", LOOK), ("owner", SCHEMA)]).await;
    let console = site.console_as_node(&site.users_file(["ops", "owner"].into_iter())).await;
    let (ops, owner) = (console.of("ops"), console.of("owner"));
    let name = "leader.replication.throttled.replicas".to_owned();
    let throttle = ConfigChange { name, operation: ConfigOperation::Set("*".to_owned()) };
    let resources = [(ConfigResource::topic("orders"), vec![throttle])].into();
    let altered = site.admin.alter_configs(AlterConfigs { resources, validate_only: false }).await;
    assert!(altered.values().all(Result::is_ok), "{altered:?}");
    for (call, input, mark) in [
        ("cluster.health", json!({}), "throttled"),
        ("drain.plan", json!({"broker": 1}), "replica"),
        ("balancer.preview", json!({"brokers": [1], "racks": []}), "no leader"),
    ] {
        until(async || owner.call(call, input.clone()).await.1.contains("orders")).await;
        let text = ops.call(call, input).await.1;
        assert!(text.contains(mark) && !text.contains("orders"), "{text}");
    }
}

#[tokio::test]
async fn a_mirror_names_only_what_the_user_may_see() {
    let (source, site) = (Site::start(""), Site::with_acls());
    source.fill("orders", &[]).await;
    // This topic is a conflict, and so the subject of a finding.
    source.fill("taken", &[]).await;
    site.fill("taken", &[]).await;
    let mut settings: BTreeMap<_, _> = source.properties().into_iter().collect();
    settings.insert("mirror.sync.interval.ms".to_owned(), "100".to_owned());
    headwater_operations::mirror::create(&site.admin, "old", &settings).await.unwrap();
    site.allow(&[("bob", ALTER), ("alice", "DESCRIBE topic *, ALTER cluster")]).await;
    let console = site.console_as_node(&site.users_file(["bob", "alice"].into_iter())).await;
    let form = site.console_with_form("").await;
    let with_form = (form.log_in("bob").await, form.log_in("alice").await);
    for (ops, owner) in [(console.of("bob"), console.of("alice")), with_form] {
        for mark in [r#""name":"orders""#, r#""subject":"taken""#] {
            until(async || owner.call("mirrors.list", json!({})).await.1.contains(mark)).await;
        }
        let text = ops.call("mirrors.list", json!({})).await.1;
        assert!(text.contains(r#""kind":"conflict""#), "{text}");
        assert!(!text.contains("orders") && !text.contains("taken"), "{text}");
    }
}

#[tokio::test]
async fn a_stream_ends_with_its_acl_and_one_setting_turns_the_checks_off() {
    let site = Site::with_acls();
    site.fill("orders", &[("1", "a")]).await;
    site.allow(&[("ANONYMOUS", READ)]).await;
    let console = site.console_as_node("").await;
    let (_, mut live) = console.open("records/live", &records_of("orders")).await;
    assert!(line(&mut live).await.starts_with(r#"{"item""#));
    site.admin.delete_acls(vec![AclFilter::default()]).await;
    let end = rest(live).await;
    assert!(end.contains("User:ANONYMOUS lacks the permission READ"), "{end}");
    assert!(end.contains("authorization.enabled=false"), "{end}");

    let open = site.console_as_node("authorization.enabled=false").await;
    assert!(open.ok("records/one", records_of("orders")).await.contains(r#""text":"a""#));
}
