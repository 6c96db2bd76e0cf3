//! What groups cost a broker that runs elsewhere, this project's or Apache Kafka: its own CPU time, from
//! `/proc`, and how long members wait.
//!
//! ```text
//! cargo bench -p headwater-benches --bench coordinator -- HOST:PORT PID heartbeats [consumer]
//! cargo bench -p headwater-benches --bench coordinator -- HOST:PORT PID rebalance [consumer]
//! cargo bench -p headwater-benches --bench coordinator -- HOST:PORT PID commits
//! cargo bench -p headwater-benches --bench coordinator -- HOST:PORT PID offsets   # a million, and then,
//! cargo bench -p headwater-benches --bench coordinator -- HOST:PORT PID loaded    # in a new process
//! ```

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    clippy::print_stdout
)]
#![allow(clippy::disallowed_methods, reason = "members report at a pace")]

mod remote;

use bytes::Bytes;
use headwater_client::admin::{CreateTopics, NewTopic};
use headwater_client::{Address, AdminClient, Client, ClientConfig, Connection};
use headwater_protocol::messages::consumer_group_heartbeat::ConsumerGroupHeartbeatRequest;
use headwater_protocol::messages::consumer_protocol::{
    AssignedTopicPartition, ConsumerProtocolAssignment, ConsumerProtocolSubscription,
};
use headwater_protocol::messages::heartbeat::HeartbeatRequest;
use headwater_protocol::messages::join_group::{JoinGroupRequest, JoinGroupRequestProtocol};
use headwater_protocol::messages::leave_group::{LeaveGroupRequest, MemberIdentity};
use headwater_protocol::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use headwater_protocol::messages::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};
use headwater_protocol::messages::sync_group::{SyncGroupRequest, SyncGroupRequestAssignment};
use headwater_protocol::wire::{Reader, Str, Writer};
use headwater_protocol::{Message, Request};
use remote::{Broker, PATIENCE};
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::{Duration, Instant};
use tokio::task::{LocalSet, spawn_local};
use tokio::time::sleep;

const TOPIC: &str = "groups-bench";
const PARTITIONS: i32 = 1_000;
/// The newest versions that name topics by their names.
const BY_NAME: i16 = 9;
/// How long a figure is taken.
const SPAN: Duration = Duration::from_secs(20);

fn main() {
    let Some((broker, what, rest)) = remote::parse_arguments() else { return };
    let consumer = rest.first().is_some_and(|word| word == "consumer");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    LocalSet::new().block_on(&runtime, async {
        if what != "loaded" {
            create_topic(&broker.at).await;
        }
        match what.as_str() {
            "heartbeats" => heartbeats(&broker, consumer).await,
            "rebalance" => rebalance(&broker, consumer).await,
            "commits" => commits(&broker).await,
            "offsets" => offsets(&broker).await,
            "loaded" => loaded(&broker).await,
            other => println!("nothing is called {other}"),
        }
    });
}

/// 500 groups of 10 members that do nothing but report, as often as Kafka's clients do by default.
async fn heartbeats(broker: &Broker, consumer: bool) {
    let every = Duration::from_secs(if consumer { 5 } else { 3 });
    let mut members = Vec::new();
    for group in 0..500 {
        members.extend(broker.group(&format!("beats-{group}"), 10, consumer, every).await);
    }
    settle(&members, |shares| shares.iter().all(|share| *share > 0)).await;
    sleep(every * 2).await;
    let percent = broker.cores_during(SPAN).await * 100.0;
    println!("500 groups of 10 members, a heartbeat each {every:?}: {percent:.2} % of a core");
}

