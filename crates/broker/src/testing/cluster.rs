//! A multi-broker cluster for tests.

use super::fallible::healthy_image;
use super::port::Port;
use super::wait::poll_until;
use super::{TestBroker, TestResult, WAIT_MAX, must};
use headwater_metadata::image::Image;
use headwater_types::{BrokerId, PartitionIndex};
use std::io;
use std::sync::Arc;
use std::time::Duration;

/// A cluster whose brokers a test controls, each as a [`TestBroker`]. Dropping it stops the brokers and deletes their
/// data.
///
/// ```
/// use headwater_broker::testing::TestCluster;
///
/// let mut cluster = TestCluster::start(3);
/// println!("bootstrap.servers={}", cluster.bootstrap());
/// cluster.broker(2).kill();
/// // ... the others go on, as long as most are left ...
/// cluster.broker(2).restart();
/// cluster.wait_until_in_sync();
/// ```
///
/// The default replication factor is the broker count, capped at three. A test may choose another.
#[derive(Debug)]
pub struct TestCluster {
    brokers: Vec<TestBroker>,
    /// The id of the first broker. Only [`stopped_cluster`] chooses another than 1.
    first_id: i32,
    /// The controller ports, reserved so that no other socket gets one while its broker is down.
    controllers: Vec<Port>,
    /// The settings that every broker starts with.
    settings: Vec<(String, String)>,
}

impl TestCluster {
    /// Starts a cluster with the given number of brokers.
    ///
    /// # Panics
    /// A broker cannot be started.
    #[track_caller]
    pub fn start(brokers: usize) -> Self {
        Self::start_with(brokers, [])
    }

