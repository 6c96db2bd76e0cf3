//! Tests a quorum that runs on copies of another one's disks, and quorums whose addresses change.

use super::cluster::{Cluster, Event, NO_FAULTS, register};
use crate::core::node_of;
use crate::driver::PeerSettings;
use crate::first_start::{FirstStart, FirstVoters};
use headwater_log::Fate;
use headwater_metadata::command::{Command, RegisterBroker};
use headwater_metadata::image::{Endpoint, SecurityProtocol};
use headwater_types::{ErrorCode, Uuid};

/// The copy's clients number their topics from here on.
const COPY_TOPICS_FROM: u64 = 1_000_000;

fn running() -> Cluster {
    let mut cluster = Cluster::new(3, 1, NO_FAULTS);
    (1..=3).for_each(|id| place(&mut cluster, id, "host", &["host:1", "host:2", "host:3"]));
    cluster.run_for(4_000);
    assert_eq!(hosts(&cluster), ["host"; 3]);
    cluster
}

/// Gives a machine another host name and other bootstrap servers.
fn place(cluster: &mut Cluster, id: u64, host: &str, bootstrap: &[&str]) {
    let machine = cluster.machines.get_mut(&id).unwrap();
    machine.profile.endpoint.as_mut().unwrap().host = host.into();
    let bootstrap = bootstrap.iter().map(|one| (*one).to_owned()).collect();
    machine.settings = PeerSettings { bootstrap, ..PeerSettings::default() };
}

/// A stopped cluster at the host `copy`, on copies of the original's disks.
fn copy_of(original: &Cluster, bootstrap: &[&str]) -> Cluster {
    let mut copy = Cluster::new(3, 2, NO_FAULTS);
    copy.cancel_starts();
    copy.request_count = COPY_TOPICS_FROM;
    for (id, machine) in &original.machines {
        copy.machines.get_mut(id).unwrap().disk = machine.disk.crash(|_| Fate::Kept);
        place(&mut copy, *id, "copy", bootstrap);
    }
    copy
}

/// A running copy without node 3, which sends that node's messages to the original's node 3.
fn intruding_copy(original: &Cluster) -> Cluster {
    let mut copy = copy_of(original, &[]);
    let addresses = ["copy:1", "copy:2", "host:3"].map(str::to_owned);
    for id in 1..=2 {
        let machine = copy.machines.get_mut(&id).unwrap();
        machine.settings.voters = (1..).map(node_of).zip(addresses.clone()).collect();
        copy.after(0, Event::Start(id));
    }
    copy
}

/// Runs two clusters in one network.
fn run_both(one: &mut Cluster, other: &mut Cluster, duration_ms: u64) {
    for _ in 0..duration_ms / 20 {
        one.run_for(20);
        one.foreign.drain(..).for_each(|envelope| other.after(0, Event::Deliver(envelope)));
        other.run_for(20);
        other.foreign.drain(..).for_each(|envelope| one.after(0, Event::Deliver(envelope)));
    }
}

fn restart(cluster: &mut Cluster, id: u64) {
    cluster.cut_power(id);
    cluster.after(0, Event::Start(id));
}

/// The controllers' hosts in the leader's metadata.
fn hosts(cluster: &Cluster) -> Vec<String> {
    let members = cluster.driver(cluster.leader().unwrap()).image().members();
    members.filter_map(|one| Some(one.endpoint.as_ref()?.host.to_string())).collect()
}

fn epoch(cluster: &Cluster) -> i32 {
    cluster.driver(cluster.leader().unwrap()).quorum().epoch.0
}

fn assert_has_no_topic_of_the_copy(original: &Cluster) {
    for id in 1..=3 {
        for topic in original.driver(id).image().topics() {
            let number: u64 = topic.name.trim_start_matches('t').parse().unwrap();
            assert!(number < COPY_TOPICS_FROM, "node {id} has {}", topic.name);
        }
    }
}

#[test]
fn a_copy_sends_nothing_to_the_original_also_after_a_restart() {
    let original = running();
    for (late, bootstrap) in
        [(1, &["copy:1", "copy:2", "copy:3"][..]), (2, &["copy:1", "copy:3"]), (3, &["copy:2"])]
    {
        let mut copy = copy_of(&original, bootstrap);
        for _ in 0..2 {
            let before = copy.acknowledged.len();
            for id in (1..=3).filter(|id| *id != late) {
                restart(&mut copy, id);
                copy.run_for(2_500);
            }
            copy.run_for(2_500);
            assert!(copy.acknowledged.len() > before, "the copy works without node {late}");
            assert_eq!(hosts(&copy), ["copy"; 2]);
        }
        copy.heal();
        assert_eq!(hosts(&copy), ["copy"; 3]);
        assert_eq!(Vec::from_iter(copy.foreign.iter().map(|one| one.to.as_str())), [""; 0]);
    }
}

