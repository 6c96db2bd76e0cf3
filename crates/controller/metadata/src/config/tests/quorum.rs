//! Tests the parsing of quorum settings from Apache Kafka's config files.

use crate::config::{ServerConfig, VoterAddress};
use headwater_types::BrokerId;

/// The config file of one node in a cluster of three.
const MEMBER: &str = "\
process.roles=broker,controller
node.id=2
controller.quorum.voters=1@h1:9093,2@h2:9093,3@h3:9093
listeners=PLAINTEXT://:9092,CONTROLLER://:9093
controller.listener.names=CONTROLLER
default.replication.factor=3
min.insync.replicas=2
";

fn build(text: &str) -> Result<ServerConfig, String> {
    let builder = ServerConfig::builder().file("server.properties", text).unwrap();
    builder.build().map_err(|error| error.to_string())
}

/// Builds a config from the `MEMBER` properties followed by `lines`, which override them.
fn member(lines: &str) -> Result<ServerConfig, String> {
    build(&format!("{MEMBER}{lines}\n"))
}

fn lint_warnings(config: &ServerConfig) -> Vec<String> {
    config.doubts.iter().map(ToString::to_string).collect()
}

#[test]
fn the_config_of_a_three_node_cluster_is_accepted_unchanged() {
    let config = member("").unwrap();
    let voters: Vec<(i32, String)> =
        config.voters.iter().map(|(id, address)| (id.0, address.to_string())).collect();
    let expected = [(1, "h1:9093"), (2, "h2:9093"), (3, "h3:9093")];
    assert_eq!(voters, expected.map(|(id, address)| (id, address.to_owned())));
    let others: Vec<BrokerId> = config.other_voters().map(|(id, _)| id).collect();
    assert_eq!(others, [BrokerId(1), BrokerId(3)]);
    assert_eq!(config.controller_listeners[0].port, 9093);
    assert_eq!((config.warnings, config.doubts), (Vec::new(), Vec::new()));
}

#[test]
fn one_node_has_no_other_voters() {
    assert_eq!(build("").unwrap().other_voters().count(), 0);
    let named = build("controller.quorum.voters=1@localhost:9093").unwrap();
    let address = VoterAddress { host: "localhost".to_owned(), port: 9093 };
    assert_eq!(named.voters.get(&BrokerId(1)), Some(&address));
    assert_eq!(named.other_voters().count(), 0);
    build("controller.quorum.voters=1@0.0.0.0:0").expect("nobody needs the address of one node");
}

#[test]
fn an_ipv6_address_is_written_in_brackets() {
    let config = member("controller.quorum.voters=2@[::1]:9093,3@[fe80::1%eth0]:9093").unwrap();
    assert_eq!(config.voters[&BrokerId(2)].host, "::1");
    assert_eq!(config.voters[&BrokerId(3)].to_string(), "[fe80::1%eth0]:9093");
}

#[test]
fn invalid_voters_are_rejected() {
    for (voters, expected) in [
        ("1@h1:9093,3@h3:9093", "the node id 2 must be included in the set of voters"),
        ("1@h1:9093,3@h3:9093", "controller.quorum.voters=Set(1, 3)"),
        ("2@h2:9093,3@h3:9093,3@h4:9093", "the id 3 appears twice"),
        ("2@h2:9093,3@h2:9093", "two voters have the same address"),
        ("2@h2:9093,3@0.0.0.0:9093", "Host string (0.0.0.0) is not routeable"),
        ("2@h2:9093,3@[::]:9093", "Host string (::) is not routeable"),
        ("2@h2:9093,3@h3:0", "Port (0) is not routeable"),
        ("2@h2:9093,3@h3:65536", "expected id@host:port"),
        ("2@h2:9093,3@h3", "expected id@host:port"),
        ("2@h2:9093,3@:9093", "expected id@host:port"),
        ("2@h2:9093,h3:9093", "expected id@host:port"),
        ("2@h2:9093,-3@h3:9093", "expected id@host:port"),
        ("2@h2:9093,", "values must not be empty"),
        ("2@h2:9093,3@h 3:9093", "h 3 is no host name or address"),
    ] {
        let error = member(&format!("controller.quorum.voters={voters}")).unwrap_err();
        assert!(error.contains(expected), "{voters:?} gave {error:?}");
        assert!(error.contains("server.properties:8"), "{error:?} says where");
    }
}

#[test]
fn a_node_with_other_voters_needs_a_node_id() {
    let lines = MEMBER.replace("node.id=2\n", "").replace("2@h2", "7@h2");
    let error = build(&lines).unwrap_err();
    assert!(error.contains("add the line node.id=N"), "{error}");
    build(&MEMBER.replace("node.id", "broker.id")).expect("the older name will do");
}

#[test]
fn a_node_with_other_voters_listens_for_them() {
    let without = |names: &str, listeners: &str| {
        let text = MEMBER.replace("controller.listener.names=CONTROLLER\n", names);
        build(&text.replace("PLAINTEXT://:9092,CONTROLLER://:9093", listeners)).unwrap_err()
    };
    let map = "listener.security.protocol.map=A:PLAINTEXT,B:PLAINTEXT\n";
    for (names, listeners, expected) in [
        (
            "",
            "PLAINTEXT://:9092",
            "add the line controller.listener.names=CONTROLLER, and write \
             listeners=PLAINTEXT://:9092,CONTROLLER://:9093",
        ),
        (
            "controller.listener.names=C\n",
            "PLAINTEXT://:9092",
            "write listeners=PLAINTEXT://:9092,C://:9093",
        ),
        (map, "A://:9092,B://:9093", "add the line controller.listener.names=B"),
    ] {
        let error = without(names, listeners);
        assert!(error.ends_with(expected), "{error}");
    }
}

