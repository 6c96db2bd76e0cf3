//! With a login, the cluster's ACLs decide on each caller.

use crate::support::*;
use headwater_broker::testing::{TestBroker, TestSecurity};
use headwater_client::acl::{Acl, AclFilter, Operation, Resource, ResourceType};
use serde_json::json;

#[tokio::test]
async fn a_caller_needs_own_rights_on_the_topics() {
    let security = TestSecurity::new().user("server", "its-password");
    let acls = [
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("super.users", "User:broker;User:server;User:ada"),
    ];
    let broker = TestBroker::start_with(security.settings().chain(QUICK).chain(acls));
    let cluster = Cluster::on(broker, security.client_properties("server"));
    let users = cluster.folder.path().join("users");
    std::fs::write(&users, "ada: a\nbob: b").unwrap();
    let (_server, nobody) =
        cluster.server("a", &[("authentication.users.file", users.to_str().unwrap())]).await;
    let [ada, bob] =
        ["YWRhOmE=", "Ym9iOmI="].map(|it| Client { login: Some(it), ..nobody.clone() });
    nobody.refused("/ksql", "LIST TABLES;", 401, "40100").await;
    let id = ada.create(&format!("{ORDERS} {PER_CITY}")).await;
    ada.order(&["Ulm"]).await;
    let (pause, terminate) = (format!("PAUSE {id};"), "TERMINATE ALL;");
    for (path, sql) in [
        ("/query", "SELECT * FROM per_city;"),
        ("/query", "SELECT * FROM orders EMIT CHANGES;"),
        ("/query", "PRINT orders;"),
        ("/ksql", "INSERT INTO orders (id) VALUES (1);"),
        ("/ksql", "CREATE STREAM taken AS SELECT * FROM orders;"),
        ("/ksql", "CREATE STREAM taken (a INT) WITH (kafka_topic='orders', value_format='json');"),
        ("/ksql", "DROP TABLE per_city;"),
        ("/ksql", "DROP CONNECTOR any;"),
        ("/ksql", &pause),
        ("/ksql", &format!("RESET QUERY {id};")),
        ("/ksql", terminate),
    ] {
        bob.refused(path, sql, 403, "User:bob lacks").await;
    }
    let of_peer = json!({"sql": "SELECT * FROM per_city", "partition": 0, "from": ""});
    assert_eq!(bob.send("POST", "/headwater/1/rows", of_peer.to_string()).await.0, 403);
    assert_eq!(bob.send("POST", "/inserts-stream", r#"{"target":"orders"}"#.into()).await.0, 403);
    assert_eq!(bob.run("LIST TOPICS;").await["topics"], json!([]));
    assert!(!bob.run("LIST PROPERTIES;").await.to_string().contains("its-password"));

    let table = Resource::literal(ResourceType::Topic, "PER_CITY");
    let acl = Acl::allow("User:bob", Operation::Read, table).unwrap();
    cluster.admin().create_acls(vec![acl]).await.into_iter().for_each(Result::unwrap);
    bob.expect("SELECT * FROM per_city;", json!([["Ulm", 1]])).await;
    bob.refused("/ksql", "DROP TABLE per_city DELETE TOPIC;", 403, "User:bob lacks").await;

    // An open request ends when its caller loses the right.
    let orders = Resource::literal(ResourceType::Topic, "orders");
    let acl = Acl::allow("User:bob", Operation::Write, orders).unwrap();
    cluster.admin().create_acls(vec![acl]).await.into_iter().for_each(Result::unwrap);
    let status =
        async || bob.send("POST", "/inserts-stream", r#"{"target":"orders"}"#.into()).await.0;
    until(200, status).await;
    let mut inserts = Inserts::open(&bob, "orders").await;
    assert_eq!(inserts.send(json!({"id": 1})).await["status"], "ok");
    cluster.admin().delete_acls(vec![AclFilter::default()]).await.remove(0).unwrap();
    until(true, async || {
        inserts.send(json!({"id": 1})).await.to_string().contains("User:bob lacks")
    })
    .await;
}