    /// Like `start`, with your own settings for every broker, under Kafka's config names.
    ///
    /// # Panics
    /// A broker cannot be started.
    #[track_caller]
    pub fn start_with<'s>(
        brokers: usize,
        settings: impl IntoIterator<Item = (&'s str, &'s str)>,
    ) -> Self {
        let settings: Vec<_> = settings.into_iter().collect();
        let mut cluster = must(
            "be created",
            Self::new(Layout { brokers, first_id: 1, first_port: None }, &settings),
        );
        cluster.start_stopped();
        cluster
    }

    /// Creates the brokers without starting them.
    fn new(layout: Layout, settings: &[(&str, &str)]) -> io::Result<Self> {
        // The fixed ports come first, so that no controller gets one of them.
        let (ports, first_id) = (layout.ports()?, layout.first_id);
        let controllers: Vec<Port> =
            ports.iter().map(|_| Port::take()).collect::<Result<_, _>>()?;
        let voters = (first_id..).zip(&controllers);
        let voters = voters.map(|(node, port)| format!("{node}@127.0.0.1:{}", port.number));
        let voters = voters.collect::<Vec<_>>().join(",");
        let members =
            (first_id..).zip(ports).zip(&controllers).map(|((node, port), controller)| {
                let (id, controller) =
                    (node.to_string(), format!("CONTROLLER://127.0.0.1:{}", controller.number));
                let own = [
                    ("node.id", id.as_str()),
                    ("controller.quorum.voters", &voters),
                    ("controller.listener.names", "CONTROLLER"),
                ];
                TestBroker::on_port(
                    port,
                    own.into_iter().chain(settings.iter().copied()),
                    Some(controller),
                )
            });
        let settings =
            settings.iter().map(|&(name, value)| (name.to_owned(), value.to_owned())).collect();
        Ok(Self { brokers: members.collect::<Result<_, _>>()?, first_id, controllers, settings })
    }

    /// Starts another broker-only node, and returns its `node.id`.
    ///
    /// # Panics
    /// The node cannot be started.
    #[track_caller]
    pub fn add_broker(&mut self) -> usize {
        self.add("broker", None)
    }

    /// Starts another node that is both broker and controller, and returns its `node.id`. It observes the quorum until
    /// it is added to the voters, or joins them by itself if the cluster has `controller.quorum.auto.join.enable=true`.
    ///
    /// # Panics
    /// The node cannot be started.
    #[track_caller]
    pub fn add_combined(&mut self) -> usize {
        self.add("broker,controller", Some(must("get a port", Port::take())))
    }

    #[track_caller]
    fn add(&mut self, roles: &str, controller: Option<Port>) -> usize {
        let address = |port: &Port| format!("127.0.0.1:{}", port.number);
        let listener = controller.as_ref().map(|port| format!("CONTROLLER://{}", address(port)));
        let servers = self.controllers.iter().map(address).collect::<Vec<_>>().join(",");
        let id = (self.brokers.len() + 1).to_string();
        let own = [
            ("node.id", id.as_str()),
            ("process.roles", roles),
            ("controller.quorum.bootstrap.servers", &servers),
            ("controller.listener.names", "CONTROLLER"),
        ];
        let common = self.settings.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        let port = must("get a port", Port::take());
        let mut broker =
            must("be created", TestBroker::on_port(port, own.into_iter().chain(common), listener));
        broker.restart();
        self.brokers.push(broker);
        self.controllers.extend(controller);
        self.wait_until_active();
        self.brokers.len()
    }

    /// The `bootstrap.servers` value for clients. It lists all brokers.
    pub fn bootstrap(&self) -> String {
        self.brokers.iter().map(TestBroker::bootstrap).collect::<Vec<_>>().join(",")
    }

    /// Returns the broker with this `node.id`. Node ids start at 1.
    ///
    /// # Panics
    /// There is no such broker.
    #[track_caller]
    #[expect(clippy::panic, reason = "it is part of a test")]
    pub fn broker(&mut self, node: usize) -> &mut TestBroker {
        let place = node.checked_sub(1);
        match place.and_then(|place| self.brokers.get_mut(place)) {
            Some(broker) => broker,
            None => panic!("the cluster has no broker {node}"),
        }
    }

    /// Starts all stopped brokers in parallel, and waits until they are active.
    ///
    /// # Panics
    /// A broker cannot be started.
    #[track_caller]
    pub fn start_stopped(&mut self) {
        std::thread::scope(|scope| {
            for broker in self.brokers.iter_mut().filter(|broker| broker.running.is_none()) {
                scope.spawn(|| broker.restart());
            }
        });
        self.wait_until_active();
    }

    /// Advances the clocks of all brokers: see [`TestBroker::advance`]. This does not expire the brokers' sessions at
    /// the controller.
    pub fn advance(&self, by: Duration) {
        self.brokers.iter().for_each(|broker| broker.advance(by));
    }

    /// Waits until the running brokers see each other as active, and all stopped or paused ones as fenced.
    ///
    /// # Panics
    /// That has not happened after five minutes.
    #[track_caller]
    pub fn wait_until_active(&self) {
        self.wait_until("agree on who is active", |image| {
            (self.first_id..).zip(&self.brokers).all(|(node, broker)| {
                let runs = broker.image().is_some();
                // Also wait until the metadata lists the node as a quorum member, because a controller's address is
                // recorded up to a second after its broker becomes active.
                let is_known = self.brokers.len() == 1 || image.member(BrokerId(node)).is_some();
                image.broker(BrokerId(node)).is_some_and(|own| !own.fenced) == runs
                    && (is_known || !runs)
            })
        });
    }

    /// Like `wait_until_active`, and also waits until all replicas on the active brokers are in sync.
    ///
    /// # Panics
    /// The brokers are not active, or the replicas are not in sync, after five minutes.
    #[track_caller]
    pub fn wait_until_in_sync(&self) {
        self.wait_until_active();
        self.wait_until("get in sync", |image| {
            let mut partitions = image.topics().flat_map(|topic| topic.partitions());
            partitions.all(|(_, one)| {
                one.replicas.iter().all(|id| one.isr.contains(id) || !image.is_active(*id))
            })
        });
    }

    /// The `node.id` of the broker that leads a partition. `None` if there is no leader.
    pub fn leader(&self, topic: &str, partition: i32) -> Option<usize> {
        let images = self.brokers.iter().filter_map(TestBroker::image);
        let newest = images.max_by_key(|image| image.position())?;
        let leader = newest.topic_named(topic)?.partition(PartitionIndex(partition))?.leader?;
        usize::try_from(leader.0).ok()
    }

    /// Waits until the running brokers have the same metadata, and it satisfies `is_reached`.
    #[track_caller]
    fn wait_until(&self, goal: &str, is_reached: impl Fn(&Image) -> bool) {
        let outcome = poll_until(WAIT_MAX, goal, || {
            Ok(agree(self.brokers.iter().filter_map(TestBroker::image), &is_reached).then_some(()))
        });
        assert!(outcome.is_ok(), "the brokers do not {goal}; does a majority run?");
    }
}