#[test]
fn an_empty_node_does_not_follow_the_copied_addresses_that_a_controller_reports() {
    let mut original = running();
    let mut copy = copy_of(&original, &["copy:1"]);
    restart(&mut copy, 1);
    copy.run_for(100);
    for (cluster, expected) in [(&mut original, 3), (&mut copy, 0)] {
        let own = cluster.newcomer(2, Uuid([9; 16]));
        let response = cluster.introduce(1, &own).unwrap();
        assert_eq!(response.view.controllers.len(), 3);
        let mut start =
            FirstStart::with_profile(own.node, FirstVoters::None, own.record, own.profile);
        start.take(response);
        assert_eq!(start.controllers().len(), expected);
    }
}

#[test]
fn the_original_ignores_a_copy_that_reaches_it_also_while_its_nodes_restart() {
    let mut original = running();
    let mut copy = intruding_copy(&original);
    // The copy reaches only node 3, which can admit its nodes only as the leader.
    while original.leader() != Some(3) {
        restart_leader(&mut original);
    }
    let before = epoch(&original);
    run_both(&mut original, &mut copy, 5_000);
    while epoch(&copy) <= before {
        restart_leader(&mut copy);
    }
    run_both(&mut original, &mut copy, 3_000);
    assert_eq!((original.leader(), epoch(&original)), (Some(3), before));
    let sender = copy.machines[&1].process;
    original.with(3, |driver, _| {
        assert!(!driver.take_refused_senders().is_empty());
        assert!(!driver.accepts_calls_from(sender));
    });
    for id in 1..=3 {
        original.cut_power(id);
        run_both(&mut original, &mut copy, 3_000);
        original.after(0, Event::Start(id));
        run_both(&mut original, &mut copy, 2_000);
        assert_eq!(hosts(&original), ["host"; 3]);
    }
    assert!(!copy.acknowledged.is_empty());
    assert_has_no_topic_of_the_copy(&original);
}

/// Forces an election.
fn restart_leader(cluster: &mut Cluster) {
    let leader = cluster.leader().unwrap();
    restart(cluster, leader);
    cluster.run_for(3_000);
    while cluster.leader().is_none() {
        cluster.run_for(500);
    }
}

#[test]
fn all_members_report_two_leaders_in_one_epoch_until_the_second_is_long_gone() {
    let mut original = running();
    let mut copy = intruding_copy(&original);
    original.stop_requests();
    copy.stop_requests();
    copy.run_for(5_000);
    while epoch(&copy) != epoch(&original) {
        restart_leader(if epoch(&copy) < epoch(&original) { &mut copy } else { &mut original });
    }
    let reported = |cluster: &Cluster| {
        [1, 2, 3].map(|id| cluster.driver(id).epoch_with_two_leaders().map(|epoch| epoch.0))
    };
    assert_eq!(reported(&original), [None; 3]);
    let (leader, shared) = (original.leader(), epoch(&original));
    run_both(&mut original, &mut copy, 1_000);
    assert_eq!(reported(&original), [Some(shared); 3]);
    original.run_for(320_000);
    assert_eq!(reported(&original), [None; 3]);
    assert_eq!((original.leader(), epoch(&original)), (leader, shared));
}

#[test]
fn nodes_move_one_by_one_and_all_at_once() {
    let mut cluster = running();
    for id in 1..=3 {
        cluster.cut_power(id);
        place(&mut cluster, id, "second", &[if id == 3 { "second:1" } else { "host:3" }]);
        cluster.after(0, Event::Start(id));
        cluster.run_for(5_000);
        assert_eq!(cluster.driver(id).not_ready_reason(), None, "node {id}");
    }
    assert_eq!(hosts(&cluster), ["second"; 3]);
    for id in 1..=3 {
        cluster.cut_power(id);
        place(&mut cluster, id, "third", &["third:2"]);
    }
    cluster.heal();
    assert_eq!(hosts(&cluster), ["third"; 3]);
}

