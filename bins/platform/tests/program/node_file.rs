//! The node's one file: the services inherit its security, and fail alone.

use crate::oidc;
use crate::support::*;
use headwater_client::acl::{Acl, Operation, Resource, ResourceType};
use headwater_client::internal::http::Call;
use headwater_client::{AdminClient, Security};
use headwater_security::issue::Authority;
use std::os::unix::net::UnixDatagram;
use std::time::{Instant, SystemTime};
use tempfile::TempDir;

/// Free ports, and small internal topics.
const COMMON: &str = "metrics.listener=
    offsets.topic.num.partitions=1
    transaction.state.log.num.partitions=1
    registry.port=0
    connect.rest.port=0
    sql.port=0
    rest.port=0
    console.port=0
    services.idle.timeout.ms=60000";
const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
const ACLS: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";

const ALICE: &str = "authorization: Basic YWxpY2U6YQ==\r\n";
const AVRO: &str = "application/vnd.kafka.avro.v2+json";
const RECORD: &str = r#"{"value_schema": "\"long\"", "records": [{"value": 1}]}"#;
const STREAM: &str = r#"{"ksql": "CREATE STREAM b (n INT) WITH (kafka_topic='b', partitions=1, value_format='avro'); LIST CONNECTORS;"}"#;

fn write(folder: &TempDir, name: &str, text: &str) {
    std::fs::write(folder.path().join(name), text).unwrap();
}

fn node(folder: &TempDir, lines: &str, options: &str) -> std::process::Command {
    // A strict check refuses a key with two values.
    let key = |line: &str| line.split('=').next().map(|it| it.trim().to_owned());
    let common = COMMON.lines().filter(|line| lines.lines().all(|own| key(own) != key(line)));
    write(folder, "node.properties", &Vec::from_iter(common.chain([lines])).join("\n"));
    program(folder, &format!("--config node.properties --strict {options}"))
}

fn url(running: &mut Running, part: &str) -> String {
    running.after(&format!("{part:<10}listens on  "))
}

/// Sends a `POST` if there is a body. Gives status 0 if no answer comes.
async fn call(url: &str, tls: Option<&Security>, login: &str, body: &str) -> (u16, String) {
    let kind = if body == RECORD { AVRO } else { "application/json" };
    let mut headers = vec![("content-type", kind.to_owned())];
    headers.extend(login.trim().split_once(": ").map(|it| ("authorization", it.1.to_owned())));
    let call = if body.is_empty() { Call::get(url) } else { Call::post(url) };
    match (Call { headers, body: body.into(), tls, timeout: PATIENCE, ..call }).send().await {
        Ok(answer) => (answer.status, String::from_utf8_lossy(&answer.body).into_owned()),
        Err(error) => (0, error.to_string()),
    }
}