/// The size of a cluster, and where its consecutive ids and ports begin.
#[derive(Clone, Copy, Debug)]
pub struct Layout {
    /// The number of brokers.
    pub brokers: usize,
    /// The id of the first broker.
    pub first_id: i32,
    /// The port of the first broker. Without one, each broker gets a free port.
    pub first_port: Option<u16>,
}

impl Layout {
    fn ports(&self) -> io::Result<Vec<Port>> {
        let take = |place: usize| match self.first_port {
            None => Port::take(),
            Some(first) => {
                Port::bind(u16::try_from(usize::from(first) + place).map_err(io::Error::other)?)
            }
        };
        (0..self.brokers).map(take).collect()
    }
}

/// Creates a cluster whose brokers are stopped, and whose waits end after `timeout`. A single broker gets no controller
/// listener, because it starts faster without one.
pub fn stopped_cluster(layout: Layout, timeout: Duration) -> io::Result<TestCluster> {
    let mut cluster = if layout.brokers == 1 {
        let (first_id, id) = (layout.first_id, layout.first_id.to_string());
        let own = [("node.id", id.as_str())].into_iter().filter(|_| first_id != 1);
        let create = |port| TestBroker::on_port(port, own.clone(), None);
        let brokers = layout.ports()?.into_iter().map(create).collect::<Result<_, _>>()?;
        TestCluster { brokers, first_id, controllers: Vec::new(), settings: Vec::new() }
    } else {
        TestCluster::new(layout, &[])?
    };
    cluster.brokers.iter_mut().for_each(|broker| broker.timeout = timeout);
    Ok(cluster)
}

/// All brokers with their ids.
pub fn brokers(cluster: &mut TestCluster) -> impl Iterator<Item = (BrokerId, &mut TestBroker)> {
    (cluster.first_id..).map(BrokerId).zip(&mut cluster.brokers)
}

/// The brokers that run, and are neither paused nor have a disk fault.
pub fn healthy_ids(cluster: &TestCluster) -> Vec<BrokerId> {
    let healthy =
        (cluster.first_id..).zip(&cluster.brokers).filter(|(_, it)| healthy_image(it).is_some());
    healthy.map(|(id, _)| BrokerId(id)).collect()
}

/// The healthy broker with the newest metadata, and that metadata.
pub fn healthy_broker(cluster: &TestCluster) -> TestResult<(&TestBroker, Arc<Image>)> {
    let healthy = cluster.brokers.iter().filter_map(|it| Some((it, healthy_image(it)?)));
    let newest = healthy.max_by_key(|(_, image)| image.position());
    Ok(newest.ok_or("no broker is healthy: use start, resume or set_disk")?)
}

/// Waits until the healthy brokers have the same metadata, and it satisfies `is_reached`.
pub fn wait_for_metadata(
    cluster: &TestCluster,
    goal: &str,
    is_reached: impl Fn(&Image) -> bool,
) -> TestResult<()> {
    poll_until(cluster.brokers.first().map_or(WAIT_MAX, |it| it.timeout), goal, || {
        Ok(agree(cluster.brokers.iter().filter_map(healthy_image), &is_reached).then_some(()))
    })
}

/// Whether all images are at the same position, and satisfy `is_reached`.
fn agree(images: impl Iterator<Item = Arc<Image>>, is_reached: impl Fn(&Image) -> bool) -> bool {
    let images: Vec<_> = images.collect();
    let newest = images.iter().map(|image| image.position()).max();
    images.iter().all(|image| Some(image.position()) == newest && is_reached(image))
}
