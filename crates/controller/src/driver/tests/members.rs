//! Tests how quorum members join, leave, and switch between voter and observer.

use super::SEEDS;
use super::cluster::{Cluster, Event, FaultRates, NO_FAULTS};
use crate::core::{Core, CoreOptions, Refusal, Restored, SnapshotEvery, node_of};
use crate::first_start::{MetadataDir, MetadataDirRecord, Report, Stage};
use crate::recovery::{EPOCH_JUMP, PRODUCER_ID_JUMP, Recovery};
use crate::storage::Storage;
use headwater_log::Fate;
use headwater_metadata::command::{
    Command, CommandReply, DeleteTopics, InitializeCluster, TopicRef, VoterKey,
};
use headwater_metadata::decide::Policy;
use headwater_metadata::image::Vote;
use headwater_types::{ErrorCode, SplitMix64, Uuid};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

fn key(id: u64) -> VoterKey {
    VoterKey { node: node_of(id), directory: Uuid([id as u8; 16]) }
}

fn decide(cluster: &mut Cluster, command: &Command) -> Result<CommandReply, ErrorCode> {
    cluster.command(command);
    cluster.run_for(1_500);
    cluster.outcome.take().unwrap().map_err(|error| error.code)
}

fn voters(cluster: &Cluster) -> Vec<u64> {
    let voters = cluster.driver(cluster.leader().unwrap()).quorum().voters;
    voters.iter().map(|voter| voter.node().0 as u64 + 1).collect()
}

fn healthy_cluster(voters: u64, nodes: u64) -> Cluster {
    let mut cluster = Cluster::growing(voters, nodes, 1, NO_FAULTS);
    cluster.run_for(1_000);
    while !cluster.all_vote() {
        cluster.run_for(100);
    }
    cluster.run_for(1_000);
    cluster
}

fn restored(cluster: &Cluster, id: u64) -> Restored {
    let disk = cluster.machines[&id].disk.crash(|_| Fate::Kept);
    Storage::open(Arc::new(disk), Path::new("/data"), 0).unwrap().restored
}

/// The options of a quorum's sole initial voter.
fn first_voter() -> CoreOptions {
    let initialize = InitializeCluster { cluster_id: "c".into(), features: Vec::new() };
    CoreOptions {
        raft_id: 1,
        voters: vec![1],
        seed: 0,
        initialize,
        policy: Policy::free(),
        snapshot_every: SnapshotEvery::default(),
    }
}

#[test]
fn voters_change_while_leaders_change() {
    let mut changes = 0;
    for seed in 0..SEEDS {
        println!("seed {seed}");
        let mut random = SplitMix64::new(seed);
        let fault_rates = FaultRates { lost: 30, repeated: 30, late: 20, faults: true };
        let nodes = 3 + seed % 3;
        let mut cluster = Cluster::growing(1 + seed % 2 * 2, nodes, seed, fault_rates);
        for _ in 0..100 {
            cluster.run_for(random.draw() % 600);
            changes += usize::from(cluster.outcome.take() == Some(Ok(CommandReply::Done)));
            let Some(leader) = cluster.leader() else { continue };
            for _ in 0..2 {
                let id = 1 + random.draw() % nodes;
                let change = if voters(&cluster).contains(&id) {
                    Command::RemoveVoter
                } else {
                    Command::AddVoter
                };
                cluster.command(&change(key(id)));
            }
            cluster.run_for(random.draw() % 60);
            match random.draw() % 8 {
                0 => {
                    cluster.cut_power(leader);
                    cluster.after(random.draw() % 2_000, Event::Start(leader));
                }
                1 => cluster.with(leader, |driver, _| _ = driver.transfer_leadership()),
                _ => {}
            }
        }
        cluster.heal();
    }
    assert!(changes > 20, "only {changes} changes were made");
}