/// Of 100 members one goes, and the others share its partitions.
async fn rebalance(broker: &Broker, consumer: bool) {
    let every = Duration::from_millis(200);
    let members = broker.group("rebalance", 100, consumer, every).await;
    let whole = |shares: &[usize]| shares.iter().sum::<usize>() == PARTITIONS as usize;
    for (nth, leaving) in members.iter().enumerate().take(5) {
        settle(&members, |shares| whole(shares) && shares[nth..].iter().all(|it| *it > 0)).await;
        sleep(Duration::from_secs(2)).await;
        let (cpu, began) = (broker.cpu(), Instant::now());
        leaving.leave().await;
        let told = began.elapsed();
        settle(&members, |shares| whole(shares) && shares[nth + 1..].iter().all(|it| *it > 0))
            .await;
        println!(
            "one of {} members gone in {told:.0?}: the others have all of {PARTITIONS} partitions \
             after {:.0?}, {:.0?} of CPU",
            members.len() - nth,
            began.elapsed(),
            broker.cpu() - cpu
        );
    }
}

/// 100 groups of one member, each of which commits a hundred times a second.
async fn commits(broker: &Broker) {
    let done = Rc::new(Cell::new(0_u64));
    let mut members = Vec::new();
    for group in 0..100 {
        let name = format!("commits-{group}");
        members.extend(broker.group(&name, 1, false, Duration::from_secs(3)).await);
    }
    settle(&members, |shares| shares.iter().all(|share| *share > 0)).await;
    for (member, done) in members.iter().cloned().zip(std::iter::repeat(Rc::clone(&done))) {
        spawn_local(async move {
            let mut tick = tokio::time::interval(Duration::from_millis(10));
            for offset in 0.. {
                tick.tick().await;
                let (id, epoch) = member.place.borrow().clone();
                let commit = commit(&member.group, &id, epoch, 0..1, offset);
                let answer = member.call(&commit).await;
                assert_eq!(answer.topics[0].partitions[0].error_code, 0);
                done.set(done.get() + 1);
            }
        });
    }
    sleep(Duration::from_secs(3)).await;
    let before = done.get();
    let began = Instant::now();
    let cores = broker.cores_during(SPAN).await;
    let rate = (done.get() - before) as f64 / began.elapsed().as_secs_f64();
    let each = cores / rate * 1e6;
    println!("{rate:.0} commits/s: {:.1} % of a core, {each:.1} us a commit", cores * 100.0);
}

/// A million offsets of a thousand groups.
async fn offsets(broker: &Broker) {
    let connection = broker.connect().await;
    for group in 0..1_000 {
        let commit = commit(&format!("many-{group}").into(), "", -1, 0..PARTITIONS, 7);
        let answer = call(&connection, &commit).await;
        assert!(answer.topics[0].partitions.iter().all(|one| one.error_code == 0));
    }
    println!("1,000 groups have committed {PARTITIONS} offsets each: now start the broker anew");
}

/// How long a broker that was just started takes until it tells offsets of each group.
async fn loaded(broker: &Broker) {
    let (connection, began) = (broker.connect().await, Instant::now());
    for group in 0..1_000 {
        let last = OffsetFetchRequestTopics {
            name: TOPIC.into(),
            partition_indexes: vec![PARTITIONS - 1],
            ..Default::default()
        };
        let group = OffsetFetchRequestGroup {
            group_id: format!("many-{group}").into(),
            topics: Some(vec![last]),
            ..Default::default()
        };
        let request = OffsetFetchRequest { groups: vec![group], ..Default::default() };
        loop {
            let answer = call(&connection, &request).await;
            if answer.groups[0].error_code == 0 {
                assert_eq!(answer.groups[0].topics[0].partitions[0].committed_offset, 7);
                break;
            }
            sleep(Duration::from_millis(1)).await;
        }
    }
    println!(
        "the groups tell their offsets after {:.2?}; CPU since its start {:.0?}",
        began.elapsed(),
        broker.cpu()
    );
}

