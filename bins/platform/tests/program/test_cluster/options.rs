//! Ports, ids, security and services, and starts that fail.

use super::{Cluster, entries};
use crate::support::{ask, finish, program};
use headwater_broker::internal::testing::Port;
use headwater_broker::testing::TestCluster;
use headwater_harness::child::TimeLimited;
use headwater_producer::{Producer, Record};
use serde_json::{Value, json};
use std::net::TcpListener;
use std::process::Command;
use tempfile::TempDir;
use tokio::net::TcpSocket;

const AUTHORIZER: &str =
    "--set authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";

/// Ports that stay reserved, and on which a broker can listen.
fn consecutive_ports(count: u16) -> Vec<Port> {
    // `Port::bind` would share a port that another test has reserved. A socket without SO_REUSEADDR does not.
    let reserve = |number: u16| {
        TcpSocket::new_v4().unwrap().bind(([127, 0, 0, 1], number).into()).ok()?;
        Port::bind(number).ok()
    };
    let attempt = || {
        let first = Port::take().unwrap();
        let number = first.number;
        let others = (1..count).map(|it| reserve(number.checked_add(it)?));
        std::iter::once(Some(first)).chain(others).collect::<Option<Vec<_>>>()
    };
    std::iter::repeat_with(attempt).flatten().next().unwrap()
}

fn call(cluster: &Cluster, service: &str, request: &str, body: Value) -> String {
    let address = cluster.text(service).trim_start_matches("http://");
    let (status, body) = ask(address, request, "", &body.to_string());
    assert!((200..300).contains(&status), "{request}: {status} {body}");
    body
}

#[tokio::test]
async fn ports_and_ids_begin_where_the_user_says() {
    for count in [1, 3] {
        let (temporary, ports) = (TempDir::new().unwrap(), consecutive_ports(count + 1));
        let (first, last) = (ports[0].number, ports[usize::from(count)].number);
        let options =
            format!("--brokers {count} --port {first} --first-broker-id 0 --registry-port {last}");
        let mut cluster = Cluster::start(&temporary, &options);
        let broker = |id| json!({ "id": id, "address": format!("127.0.0.1:{}", first + id) });
        assert_eq!(cluster.ready["brokers"], Value::from_iter((0..count).map(broker)));
        assert_eq!(cluster.text("registry_url"), format!("http://127.0.0.1:{last}"));
        let error = format!("there is no broker {count}: the ids are 0 to {}", count - 1);
        assert_eq!(cluster.try_run("kill", json!({ "broker": count }))["error"], error);
        cluster.run("create_topic", json!({ "topic": "t" }));
        cluster.run("restart", json!({ "broker": 0 }));
        cluster.run("wait_until_in_sync", json!({}));
        cluster.run("advance", json!({ "ms": 1 }));
        assert!(cluster.values().await.is_empty());
    }
}

#[test]
fn a_failed_start_gives_its_cause_instead_of_a_timeout() {
    let (temporary, mut ports) = (TempDir::new().unwrap(), consecutive_ports(3));
    let (first, second) = (ports[0].number, ports.remove(1).number);
    let _taken = TcpListener::bind(("127.0.0.1", second)).unwrap();
    let in_use = format!("cannot listen on port {second}");
    let wrong_password = "--set listener.name.controller.plain.sasl.jaas.config=\
        org.apache.kafka.common.security.plain.PlainLoginModule required username=a password=b user_a=c;";
    for (options, expected_code, expected) in [
        (format!("--brokers 3 --port {first}"), 3, in_use.as_str()),
        (format!("--registry-port {second}"), 3, &in_use),
        ("--brokers 2 --port 65535".to_owned(), 2, "no room for 2 brokers"),
        (format!("--brokers 2 --port {first} --sql-port {second}"), 2, "is also the port of"),
        ("--faults 1 --fault-kinds -restart".to_owned(), 2, "begin it with `all,`"),
        ("control {}".to_owned(), 2, "TEST_CLUSTER_SOCKET"),
        ("--set port=9092".to_owned(), 2, "use --port"),
        ("--set advertised.host.name=x".to_owned(), 2, "chooses advertised.host.name itself"),
        (format!("--brokers 3 {AUTHORIZER}"), 3, "User:ANONYMOUS lacks CLUSTER_ACTION"),
        (format!("--brokers 3 --log-level off {AUTHORIZER}"), 3, "super.users"),
        (format!("--registry {AUTHORIZER}"), 3, "registry cannot start"),
        ("--brokers 3 --sasl".to_owned(), 3, "cannot log in to each other"),
    ] {
        let mut command = program(&temporary, &format!("test-cluster {options}"));
        command.args(wrong_password.splitn(2, ' ').filter(|_| options.ends_with("--sasl")));
        let (code, line) = finish(command.env("TMPDIR", temporary.path()));
        assert!(code == expected_code && line.contains(expected), "{options}: {code} {line}");
        assert!(!line.contains("has killed the broker"), "{options}: {line}");
        assert!(!line.contains("timed out") && entries(&temporary) == 0, "{options}: {line}");
    }
}