#[test]
fn operators_add_and_remove_voters() {
    let cluster = &mut Cluster::growing(1, 3, 1, NO_FAULTS);
    cluster.machines.get_mut(&2).unwrap().profile.vote = Vote::OnRequest;
    cluster.machines.get_mut(&3).unwrap().profile.vote = Vote::Never;
    cluster.run_for(3_000);
    assert_eq!(voters(cluster), [1]);
    let other_folder = |id| VoterKey { directory: Uuid([9; 16]), ..key(id) };
    for (command, error) in [
        (Command::AddVoter(key(1)), ErrorCode::DuplicateVoter),
        (Command::AddVoter(other_folder(2)), ErrorCode::InvalidRequest),
        (Command::AddVoter(key(3)), ErrorCode::InvalidRequest),
        (Command::AddVoter(key(4)), ErrorCode::InvalidRequest),
        (Command::RemoveVoter(key(1)), ErrorCode::InvalidRequest),
        (Command::RemoveVoter(other_folder(1)), ErrorCode::VoterNotFound),
        (Command::RemoveVoter(key(2)), ErrorCode::VoterNotFound),
    ] {
        assert_eq!(decide(cluster, &command), Err(error), "{command:?}");
    }
    cluster.cut_power(2);
    cluster.run_for(1_500);
    assert_eq!(decide(cluster, &Command::AddVoter(key(2))), Err(ErrorCode::RequestTimedOut));
    // `InvariantChecker` checks that the sole voter sends nothing before its new term is durable.
    cluster.cut_power(1);
    cluster.machines.get_mut(&1).unwrap().stalled_until_ms = cluster.now_ms + 500;
    (1..=2).for_each(|id| cluster.after(0, Event::Start(id)));
    cluster.run_for(2_000);
    assert_eq!(decide(cluster, &Command::AddVoter(key(2))), Ok(CommandReply::Done));
    assert_eq!(decide(cluster, &Command::RemoveVoter(key(1))), Ok(CommandReply::Done));
    cluster.heal();
    assert_eq!(voters(cluster), [2], "the settings of node 1 do not bring it back");
}

#[test]
fn a_response_before_the_first_start_completes_confirms_no_member() {
    let cluster = &mut healthy_cluster(3, 3);
    let leader = cluster.leader().unwrap();
    let late = 1 + leader % 3;
    let mut request = cluster.newcomer(late, key(late).directory);
    request.record.stage = Stage::Prepared(cluster.first.clone());
    let answer = cluster.introduce(leader, &request).unwrap();
    assert!(matches!(answer.refusal, Some(Refusal::Wait(_))), "{answer:?}");
}

#[test]
fn a_removal_that_leaves_no_living_majority_is_refused() {
    let cluster = &mut healthy_cluster(1, 3);
    cluster.cut_power(3);
    cluster.run_for(1_500);
    assert_eq!(decide(cluster, &Command::RemoveVoter(key(2))), Err(ErrorCode::InvalidRequest));
    assert_eq!(decide(cluster, &Command::RemoveVoter(key(3))), Ok(CommandReply::Done));
}

#[test]
fn only_a_stopped_controller_without_a_vote_is_unregistered() {
    let cluster = &mut healthy_cluster(1, 3);
    let unregister = |id| Command::UnregisterController(node_of(id));
    let observers = |cluster: &Cluster| cluster.driver(1).quorum().observers.len();
    assert_eq!(decide(cluster, &unregister(3)), Err(ErrorCode::InvalidRequest));
    assert_eq!(decide(cluster, &unregister(9)), Err(ErrorCode::ControllerIdNotRegistered));
    assert_eq!(decide(cluster, &Command::RemoveVoter(key(3))), Ok(CommandReply::Done));
    assert_eq!(decide(cluster, &unregister(3)), Ok(CommandReply::Done));
    assert_eq!(observers(cluster), 1, "a running node stays");
    cluster.cut_power(3);
    cluster.run_for(2_000);
    assert_eq!(decide(cluster, &unregister(3)), Ok(CommandReply::Done));
    assert_eq!((voters(cluster), observers(cluster)), (vec![1, 2], 0));
    assert_eq!(decide(cluster, &unregister(3)), Err(ErrorCode::ControllerIdNotRegistered));
}

#[test]
fn a_node_id_stays_with_its_living_owner() {
    let cluster = &mut healthy_cluster(1, 3);
    let twin = cluster.newcomer(2, Uuid([9; 16]));
    let mut copy = cluster.introduce(2, &twin).unwrap();
    copy.view.leader = None;
    for _ in 0..300 {
        cluster.run_for(7);
        for report in [&twin, &copy] {
            let refusal = cluster.introduce(1, report).unwrap().refusal;
            assert!(matches!(refusal, Some(Refusal::InUse(_))), "{refusal:?}");
        }
    }
    assert!(cluster.all_vote());
}

