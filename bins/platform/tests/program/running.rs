//! The start, the restart and the stop of the parts.

use crate::support::*;
use headwater_broker::testing::TestCluster;
use headwater_harness::wait::block_until;
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::net::UnixDatagram;
use tempfile::TempDir;

const REGISTER: &str = "POST /subjects/a/versions";
const SCHEMA: &str = r#"{"schema":"\"string\""}"#;

#[test]
fn all_parts_run_stop_in_reverse_order_and_keep_their_data() {
    let folder = TempDir::new().unwrap();
    let systemd = UnixDatagram::bind(folder.path().join("notify")).unwrap();
    let mut command = program(&folder, &format!("{BROKER} --registry-listen 0"));
    let mut all = Running::start(command.env("NOTIFY_SOCKET", folder.path().join("notify")));
    assert!(all.after("broker    stores in").ends_with("headwater-data"));
    let registry = all.registry();
    assert_eq!(ask(&registry, REGISTER, "", SCHEMA).0, 200);
    assert_eq!(ask(&registry, "GET /readyz", "", "").0, 200);
    assert_eq!(ask(&all.connect(), "GET /connectors", "", ""), (200, "[]".to_owned()));
    assert_eq!(ask(&all.sql(), "GET /info", "", "").0, 200);
    for part in ["rest      listens on  http://", "console   listens on  http://"] {
        assert_eq!(ask(&all.after(part), "GET /healthz", "", "").0, 200);
    }
    let (code, said) = all.stop();
    assert_eq!(code, 0, "{said}");
    let stopped = |part| said.find(&format!("stopped part=\"{part}\"")).unwrap();
    assert!(PARTS.map(stopped).iter().rev().is_sorted(), "{said}");
    assert!(!said.contains("fewer replicas"), "{said}");
    systemd.set_nonblocking(true).unwrap();
    for state in ["READY=1", "STOPPING=1"] {
        let mut buffer = [0; 64];
        let length = systemd.recv(&mut buffer).unwrap();
        assert_eq!(&buffer[..length], state.as_bytes());
    }

    let mut again = Running::start(&mut command);
    assert_eq!(ask(&again.registry(), "GET /subjects", "", ""), (200, r#"["a"]"#.to_owned()));
}

/// Sends `CreateTopics` of version 2 for a name of one letter, and reads the answer.
fn create_topic(client: &mut TcpStream, name: u8) -> io::Result<()> {
    let header = [0, 19, 0, 2, 0, 0, 0, 1, 0, 0];
    let topic = [0, 0, 0, 1, 0, 1, name, 0, 0, 0, 1, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0];
    let body = [&header[..], &topic, &60_000i32.to_be_bytes(), &[0]].concat();
    client.write_all(&[&u32::try_from(body.len()).unwrap().to_be_bytes()[..], &body].concat())?;
    let mut length = [0; 4];
    client.read_exact(&mut length)?;
    client.read_exact(&mut vec![0; u32::from_be_bytes(length) as usize])
}

#[test]
fn a_failed_broker_restarts_on_its_port_while_the_registry_serves() {
    let folder = TempDir::new().unwrap();
    // The metadata log begins a new file after each command.
    let snapshots = "--set metadata.log.max.record.bytes.between.snapshots=1";
    let line = format!("{BROKER} {snapshots} --registry-listen 0 --without sql");
    let mut all = Running::start(&mut program(&folder, &line));
    let (broker, registry) = (all.broker(), all.registry());
    assert_eq!(ask(&registry, REGISTER, "", SCHEMA).0, 200);

    let log = folder.path().join("headwater-data/__cluster_metadata-0");
    let away = folder.path().join("away");
    let mut client = TcpStream::connect(&broker).unwrap();
    std::fs::rename(&log, &away).unwrap();
    // The broker fails a little later. It may close the connection before the last answer.
    let _ = (b'a'..=b'e').try_for_each(|name| create_topic(&mut client, name));
    all.after("restarts after a pause part=\"broker\"");
    assert_eq!(ask(&registry, "GET /subjects", "", "").1, r#"["a"]"#);

    std::fs::rename(&away, &log).unwrap();
    all.forget();
    assert!(all.after("started part=\"broker\"").contains(&broker));
    let register = || ask(&registry, "POST /subjects/b/versions", "", SCHEMA).0;
    // The registry may have to join its group again.
    block_until(|| if register() != 200 { Err("the registry takes no schema") } else { Ok(()) });
    assert_eq!(all.stop().0, 0);
}

#[test]
fn a_registry_alone_takes_the_variables_of_confluents_image() {
    let folder = TempDir::new().unwrap();
    let line = format!("{BROKER} --without registry,sql");
    let mut broker = Running::start(&mut program(&folder, &line));
    std::fs::write(folder.path().join("users"), "a: b,admin").unwrap();
    let module = "org.eclipse.jetty.security.jaas.spi.PropertyFileLoginModule";
    std::fs::write(folder.path().join("jaas"), format!("R {{ {module} required file=users; }};"))
        .unwrap();
    let mut registry = Running::start(program(&folder, "registry").envs([
        (
            "SCHEMA_REGISTRY_KAFKASTORE_BOOTSTRAP_SERVERS",
            &*format!("PLAINTEXT://{}", broker.broker()),
        ),
        ("SCHEMA_REGISTRY_LISTENERS", "http://127.0.0.1:0"),
        ("SCHEMA_REGISTRY_AUTHENTICATION_METHOD", "BASIC"),
        ("SCHEMA_REGISTRY_AUTHENTICATION_REALM", "R"),
        ("SCHEMA_REGISTRY_OPTS", "-Xmx1g -Djava.security.auth.login.config=jaas"),
        ("SCHEMA_REGISTRY_PORT", "tcp://127.0.0.1:1"),
    ]));
    let address = registry.registry();
    assert_eq!(ask(&address, REGISTER, "", SCHEMA).0, 401);
    assert_eq!(ask(&address, REGISTER, "authorization: Basic YTpi\r\n", SCHEMA).0, 200);
    let (code, said) = registry.stop();
    assert!(code == 0 && !said.contains("unknown and ignored"), "{said}");
    assert!(!broker.stop().1.contains("registry  listens"));
}

#[test]
fn the_parts_log_in_at_a_secured_embedded_broker() {
    let folder = TempDir::new().unwrap();
    let module = "org.apache.kafka.common.security.plain.PlainLoginModule required";
    let broker = format!(
        "listeners=SASL_PLAINTEXT://127.0.0.1:0\nmetrics.listener=\n\
         group.initial.rebalance.delay.ms=0\nsecurity.inter.broker.protocol=SASL_PLAINTEXT\n\
         sasl.enabled.mechanisms=PLAIN\nsasl.mechanism.inter.broker.protocol=PLAIN\n\
         listener.name.sasl_plaintext.plain.sasl.jaas.config={module} username=a password=b user_a=b;"
    );
    let registry = format!(
        "kafkastore.security.protocol=SASL_PLAINTEXT\nkafkastore.sasl.mechanism=PLAIN\n\
         kafkastore.sasl.jaas.config={module} username=a password=b;"
    );
    std::fs::write(folder.path().join("broker"), broker).unwrap();
    std::fs::write(folder.path().join("registry"), registry).unwrap();
    let client = "client.security.protocol=SASL_PLAINTEXT\nclient.sasl.mechanism=PLAIN\n";
    let rest = format!("{client}client.sasl.jaas.config={module} username=a password=b;");
    std::fs::write(folder.path().join("rest"), rest).unwrap();
    std::fs::write(folder.path().join("console"), client).unwrap();
    let line = "--config broker --registry-listen 0 --without connect,sql \
                --rest-listen 0 --rest-config rest --console-listen 0 --console-config console";
    let open = "--registry-set kafkastore.security.protocol=PLAINTEXT";
    let (code, said) = finish(&mut program(&folder, &format!("{line} {open}")));
    assert_eq!(code, 2, "{said}");
    assert!(said.contains("kafkastore.security.protocol=SASL_PLAINTEXT"), "{said}");
    assert!(said.contains("kafkastore.sasl.jaas.config"), "{said}");
    assert!(!folder.path().join("headwater-data").exists());

    let mut all = Running::start(program(&folder, line).args(["--registry-config", "registry"]));
    assert_eq!(ask(&all.registry(), REGISTER, "", SCHEMA).0, 200);
    assert_eq!(ask(&all.after("rest      listens on  http://"), "GET /topics", "", "").0, 200);
    assert_eq!(ask(&all.after("console   listens on  http://"), "GET /", "", "").0, 200);
}

#[test]
fn a_port_in_use_ends_the_first_start() {
    let (folder, taken) = (TempDir::new().unwrap(), TcpListener::bind("127.0.0.1:0").unwrap());
    let address = taken.local_addr().unwrap();
    for (line, part) in [
        (format!("{BROKER} --registry-listen {address}"), "registry"),
        (format!("broker --listen {address} --set metrics.listener="), "broker"),
    ] {
        let (code, said) = finish(&mut program(&folder, &line));
        assert_eq!(code, 3, "{said}");
        assert!(said.contains(&format!("headwater-platform: {part}: ")), "{said}");
        assert!(said.contains(&address.to_string()), "{said}");
    }
}

#[test]
fn a_signal_ends_a_start_that_waits_for_kafka() {
    let (folder, silent) = (TempDir::new().unwrap(), TcpListener::bind("127.0.0.1:0").unwrap());
    let line = format!("registry --listen 0 --bootstrap-server {}", silent.local_addr().unwrap());
    let registry = Running::start(&mut program(&folder, &line));
    let (sender, accepted) = std::sync::mpsc::channel();
    let listener = silent.try_clone().unwrap();
    std::thread::spawn(move || sender.send(listener.accept().unwrap()));
    let _connection = accepted.recv_timeout(PATIENCE).expect("the registry has not connected");
    let (code, said) = registry.stop();
    assert!(code == 0 && !said.contains("listens on"), "{said}");
}

#[test]
fn a_service_alone_grows_its_topic_when_a_broker_joins() {
    let (folder, mut cluster) = (TempDir::new().unwrap(), TestCluster::start(1));
    let line = format!("registry --listen 0 --bootstrap-server {}", cluster.bootstrap());
    let mut alone = Running::start(&mut program(&folder, &line));
    alone.registry();
    cluster.add_broker();
    assert!(alone.after("a service's topic gets more replicas").contains("_schemas"));
}
