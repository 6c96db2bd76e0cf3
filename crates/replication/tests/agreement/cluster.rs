//! The test harness: a model of one partition's replicas and the messages between them, with invariant checks.

use headwater_replication::{
    Durability, EpochEnd, Fetched, FollowerFetch, FollowerRun, IsrLimits, IsrMetadata, IsrProposal,
    IsrResponse, Leader, LeaderResponse, LeaderStart, LogPosition, Role, Step,
};
use headwater_types::{BrokerId, EndOffset, LeaderEpoch, Offset};

/// How many replicas there are.
pub const REPLICAS: usize = 3;

/// `min.insync.replicas`.
const MIN_IN_SYNC: usize = 2;

/// With these limits, a follower leaves the ISR after one clock step ([`Action::Pass`]) without a fetch, or after
/// lagging for two steps.
const LIMITS: IsrLimits = IsrLimits { silence_max_ms: 5, lag_max_ms: 15, join_lag_max_ms: 10 };
const PASS_MS: u64 = 10;

/// One step of a test. A message is identified by its index among those in flight.
#[derive(Clone, Copy, Debug)]
pub enum Action {
    /// A replica appends a record, if it believes that it leads.
    Append(usize),
    Sync(usize),
    /// A replica sends a fetch, if it is a follower.
    Fetch(usize),
    Deliver(usize),
    /// Duplicates a message: delivers it, and keeps a copy in flight.
    Repeat(usize),
    Lose(usize),
    /// The controller elects this replica as leader, if it is in the ISR. The replicas learn of the election later.
    Elect(usize),
    /// A replica receives the controller's latest metadata.
    Learn(usize),
    /// The simulated clock advances.
    Pass,
    /// A replica that believes it is the leader recomputes the ISR.
    Review(usize),
    /// A replica crashes and restarts. With `fsync` durability, its machine also loses power.
    Restart(usize),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Record {
    epoch: LeaderEpoch,
    /// A unique payload, so that any two records can be told apart.
    value: u32,
}

/// An in-memory log that tracks where each leader epoch starts, as `headwater-log` does.
#[derive(Clone, Debug, Default)]
struct Log {
    records: Vec<Record>,
    durable: usize,
    epochs: Vec<(LeaderEpoch, usize)>,
}

impl Log {
    fn position(&self) -> LogPosition {
        LogPosition {
            log_start: Default::default(),
            syncs: false,
            is_full: false,
            is_damaged: false,
            log_end: end(self.records.len()),
            durable_end: end(self.durable),
            latest_epoch: self.epochs.last().map_or(LeaderEpoch::NONE, |(epoch, _)| *epoch),
        }
    }

    fn begin_epoch(&mut self, epoch: LeaderEpoch) {
        assert!(self.position().latest_epoch < epoch, "epochs rise");
        self.epochs.push((epoch, self.records.len()));
    }

    fn end_of(&self, epoch: LeaderEpoch) -> Option<EpochEnd> {
        let next = self.epochs.iter().position(|(known, _)| *known > epoch);
        let own = self.epochs.iter().rev().find(|(known, _)| *known <= epoch);
        let end_of_it = next.map_or(self.records.len(), |next| self.epochs[next].1);
        match (own, next) {
            (Some((own, _)), None) if *own < epoch => None,
            (None, None) => None,
            (own, _) => {
                Some(EpochEnd { epoch: own.map_or(epoch, |(own, _)| *own), end: end(end_of_it) })
            }
        }
    }

    fn push(&mut self, record: Record) {
        if self.position().latest_epoch < record.epoch {
            self.begin_epoch(record.epoch);
        }
        self.records.push(record);
    }

    fn append(&mut self, records: &[Record], epoch_max: LeaderEpoch) {
        for record in records.iter().take_while(|record| record.epoch <= epoch_max) {
            if record.epoch < self.position().latest_epoch {
                return;
            }
            self.push(*record);
        }
    }