impl Broker {
    /// Members of a group, each with its own connection, that join and report from now on.
    async fn group(
        &self,
        name: &str,
        count: usize,
        consumer: bool,
        every: Duration,
    ) -> Vec<Member> {
        let mut members = Vec::new();
        for _ in 0..count {
            let member = Member {
                connection: self.connect().await,
                group: name.into(),
                consumer,
                place: Rc::default(),
                has: Rc::default(),
                gone: Rc::default(),
            };
            spawn_local(member.clone().live(every));
            members.push(member);
        }
        members
    }
}

/// Waits until the members have such shares.
async fn settle(members: &[Member], enough: impl Fn(&[usize]) -> bool) {
    while !enough(&members.iter().map(|member| member.has.get()).collect::<Vec<_>>()) {
        sleep(Duration::from_millis(5)).await;
    }
}

#[derive(Clone)]
struct Member {
    connection: Connection,
    group: Str,
    consumer: bool,
    /// Its id, and the generation or its epoch.
    place: Rc<RefCell<(Str, i32)>>,
    /// How many partitions it has.
    has: Rc<Cell<usize>>,
    gone: Rc<Cell<bool>>,
}

/// Asks at the newest version that both know, and that names topics by their names.
async fn call<R: Request>(connection: &Connection, request: &R) -> R::Response {
    let version = connection.version::<R>().unwrap().min(BY_NAME);
    connection.call(request, version, PATIENCE).await.unwrap()
}

impl Member {
    async fn call<R: Request>(&self, request: &R) -> R::Response {
        call(&self.connection, request).await
    }

    async fn live(self, every: Duration) {
        while !self.gone.get() {
            match self.consumer {
                true => self.report().await,
                false => self.take_part(every).await,
            }
            sleep(every).await;
        }
    }

    async fn leave(&self) {
        self.gone.set(true);
        self.has.set(0);
        let member_id = self.place.borrow().0.clone();
        if self.consumer {
            let request = ConsumerGroupHeartbeatRequest {
                group_id: self.group.clone(),
                member_id,
                member_epoch: -1,
                rebalance_timeout_ms: -1,
                ..Default::default()
            };
            assert_eq!(self.call(&request).await.error_code, 0);
        } else {
            let members = vec![MemberIdentity { member_id, ..Default::default() }];
            let group_id = self.group.clone();
            let request = LeaveGroupRequest { group_id, members, ..Default::default() };
            assert_eq!(self.call(&request).await.error_code, 0);
        }
    }

    /// One heartbeat of the consumer protocol.
    async fn report(&self) {
        let (id, epoch) = self.place.borrow().clone();
        let joins = epoch == 0;
        let id = if joins { format!("member-{:p}", Rc::as_ptr(&self.has)).into() } else { id };
        let mut request = ConsumerGroupHeartbeatRequest {
            group_id: self.group.clone(),
            member_id: id.clone(),
            member_epoch: epoch,
            rebalance_timeout_ms: if joins { 60_000 } else { -1 },
            subscribed_topic_names: joins.then(|| vec![TOPIC.into()]),
            topic_partitions: joins.then(Vec::new),
            ..Default::default()
        };
        loop {
            let answer = self.call(&request).await;
            assert_eq!(answer.error_code, 0, "{:?}", answer.error_message);
            *self.place.borrow_mut() = (id.clone(), answer.member_epoch);
            let Some(assignment) = answer.assignment.filter(|_| !self.gone.get()) else { return };
            self.has.set(assignment.topic_partitions.iter().map(|it| it.partitions.len()).sum());
            // It says at once that it has given up the rest.
            request = ConsumerGroupHeartbeatRequest {
                member_epoch: answer.member_epoch,
                rebalance_timeout_ms: -1,
                subscribed_topic_names: None,
                topic_partitions: Some(assignment.topic_partitions),
                ..request
            };
        }
    }

