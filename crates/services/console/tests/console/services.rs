//! The console beside the services: the user as whom it calls them, their topics, and their health.

use crate::support::*;
use headwater_registry_client::{Config, Definition, RegistryClient, SchemaType};
use serde_json::{Value, json};

#[tokio::test]
async fn only_a_service_that_applies_the_users_acls_needs_no_permission_on_the_cluster() {
    let site = Site::with_acls();
    site.allow(&[("alice", "READ topic orders")]).await;
    let (login, node) = (site.kafka_login(), "broker:broker-secret");
    let own = site.own_services(&login).await;
    let unchecked = site.own_services(&format!("{login} authorization.enabled=false")).await;
    let fixed = |login| {
        format!(
            "{own} sql.basic.auth.user.info={login} schema.registry.basic.auth.user.info={login}"
        )
    };
    let (select, subject) = (script("SELECT * FROM orders;"), json!({"name": "orders-value"}));

    for alice in [
        site.console_with_form(&own).await.log_in("alice").await,
        site.console_with_form(&fixed(node)).await.log_in("alice").await,
        site.console_as_node(&format!("{login} {}", fixed(node))).await.of("alice"),
    ] {
        assert!(alice.ok("sql.run", select.clone()).await.contains("User:alice"));
        assert!(alice.ok("schemas.subject", subject.clone()).await.contains(r#""versions":[1]"#));
        let (status, text) = alice.call("schemas.subject", json!({"name": "hr-value"})).await;
        assert!(status == 403 && text.contains("DESCRIBE on the topic hr"), "{text}");
    }
    let without_login = site.own_services("").await;
    for services in [fixed("bob:bob-secret"), unchecked, without_login, foreign_services().await] {
        let console = site.console_with_form(&services).await;
        for (name, input) in [("sql.run", &select), ("schemas.subject", &subject)] {
            let (status, text) = console.log_in("alice").await.call(name, input.clone()).await;
            assert!(
                status == 403 && text.contains("DESCRIBE permission on the cluster"),
                "{services}: {text}"
            );
        }
        assert!(
            console.log_in("broker").await.ok("sql.run", select.clone()).await.contains("User:")
        );
    }
}

#[tokio::test]
async fn no_way_to_records_shows_a_secret() {
    let site = Site::start("");
    let task = r#"{"properties":{"task.class":"FeedTask","pin":"not-for-viewers"}}"#;
    let status = r#"{"state":"FAILED","trace":"not-for-viewers","worker_id":"w","generation":1}"#;
    let session = r#"{"key":"not-for-viewers","algorithm":"HmacSHA256"}"#;
    let ordinary = r#"{"properties": {"pin": "of an application"}}"#;
    let records = [
        ("connector-feed", CONNECTOR),
        ("task-feed-0", task),
        ("status-task-feed-0", status),
        ("session-key", session),
        ("task-7", ordinary),
    ];
    site.fill("any-name", &records).await;
    let commands = "_confluent-ksql-default__command_topic";
    let command = r#"{"statement":"x","streamsProperties":{"sasl.jaas.config":"not-for-viewers"}}"#;
    site.fill(commands, &[("stream/S/create", command)]).await;
    let console =
        site.console_as_node(&format!("read.only=true {}", foreign_services().await)).await;

    let ways = [
        "records",
        "records/one",
        "records/download?jsonl",
        "records/download?csv",
        "records/download?value",
    ];
    for (topic, way) in ["any-name", commands].into_iter().flat_map(|it| ways.map(|way| (it, way)))
    {
        let text = console.ok(way, records_of(topic)).await;
        assert!(text.contains("[hidden]") && !text.contains("not-for-viewers"), "{way}: {text}");
    }
    // Hex shows the masked bytes, and so does each decoder that fails.
    let in_hex =
        "not-for-viewers".bytes().map(|it| format!("{it:02x}")).collect::<Vec<_>>().concat();
    let decoders =
        "hex json text long uuid message_pack protobuf connect_envelope consumer_offsets";
    for decoder in decoders.split(' ') {
        let mut query = records_of("any-name");
        query["formats"]["value"] = decoder.into();
        query["columns"] = json!(["value.properties.pin"]);
        let export = json!({"kind": "jsonl", "query": query});
        let text = console.ok("records", query).await + &console.ok("records/export", export).await;
        assert!(text.contains("session-key"), "{decoder}: {text}");
        assert!(!text.contains("not-for-viewers") && !text.contains(&in_hex), "{decoder}: {text}");
    }
    let writable = site.console_as_node("").await;
    let (status, text) = writable.call("records/resend", resend(commands, 0, "any-name")).await;
    assert!(status == 400 && text.contains("holds a service's secrets"), "{text}");
    assert_eq!(console.call("records/resend", resend("any-name", 4, "any-name")).await.0, 403);
    let all = console.ok("records/download?jsonl", records_of("any-name")).await;
    assert!(["Feed", "${env:KEY}", ordinary].iter().all(|it| all.contains(it)), "{all}");
    for (filter, count) in [
        (json!({"text": "not-for"}), 0),
        (json!({"sql": "properties->pin LIKE 'not%'"}), 0),
        (json!({"sql": "properties->pin LIKE 'of%'"}), 1),
    ] {
        let mut query = records_of("any-name");
        query["filter"] = filter;
        assert_eq!(console.ok("records/download?jsonl", query).await.lines().count(), count);
    }
    let printed = console.ok("sql.run", script("PRINT 'any-name';")).await;
    assert!(printed.contains("[hidden]") && !printed.contains("not-for-viewers"), "{printed}");
    let selected = console.ok("sql.run", script("SELECT * FROM `connect-configs`;")).await;
    assert!(
        selected.contains("holds a service's secrets") && !selected.contains("User:"),
        "{selected}"
    );
}

#[tokio::test]
async fn a_query_detects_an_envelope_unless_it_asks_for_json() {
    let site = Site::start("");
    let envelope = r#"{"schema":null,"payload":{"id":7}}"#;
    site.fill("wrapped", &[(envelope, envelope)]).await;
    let console = site.console_as_node("").await;
    let detected = records_of("wrapped");
    let mut as_json = detected.clone();
    as_json["formats"] = json!({"key": "json", "value": "json", "headers": "detect"});
    for (mut query, condition, shown) in
        [(as_json, "payload->id = 7", envelope), (detected, "id = 7", r#"{"id":7}"#)]
    {
        query["filter"] = json!({"sql": condition});
        let line = console.ok("records/download?jsonl", query).await;
        assert!(line.contains(&format!(r#""key":{shown},"value":{shown},"#)), "{line}");
    }
}

#[tokio::test]
async fn the_services_topics_are_guarded_and_changes_are_logged() {
    let site = Site::start("");
    let console =
        site.console_as_node(&format!("service.topics=ours {}", foreign_services().await)).await;
    site.fill("source", &[("1", "a")]).await;
    for topic in ["_schemas", "connect-offsets", "_headwater-sql-default__catalog", "ours", "plain"]
    {
        site.fill(topic, &[]).await;
        let shorter = json!({"owner": {"topic": topic}, "name": "retention.ms", "was": "604800000", "value": "1"});
        for (name, input) in [
            ("records/produce", json!({"topic": topic, "headers": []})),
            ("records/resend", resend("source", 0, topic)),
            ("settings.alter", shorter),
            ("topics.grow", json!({"name": topic, "total": 2})),
            ("topics.delete", json!({"name": topic})),
        ] {
            let (status, text) = console.call(name, input).await;
            let is_guarded = status == 400 && text.contains("A service keeps its state");
            assert!(
                if topic == "plain" { status == 200 } else { is_guarded },
                "{name} {topic}: {text}"
            );
        }
    }
    assert_eq!(
        audit_lines(r#""delete a topic" object="topic ours" outcome="failed with 400""#).len(),
        1
    );

    console
        .ok("sql.run", script("CREATE SOURCE CONNECTOR logged WITH ('pin' = 'not-for-logs');"))
        .await;
    let expected = r#"principal="User:ANONYMOUS" address=127.0.0.1 action="run a statement" object="CREATE SOURCE CONNECTOR logged WITH" outcome="succeeded""#;
    assert_eq!(audit_lines("CONNECTOR logged"), [expected]);
}

#[tokio::test]
async fn the_cluster_is_not_healthy_while_a_service_has_a_fault() {
    let site = Site::start("");
    let warnings = async |services: &str| {
        let console = site.console_as_node(services).await;
        console.ok("topics.list", json!({})).await;
        let health: Value =
            serde_json::from_str(&console.ok("cluster.health", json!({})).await).unwrap();
        let findings =
            health["findings"].as_array().unwrap().iter().filter(|it| it["severity"] != "advice");
        let warnings: Vec<_> = findings.map(|it| json!([it["kind"], it["subjects"]])).collect();
        assert_eq!(health["is_ok"], warnings.is_empty());
        Value::from(warnings)
    };
    assert_eq!(warnings("").await, json!([]));
    assert_eq!(
        warnings(&foreign_services().await).await,
        json!([["connector_failed", ["feed"]], ["query_failed", ["CTAS_1"]]])
    );
    // The port is taken, but nothing listens on it.
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let down = format!("http://{}", socket.local_addr().unwrap());
    assert_eq!(
        warnings(&format!("schema.registry.url={down}")).await,
        json!([["service_not_ready", [down]]])
    );
}

#[tokio::test]
async fn the_subject_of_a_topic_gives_the_context_and_the_rules() {
    let (site, registry) = (Site::start(""), headwater_registry::testing::start().await.unwrap());
    let schemas = RegistryClient::new(&registry.url()).unwrap();
    let debit_first = r#"{"type":"record","name":"Pay","fields":[{"name":"debit","type":"int"},{"name":"credit","type":"int"}]}"#;
    let credit_first = r#"{"type":"record","name":"Pay","fields":[{"name":"credit","type":"int"},{"name":"debit","type":"int"}]}"#;
    for (subject, text) in [("ledger-value", debit_first), (":.eu:pay-value", credit_first)] {
        let id = schemas.register(subject, &Definition::new(SchemaType::Avro, text)).await;
        assert_eq!(id.unwrap(), 1);
    }
    site.fill("pay", &[("k", "\0\0\0\0\x01\x02\x04")]).await;
    let console = site.console_as_node(&format!("schema.registry.url={}", registry.url())).await;
    let value = json!({"format": "schema", "text": r#"{"debit":4,"credit":3}"#, "id": 1});
    let record = json!({"topic": "pay", "value": value, "headers": []});
    console.ok("records/produce", record.clone()).await;
    let lines = console.ok("records/download?jsonl", records_of("pay")).await.replace('\\', "");
    for pay in [r#"{"credit":1,"debit":2}"#, r#"{"credit":3,"debit":4}"#] {
        assert!(lines.contains(pay), "{lines}");
    }

    let mut config = Config::default();
    let rule = json!({"name": "hide", "kind": "TRANSFORM", "mode": "WRITEREAD", "type": "ENCRYPT"});
    config.others.insert("defaultRuleSet".into(), json!({"domainRules": [rule]}));
    schemas.set_config(Some(":.eu:pay-value"), &config).await.unwrap();
    let (status, text) = console.call("records/produce", record).await;
    assert!(status == 400 && text.contains("the rule hide"), "{text}");
}
