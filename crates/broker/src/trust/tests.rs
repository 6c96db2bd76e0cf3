//! Tests TLS and authentication between the nodes of real clusters.

use super::check_security;
use crate::ServerConfig;
use crate::metadata::submit_with_retries;
use crate::testing::port::Port;
use crate::testing::{TestBroker, TestCluster};
use headwater_client::Security;
use headwater_controller::grpc::{FollowRequest, Peer};
use headwater_controller::recovery::Recovery;
use headwater_controller::shell::OtherControllers;
use headwater_log::{DiskOptions, RealDisk};
use headwater_metadata::command::Command;
use headwater_producer::{Producer, Record};
use headwater_security::acl::{
    Acl, CLUSTER, Fields, Operation, PatternType, Permission, ResourceType,
};
use headwater_security::issue::Authority;
use headwater_types::{BrokerId, ErrorCode, Uuid};
use std::sync::Arc;
use std::time::SystemTime;

type Settings = Vec<(String, String)>;

const ACLS: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required \
                     username=node password=secret user_node=secret;";
const SCRAM: &str = "org.apache.kafka.common.security.scram.ScramLoginModule required username=node password=secret;";

fn lines(text: &str) -> Settings {
    let pairs = text.lines().filter_map(|line| line.trim().split_once('='));
    pairs.map(|(name, value)| (name.to_owned(), value.replace('|', "\n"))).collect()
}

fn authority() -> Authority {
    Authority::new("authority", SystemTime::now()).unwrap()
}

/// Returns `ssl.*` properties: a keystore with a new certificate for `name` signed by `issuer`, and a truststore with
/// the CA `trusted`.
fn stores(issuer: &Authority, name: &str, trusted: &Authority) -> String {
    let own = issuer.issue(name, &["127.0.0.1"]).unwrap();
    let [key, chain, trusted] =
        [own.key(), own.certificate(), trusted.certificate()].map(|pem| pem.replace('\n', "|"));
    format!(
        "ssl.keystore.type=PEM\nssl.truststore.type=PEM\nssl.keystore.key={key}\n\
         ssl.keystore.certificate.chain={chain}\nssl.truststore.certificates={trusted}\n"
    )
}

fn start(text: &str) -> TestCluster {
    TestCluster::start_with(
        3,
        lines(text).iter().map(|(name, value)| (name.as_str(), value.as_str())),
    )
}

/// Produces one record with acks=all, using the properties in `client`. The acknowledgement requires replication, so it
/// shows that the brokers can connect to each other.
async fn write(cluster: &TestCluster, client: &str) {
    let text =
        format!("bootstrap.servers={}\ndelivery.timeout.ms=300000\n{client}", cluster.bootstrap());
    let producer = Producer::from_properties(lines(&text)).unwrap();
    producer.send(Record::to("t").value("v")).await.unwrap().await.unwrap();
}

/// Sends a command to the controllers as an offline recovery tool does, using the log directory of `stopped`. Returns
/// the reason if they reject the tool.
fn rejection(stopped: &TestBroker, client: &str) -> Option<String> {
    let disk = Arc::new(RealDisk::start(DiskOptions::default()).unwrap());
    let recovery = Recovery::open(disk, stopped.log_dir(), BrokerId(3), Uuid([1; 16]), 0).unwrap();
    let security = Security::from_properties(lines(client)).unwrap();
    let mut others = OtherControllers::of(&recovery).unwrap().with_security(security);
    assert!(!others.running().unwrap().is_empty(), "a controller passes for stopped");
    // Retry, because a controller election may take a long time on a loaded machine.
    for _ in 0..30 {
        match others.submit(&Command::DescribeQuorum) {
            Ok(_) => return None,
            Err(error) if error.code == ErrorCode::ClusterAuthorizationFailed => {
                return error.message;
            }
            Err(_) => {}
        }
    }
    panic!("no controller answers");
}

