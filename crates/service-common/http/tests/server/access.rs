//! Kafka's users and ACLs at a service, beside a real broker.

use crate::forwarding::parts;
use crate::support::*;
use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair};
use axum::{Extension, Router};
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use headwater_broker::testing::{TestBroker, TestCluster, TestSecurity};
use headwater_client::internal::http::Call;
use headwater_client::{AdminClient, Security};
use headwater_harness::wait::until;
use headwater_http::testing::{basic, check_routes, route_users};
use headwater_http::{
    Authorizer, Forwarder, HttpSettings, Need, ON_BEHALF_OF, Operation, Principal, Route, Server,
    Service, on_behalf_of,
};
use headwater_security::acl::{Acl, AclFilter, Resource, ResourceType};
use headwater_security::issue::Authority;
use headwater_security::sasl::ScramHash;
use std::time::{SystemTime, UNIX_EPOCH};

const ROUTES: &[Route] = &[
    Route::new("GET", "/", "see the version", Need::Login),
    Route::new("GET", "/topics/{topic}", "read a topic", Need::Topic(Operation::Read)),
    Route::new("PUT", "/topics/{topic}", "create a topic", Need::Topic(Operation::Create)),
    Route::new("GET", "/groups/{group}", "see a group", Need::Group(Operation::Describe)),
    Route::new("POST", "/subjects/{subject}", "register", Need::Subject(Operation::Write)),
    Route::new("DELETE", "/c/{connector}", "delete", Need::Connector(Operation::Delete)),
    Route::new("GET", "/config", "see settings", Need::Cluster(Operation::DescribeConfigs)),
];

const ACLS: (&str, &str) =
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");

/// A broker with PLAIN and SCRAM. Each user's password is its name.
struct Site {
    broker: TestBroker,
    security: TestSecurity,
}

impl Site {
    fn start(more: &[(&str, &str)]) -> Site {
        let security =
            route_users().iter().fold(TestSecurity::new(), |it, user| it.user(user, user));
        let mechanisms = [("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256")];
        let settings = security.settings().chain(mechanisms).chain(more.iter().copied());
        Site { broker: TestBroker::start_with(settings), security }
    }

    fn admin(&self, user: &str) -> AdminClient {
        let bootstrap = ("bootstrap.servers".to_owned(), self.broker.bootstrap().to_owned());
        let properties = self.security.client_properties(user).into_iter().chain([bootstrap]);
        AdminClient::from_properties(properties).unwrap()
    }

    /// A service that connects as `user`, and answers with its caller's name.
    async fn serve(&self, user: &str, lines: &str) -> (String, Forwarder) {
        let lines = format!(
            "authentication.method=KAFKA
             authentication.kafka.bootstrap.servers={}
             authentication.kafka.security.protocol=SASL_PLAINTEXT
             {lines}",
            self.broker.bootstrap()
        );
        let settings = settings(&lines).unwrap();
        let authorizer = Authorizer::new("test", self.admin(user), &settings);
        let server = Server::bind(settings).await.unwrap();
        let own = (server.urls()[0].to_string(), server.forwarder());
        let who = |Extension(principal): Extension<Principal>| async move { principal.to_string() };
        let service = Service::new("test", Router::new().fallback(who)).guarded(authorizer, ROUTES);
        tokio::spawn(server.serve(service, std::future::pending()));
        own
    }
}

async fn send(call: Call<'_>) -> (u16, String) {
    let answer = Call { timeout: PATIENCE, ..call }.send().await.unwrap();
    (answer.status, String::from_utf8(answer.body.into()).unwrap())
}

async fn get(url: &str, path: &str, login: &str) -> (u16, String) {
    let (url, headers) = (format!("{url}{path}"), vec![("authorization", login.to_owned())]);
    send(Call { headers, ..Call::get(&url) }).await
}

fn user(name: &str) -> String {
    basic(name, name)
}

fn reads_orders(user: &str) -> Acl {
    Acl::allow(user, Operation::Read, Resource::literal(ResourceType::Topic, "orders")).unwrap()
}