    fn truncate(&mut self, end: usize) {
        self.records.truncate(end);
        self.durable = self.durable.min(end);
        self.epochs.retain(|(_, start)| *start < end);
    }
}

fn end(length: usize) -> EndOffset {
    EndOffset(i64::try_from(length).expect("short"))
}

fn length(end: EndOffset) -> usize {
    usize::try_from(end.0).expect("no log is negative")
}

struct Replica {
    log: Log,
    role: Role,
    /// The leader, as far as this replica knows.
    leader: usize,
}

#[derive(Clone)]
enum Message {
    Fetch {
        to: usize,
        by: FollowerRun,
        fetch: FollowerFetch,
    },
    /// A leader requests an ISR change from the controller.
    Wish {
        from: usize,
        wish: IsrProposal,
    },
    /// The controller's response to an ISR change request.
    Decision {
        to: usize,
        wish: IsrProposal,
        answer: IsrResponse,
    },
    /// A fetch response. Its records are read from the leader's log only on delivery. This models a zero-copy send,
    /// where the log may change after the response was built.
    Answer {
        from: usize,
        to: usize,
        fetch: FollowerFetch,
        answer: LeaderResponse,
    },
}

pub struct Cluster {
    durability: Durability,
    replicas: Vec<Replica>,
    messages: Vec<Message>,
    now_ms: u64,
    epoch: LeaderEpoch,
    leader: usize,
    partition_epoch: i32,
    in_sync: Vec<BrokerId>,
    /// How many times each broker process has started, which serves as its broker epoch.
    broker_epochs: [i64; REPLICAS],
    /// The number of fetches by all replicas.
    fetches: u64,
    /// Every record that has ever been below any leader's high watermark.
    committed: Vec<Record>,
    values: u32,
}

impl Cluster {
    pub fn new(durability: Durability) -> Self {
        let role = || Role::Unassigned { high_watermark: EndOffset(0) };
        let replicas =
            (0..REPLICAS).map(|_| Replica { log: Log::default(), role: role(), leader: 0 });
        Self {
            durability,
            replicas: replicas.collect(),
            messages: Vec::new(),
            now_ms: 0,
            epoch: LeaderEpoch(0),
            leader: 0,
            partition_epoch: 0,
            in_sync: (0..REPLICAS).map(broker).collect(),
            broker_epochs: [0; REPLICAS],
            fetches: 0,
            committed: Vec::new(),
            values: 0,
        }
    }

    pub fn run(&mut self, actions: &[Action]) -> &mut Self {
        for action in actions {
            self.act(*action);
            self.check();
        }
        self
    }

    /// Drops all messages in flight, then runs one complete fetch round trip for `replica`.
    pub fn exchange(&mut self, replica: usize) -> &mut Self {
        self.lose_all();
        self.run(&[Action::Fetch(replica), Action::Deliver(0), Action::Deliver(0)])
    }

    /// Drops all messages in flight, makes the leader check its ISR, and delivers any proposed change and the
    /// controller's response.
    pub fn check_isr(&mut self) -> &mut Self {
        self.lose_all();
        let leader = self.leader;
        self.run(&[Action::Review(leader), Action::Deliver(0), Action::Deliver(0)])
    }

    pub fn lose_all(&mut self) {
        self.messages.clear();
    }

    pub fn lengths(&self) -> Vec<usize> {
        self.replicas.iter().map(|one| one.log.records.len()).collect()
    }

    pub fn high_watermarks(&self) -> Vec<usize> {
        self.replicas.iter().map(|one| length(one.role.high_watermark())).collect()
    }

    /// Lets all replicas catch up with the leader, without further faults.
    pub fn settle(&mut self) {
        for replica in 0..REPLICAS {
            self.run(&[Action::Learn(replica)]);
        }
        // Run enough rounds of fetches to converge: one per epoch that may need truncating, plus three to get the
        // records, report them and learn the high watermark.
        let epochs_max = self.replicas.iter().map(|one| one.log.epochs.len()).max();
        for _ in 0..epochs_max.unwrap_or(0) + 3 {
            for replica in 0..REPLICAS {
                self.run(&[Action::Sync(replica)]).exchange(replica);
            }
            self.check_isr();
        }
        assert_eq!(self.in_sync.len(), REPLICAS);
        let records = &self.replicas[self.leader].log.records;
        for one in &self.replicas {
            assert_eq!(one.log.records, *records);
            assert_eq!(length(one.role.high_watermark()), records.len());
        }
    }