#[tokio::test]
async fn nodes_with_certificates_replicate_and_the_controllers_reject_all_others() {
    let (ours, theirs) = (authority(), authority());
    let mut cluster = start(&format!(
        "{}listener.security.protocol.map=PLAINTEXT:SSL,CONTROLLER:SSL
         ssl.client.auth=required\n{ACLS}\nsuper.users=User:CN=node\nmin.insync.replicas=2",
        stores(&ours, "node", &ours)
    ));
    let client = |issuer, name, trusted| stores(issuer, name, trusted) + "security.protocol=SSL";
    write(&cluster, &client(&ours, "node", &ours)).await;
    cluster.broker(3).stop();
    let tool = client(&ours, "tool", &ours);
    for (client, expected) in [
        (&String::new(), "demands TLS"),
        (&client(&theirs, "node", &ours), "alert"),
        (&client(&ours, "node", &theirs), "certificate"),
        (&tool, "User:CN=tool lacks CLUSTER_ACTION"),
    ] {
        let reason = rejection(cluster.broker(3), client).unwrap();
        assert!(reason.contains(expected), "{reason}");
    }
    let right = Acl::from_fields(Fields {
        resource_type: ResourceType::Cluster.code(),
        name: CLUSTER,
        pattern: PatternType::Literal.code(),
        principal: "User:CN=tool",
        host: "127.0.0.1",
        operation: Operation::ClusterAction.code(),
        permission: Permission::Allow.code(),
    });
    let (shared, grant) = (cluster.broker(1).shared(), Command::CreateAcls(vec![right.unwrap()]));
    submit_with_retries(&shared, shared.controller.get().unwrap(), grant).await.unwrap();
    assert_eq!(rejection(cluster.broker(3), &tool), None);
}

#[tokio::test]
async fn nodes_log_in_by_scram_before_the_metadata_has_a_user() {
    let mut cluster = start(&format!(
        "listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT
         sasl.enabled.mechanisms=PLAIN
         listener.name.plaintext.plain.sasl.jaas.config={PLAIN}
         listener.name.controller.sasl.enabled.mechanisms=SCRAM-SHA-256
         listener.name.controller.scram-sha-256.sasl.jaas.config={SCRAM}
         {ACLS}\nsuper.users=User:node\nmin.insync.replicas=2"
    ));
    cluster.add_broker();
    let client = |mechanism, user, password| {
        format!(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism={mechanism}\nsasl.username={user}\nsasl.password={password}"
        )
    };
    write(&cluster, &client("PLAIN", "node", "secret")).await;
    cluster.broker(3).stop();
    let scram = |user, password| client("SCRAM-SHA-256", user, password);
    for wrong in [
        String::new(),
        client("PLAIN", "node", "secret"),
        scram("node", "guess"),
        scram("nobody", "secret"),
    ] {
        let reason = rejection(cluster.broker(3), &wrong).unwrap();
        assert!(reason.contains("demands a valid login by SCRAM-SHA-256"), "{reason}");
    }
    assert_eq!(rejection(cluster.broker(3), &scram("node", "secret")), None);
}

#[test]
fn a_controller_that_has_not_caught_up_admits_only_super_users() {
    let mut cluster = start(&format!(
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT
         sasl.enabled.mechanisms=PLAIN\nlistener.name.controller.plain.sasl.jaas.config={}
         {ACLS}\nsuper.users=User:node\nallow.everyone.if.no.acl.found=true",
        PLAIN.replace(';', " user_tool=secret;")
    ));
    let tool = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.username=tool\nsasl.password=secret";
    let port = cluster.broker(1).shared().node.server().controller_listeners[0].port;
    [3, 2, 1].into_iter().for_each(|node| cluster.broker(node).kill());
    // Restart node 1 on a separate thread, because its startup blocks until a majority of the voters is up.
    let mut first = std::mem::replace(cluster.broker(1), TestBroker::start());
    let reason = std::thread::scope(|scope| {
        scope.spawn(|| first.restart());
        while std::net::TcpStream::connect(("127.0.0.1", port)).is_err() {
            std::thread::yield_now();
        }
        let reason = rejection(cluster.broker(3), tool);
        cluster.broker(2).restart();
        reason
    });
    assert!(reason.unwrap().contains("User:tool lacks CLUSTER_ACTION"));
    assert!((0..100).any(|_| rejection(cluster.broker(3), tool).is_none()));
}

#[tokio::test]
async fn an_anonymous_caller_needs_cluster_action_too() {
    let (name, class) = ACLS.split_once('=').unwrap();
    for (super_users, is_served) in [("User:ANONYMOUS", true), ("User:node", false)] {
        let mut cluster = TestCluster::start_with(1, [(name, class), ("super.users", super_users)]);
        let shared = cluster.broker(1).shared();
        let port = shared.node.server().controller_listeners[0].port;
        let peer = Peer::new(format!("http://127.0.0.1:{port}")).unwrap();
        // Retry until the call succeeds or is denied, because it may time out on a loaded machine.
        while peer.follow(FollowRequest::default()).await.is_err()
            && shared.node.denied_accesses().total() == 0
        {}
        assert_eq!(shared.node.denied_accesses().total() == 0, is_served);
    }
}

