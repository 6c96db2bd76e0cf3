//! Starts and stops the brokers. An operation that needs a majority fails at once without one, instead of waiting.

use crate::interceptor::Faults;
use crate::protocol::Disk;
use headwater_broker::internal::testing::{self, Layout, TestResult, has_disk_fault, is_running};
use headwater_broker::testing::{DiskState, TestBroker, TestCluster};
use headwater_types::BrokerId;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

/// The limit of each wait within a command.
pub(crate) const WAIT_MAX: Duration = Duration::from_secs(60);

/// A partition with a healthy replica gets this long to elect a leader. It never does if that replica has lost its disk.
const ELECTION_WAIT_MAX: Duration = Duration::from_secs(10);

/// An error names at most this many partitions.
const PARTITIONS_NAMED_MAX: usize = 10;

pub(crate) struct Cluster {
    pub brokers: TestCluster,
    pub faults: Arc<Faults>,
    size: usize,
    first_id: i32,
    /// The broker that has lost its disk and not started since. It cannot vote.
    emptied: Option<BrokerId>,
    /// The brokers whose disk is broken.
    broken: BTreeSet<BrokerId>,
    /// The brokers with settings that wait for a restart.
    reconfigured: BTreeSet<BrokerId>,
}

impl Cluster {
    /// Creates the brokers without starting them.
    pub fn new(layout: Layout, faults: Arc<Faults>) -> TestResult<Self> {
        let mut brokers = testing::stopped_cluster(layout, WAIT_MAX)?;
        for (_, broker) in testing::brokers(&mut brokers) {
            testing::intercept(broker, Arc::clone(&faults) as _);
        }
        Ok(Self {
            brokers,
            faults,
            size: layout.brokers,
            first_id: layout.first_id,
            emptied: None,
            broken: BTreeSet::new(),
            reconfigured: BTreeSet::new(),
        })
    }

    /// The first start. It waits until all brokers are active.
    pub fn start_new(&mut self) -> TestResult<()> {
        testing::start_new_cluster(&mut self.brokers)?;
        self.reconfigured.clear();
        let all = self.ids_where(|_, _| true);
        testing::wait_for_metadata(&self.brokers, "the brokers to become active", |image| {
            all.iter().all(|id| image.is_active(*id))
        })
    }

    /// Kills all brokers at the program's end.
    pub fn discard(&mut self) -> TestResult<()> {
        in_parallel(self.select(None)?, |broker| {
            testing::discard(broker);
            Ok(())
        })
    }

    /// The time on the brokers' clocks, which are all equal.
    pub fn now(&mut self) -> SystemTime {
        testing::brokers(&mut self.brokers).next().map_or_else(SystemTime::now, |(_, it)| it.now())
    }

    /// Checks the `broker` field of a command.
    pub fn id(&self, broker: Option<i32>) -> TestResult<Option<BrokerId>> {
        let (first, last) = (self.first_id, self.first_id + self.size as i32 - 1);
        match broker {
            Some(id) if !(first..=last).contains(&id) => {
                Err(format!("there is no broker {id}: the ids are {first} to {last}").into())
            }
            _ => Ok(broker.map(BrokerId)),
        }
    }

    /// One broker, or all.
    pub fn select(
        &mut self,
        broker: Option<i32>,
    ) -> TestResult<impl Iterator<Item = &mut TestBroker>> {
        let wanted = self.id(broker)?;
        let all = testing::brokers(&mut self.brokers);
        Ok(all.filter(move |(id, _)| wanted.is_none_or(|it| it == *id)).map(|(_, broker)| broker))
    }

    /// Changes static settings. If one is wrong, nothing changes.
    pub fn set(&mut self, broker: Option<i32>, settings: &[(String, String)]) -> TestResult<()> {
        self.select(broker)?
            .try_for_each(|it| testing::check_settings(it, settings))
            .map_err(|error| error.to_string().trim_start_matches("program: ").to_owned())?;
        for broker in self.select(broker)? {
            settings.iter().for_each(|(name, value)| broker.set(name, value));
        }
        let ids = self.ids_where(|id, _| broker.is_none_or(|it| it == id.0));
        self.reconfigured.extend(ids);
        Ok(())
    }

    pub fn kill(&mut self, broker: Option<i32>) -> TestResult<()> {
        in_parallel(self.select(broker)?, |broker| {
            broker.kill();
            Ok(())
        })
    }