#[test]
fn an_unfit_node_does_not_replace_a_dead_voter() {
    let cluster = &mut healthy_cluster(1, 3);
    cluster.cut_power(3);
    cluster.run_for(2_000);
    let mut refusal = |change: fn(&mut Report)| {
        let mut report = cluster.newcomer(3, Uuid([9; 16]));
        change(&mut report);
        let answer = cluster.introduce(1, &report).unwrap();
        cluster.run_for(500);
        assert!(cluster.all_vote());
        answer.refusal
    };
    assert!(matches!(refusal(|one| one.profile.version_max = 1), Some(Refusal::Unfit(_))));
    assert!(matches!(refusal(|one| one.profile.vote = Vote::Never), Some(Refusal::Unfit(_))));
    refusal(|one| one.profile.cluster_id = Some("other".into()));
}

#[test]
fn the_first_voter_of_a_grown_quorum_does_not_lead_alone_when_its_commit_index_lags() {
    let mut restored = restored(&healthy_cluster(1, 3), 1);
    assert_eq!(restored.snapshot.voters, [1]);
    restored.hard_state.commit = 0;
    let mut core = Core::<()>::new(first_voter(), restored).unwrap();
    core.poll(&mut Vec::new()).unwrap();
    assert_eq!(core.quorum().leader, None);
}

#[test]
fn a_voter_with_a_truncated_log_does_not_start() {
    let mut restored = restored(&healthy_cluster(1, 3), 1);
    restored.entries.truncate(restored.entries.len() - 3);
    let error = Core::<()>::new(first_voter(), restored).unwrap_err();
    assert!(error.to_string().contains("was committed"), "{error}");
}

#[test]
fn a_member_without_its_voter_set_file_is_not_treated_as_a_single_node() {
    // The test cluster does not write `voter-set` files, so each disk looks as if it had lost that file.
    let open = |nodes| {
        let disk = healthy_cluster(1, nodes).machines[&1].disk.crash(|_| Fate::Kept);
        MetadataDir::open(
            Arc::new(disk),
            Path::new("/data"),
            node_of(1),
            (Uuid([5; 16]), "new".into()),
        )
    };
    assert!(matches!(open(1).unwrap().1.stage, Stage::Committed(set) if set.cluster_id == "c"));
    assert!(open(3).unwrap_err().to_string().contains("has lost its file voter-set"));
}

#[test]
fn a_recovered_node_advances_its_counters_and_ignores_the_old_quorum() {
    let cluster = &mut healthy_cluster(3, 3);
    let deleted = cluster.driver(1).image().topics().next().unwrap().id;
    cluster.command(&Command::DeleteTopics(DeleteTopics { topics: vec![TopicRef::Id(deleted)] }));
    cluster.run_for(500);
    let before = Arc::clone(cluster.driver(1).image());
    cluster.cut_power(1);
    let (disk, folder) =
        (cluster.machines[&1].disk.clone(), Path::new("/data/__cluster_metadata-0"));
    let record = cluster.first.membership(node_of(1), key(1).directory).report.unwrap().record;
    record.save(&disk, folder).unwrap();
    let open = |id| {
        Recovery::open(Arc::new(disk.clone()), Path::new("/data"), node_of(id), key(9).directory, 0)
    };
    assert!(open(2).unwrap_err().to_string().contains("does not belong to node 1"));
    open(1).unwrap().carry_out(0).unwrap();
    let Stage::Committed(set) = MetadataDirRecord::load(&disk, folder).unwrap().unwrap().stage
    else {
        panic!()
    };
    cluster.first = set;
    // Drop only the recovered node's outgoing messages. The old quorum's majority keeps running, and its messages still
    // reach that node.
    cluster.cut.extend([(1, 2), (1, 3)]);
    cluster.after(0, Event::Start(1));
    cluster.run_for(4_000);
    assert_eq!(voters(cluster), [1]);
    let after = cluster.driver(1).image();
    assert_eq!(after.next_producer_id(), before.next_producer_id() + PRODUCER_ID_JUMP);
    assert_eq!(after.last_broker_epoch(), before.last_broker_epoch() + i64::from(EPOCH_JUMP));
    assert!(before.was_deleted(deleted) && !after.was_deleted(deleted));
    assert!(before.topic_count() > 0 && after.topic_count() > before.topic_count());
    for topic in before.topics() {
        let (_, partition) = after.topic(topic.id).unwrap().partitions().next().unwrap();
        assert_eq!((partition.leader_epoch.0, partition.partition_epoch), (EPOCH_JUMP, EPOCH_JUMP));
    }
    let request = cluster.driver(1).introduction().unwrap();
    let answer = cluster.introduce(2, &request).unwrap();
    cluster.with(1, |driver, env| {
        driver.take_report("", crate::driver::Incarnation::new(1), answer);
        let error = driver.work(env).unwrap_err();
        assert!(error.to_string().contains("has a working majority"), "{error}");
    });
}