    fn act(&mut self, action: Action) {
        match action {
            Action::Append(replica) => self.append(replica),
            Action::Sync(replica) => {
                let Replica { log, role, .. } = &mut self.replicas[replica];
                log.durable = log.records.len();
                if let Some(leader) = role.leader_mut() {
                    leader.synced(end(log.durable));
                }
            }
            Action::Fetch(from) => {
                let Replica { log, role, leader } = &self.replicas[from];
                if let Role::Follower(follower) = role {
                    let fetch = follower.next_fetch(log.position());
                    self.fetches += 1;
                    let by = FollowerRun {
                        replica: broker(from),
                        broker_epoch: self.broker_epochs[from],
                        fetch_number: self.fetches,
                    };
                    self.messages.push(Message::Fetch { to: *leader, by, fetch });
                }
            }
            Action::Deliver(place) if place < self.messages.len() => {
                let message = self.messages.remove(place);
                self.deliver(message);
            }
            Action::Repeat(place) if place < self.messages.len() => {
                self.deliver(self.messages[place].clone());
            }
            Action::Lose(place) if place < self.messages.len() => {
                self.messages.remove(place);
            }
            Action::Deliver(_) | Action::Repeat(_) | Action::Lose(_) => {}
            Action::Elect(replica) if self.in_sync.contains(&broker(replica)) => {
                self.elect(replica);
            }
            Action::Elect(_) => {}
            Action::Learn(replica) => self.learn(replica),
            Action::Pass => self.now_ms += PASS_MS,
            Action::Review(from) => {
                let epochs = self.broker_epochs;
                let may_join = |id, epoch| epoch == -1 || epochs[index_of(id)] == epoch;
                if let Some(leader) = self.replicas[from].role.leader_mut()
                    && let Some(proposal) =
                        leader.propose_isr_change(self.now_ms, &LIMITS, may_join)
                {
                    self.messages.push(Message::Wish { from, wish: proposal });
                }
            }
            Action::Restart(replica) => self.restart(replica),
        }
    }

    fn append(&mut self, replica: usize) {
        let Replica { log, role, .. } = &mut self.replicas[replica];
        if let Some(leader) = role.leader_mut() {
            self.values += 1;
            log.push(Record { epoch: leader.epoch(), value: self.values });
            leader.appended(end(log.records.len()));
        }
    }

    fn elect(&mut self, replica: usize) {
        self.epoch = LeaderEpoch(self.epoch.0 + 1);
        self.partition_epoch += 1;
        self.leader = replica;
    }

    /// The controller's response to an ISR change request, with the same checks as the `metadata` crate.
    fn decide(&mut self, proposal: &IsrProposal) -> IsrResponse {
        if (proposal.leader_epoch, proposal.partition_epoch) != (self.epoch, self.partition_epoch) {
            return IsrResponse::Unknown;
        }
        let is_current = |(id, epoch): &(BrokerId, i64)| {
            *epoch == -1 || self.broker_epochs[index_of(*id)] == *epoch
        };
        if !proposal.members.iter().all(is_current) {
            return IsrResponse::Refused;
        }
        let in_sync: Vec<_> = proposal.members.iter().map(|(id, _)| *id).collect();
        self.in_sync.clone_from(&in_sync);
        self.partition_epoch += 1;
        IsrResponse::Decided { in_sync, partition_epoch: self.partition_epoch }
    }

    fn learn(&mut self, replica: usize) {
        let (epoch, leader) = (self.epoch, self.leader);
        let isr_metadata = IsrMetadata {
            partition_epoch: self.partition_epoch,
            min: MIN_IN_SYNC,
            has_eligible: false,
        };
        let Replica { log, role, leader: known_leader } = &mut self.replicas[replica];
        if let Some(leader) = role.leader_mut().filter(|leader| leader.epoch() == epoch) {
            leader.follow_metadata(&self.in_sync, isr_metadata);
        }
        let known = match role {
            Role::Leader(leader) => Some(leader.epoch()),
            Role::Follower(follower) => Some(follower.epoch()),
            Role::Unassigned { .. } => None,
        };
        if epoch == LeaderEpoch(0) || known == Some(epoch) {
            return;
        }
        let position = log.position();
        let start = LeaderStart {
            me: broker(replica),
            epoch,
            durability: self.durability,
            in_sync: self.in_sync.clone(),
            log_end: position.log_end,
            durable_end: position.durable_end,
            high_watermark: role.high_watermark(),
        };
        *role = Role::new(Some(broker(leader)), start, isr_metadata);
        *known_leader = leader;
        if leader == replica {
            log.begin_epoch(epoch);
        }
    }