#[tokio::test]
async fn clients_and_all_services_work_on_a_secured_cluster() {
    for (options, protocol) in [
        ("--sasl".to_owned(), "SASL_PLAINTEXT"),
        ("--tls".to_owned(), "SSL"),
        (
            format!(
                "--brokers 3 --sasl --tls {AUTHORIZER} --set super.users=User:broker;User:test"
            ),
            "SASL_SSL",
        ),
    ] {
        let temporary = TempDir::new().unwrap();
        let cluster = Cluster::start(&temporary, &format!("{options} --registry --connect --sql"));
        assert_eq!(cluster.ready["environment"]["KAFKA_SECURITY_PROTOCOL"], protocol);
        let properties = cluster.ready["client_properties"].as_object().unwrap();
        let properties =
            properties.iter().map(|(name, value)| (name.as_str(), value.as_str().unwrap()));
        let producer = Producer::from_properties(properties).unwrap();
        producer.send(Record::to("t").value("a")).await.unwrap().await.unwrap();

        let statements =
            "CREATE STREAM s (n INT) WITH (kafka_topic='s', value_format='AVRO', partitions=1);
            INSERT INTO s VALUES (1); SHOW CONNECTORS;";
        call(&cluster, "sql_url", "POST /ksql", json!({ "ksql": statements }));
        assert!(call(&cluster, "registry_url", "GET /subjects", json!({})).contains("s-value"));
        assert_eq!(call(&cluster, "connect_url", "GET /connectors", json!({})), "[]");
    }
}

#[tokio::test]
async fn with_tls_and_an_authorizer_only_the_clients_are_anonymous() {
    let temporary = TempDir::new().unwrap();
    let options = format!("--brokers 3 --tls --registry {AUTHORIZER} --set min.insync.replicas=3");
    let cluster = Cluster::start(&temporary, &options);
    call(&cluster, "registry_url", "POST /subjects/s/versions", json!({ "schema": "\"int\"" }));
    let properties = cluster.ready["client_properties"].as_object().unwrap();
    let properties = properties.iter().map(|(name, it)| (name.as_str(), it.as_str().unwrap()));
    let producer = Producer::from_properties(properties).unwrap();
    let error = match producer.send(Record::to("_schemas").value("a")).await {
        Ok(delivery) => delivery.await.unwrap_err().to_string(),
        Err(error) => error.to_string(),
    };
    assert!(error.contains("AUTHORIZATION_FAILED"), "{error}");
}

/// This test runs itself again in a shell that has lowered the limit.
#[test]
fn embedded_clusters_raise_the_limit_of_open_files() {
    const IS_LIMITED: &str = "TEST_HAS_FEW_OPEN_FILES";
    if std::env::var_os(IS_LIMITED).is_some() {
        let clusters = [(); 3].map(|()| TestCluster::start(3));
        return clusters.iter().for_each(TestCluster::wait_until_in_sync);
    }
    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", r#"ulimit -Sn 256 && exec "$0" embedded_clusters_raise_the_limit"#]);
    let output = shell.arg(std::env::current_exe().unwrap()).env(IS_LIMITED, "1").finish();
    assert!(String::from_utf8_lossy(&output.stdout).contains(" 1 passed"), "{output:?}");
}