#[tokio::test]
async fn the_callers_acls_decide_each_route() {
    let site = Site::start(&[ACLS]);
    let (url, _) = site.serve("broker", "authentication.kafka.sasl.enabled.mechanisms=PLAIN").await;
    check_routes(&url, &site.admin("broker"), ROUTES).await;
    let root = basic("broker", "broker-secret");
    assert_eq!(get(&url, "/topics/any", &root).await, (200, "User:broker".into()));
    assert_eq!(get(&url, "/unlisted", &root).await.0, 404);
    assert_eq!(get(&url, "/c/any", &root).await.0, 405);

    let for_reader = async |sender: &str| {
        let reader = on_behalf_of(&Principal::user("topic_READ"));
        let headers = vec![("authorization", user(sender)), (ON_BEHALF_OF, reader)];
        send(Call { headers, ..Call::get(&format!("{url}/topics/guarded")) }).await
    };
    assert_eq!(for_reader("cluster_CLUSTER_ACTION").await, (200, "User:topic_READ".into()));
    assert_eq!(for_reader("cluster_DESCRIBE").await.0, 403);

    // A service that cannot read the ACLs denies, and names both fixes.
    let (blind, _) = site.serve("nobody", "").await;
    let (status, text) = get(&blind, "/topics/any", &root).await;
    assert!(status == 503 && text.contains("DESCRIBE") && text.contains("authorization.enabled"));
    assert_eq!(get(&blind, "/", &root).await.0, 200);
    let (open, _) = site.serve("nobody", "authorization.enabled=false").await;
    assert_eq!(get(&open, "/topics/any", &user("nobody")).await.0, 200);

    // This one cannot read `super.users`.
    let (told, _) = site.serve("cluster_DESCRIBE", "authorization.super.users=User:nobody").await;
    assert_eq!(get(&told, "/topics/any", &user("nobody")).await.0, 200);
    assert_eq!(get(&told, "/topics/any", &root).await.0, 403);
}

#[tokio::test]
async fn a_changed_acl_applies_to_the_next_request() {
    let site = Site::start(&[ACLS]);
    let (admin, (url, _)) = (site.admin("broker"), site.serve("broker", "").await);
    let status = async |path: &str| get(&url, path, &user("nobody")).await.0;
    let set_acl = async |exists: bool| {
        if exists {
            admin.create_acls(vec![reads_orders("User:nobody")]).await;
        } else {
            admin.delete_acls(vec![AclFilter::default()]).await;
        }
        let listed = async || admin.describe_acls(AclFilter::default()).await.unwrap().len();
        until(async || listed().await == usize::from(exists)).await;
    };
    assert_eq!(status("/topics/orders").await, 403);
    set_acl(true).await;
    assert_eq!(status("/topics/orders").await, 200);
    // The last ACLs allow this route, as they do if only its handler checks.
    set_acl(false).await;
    assert_eq!(status("/topics/orders").await, 403);
    // A busy caller no longer waits for reads, except before a denial.
    for _ in 0..30 {
        assert_eq!(status("/").await, 200);
    }
    set_acl(true).await;
    assert_eq!(status("/topics/orders").await, 200);
}

#[tokio::test]
async fn a_host_or_subnet_only_ever_denies() {
    let site = Site::start(&[ACLS]);
    let admin = site.admin("broker");
    let denial = Acl::deny("User:bob", Operation::Read, reads_orders("User:bob").resource());
    let mut acls = vec![reads_orders("User:bob"), denial.unwrap().with_host("10.0.0.0/8").unwrap()];
    let hosts = ["0.0.0.0/32", "0.0.0.0/0", "0.0.0.0/1", "127.0.0.0/8"];
    acls.extend(hosts.map(|host| reads_orders("User:alice").with_host(host).unwrap()));
    acls.push(reads_orders("User:carol"));
    assert!(admin.create_acls(acls).await.iter().all(Result::is_ok));
    until(async || admin.describe_acls(AclFilter::default()).await.unwrap().len() == 7).await;
    let authorizer = Authorizer::new("test", admin, &HttpSettings::loopback());
    for (name, expected) in [("alice", false), ("bob", false), ("carol", true)] {
        let permissions = authorizer.permissions(&Principal::user(name)).await.unwrap();
        let orders = headwater_http::Resource::Topic("orders");
        assert_eq!(permissions.allows(Operation::Read, orders), expected, "{name}");
    }
}

#[tokio::test]
async fn a_deleted_acl_and_a_deleted_user_take_effect() {
    let site = Site::start(&[ACLS]);
    let (admin, (url, _)) = (site.admin("broker"), site.serve("broker", "").await);
    admin.set_scram_password("alice", ScramHash::Sha256, " sé:cret", 4096).await.unwrap();
    admin.create_acls(vec![reads_orders("User:alice")]).await;
    let alice = basic("alice", " sé:cret");
    let status = async || get(&url, "/topics/orders", &alice).await.0;
    until(async || status().await == 200).await;
    for wrong in
        [basic("alice", "sé:cret"), basic("alice", ""), basic("a\0b", "c"), "Bearer x".into()]
    {
        assert_eq!(get(&url, "/", &wrong).await.0, 401, "{wrong}");
    }
    admin.delete_acls(vec![AclFilter::default()]).await;
    until(async || status().await == 403).await;
    admin.delete_scram_password("alice", ScramHash::Sha256).await.unwrap();
    until(async || status().await == 401).await;
}