#[test]
#[should_panic(expected = "was interrupted; run it again")]
fn a_survivor_does_not_start_before_its_counters_have_jumped() {
    let cluster = &mut healthy_cluster(3, 3);
    cluster.cut_power(1);
    // Simulate a quorum recovery that was interrupted after it wrote the `voter-set` file, but before it wrote the
    // snapshot.
    cluster.first.voters.truncate(1);
    cluster.first.recovered_term = EPOCH_JUMP as u64;
    cluster.after(0, Event::Start(1));
    cluster.run_for(1);
}

#[test]
#[should_panic(expected = "lacks entries that this node has acknowledged")]
fn a_voter_restored_from_a_backup_stops() {
    let cluster = &mut healthy_cluster(1, 3);
    let backup = cluster.machines[&3].disk.crash(|_| Fate::Kept);
    cluster.run_for(2_000);
    // Stop the clients first. Otherwise a new entry would make the leader resend the entries that the restored voter
    // lacks, hiding the loss that this test expects the voter to detect.
    cluster.stop_requests();
    cluster.run_for(500);
    cluster.replace_disk(3, Some((backup, key(3).directory)));
    cluster.run_for(10_000);
}

#[test]
fn voters_wait_for_a_silent_leader_as_long_as_their_settings_say() {
    let cluster = &mut Cluster::new(3, 1, NO_FAULTS);
    cluster.timeouts.fetch = Duration::from_secs(10);
    cluster.run_for(900);
    cluster.cut_power(cluster.leader().expect("the first election waits for no timeout"));
    cluster.run_for(4_500);
    assert_eq!(cluster.leader(), None);
    cluster.run_for(8_000);
    assert!(cluster.leader().is_some());
}

#[test]
#[should_panic(expected = "add controller to its process.roles")]
fn the_only_voter_does_not_start_without_the_controller_role() {
    let cluster = &mut Cluster::new(1, 1, NO_FAULTS);
    cluster.machines.get_mut(&1).unwrap().profile.vote = Vote::Never;
    cluster.run_for(1);
}

#[test]
fn invalid_snapshots_are_rejected_and_counted() {
    use crate::messages::{RaftMessage, SnapshotChunk, SnapshotMark};
    let mut cluster = healthy_cluster(3, 3);
    let from = cluster.leader().unwrap();
    let (to, sender) = (from % 3 + 1, cluster.machines[&from].process);
    // Both cases send 100 bytes of garbage. In the first, that exceeds the announced snapshot size. In the second, the
    // size matches but the content is invalid.
    for (refused, total_bytes) in [(1, 10), (2, 100)] {
        cluster.with(to, |driver, env| {
            let term = driver.core.leadership().0;
            let offer = RaftMessage {
                cluster_id: driver.quorum_name().to_owned(),
                kind: raft::eraftpb::MessageType::MsgSnapshot as u32,
                to,
                from,
                term,
                snapshot: Some(SnapshotMark {
                    index: 9_000,
                    term,
                    voters: vec![1, 2, 3],
                    learners: Vec::new(),
                }),
                ..Default::default()
            };
            driver.receive_from(sender, offer, env).unwrap();
            let chunk = SnapshotChunk { position: 0, data: vec![7; 100].into(), total_bytes };
            driver.handle_snapshot_chunk(from, chunk, env).unwrap();
        });
        cluster.run_for(1_000);
        cluster.with(to, |_, env| assert_eq!(env.snapshots_refused, refused));
    }
    cluster.heal();
}