#[test]
fn warnings_depend_on_the_size_of_the_cluster() {
    let told = lint_warnings(&member("default.replication.factor=4").unwrap());
    assert!(told[0].contains("3 nodes cannot hold 4 replicas"), "{told:?}");
    let told = lint_warnings(&member("broker.session.timeout.ms=2000").unwrap());
    assert!(told[0].contains("takes a broker for dead between two of its reports"), "{told:?}");
    let told = lint_warnings(&build("broker.session.timeout.ms=2000").unwrap());
    assert_eq!(told, [""; 0], "one node reports to itself");
}

/// The warning is needed because, without a controller listener, each of the three nodes would form its own cluster.
#[test]
fn bootstrap_servers_without_a_controller_listener_cause_a_warning() {
    let servers = "controller.quorum.bootstrap.servers=h1:9093,h2:9093,h3:9093";
    let told = lint_warnings(&build(servers).unwrap());
    let [lint] = &told[..] else { panic!("{told:?}") };
    assert!(lint.contains("begins a cluster of its own"), "{lint}");
    assert!(lint.contains("give it a controller listener"), "{lint}");
    for fine in [
        "controller.quorum.bootstrap.servers=localhost:9093,localhost:9093",
        &format!("{servers}\ncontroller.quorum.voters=1@h1:9093"),
    ] {
        assert_eq!(lint_warnings(&build(fine).unwrap()), [""; 0]);
    }
    assert_eq!(lint_warnings(&member(servers).unwrap()), [""; 0]);
}

/// Only a cluster member rejects a fetch wait above the timeouts. A single node accepts it, because it does not
/// replicate.
#[test]
fn the_replica_fetch_wait_must_not_exceed_the_timeouts_in_a_cluster() {
    let error = member("replica.lag.time.max.ms=400").unwrap_err();
    assert!(error.contains("to prevent frequent changes in ISR"), "{error}");
    let error = member("replica.fetch.wait.max.ms=30001").unwrap_err();
    assert!(error.contains("to prevent unnecessary socket timeouts"), "{error}");
}

#[test]
fn a_node_knows_its_own_address_among_the_bootstrap_servers() {
    for (servers, line, has_others, host) in [
        ("localhost:9093", "", false, "localhost"),
        ("localhost:9094", "", true, ""),
        ("h2:9093", "", true, ""),
        ("h2:9093", "advertised.listeners=PLAINTEXT://h2:9092", false, "h2"),
        (
            "h1:9093,c2:9093",
            "advertised.listeners=PLAINTEXT://h2:9092,CONTROLLER://c2:9093",
            true,
            "c2",
        ),
    ] {
        let lines = format!(
            "controller.quorum.voters=\ncontroller.quorum.bootstrap.servers={servers}\n{line}"
        );
        let config = member(&lines).unwrap();
        assert!(config.uses_quorum_network());
        assert_eq!(config.names_other_controllers(), has_others, "{lines}");
        assert_eq!(config.controller_loopback(), Some(host).filter(|host| *host == "localhost"));
        assert_eq!(config.advertised_controller.unwrap().host, host, "{lines}");
    }
    assert!(!build("controller.quorum.voters=1@localhost:9093").unwrap().uses_quorum_network());
}

#[test]
fn a_node_with_one_role_has_the_listeners_of_that_role() {
    let broker = member("process.roles=broker\nnode.id=4\nlisteners=PLAINTEXT://:9092").unwrap();
    assert!(broker.names_other_controllers() && !broker.is_controller());
    assert_eq!((broker.expected_brokers(), lint_warnings(&broker)), (1, Vec::new()));
    let controller = member("process.roles=controller\nlisteners=CONTROLLER://:9093").unwrap();
    assert!(controller.listeners.is_empty() && !controller.is_broker());
    for (lines, expected) in [
        ("process.roles=broker\nlisteners=PLAINTEXT://:9092", "must not be one of the voters"),
        ("process.roles=broker\nnode.id=4", "has no controller listener"),
        ("process.roles=controller", "all named in controller.listener.names"),
    ] {
        let error = member(lines).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn quorum_addresses_with_a_client_port_are_reported() {
    let voters = "controller.quorum.voters=1@h1:9092,2@h2:9092,3@h3:9092";
    let servers =
        "controller.quorum.voters=\ncontroller.quorum.bootstrap.servers=h1:9092,h2:9092,h3:9092";
    let advice = "9092 is this node's port for clients: write the port of each controller listener (here 9093)";
    for quorum in [voters, servers] {
        assert!(lint_warnings(&member(quorum).unwrap()).concat().contains(advice));
        let on_h2 =
            |quorum: &str| member(&format!("advertised.listeners=PLAINTEXT://h2:9092\n{quorum}"));
        let error = on_h2(quorum).unwrap_err();
        assert!(error.contains("names h2:9092") && error.contains(advice), "{error}");
        assert_eq!(lint_warnings(&on_h2(&quorum.replace("9092", "9093")).unwrap()), [""; 0]);
    }
}

#[test]
fn the_first_name_of_a_controller_listener_is_advertised() {
    let lines =
        "listeners=PLAINTEXT://:9092,OLD://:9094,NEW://:9093\ncontroller.listener.names=NEW,OLD";
    assert_eq!(member(lines).unwrap().advertised_controller.unwrap().name, "NEW");
}