#[test]
fn a_node_that_the_election_needs_may_move() {
    let mut cluster = running();
    cluster.cut_power(3);
    for (id, peer) in [(1, "host:2"), (2, "second:1")] {
        cluster.cut_power(id);
        place(&mut cluster, id, "second", &[peer]);
        cluster.run_for(4_000);
        cluster.after(0, Event::Start(id));
        cluster.run_for(12_000);
        assert_eq!(cluster.driver(id).not_ready_reason(), None, "node {id}");
    }
    assert_eq!(hosts(&cluster)[..2], ["second"; 2]);
}

/// The registration of a broker's process at `host`.
fn registration(id: u64, process: u8, host: &str) -> Command {
    let Command::RegisterBroker(plain) = register(node_of(id), process) else { panic!() };
    let endpoint = Endpoint {
        name: "CLIENTS".into(),
        host: host.into(),
        port: id as u16,
        security_protocol: SecurityProtocol::Plaintext,
    };
    Command::RegisterBroker(RegisterBroker { endpoints: vec![endpoint], fenced: true, ..plain })
}

/// A cluster with three active brokers at `host`.
fn with_brokers() -> Cluster {
    let mut cluster = Cluster::new(3, 1, NO_FAULTS);
    cluster.session_ticks = Some(90);
    cluster.stop_requests();
    cluster.run_for(3_000);
    (1..=3).for_each(|id| cluster.command(&registration(id, 1, "host")));
    cluster.run_for(500);
    (1..=3).for_each(|id| cluster.heartbeat(node_of(id)));
    cluster.run_for(500);
    assert_eq!(brokers(&cluster), ["host", "host", "host"]);
    cluster
}

/// The host of each broker, or `fenced` if it is fenced and has not moved.
fn brokers(cluster: &Cluster) -> Vec<String> {
    let image = cluster.driver(cluster.leader().unwrap()).image();
    let hosts = image.brokers().map(|one| match &*one.endpoints[0].host {
        "host" if one.fenced => "fenced",
        host => host,
    });
    hosts.map(str::to_owned).collect()
}

#[test]
fn a_copy_registers_no_broker_before_it_has_fenced_the_copied_registrations() {
    let mut copy = copy_of(&with_brokers(), &["copy:1", "copy:2"]);
    copy.session_ticks = Some(90);
    copy.stop_requests();
    (1..=2).for_each(|id| restart(&mut copy, id));
    while copy.leader().is_none() {
        copy.run_for(100);
    }
    copy.run_for(100);
    // Node 2 answers as a controller, but its broker is slow to start.
    copy.command(&registration(1, 2, "copy"));
    copy.run_for(3_000);
    assert_eq!(brokers(&copy), ["host", "host", "host"]);
    copy.command(&registration(2, 2, "copy"));
    for _ in 0..200 {
        copy.run_for(1);
        let hosts = brokers(&copy);
        assert!(
            !["host", "copy"].iter().all(|host| hosts.iter().any(|one| one == host)),
            "{hosts:?}"
        );
    }
    assert_eq!(brokers(&copy), ["copy", "copy", "fenced"]);
}

#[test]
fn a_moved_broker_fences_no_running_broker_after_a_failover() {
    let mut cluster = with_brokers();
    restart_leader(&mut cluster);
    cluster.command(&registration(1, 2, "moved"));
    cluster.run_for(1_500);
    (2..=3).for_each(|id| cluster.heartbeat(node_of(id)));
    cluster.run_for(200);
    assert_eq!(brokers(&cluster), ["moved", "host", "host"]);
}

#[test]
fn a_tool_may_act_only_for_a_stopped_node_with_its_last_registration() {
    let mut cluster = with_brokers();
    let leader = cluster.leader().unwrap();
    let other = leader % 3 + 1;
    let epoch_of =
        |cluster: &Cluster| cluster.driver(leader).image().broker(node_of(other)).unwrap().epoch;
    let refusal = |cluster: &Cluster, id, epoch| {
        cluster.driver(leader).check_stopped(node_of(id), epoch).err().map(|error| error.code)
    };
    let copied = epoch_of(&cluster);
    let running = Some(ErrorCode::DuplicateBrokerRegistration);
    assert_eq!([refusal(&cluster, leader, 0), refusal(&cluster, other, copied)], [running; 2]);
    cluster.command(&registration(other, 2, "host"));
    cluster.run_for(1_500);
    cluster.cut_power(other);
    cluster.run_for(1_500);
    let found = [copied, epoch_of(&cluster), 0].map(|epoch| refusal(&cluster, other, epoch));
    assert_eq!(found, [Some(ErrorCode::StaleBrokerEpoch), None, None]);
}