    fn restart(&mut self, replica: usize) {
        self.broker_epochs[replica] += 1;
        let Replica { log, role, .. } = &mut self.replicas[replica];
        log.truncate(match self.durability {
            Durability::Fsync => log.durable,
            Durability::Replicated => log.records.len(),
        });
        // Restart with half the high watermark, to simulate a stale high watermark checkpoint.
        *role = Role::Unassigned { high_watermark: end(length(role.high_watermark()) / 2) };
        if self.leader == replica {
            // The restarted leader may have lost records of its epoch, so it gets a new leader epoch.
            self.elect(replica);
        }
    }

    fn deliver(&mut self, message: Message) {
        match message {
            Message::Wish { from, wish: proposal } => {
                let response = self.decide(&proposal);
                self.messages.push(Message::Decision {
                    to: from,
                    wish: proposal,
                    answer: response,
                });
            }
            Message::Decision { to, wish: proposal, answer: response } => {
                if let Some(leader) = self.replicas[to].role.leader_mut() {
                    leader.handle_isr_response(
                        proposal.leader_epoch,
                        proposal.partition_epoch,
                        &response,
                    );
                }
            }
            Message::Fetch { to, by, fetch } => {
                let Replica { log, role, .. } = &mut self.replicas[to];
                let Some(leader) = role.leader_mut() else { return };
                let known = log.end_of(fetch.log.latest_epoch);
                let response = match leader.handle_fetch(by, &fetch, known, self.now_ms) {
                    Err(_) => return,
                    Ok(Fetched::Diverged(divergence)) => LeaderResponse::Diverged(divergence),
                    Ok(Fetched::InStep { .. }) => LeaderResponse::Records {
                        high_watermark: leader.high_watermark(),
                        log_start: Offset(0),
                    },
                };
                let from = index_of(by.replica);
                self.messages.push(Message::Answer { from: to, to: from, fetch, answer: response });
            }
            Message::Answer { from, to, fetch, answer: response } => {
                let start = length(fetch.log.log_end);
                let records =
                    self.replicas[from].log.records.get(start..).unwrap_or_default().to_vec();
                let Replica { log, role, .. } = &mut self.replicas[to];
                let Role::Follower(follower) = role else { return };
                match follower
                    .handle_response(&fetch, response, log.position(), |epoch| log.end_of(epoch))
                {
                    Step::Ignore => {}
                    Step::Append { epoch_max, .. } => {
                        log.append(&records, epoch_max);
                        follower.appended(end(log.records.len()));
                    }
                    Step::Truncate { end } => log.truncate(length(end)),
                    Step::StartAt { .. } => unreachable!("no leader deletes records"),
                }
            }
        }
    }

    fn check(&mut self) {
        for one in &self.replicas {
            let high_watermark = length(one.role.high_watermark());
            if let Some(new) = one.role.leader().map(Leader::high_watermark)
                && length(new) > self.committed.len()
            {
                let records = &one.log.records[self.committed.len()..length(new)];
                self.committed.extend_from_slice(records);
            }
            assert!(high_watermark <= self.committed.len(), "more than is committed");
        }
        for id in &self.in_sync {
            // Every ISR member must hold all committed records, because any of them may be elected.
            let own = self.replicas[index_of(*id)].log.records.get(..self.committed.len());
            assert_eq!(own, Some(&self.committed[..]), "replica {id} lost committed records");
        }
    }
}

fn broker(replica: usize) -> BrokerId {
    BrokerId(i32::try_from(replica).expect("there are few"))
}

fn index_of(replica: BrokerId) -> usize {
    usize::try_from(replica.0).expect("no id is negative")
}