    /// Joins, and reports until it must join again.
    async fn take_part(&self, every: Duration) {
        let subscription =
            ConsumerProtocolSubscription { topics: vec![TOPIC.into()], ..Default::default() };
        let joined = loop {
            let protocol = JoinGroupRequestProtocol {
                name: "range".into(),
                metadata: written(&subscription),
                ..Default::default()
            };
            let request = JoinGroupRequest {
                group_id: self.group.clone(),
                session_timeout_ms: 45_000,
                rebalance_timeout_ms: 300_000,
                member_id: self.place.borrow().0.clone(),
                protocol_type: "consumer".into(),
                protocols: vec![protocol],
                ..Default::default()
            };
            let answer = self.call(&request).await;
            *self.place.borrow_mut() = (answer.member_id.clone(), answer.generation_id);
            if answer.error_code == 0 {
                break answer;
            }
        };
        let (member_id, generation_id) = self.place.borrow().clone();
        let others = joined.members.len() as i32;
        let share = |(nth, member): (i32, Str)| {
            let partitions =
                (0..PARTITIONS).filter(|partition| partition % others == nth).collect();
            let assigned_partitions =
                vec![AssignedTopicPartition { topic: TOPIC.into(), partitions }];
            let assignment = ConsumerProtocolAssignment { assigned_partitions, user_data: None };
            let assignment = written(&assignment);
            SyncGroupRequestAssignment { member_id: member, assignment, ..Default::default() }
        };
        let members = joined.members.into_iter().map(|member| member.member_id);
        let request = SyncGroupRequest {
            group_id: self.group.clone(),
            generation_id,
            member_id: member_id.clone(),
            protocol_type: Some("consumer".into()),
            protocol_name: Some("range".into()),
            assignments: (0..).zip(members).map(share).collect(),
            ..Default::default()
        };
        let synced = self.call(&request).await;
        if synced.error_code != 0 {
            return;
        }
        let mut assignment = Reader::new(synced.assignment);
        let version = assignment.i16().unwrap();
        let assignment = ConsumerProtocolAssignment::decode(&mut assignment, version).unwrap();
        self.has.set(assignment.assigned_partitions.iter().map(|it| it.partitions.len()).sum());
        loop {
            sleep(every).await;
            let group_id = self.group.clone();
            let member_id = member_id.clone();
            let request =
                HeartbeatRequest { group_id, generation_id, member_id, ..Default::default() };
            if self.gone.get() || self.call(&request).await.error_code != 0 {
                self.has.set(0);
                return;
            }
        }
    }
}

fn commit(
    group: &Str,
    member_id: &str,
    epoch: i32,
    partitions: std::ops::Range<i32>,
    offset: i64,
) -> OffsetCommitRequest {
    let partition = |partition_index| OffsetCommitRequestPartition {
        partition_index,
        committed_offset: offset,
        ..Default::default()
    };
    let topic = OffsetCommitRequestTopic {
        name: TOPIC.into(),
        partitions: partitions.map(partition).collect(),
        ..Default::default()
    };
    OffsetCommitRequest {
        group_id: group.clone(),
        generation_id_or_member_epoch: epoch,
        member_id: member_id.into(),
        topics: vec![topic],
        ..Default::default()
    }
}

/// What consumers tell each other begins with its version.
fn written<M: Message>(message: &M) -> Bytes {
    let mut writer = Writer::new();
    writer.i16(0);
    message.encode(&mut writer, 0).unwrap();
    writer.into_bytes().unwrap()
}

/// Sees to it that there is a topic, which there may be already, and a coordinator.
async fn create_topic(at: &Address) {
    let client = Client::new(ClientConfig::new(vec![at.clone()]));
    let new = NewTopic { partitions: Some(PARTITIONS), ..Default::default() };
    let call = CreateTopics { topics: [(TOPIC.to_owned(), new)].into(), ..Default::default() };
    AdminClient::on(client.clone()).create_topics(call).await;
    // Whoever asks first has the offsets topic made.
    while client.find_coordinators(&["anybody".to_owned()]).await.is_err() {
        sleep(Duration::from_millis(100)).await;
    }
    sleep(Duration::from_secs(1)).await;
}