/// The nodes learn each other's new addresses from the metadata, because `controller.quorum.voters` is not set.
#[tokio::test]
async fn a_plaintext_quorum_moves_to_a_secured_listener_by_rolling_restarts() {
    let ours = authority();
    let mut cluster = start(&format!(
        "{}listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,CLOSED:SASL_SSL
         sasl.enabled.mechanisms=PLAIN\nlistener.name.closed.plain.sasl.jaas.config={PLAIN}",
        stores(&ours, "node", &ours)
    ));
    let held = [(); 3].map(|()| Port::take().unwrap());
    let old = [1, 2, 3]
        .map(|node| cluster.broker(node).shared().node.server().controller_listeners[0].port);
    let address = |name: &str, node: usize| {
        format!(
            "127.0.0.1:{}",
            if name == "CLOSED" { held[node - 1].number } else { old[node - 1] }
        )
    };
    for names in [&["CONTROLLER", "CLOSED"][..], &["CLOSED", "CONTROLLER"], &["CLOSED"]] {
        for node in 1..=3 {
            let broker = cluster.broker(node);
            let own: Vec<_> =
                names.iter().map(|name| format!("{name}://{}", address(name, node))).collect();
            broker
                .set("listeners", &format!("PLAINTEXT://{},{}", broker.bootstrap(), own.join(",")));
            broker.set("controller.listener.names", &names.join(","));
            broker.set("controller.quorum.voters", "");
            broker.set(
                "controller.quorum.bootstrap.servers",
                &[1, 2, 3].map(|node| address(names[0], node)).join(","),
            );
            broker.stop();
            // While this node is down, the other two must still form a quorum, even if they prefer different controller
            // listeners.
            cluster.wait_until_active();
            cluster.start_stopped();
        }
    }
    write(&cluster, "").await;
}

#[test]
fn the_security_check_reports_an_insecure_controller_listener_and_a_missing_login() {
    let check = |protocol: &str, more: &str| {
        let text = format!(
            "node.id=1\nprocess.roles=controller\nlisteners=C://:9093\ncontroller.listener.names=C
             controller.quorum.voters=1@a:9093,2@b:9093\nlistener.security.protocol.map=C:{protocol}
             sasl.enabled.mechanisms=SCRAM-SHA-256\n{more}"
        );
        check_security(&ServerConfig::builder().properties("f", &text).unwrap().build().unwrap())
    };
    assert!(check("PLAINTEXT", "").unwrap()[0].contains("can read and change all metadata"));
    let line = "listener.name.c.scram-sha-256.sasl.jaas.config";
    assert!(check("SASL_PLAINTEXT", &format!("{line}={SCRAM}")).unwrap()[0].contains("has no TLS"));
    for (more, expected) in [
        ("", line),
        ("sasl.mechanism.controller.protocol=GSSAPI", "Kerberos"),
        ("sasl.mechanism.controller.protocol=PLAIN", "must be included"),
    ] {
        let error = check("SASL_PLAINTEXT", more).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_check_names_each_advertised_host_that_the_certificate_lacks() {
    let authority = authority();
    let check = |name: &str, hosts: &[&str]| {
        let text = "node.id=1\nprocess.roles=broker,controller\nlisteners=B://:9092,C://:9093
             advertised.listeners=B://b1.test:9092\ninter.broker.listener.name=B
             controller.listener.names=C\ncontroller.quorum.voters=1@c1.test:9093,2@c2.test:9093
             listener.security.protocol.map=B:SSL,C:SSL\nssl.keystore.type=PEM\nssl.truststore.type=PEM";
        let own = authority.issue(name, hosts).unwrap();
        let builder = ServerConfig::builder()
            .properties("f", text)
            .unwrap()
            .set("ssl.keystore.key", own.key())
            .set("ssl.keystore.certificate.chain", own.certificate())
            .set("ssl.truststore.certificates", authority.certificate());
        let warnings = check_security(&builder.build().unwrap()).unwrap();
        let of_hosts = warnings.iter().filter(|text| text.contains("advertised host"));
        Vec::from_iter(of_hosts.map(|text| text.split(',').next().unwrap().to_owned()))
    };
    let broker = "listener B: the certificate is not valid for the advertised host b1.test";
    let controller = "listener C: the certificate is not valid for the advertised host c1.test";
    assert_eq!(check("node", &["b1.test", "c1.test"]), Vec::<String>::new());
    assert_eq!(check("node", &["b2.test", "c2.test"]), [broker, controller]);
    assert_eq!(check("node", &["b1.test"]), [controller]);
    // The certificate's common name is matched against the host only if the certificate has no DNS names.
    assert_eq!(check("c1.test", &[]), [broker]);
    assert_eq!(check("c1.test", &["b1.test"]), [controller]);
}