/// Uses the links from the REST proxy and from SQL to the registry, and from SQL to Connect.
async fn use_links(all: &mut Running, tls: Option<&Security>, login: &str) {
    let (status, text) = call(&format!("{}/ksql", url(all, "sql")), tls, login, STREAM).await;
    assert!(status == 200 && text.contains("connector_list"), "{text}");
    let (status, text) = call(&format!("{}/topics/a", url(all, "rest")), tls, login, RECORD).await;
    assert!(status == 200 && text.contains(r#""offset":0"#), "{text}");
    let subjects = call(&format!("{}/subjects", url(all, "registry")), tls, login, "").await;
    assert_eq!(subjects, (200, r#"["a-value","b-value"]"#.to_owned()));
}

#[tokio::test]
async fn services_share_the_nodes_password_and_are_no_way_around_the_brokers_login() {
    let folder = TempDir::new().unwrap();
    // The listener for clients does not know the node's user.
    let jaas = format!(
        "brokers.KafkaServer {{ {PLAIN} username=node password=hunter2 user_node=hunter2; }};
         KafkaServer {{ {PLAIN} user_alice=a; }};"
    );
    write(&folder, "jaas", &jaas);
    let lines = "listeners=BROKERS://127.0.0.1:0,CLIENTS://127.0.0.1:0
        listener.security.protocol.map=BROKERS:SASL_PLAINTEXT,CLIENTS:SASL_PLAINTEXT
        inter.broker.listener.name=BROKERS
        sasl.enabled.mechanisms=PLAIN";
    let mut command = node(&folder, lines, "");
    let mut all =
        Running::start(command.env("KAFKA_OPTS", "-Djava.security.auth.login.config=jaas"));
    for (part, path) in
        [("registry", "subjects"), ("connect", "connectors"), ("sql", "info"), ("rest", "topics")]
    {
        let url = format!("{}/{path}", url(&mut all, part));
        assert_eq!(call(&url, None, "", "").await.0, 401, "{url}");
        assert_eq!(call(&url, None, ALICE, "").await.0, 200, "{url}");
    }
    use_links(&mut all, None, ALICE).await;
    let console = url(&mut all, "console");
    assert_eq!(call(&format!("{console}/api/topics.list"), None, "", "{}").await.0, 401);
    let login = r#"{"user": "alice", "password": "a"}"#;
    assert_eq!(call(&format!("{console}/api/session.login"), None, "", login).await.0, 200);
    let (code, said) = all.stop();
    assert!(
        code == 0 && !said.contains("hunter2") && !said.contains("unknown and ignored"),
        "{said}"
    );
}

#[tokio::test]
async fn services_share_the_nodes_certificate_and_follow_its_renewal() {
    let folder = TempDir::new().unwrap();
    let [old, new] = ["old", "new"].map(|name| Authority::new(name, SystemTime::now()).unwrap());
    let key_store = |by: &Authority, name| by.issue(name, &["localhost"]).unwrap().key_store();
    write(&folder, "ca.pem", old.certificate());
    write(&folder, "node.pem", &key_store(&old, "node"));
    // The certificate lacks 127.0.0.1.
    let lines = format!(
        "node.id=0
         listeners=SSL://127.0.0.1:0
         advertised.listeners=SSL://localhost:0
         security.inter.broker.protocol=SSL
         listener.name.ssl.ssl.keystore.location=node.pem
         ssl.truststore.location=ca.pem
         ssl.client.auth=required
         ssl.principal.mapping.rules=RULE:^CN=(.*)$/$1/
         {ACLS}
         super.users=User:node;User:admin
         services.host=localhost"
    );
    let mut all = Running::start(&mut node(&folder, &lines, ""));
    let client = |by: &Authority, name: Option<&'static str>| {
        let place = folder.path().display();
        let mut settings = format!("security.protocol=SSL\nssl.truststore.location={place}/ca.pem");
        if let Some(name) = name {
            write(&folder, name, &key_store(by, name));
            settings += &format!("\nssl.keystore.location={place}/{name}");
        }
        settings.parse::<Security>().unwrap()
    };
    use_links(&mut all, Some(&client(&old, Some("admin"))), "").await;
    let topic = format!("{}/topics/a", url(&mut all, "rest"));
    assert_eq!(call(&topic, Some(&client(&old, Some("bob"))), "", RECORD).await.0, 403);
    for part in &PARTS[1..] {
        let url = url(&mut all, part);
        assert_eq!(call(&format!("{url}/metrics"), Some(&client(&old, None)), "", "").await.0, 0);
    }

    let consumers = format!("{}/consumers/g", url(&mut all, "rest"));
    let create = async |tls: &Security| call(&consumers, Some(tls), "", r#"{"name": "c"}"#).await;
    assert_eq!(create(&client(&old, Some("admin"))).await.0, 200);

    // This client gets its stores as those of the services do.
    let share = |by: &Authority| {
        let stores =
            [("shared-ca", by.certificate().to_owned()), ("shared-key", key_store(by, "admin"))];
        Security::share_stores(stores.map(|(path, text)| (path.into(), text.into())).into());
    };
    share(&old);
    let follower = "security.protocol=SSL\nssl.truststore.location=shared-ca\nssl.keystore.location=shared-key";
    let follower: Security = follower.parse().unwrap();

    // One step replaces the authority, so a client with the old stores could reach nothing.
    write(&folder, "ca.pem", new.certificate());
    write(&folder, "node.pem", &key_store(&new, "node"));
    all.after("clients use the node's new TLS stores");
    let (admin, began) = (client(&new, Some("admin")), Instant::now());
    let other = topic.replace("/topics/a", "/topics/c");
    let mut ticks = tokio::time::interval(std::time::Duration::from_millis(200));
    loop {
        let (status, text) = call(&other, Some(&admin), "", RECORD).await;
        if status == 200 && text.contains(r#""error_code":null"#) {
            break;
        }
        assert!(began.elapsed() < PATIENCE, "{status} {text}");
        ticks.tick().await;
    }
    assert_eq!(create(&follower).await.0, 0);
    share(&new);
    assert_eq!(create(&follower).await.0, 409, "a restart has ended the consumer");
}

#[tokio::test]
async fn services_apart_from_the_broker_inherit_from_its_file() {
    let folder = TempDir::new().unwrap();
    let login = format!("{PLAIN} username=node password=hunter2 user_node=hunter2 user_alice=a;");
    let lines = |address: &str| {
        format!(
            "listeners=SASL_PLAINTEXT://{address}
             security.inter.broker.protocol=SASL_PLAINTEXT
             sasl.enabled.mechanisms=PLAIN
             listener.name.sasl_plaintext.plain.sasl.jaas.config={login}"
        )
    };
    let services = format!("--without {}", PARTS[1..].join(","));
    let mut broker = Running::start(&mut node(&folder, &lines("127.0.0.1:0"), &services));
    let address = broker.after("listens on  SASL_PLAINTEXT://");
    let apart = "--broker-hosts 127.0.0.1 --without broker";
    for (lines, options, reason) in [
        (lines(&address), "--broker-hosts 127.0.0.1", "add --without broker"),
        (lines("127.0.0.1:0"), apart, "needs the port"),
    ] {
        let (code, said) = finish(&mut node(&folder, &lines, options));
        assert!(code == 2 && said.contains(reason), "{said}");
    }
    let mut all = Running::start(&mut node(&folder, &lines(&address), apart));
    let subjects = format!("{}/subjects", url(&mut all, "registry"));
    assert_eq!(call(&subjects, None, "", "").await.0, 401);
    use_links(&mut all, None, ALICE).await;
    assert_eq!([all.stop().0, broker.stop().0], [0, 0]);
}

#[tokio::test]
#[ignore = "needs the openssl program and Java's keytool"]
async fn services_share_the_nodes_pkcs12_or_jks_stores() {
    for kind in ["PKCS12", "JKS"] {
        let folder = TempDir::new().unwrap();
        let authority = Authority::new("ca", SystemTime::now()).unwrap();
        write(&folder, "ca.pem", authority.certificate());
        write(&folder, "node.pem", &authority.issue("node", &["localhost"]).unwrap().key_store());
        let script = format!(
            "openssl pkcs12 -export -in node.pem -out node.p12 -passout pass:hunter2
             keytool -importkeystore -srckeystore node.p12 -srcstorepass hunter2 \
                 -destkeystore keys -deststoretype {kind} -deststorepass hunter2
             keytool -importcert -noprompt -file ca.pem -keystore trust -storetype {kind} -storepass hunter3"
        );
        let mut shell = std::process::Command::new("sh");
        let (code, said) = finish(shell.args(["-ec", &script]).current_dir(&folder));
        assert_eq!(code, 0, "{said}");
        let lines = format!(
            "listeners=SSL://localhost:0
             security.inter.broker.protocol=SSL
             ssl.keystore.location=keys
             ssl.keystore.type={kind}
             ssl.keystore.password=hunter2
             ssl.truststore.location=trust
             ssl.truststore.type={kind}
             ssl.truststore.password=hunter3
             ssl.client.auth=required
             services.host=localhost"
        );
        let mut all = Running::start(&mut node(&folder, &lines, ""));
        let place = folder.path().display();
        let client = format!(
            "security.protocol=SSL\nssl.truststore.location={place}/ca.pem\nssl.keystore.location={place}/node.pem"
        );
        use_links(&mut all, Some(&client.parse::<Security>().unwrap()), "").await;
        let (code, said) = all.stop();
        assert!(code == 0 && !said.contains("hunter"), "{said}");
    }
}

#[tokio::test]
async fn services_share_the_nodes_oauth_login() {
    // The token names the user `node`, and expires in 2100.
    const TOKEN: &str = "eyJhbGciOiJFZERTQSJ9.\
        eyJpc3MiOiJ1cyIsImF1ZCI6ImthZmthIiwic3ViIjoibm9kZSIsImlhdCI6MSwiZXhwIjo0MTAyNDQ0ODAwfQ.\
        -xMqzcI5wF_SLzMhe52vj5N9M-G6_CRgQbVWwgq3Gu43SNngYPQj3VN23ZVR9cqVIxgB1feo519j9Dld0ML1Aw";
    const KEY: &str = "wvaHbMotdRBDYjDMhNonxhzn7CyuRbl6Q3JMimx_I2s";
    let folder = TempDir::new().unwrap();
    write(&folder, "token", TOKEN);
    write(&folder, "keys", &format!(r#"{{"keys":[{{"kty":"OKP","crv":"Ed25519","x":"{KEY}"}}]}}"#));
    let module = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule";
    let place = folder.path().display();
    let lines = format!(
        "listeners=SASL_PLAINTEXT://127.0.0.1:0
         sasl.enabled.mechanisms=OAUTHBEARER
         listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config={module} required;
         sasl.oauthbearer.token.endpoint.url=file:{place}/token
         sasl.oauthbearer.jwks.endpoint.url=file:{place}/keys
         sasl.oauthbearer.expected.issuer=us
         sasl.oauthbearer.expected.audience=kafka"
    );
    let mut all = Running::start(&mut node(&folder, &lines, "--without console"));
    let bearer = format!("authorization: Bearer {TOKEN}");
    for (part, path) in
        [("registry", "subjects"), ("connect", "connectors"), ("sql", "info"), ("rest", "topics")]
    {
        let url = format!("{}/{path}", url(&mut all, part));
        assert_eq!(call(&url, None, "", "").await.0, 401, "{url}");
        assert_eq!(call(&url, None, &bearer, "").await.0, 200, "{url}");
    }
}

#[test]
fn with_single_sign_on_the_console_connects_as_the_node_and_applies_each_users_acls() {
    const NODE: &str = "authorization: Basic bm9kZTpodW50ZXIy\r\n";
    let folder = TempDir::new().unwrap();
    write(&folder, "session.key", "0123456789abcdef0123456789abcdef\n");
    let login = "username=node password=hunter2 user_node=hunter2";
    let open = format!(
        "listeners=SASL_PLAINTEXT://127.0.0.1:0
         sasl.enabled.mechanisms=PLAIN
         listener.name.sasl_plaintext.plain.sasl.jaas.config={PLAIN} {login};
         console.session.keys.file=session.key
         console.public.url=http://localhost
         console.oidc.issuer.url={}
         console.oidc.client.id={}",
        oidc::start(),
        oidc::CLIENT_ID
    );
    let (code, said) = finish(&mut node(&folder, &open, "--check"));
    assert!(code == 0 && said.contains("no ACLs apply"), "{said}");
    // Without ACLs only the listed users get in. The shared key keeps the cookie valid across restarts.
    let mut cookie = None;
    for (listed, status) in [("", 403), ("oidc:dave,oidc:carol", 200), ("oidc:dave", 401)] {
        let setting = if listed.is_empty() { "" } else { "console.oidc.allowed.users=" };
        let lines = format!("{open}\n{setting}{listed}");
        let mut all = Running::start(&mut node(&folder, &lines, "--without connect,sql,rest"));
        let console = all.after("console   listens on  http://");
        let cookie = cookie.get_or_insert_with(|| oidc::log_in(&console, "carol"));
        for name in ["topics.list", "cluster.id", "schemas.list"] {
            let (found, text) = ask(&console, &format!("POST /api/{name}"), cookie, "{}");
            assert_eq!(found, status, "{listed} {name}: {text}");
            assert_eq!(text.contains("console.oidc.allowed.users"), status == 403, "{text}");
        }
        assert_eq!(all.stop().0, 0);
    }

    let lines = format!("{open}\n{ACLS}\nsuper.users=User:node;User:oidc:carol");
    let mut all = Running::start(&mut node(&folder, &lines, "--without connect,sql,rest"));
    let schema = r#"{"schema": "\"long\""}"#;
    assert_eq!(ask(&all.registry(), "POST /subjects/salaries-value/versions", NODE, schema).0, 200);
    let console = all.after("console   listens on  http://");
    let post = |name: &str, login: &str| ask(&console, &format!("POST /api/{name}"), login, "{}");
    for login in ["", NODE] {
        assert_eq!(post("topics.list", login).0, 401);
    }
    // The provider's user `node` is not the node.
    for (name, is_allowed) in [("carol", true), ("node", false)] {
        let cookie = oidc::log_in(&console, name);
        assert_eq!(post("acls.list", &cookie).0, if is_allowed { 200 } else { 403 }, "{name}");
        let (status, list) = post("schemas.list", &cookie);
        assert_eq!((status, list.contains("salaries-value")), (200, is_allowed), "{name}: {list}");
    }
    let (code, said) = all.stop();
    assert!(code == 0 && !said.contains("hunter2") && !said.contains("no ACLs apply"), "{said}");
}

#[tokio::test]
async fn a_rejected_service_logs_its_reason_and_comes_up_once_it_has_its_acls() {
    let folder = TempDir::new().unwrap();
    let lines = format!(
        "listeners=PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0
         sasl.enabled.mechanisms=PLAIN
         listener.name.sasl_plaintext.plain.sasl.jaas.config={PLAIN} user_registry=r;
         {ACLS}
         super.users=User:ANONYMOUS
         registry.kafkastore.security.protocol=SASL_PLAINTEXT
         registry.kafkastore.sasl.mechanism=PLAIN
         registry.kafkastore.sasl.jaas.config={PLAIN} username=registry password=r;"
    );
    let systemd = UnixDatagram::bind(folder.path().join("notify")).unwrap();
    systemd.set_read_timeout(Some(PATIENCE)).unwrap();
    let told = || {
        let mut buffer = [0; 64];
        let length = systemd.recv(&mut buffer).unwrap();
        String::from_utf8_lossy(&buffer[..length]).into_owned()
    };
    let mut command = node(&folder, &lines, "--without connect,sql,console");
    let mut all = Running::start(command.env("NOTIFY_SOCKET", folder.path().join("notify")));
    assert_eq!([told(), told()], ["READY=1", "STATUS=down: registry"]);
    assert_eq!(ask(&all.after("rest      listens on  http://"), "GET /topics", "", "").0, 200);

    let registry = all.after("starting part=\"registry\" url=http://");
    assert_eq!(ask(&registry, "GET /healthz", "", "").0, 200);
    for request in ["GET /readyz", "GET /subjects"] {
        let (status, text) = ask(&registry, request, "", "");
        assert!(status == 503 && text.contains("is down") && !text.contains("_schemas"), "{text}");
    }
    let reason = all.after("failed; it restarts after a pause part=\"registry\"");
    assert!(reason.contains("_schemas") && reason.contains("ACLs"), "{reason}");
    let metrics = || ask(&registry, "GET /metrics", "", "").1;
    assert!(metrics().contains("headwater_platform_part_up{part=\"registry\"} 0\n"));
    assert!(!metrics().contains("headwater_platform_part_restarts_total{part=\"registry\"} 0\n"));

    let admin = AdminClient::from_properties([("bootstrap.servers", all.broker())]).unwrap();
    let allow =
        |(kind, name)| Acl::allow("User:registry", Operation::All, Resource::literal(kind, name));
    let resources = [
        (ResourceType::Cluster, "kafka-cluster"),
        (ResourceType::Group, "*"),
        (ResourceType::TransactionalId, "*"),
        (ResourceType::Topic, "_schemas"),
    ];
    let acls = resources.map(|resource| allow(resource).unwrap());
    admin.create_acls(acls.into()).await.into_iter().for_each(Result::unwrap);
    assert_eq!(all.registry(), registry);
    assert_eq!(told(), "STATUS=all parts are up");
    assert_eq!(ask(&registry, "GET /subjects", "", ""), (200, "[]".to_owned()));
    assert!(metrics().contains("headwater_platform_part_up{part=\"registry\"} 1\n"));
    assert_eq!(all.stop().0, 0);
}

#[test]
fn a_state_directory_that_cannot_be_created_stops_only_sql() {
    let folder = TempDir::new().unwrap();
    write(&folder, "disk", "");
    let lines = "listeners=PLAINTEXT://127.0.0.1:0\nsql.ksql.streams.state.dir=disk/state";
    let (code, said) = finish(&mut node(&folder, lines, "--check"));
    assert!(code == 2 && said.contains("ksql.streams.state.dir"), "{said}");
    let mut all = Running::start(&mut node(&folder, lines, "--without registry,connect,console"));
    assert!(all.after("after a pause part=\"sql\"").contains("ksql.streams.state.dir"));
    assert_eq!(ask(&all.after("rest      listens on  http://"), "GET /topics", "", "").0, 200);
    std::fs::remove_file(folder.path().join("disk")).unwrap();
    assert_eq!(ask(&all.sql(), "GET /info", "", "").0, 200);
}

#[test]
fn a_service_alone_checks_passwords_at_its_own_brokers() {
    let folder = TempDir::new().unwrap();
    let lines = format!(
        "listeners=SASL_PLAINTEXT://127.0.0.1:0
         sasl.enabled.mechanisms=PLAIN
         listener.name.sasl_plaintext.plain.sasl.jaas.config={PLAIN} user_alice=a user_rest=r;"
    );
    let mut broker =
        Running::start(&mut node(&folder, &lines, "--without registry,connect,sql,rest,console"));
    let address = broker.after("listens on  SASL_PLAINTEXT://");
    let client = |prefix: &str, password: &str| {
        format!(
            "--listen 0 --bootstrap-server {address} --set authentication.method=KAFKA \
             --set {prefix}security.protocol=SASL_PLAINTEXT --set {prefix}sasl.mechanism=PLAIN \
             --set {prefix}sasl.username=rest --set {prefix}sasl.password={password}"
        )
    };
    let mut rest =
        Running::start(&mut program(&folder, &format!("rest {}", client("client.", "r"))));
    let proxy = rest.after("rest      listens on  http://");
    assert_eq!(ask(&proxy, "GET /topics", "", "").0, 401);
    assert_eq!(ask(&proxy, "GET /topics", ALICE, "").0, 200);
    let (code, said) =
        finish(&mut program(&folder, &format!("registry {}", client("kafkastore.", "wrong"))));
    assert_eq!(code, 3, "{said}");
}

#[test]
fn a_check_rejects_what_a_start_would() {
    let folder = TempDir::new().unwrap();
    let sasl = "listeners=SASL_PLAINTEXT://127.0.0.1:0\nsasl.enabled.mechanisms=SCRAM-SHA-512";
    let authority = Authority::new("ca", SystemTime::now()).unwrap();
    write(&folder, "node.pem", &authority.issue("node", &["localhost"]).unwrap().key_store());
    write(&folder, "ca.pem", authority.certificate());
    let trusts_all =
        "listeners=SSL://localhost:0\nssl.keystore.location=node.pem\nssl.client.auth=required";
    // The broker takes certificates as a login, and the services do not.
    let tls = format!(
        "{trusts_all}\nssl.truststore.location=ca.pem\nservices.ssl.client.authentication=NONE"
    );
    let with_acls =
        format!("{tls}\n{ACLS}\nsuper.users=User:CN=node\nallow.everyone.if.no.acl.found=true");
    for (lines, expected) in [
        ("services.host=0.0.0.0", "services.authentication.method=OPEN"),
        ("services.port=1", "one port"),
        ("services.hots=a", "unknown configuration key services.hots"),
        ("console.read.onli=true", "read.onli"),
        ("sql.port=1\nrest.port=1", "rest: sql listens on the port 1"),
        ("sql.ksql.schema.registry.ssl.truststore.location=a", "sql: ksql.schema.registry"),
        (sasl, "listener.name.sasl_plaintext.scram-sha-512.sasl.jaas.config"),
        (trusts_all, "set ssl.truststore.location"),
        (tls.as_str(), "a way around"),
        (with_acls.as_str(), "a way around"),
    ] {
        let (code, said) = finish(&mut node(&folder, lines, "--check"));
        assert!(code == 2 && said.contains(expected), "{lines}: {code} {said}");
    }
    let open = format!("{tls}\nservices.authentication.method=OPEN");
    let (code, said) = finish(&mut node(&folder, &open, "--check"));
    assert!(code == 0 && said.contains("OPEN is a way around"), "{said}");
    let open = "services.host=0.0.0.0\nservices.authentication.method=OPEN";
    let (code, said) = finish(&mut node(&folder, open, "--check"));
    assert!(code == 0 && said.contains("registry listeners http://0.0.0.0:0"), "{said}");
    assert!(said.contains("console listeners http://127.0.0.1:0"), "{said}");
    let (code, said) =
        finish(node(&folder, open, "--check").env("KSQL_LISTENERS", "http://127.0.0.1:0"));
    assert!(code == 0 && said.contains("KSQL_LISTENERS overrides services.host"), "{said}");
    let (code, said) =
        finish(&mut program(&folder, "broker --config node.properties --strict --check"));
    assert!(code == 0 && said.contains("no service runs here"), "{said}");
}

#[test]
fn keys_for_other_programs_stay_without_effect() {
    let folder = TempDir::new().unwrap();
    let check = |lines: &str, options: &str| {
        write(&folder, "server.properties", lines);
        finish(&mut program(&folder, &format!("--config server.properties --check {options}")))
    };
    let lines =
        "rest.port=8083\nrest.extension.classes=a.B\nconnect.protocol=eager\nconsole.colour=no
        sql.ssl.mode=require\nconnect.sasl.user=a\nrest.client.ssl.enabled=true";
    let (code, said) = check(lines, "");
    // Each is logged, and is in the result of the check.
    assert_eq!((code, said.matches("unknown configuration key").count()), (0, 14), "{said}");
    let (code, said) = check("sql.password=${vault:a:b}\nregistry.token=a${env:B}", "");
    assert_eq!((code, said.matches("unknown and ignored").count()), (0, 4), "{said}");
    // In these cases the key is meant for the service.
    for (lines, options) in [
        ("sql.ssl.mode=require\nservices.idle.timeout.ms=1", ""),
        ("sql.ssl.mode=require", "--strict"),
        ("sql.ssl.truststore.locaton=a", ""),
        ("sql.ksql.hidden.topics=${vault:a:b}", ""),
    ] {
        let (code, said) = check(lines, options);
        assert!(code == 2 && said.contains("sql: "), "{lines}: {said}");
    }
}

#[test]
fn connect_takes_port_like_the_other_services() {
    let folder = TempDir::new().unwrap();
    let lines = "services.host=127.0.0.1\nservices.authentication.method=OPEN\nconnect.port=18083";
    write(&folder, "node.properties", lines);
    let mut check =
        Running::start(&mut program(&folder, "--config node.properties --check --strict"));
    check.after("http://127.0.0.1:18083");
}