#[tokio::test]
async fn a_cluster_without_acls_allows_everything_also_while_it_is_down() {
    let (folder, mut site) = (tempfile::tempdir().unwrap(), Site::start(&[]));
    let users = format!("authentication.users.file={}", file(&folder, "users", "carol: carol"));
    let (url, _) = site.serve("broker", &users).await;
    assert_eq!(get(&url, "/unlisted", &user("nobody")).await, (200, "User:nobody".into()));
    site.broker.stop();
    assert_eq!(get(&url, "/topics/any", &user("carol")).await, (200, "User:carol".into()));
    assert_eq!(get(&url, "/topics/any", &user("nobody")).await.0, 200);
    assert_eq!(get(&url, "/topics/any", &user("topic_READ")).await.0, 503);
}

#[tokio::test]
async fn a_service_closes_when_its_cluster_gets_acls_that_it_may_not_read() {
    let mut site = Site::start(&[]);
    let authorizer = Authorizer::new("test", site.admin("nobody"), &HttpSettings::loopback());
    let alice = Principal::user("alice");
    until(async || authorizer.permissions(&alice).await.is_ok()).await;
    site.broker.set(ACLS.0, ACLS.1);
    site.broker.restart();
    until(async || authorizer.permissions(&alice).await.is_err()).await;
}

#[tokio::test]
async fn the_acls_are_read_while_one_of_three_brokers_hangs() {
    let mut cluster = TestCluster::start_with(3, [ACLS, ("super.users", "User:ANONYMOUS")]);
    // The client itself never gives the broker up.
    let admin = AdminClient::from_properties([
        ("bootstrap.servers", cluster.bootstrap().as_str()),
        ("request.timeout.ms", "600000"),
    ]);
    let admin = admin.unwrap();
    assert!(admin.create_acls(vec![reads_orders("User:alice")]).await[0].is_ok());
    admin.describe_acls(AclFilter::default()).await.unwrap();
    let asked = usize::try_from(admin.client().cluster().controller().unwrap().0).unwrap();
    cluster.broker(asked).pause();
    let authorizer = Authorizer::new("test", admin, &HttpSettings::loopback());
    let orders = headwater_http::Resource::Topic("orders");
    until(async || {
        let permissions = authorizer.permissions(&Principal::user("alice")).await;
        permissions.is_ok_and(|it| it.is_enforced() && it.allows(Operation::Read, orders))
    })
    .await;
    cluster.broker(asked).resume();
}