    pub fn set_disk(&mut self, broker: Option<i32>, state: Disk) -> TestResult<()> {
        let wanted = self.id(broker)?;
        let all = testing::brokers(&mut self.brokers);
        for (id, broker) in all.filter(|(id, _)| wanted.is_none_or(|it| it == *id)) {
            if state == Disk::Broken {
                self.broken.insert(id);
            } else if self.broken.remove(&id) {
                // A broker stops soon after a failed write. Without this, the test could not know whether it has.
                broker.kill();
            }
            match state {
                Disk::Working => broker.set_disk(DiskState::Working),
                Disk::Full => broker.set_disk(DiskState::Full),
                Disk::Broken => broker.set_disk(DiskState::Broken),
                Disk::Hung => broker.hang_disk(),
            }
        }
        Ok(())
    }

    /// Empties a broker's disk, unless the cluster could never recover from that.
    pub fn lose_disk(&mut self, broker: i32) -> TestResult<()> {
        self.id(Some(broker))?;
        let id = BrokerId(broker);
        let others = testing::healthy_ids(&self.brokers).iter().filter(|it| **it != id).count();
        if others < 2 || others + 1 < self.size {
            return Err(
                "lose_disk needs three or more brokers, and the others must be healthy".into()
            );
        }
        self.wait_for_followers()?;
        let (_, image) = testing::healthy_broker(&self.brokers)?;
        let mut partitions = image.topics().flat_map(|topic| topic.partitions());
        if partitions.any(|(_, it)| it.replicas.len() > 1 && it.isr.iter().all(|one| *one == id)) {
            return Err(
                format!("broker {id} has records that the others lack: repair it first").into()
            );
        }
        self.emptied = Some(id);
        self.select(Some(broker))?.try_for_each(testing::lose_disk)
    }

    pub fn stop(&mut self, broker: Option<i32>) -> TestResult<()> {
        self.require_working_disks(broker)?;
        in_parallel(self.select(broker)?, testing::stop)
    }

    pub fn restart(&mut self, broker: Option<i32>) -> TestResult<()> {
        self.require_majority_with(broker)?;
        self.stop(broker)?;
        self.start(broker)
    }

    /// Starts the selected brokers that are not running, and waits until they are active.
    pub fn start(&mut self, broker: Option<i32>) -> TestResult<()> {
        self.require_majority_with(broker)?;
        if self.select(broker)?.any(|it| !is_running(it) && has_disk_fault(it)) {
            return Err(DISK_FAULT.into());
        }
        let stopped = self.ids_where(|_, it| !is_running(it));
        let outcome = in_parallel(self.select(broker)?.filter(|it| !is_running(it)), |broker| {
            // A new process would not be paused either.
            broker.resume();
            testing::start(broker)
        });
        let mut started = testing::healthy_ids(&self.brokers);
        started.retain(|id| stopped.contains(id));
        self.reconfigured.retain(|id| !started.contains(id));
        if self.emptied.take_if(|id| started.contains(id)).is_some() {
            testing::poll_until(WAIT_MAX, "the new disk to join the quorum", || {
                let size = self.size;
                let mut usable = self.select(None)?.filter(|it| !has_disk_fault(it));
                Ok(usable.all(|it| testing::voters_count(it).unwrap_or(size) == size).then_some(()))
            })?;
        }
        outcome?;
        testing::wait_for_metadata(&self.brokers, "the brokers to become active", |image| {
            started.iter().all(|id| image.is_active(*id))
        })
    }

    /// Waits until the cluster has noticed which brokers are stopped or paused, so that none of them leads.
    pub fn wait_for_failover(&mut self) -> TestResult<()> {
        self.require_majority(|_| false)?;
        testing::healthy_broker(&self.brokers)?;
        let down = self.ids_where(|_, it| !is_running(it) || testing::is_paused(it));
        let healthy = testing::healthy_ids(&self.brokers);
        testing::wait_for_metadata(&self.brokers, "a failover", |image| {
            down.iter().all(|id| !image.is_active(*id))
                && healthy.iter().all(|id| image.is_active(*id))
        })
    }

