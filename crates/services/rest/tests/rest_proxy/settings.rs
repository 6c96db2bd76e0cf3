//! The settings, and a proxy with logins on both sides.

use crate::support::*;
use headwater_broker::testing::{TestBroker, TestSecurity};
use headwater_rest::RestConfig;
use serde_json::{Value, json};

#[test]
fn a_setting_that_cannot_work_refuses_the_start() {
    for (name, value, part) in [
        ("api.endpoints.blocklist", "api.v3.acls.*", "cannot be honoured"),
        ("api.v3.produce.request.size.limit.max.bytes", "1000", "max.request.body.size"),
        ("kafka.rest.resource.extension.class", "a.B", "cannot be honoured"),
        ("listeners", "http://0.0.0.0:8082", "asks for no login"),
        ("security.protocol", "SSL", "client.security.protocol"),
        ("api.compatibility", "0.1.1", "each `json` key as a `string` with its stored text"),
        ("producer.acks", "2", "acks"),
        ("consumer.instance.timeout.ms", "long", "consumer.instance.timeout.ms"),
        ("schema.registry.url", "ftp://registry", "schema.registry"),
    ] {
        let error = RestConfig::from_properties(properties(&[(name, value)])).unwrap_err();
        assert!(error.to_string().contains(part), "{error}");
    }
    let usual = properties(&[
        ("id", "kafka-rest-1"),
        ("bootstrap.servers", "PLAINTEXT://localhost:9092"),
        ("schema.registry.url", "http://localhost:8081"),
        ("client.basic.auth.credentials.source", "USER_INFO"),
        ("client.basic.auth.user.info", "ada:her-password"),
        ("consumer.threads", "5"),
        ("api.compatibility", "confluent"),
        ("api.v3.produce.request.size.limit.max.bytes", "0"),
        ("consumer.isolation.level", "read_committed"),
        ("producer.compression.type", "lz4"),
    ]);
    assert!(!format!("{:?}", RestConfig::from_properties(usual).unwrap()).contains("her-password"));
}

#[tokio::test]
async fn a_version_can_be_off_and_links_can_be_fixed() {
    let broker = TestBroker::start();
    let settings = properties(&[
        ("bootstrap.servers", broker.bootstrap()),
        ("api.v2.enable", "false"),
        ("advertised.listeners", "https://rest.example/"),
    ]);
    let site = Site::with(settings, Vec::new()).await;
    assert_eq!(site.refused("GET", "/topics", Value::Null).await, 404);
    assert_eq!(
        site.get("/v3/clusters").await["metadata"]["self"],
        "https://rest.example/v3/clusters"
    );
}

#[tokio::test]
async fn without_authorization_the_proxys_own_acls_count_and_instances_stay_private() {
    let security = TestSecurity::new().user("proxy", "its-password");
    let acls = [
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("super.users", "User:broker"),
        ("allow.everyone.if.no.acl.found", "true"),
    ];
    let broker = TestBroker::start_with(security.settings().chain(acls));
    let users = std::path::Path::new(env!("CARGO_TARGET_TMPDIR")).join("rest-proxy-users");
    std::fs::write(&users, "ada: a\nbob: b").unwrap();
    let mut settings = properties(&[
        ("bootstrap.servers", broker.bootstrap()),
        ("authorization.enabled", "false"),
        ("authentication.users.file", users.to_str().unwrap()),
    ]);
    let own = security.client_properties("proxy").into_iter();
    settings.extend(own.map(|(name, value)| (format!("client.{name}"), value)));
    let [ada, bob] =
        ["YWRhOmE=", "Ym9iOmI="].map(|it| vec![("authorization", format!("Basic {it}"))]);
    let mut site = Site::with(settings, ada).await;
    site.create("t", 1).await;
    site.fill(0, [1]).await;
    let one = site.assigned(json!({}), "t").await;
    assert_eq!(site.fetch(&one, "", 1).await[0]["value"], "MQ==");

    let acl = |operation: &str| {
        json!({"resource_type": "TOPIC", "resource_name": "t", "pattern_type": "LITERAL",
            "principal": "User:proxy", "host": "*", "operation": operation, "permission": "ALLOW"})
    };
    assert_eq!(site.json("POST", "~/acls", acl("READ")).await.0, 201);
    site.ok("POST", "~/acls:batch", json!({"data": [acl("ALTER")]})).await;
    site.expect("~/acls?operation=ALTER", "/data/0/principal", "User:proxy".into()).await;
    let of_all = site.get("~/acls?principal=&host=&resource_name=").await;
    assert_eq!(of_all["data"].as_array().unwrap().len(), 2);
    let all = "~/acls?resource_type=ANY&pattern_type=ANY&operation=ANY&permission=ANY&principal=";
    assert_eq!(site.refused("DELETE", all, Value::Null).await, 400);
    let found = site.get("~/acls?resource_name=t&pattern_type=MATCH&operation=READ").await;
    let link =
        found["data"][0]["metadata"]["self"].as_str().unwrap().replace(&site.proxy.url(), "");
    assert_eq!(code(site.json("POST", "~/acls", acl("ANY")).await), 400);
    let (status, answer) =
        site.produce("/topics/t", "json", json!({"records": [{"value": 2}]})).await;
    assert_eq!((status, &answer["offsets"][0]["error_code"]), (403, &json!(40301)));
    assert_eq!(site.refused("GET", "~/topics/t/configs", Value::Null).await, 40301);
    assert_eq!(site.refused("DELETE", "~/acls", Value::Null).await, 400);
    assert_eq!(
        site.refused("DELETE", &link.replace("principal", "principle"), Value::Null).await,
        400
    );
    let deleted = site.ok("DELETE", &link, Value::Null).await;
    assert_eq!(column(deleted["data"].as_array().unwrap(), "/operation"), json!(["READ"]));

    site.headers = bob;
    assert_eq!(site.refused("DELETE", &one, Value::Null).await, 40403);
    site.headers.clear();
    assert_eq!(site.refused("GET", "/topics", Value::Null).await, 401);
}