#[tokio::test]
async fn a_token_that_the_broker_accepts_is_a_login() {
    let encode = |bytes: &[u8]| BASE64_URL_SAFE_NO_PAD.encode(bytes);
    let keys = [1, 2].map(|seed| Ed25519KeyPair::from_seed_unchecked(&[seed; 32]).unwrap());
    let public = encode(keys[0].public_key().as_ref());
    let (folder, jwks) = (
        tempfile::tempdir().unwrap(),
        format!(r#"{{"keys":[{{"kty":"OKP","crv":"Ed25519","x":"{public}"}}]}}"#),
    );
    let site = Site::start(&[
        ("sasl.enabled.mechanisms", "PLAIN,OAUTHBEARER"),
        ("sasl.oauthbearer.jwks.endpoint.url", &format!("file:{}", file(&folder, "jwks", &jwks))),
        ("sasl.oauthbearer.expected.issuer", "us"),
        ("sasl.oauthbearer.expected.audience", "kafka"),
        ("sasl.oauthbearer.sub.claim.name", "name"),
    ]);
    let (url, _) =
        site.serve("broker", "authentication.kafka.sasl.oauthbearer.sub.claim.name=name").await;
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
    let bearer = |key: &Ed25519KeyPair, expires: u64| {
        let claims = format!(
            r#"{{"iss":"us","aud":"kafka","sub":"1","name":"dora","iat":1,"exp":{expires}}}"#
        );
        let signed = format!("{}.{}", encode(br#"{"alg":"EdDSA"}"#), encode(claims.as_bytes()));
        format!("Bearer {signed}.{}", encode(key.sign(signed.as_bytes()).as_ref()))
    };
    assert_eq!(get(&url, "/", &bearer(&keys[0], now + 3600)).await, (200, "User:dora".into()));
    assert_eq!(get(&url, "/", &bearer(&keys[0], now - 3600)).await.0, 401);
    assert_eq!(get(&url, "/", &bearer(&keys[1], now + 3600)).await.0, 401);
}

#[tokio::test]
async fn a_certificate_is_a_login_and_a_forwarded_request_keeps_its_caller() {
    let (folder, site) = (tempfile::tempdir().unwrap(), Site::start(&[ACLS]));
    let authority = Authority::new("ours", SystemTime::now()).unwrap();
    let key = file(&folder, "key", &authority.issue("broker", &["127.0.0.1"]).unwrap().key_store());
    let lines = format!(
        "listeners=https://127.0.0.1:0
         ssl.keystore.location={key}
         ssl.truststore.location={}
         ssl.client.authentication=REQUESTED
         ssl.principal.mapping.rules=RULE:^CN=(.*)$/$1/",
        file(&folder, "trust", authority.certificate())
    );
    let (url, forwarder) = site.serve("broker", &lines).await;
    let erin = authority.issue("erin", &[]).unwrap();
    let settings = [
        ("security.protocol", "SSL"),
        ("ssl.truststore.certificates", authority.certificate()),
        ("ssl.keystore.key", erin.key()),
        ("ssl.keystore.certificate.chain", erin.certificate()),
    ];
    for (settings, expected) in
        [(&settings[..], (200, "User:erin")), (&settings[..2], (401, "Unauthorized\n"))]
    {
        let tls = Security::from_properties(settings.iter().copied()).unwrap();
        let (status, body) = send(Call { tls: Some(&tls), ..Call::get(&format!("{url}/")) }).await;
        assert_eq!((status, body.as_str()), expected);
    }
    for (caller, status) in [("erin", 403), ("ANONYMOUS", 403), ("broker", 200)] {
        let mut request = parts("/topics/orders", &[]);
        request.extensions.insert(Principal::user(caller));
        let answer = forwarder.forward(&url, &request, Default::default(), PATIENCE).await;
        assert_eq!(answer.unwrap().status(), status, "{caller}");
    }
}

#[tokio::test]
async fn the_audit_log_names_user_action_object_and_outcome() {
    let log = tempfile::NamedTempFile::new().unwrap();
    let subscriber = tracing_subscriber::fmt().with_writer(log.reopen().unwrap()).finish();
    // A subscriber of one thread would miss the lines that another test has reached first.
    tracing::subscriber::set_global_default(subscriber).unwrap();
    let site = Site::start(&[ACLS]);
    let (url, _) = site.serve("broker", "").await;
    for login in [basic("broker", "broker-secret"), user("nobody"), basic("nobody", "mistyped")] {
        let (url, headers) =
            (format!("{url}/subjects/a%0Ab-value"), vec![("authorization", login)]);
        send(Call { method: "POST", headers, ..Call::get(&url) }).await;
    }
    assert_eq!(get(&url, &format!("/topics/{}", "x".repeat(2000)), &user("nobody")).await.0, 403);
    let log = std::fs::read_to_string(log.path()).unwrap();
    assert!(log.contains(&"x".repeat(900)) && !log.contains(&"x".repeat(1000)));
    let lines: Vec<_> = log.lines().filter(|line| line.contains("b-value")).collect();
    let expected = [("broker", "succeeded"), ("nobody", "denied: lacks WRITE")];
    assert_eq!(lines.len(), expected.len(), "{lines:?}");
    for (line, (user, outcome)) in lines.into_iter().zip(expected) {
        let expected = format!(
            r#"headwater_audit: request service="test" principal="User:{user}" address=127.0.0.1 action="register" object="subject a\nb-value" outcome="{outcome}""#
        );
        assert!(line.ends_with(&expected), "{line}");
    }
    assert!(log.contains(r#"action="log in" outcome="denied""#) && !log.contains("mistyped"));
}

#[test]
fn settings_that_cannot_be_honoured_are_refused() {
    let kafka = "authentication.method=KAFKA\nauthentication.kafka.bootstrap.servers=127.0.0.1:1";
    for (lines, named) in [
        ("authentication.method=KAFKA".to_owned(), "authentication.kafka.bootstrap.servers"),
        (
            "authentication.kafka.bootstrap.servers=127.0.0.1:1".into(),
            "authentication.method=KAFKA",
        ),
        (format!("{kafka}\nauthentication.roles=admin"), "authentication.roles"),
        (format!("{kafka}\nauthentication.kafka.security.protocol=SSL"), "SASL_SSL"),
        (format!("{kafka}\nauthentication.kafka.sasl.enabled.mechanisms=GSSAPI"), "GSSAPI"),
        (format!("{kafka}\nauthentication.kafka.sasl.password=x"), "sasl.password: unknown"),
        ("authorization.enabled=no".into(), "one of true, false"),
        ("authorization.super.users=admin".into(), "authorization.super.users"),
    ] {
        let error = settings(&lines).unwrap_err().to_string();
        assert!(error.contains(named), "{lines}: {error}");
    }
}