    /// Like `wait_for_followers`, but fails if a partition has no leader.
    pub fn wait_until_in_sync(&mut self) -> TestResult<()> {
        self.wait_for_followers()?;
        let (healthy, mut leaderless) = (testing::healthy_ids(&self.brokers), Vec::new());
        let waited = testing::poll_until(ELECTION_WAIT_MAX, "elections", || {
            let (_, image) = testing::healthy_broker(&self.brokers)?;
            let mut may_elect = false;
            leaderless.clear();
            for topic in image.topics() {
                for (index, partition) in topic.partitions().filter(|(_, it)| it.leader.is_none()) {
                    may_elect |= partition.replicas.iter().any(|id| healthy.contains(id));
                    leaderless.push(format!("{}-{}", topic.name, index.0));
                }
            }
            Ok((!may_elect).then_some(()))
        });
        if leaderless.is_empty() {
            return waited.and_then(|()| self.wait_for_followers());
        }
        let more = if leaderless.len() > PARTITIONS_NAMED_MAX { " and more" } else { "" };
        leaderless.truncate(PARTITIONS_NAMED_MAX);
        Err(format!("these partitions have no leader: {}{more}", leaderless.join(", ")).into())
    }

    /// Waits until the healthy brokers are active, and have caught up with their healthy leaders.
    pub fn wait_for_followers(&mut self) -> TestResult<()> {
        self.wait_for_failover()?;
        let healthy = testing::healthy_ids(&self.brokers);
        testing::wait_for_metadata(&self.brokers, "the replicas to catch up", |image| {
            let partitions = image.topics().flat_map(|topic| topic.partitions()).map(|(_, it)| it);
            let mut led = partitions.filter(|it| it.leader.is_some_and(|id| healthy.contains(&id)));
            led.all(|it| it.replicas.iter().all(|id| it.isr.contains(id) || !healthy.contains(id)))
        })
    }

    /// Whether a broker is stopped, paused or delayed, or has a disk fault.
    pub fn has_faults(&mut self) -> bool {
        testing::healthy_ids(&self.brokers).len() < self.size || self.has_delays()
    }

    pub fn has_delays(&mut self) -> bool {
        testing::brokers(&mut self.brokers).any(|(_, it)| testing::is_delayed(it))
    }

    /// Whether a restart would change the broker's settings.
    pub fn is_reconfigured(&self, broker: BrokerId) -> bool {
        self.reconfigured.contains(&broker)
    }

    pub fn require_working_disks(&mut self, broker: Option<i32>) -> TestResult<()> {
        if self.select(broker)?.any(|it| has_disk_fault(it)) {
            Err(DISK_FAULT.into())
        } else {
            Ok(())
        }
    }

    fn ids_where(&mut self, keep: impl Fn(BrokerId, &TestBroker) -> bool) -> Vec<BrokerId> {
        testing::brokers(&mut self.brokers)
            .filter(|(id, it)| keep(*id, it))
            .map(|(id, _)| id)
            .collect()
    }

    fn require_majority_with(&mut self, starting: Option<i32>) -> TestResult<()> {
        let starting = self.id(starting)?;
        self.require_majority(|id| starting.is_none_or(|it| it == id))
    }

    fn require_majority(&mut self, starts: impl Fn(BrokerId) -> bool) -> TestResult<()> {
        let voters = testing::brokers(&mut self.brokers).filter(|(id, it)| {
            (is_running(it) || starts(*id)) && self.emptied != Some(*id) && !has_disk_fault(it)
        });
        if voters.count() * 2 > self.size { Ok(()) } else { Err(NO_MAJORITY.into()) }
    }
}

const DISK_FAULT: &str = "a broker has a disk fault: use set_disk with the state working first";

const NO_MAJORITY: &str =
    "this needs a majority of the brokers to run with working disks: use start or set_disk";

/// A starting broker waits for a majority, so several must start at the same time.
fn in_parallel<'a>(
    brokers: impl Iterator<Item = &'a mut TestBroker>,
    work: fn(&mut TestBroker) -> TestResult<()>,
) -> TestResult<()> {
    std::thread::scope(|scope| {
        let spawn = |broker| std::thread::Builder::new().spawn_scoped(scope, move || work(broker));
        let threads: Vec<_> = brokers.map(spawn).collect();
        threads.into_iter().try_for_each(|it| it?.join().map_err(|_| "a thread has panicked")?)
    })
}
