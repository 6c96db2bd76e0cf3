//! A broker for tests: a real node on an in-memory disk. Requests go through `Worker::handle_frame`, as from a socket,
//! and a fake controller decides and applies commands at once.

pub mod acls;
mod transfers;

use bytes::{Buf, Bytes, BytesMut};
use headwater_log::{Disk, Fate, LogDir, LogDirOptions, MemoryDisk, OperationKind};
use headwater_metadata::command::{
    AlterPartition, Command, CommandError, CommandOutcome, CommandReply, DeleteTopics,
    InitializeCluster, RegisterBroker, TopicRef,
};
use headwater_metadata::config::{ServerConfig, TableRules};
use headwater_metadata::decide::{DecideContext, Policy, decide};
use headwater_metadata::image::{Delta, Endpoint, Image, Position, SecurityProtocol, delta};
use headwater_metadata::version::{FEATURE, SHARE_FEATURE, SHARE_LEVELS, SUPPORTED};
use headwater_node::authorizer::{AllowAll, Authorizer};
use headwater_node::quorum::{NoQuorum, QuorumSource};
use headwater_node::{
    BrokerLogDir, CompactError, ConnectionId, FrameError, GroupStatuses, Lookup, Node, NodeStart,
    Now, OutboundRequest, Outbox, PartitionError, PeerResponse, Pool, Reply, ReplyPart,
    RequestContext, Requester, Shell, Task, Ticket, Timer, Wake, Worker, WorkerId, start,
};
use headwater_protocol::Request;
use headwater_protocol::header::{decode_response, encode_request};
use headwater_protocol::messages::fetch::FetchResponse;
use headwater_protocol::messages::produce::{
    PartitionProduceData, ProduceRequest, TopicProduceData,
};
use headwater_protocol::records::{BatchBuilder, BatchOptions, NewRecord, ProducerStamp};
use headwater_protocol::wire::{Reader, Records, Writer};
use headwater_types::{
    BrokerId, DirectoryId, EndOffset, LeaderEpoch, ProducerEpoch, ProducerId, Uuid,
};
use std::collections::{BTreeSet, VecDeque};
use std::path::PathBuf;
use std::sync::Arc;

/// The broker's id.
pub const ME: BrokerId = BrokerId(1);

/// A new metadata image, and its difference from the previous one.
pub type Change = (Arc<Image>, Delta);

/// The context of a local connection without a login.
pub fn anonymous(id: ConnectionId) -> RequestContext {
    RequestContext::anonymous(id, Arc::from("PLAINTEXT"), [127, 0, 0, 1].into())
}

/// The options of a test broker.
pub struct Options {
    /// The broker's static settings, as in `server.properties`.
    pub settings: Vec<(&'static str, &'static str)>,
    /// The controller's rules for configs.
    pub rules: TableRules,
    /// Whether the broker runs the balancer by default, as Headwater's programs do.
    pub balances_by_default: bool,
    /// Whether the test runs the transfers of leadership. Otherwise each leader confirms its transfer at once.
    pub transfers_leaders: bool,
    /// Whether the cluster begins at the newest level of `headwater.version`. Otherwise it has no level.
    pub has_newest_level: bool,
    /// The number of log directories.
    pub folders: u8,
    /// Authorizes requests.
    pub authorizer: Arc<dyn Authorizer>,
    /// The quorum status that the broker reports.
    pub quorum: Arc<dyn QuorumSource>,
    /// Lets a test wrap the in-memory disk in its own `Disk` implementation.
    pub wrap_disk: Box<dyn FnOnce(MemoryDisk) -> Arc<dyn Disk>>,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            settings: Vec::new(),
            rules: TableRules::default(),
            balances_by_default: false,
            transfers_leaders: false,
            has_newest_level: false,
            folders: 1,
            authorizer: Arc::new(AllowAll),
            quorum: Arc::new(NoQuorum),
            wrap_disk: Box::new(|disk| Arc::new(disk)),
        }
    }
}

/// A broker with one connection to it.
pub struct Broker {
    pub node: Arc<Node>,
    pub worker: Worker,
    pub disk: MemoryDisk,
    pub now: Now,
    /// The metadata that the controller has committed.
    pub image: Image,
    /// Whether the fake controller responds to the broker's requests.
    pub controller_answers: bool,
    /// Whether each broker has its own rack. True if the broker under test has `broker.rack` set.
    has_racks: bool,
    transfers_leaders: bool,
    policy: Policy,
    connection: ConnectionId,
    requests: i32,
    /// Received requests that their connection is not yet ready to handle, in arrival order.
    waiting_frames: VecDeque<(ConnectionId, Bytes)>,
    ids_drawn: u8,
    /// Whether the disk's submitted tasks are paused.
    disk_held: bool,
    /// The background jobs that wait while `hold_jobs` has paused them. `None` if jobs run at once.
    jobs_held: Option<Vec<Task>>,
    /// The I/O tasks that wait while `hold_tasks` has paused them. `None` if tasks run at once.
    tasks_held: Option<Vec<Task>>,
    /// The timers that the node has scheduled, by due time.
    appointments: BTreeSet<(u64, Timer)>,
    /// ISR changes that were proposed while the controller did not respond.
    pub in_sync_asked: Vec<AlterPartition>,
    /// The requests that this broker has sent to other brokers. The test supplies the responses.
    pub asks: Vec<OutboundRequest>,
    folders: u8,
    out: Outbox,
}

impl Broker {
    /// Starts a broker with the default options.
    pub fn start() -> Self {
        Self::start_with(Options::default())
    }

    pub fn start_with(options: Options) -> Self {
        let disk = MemoryDisk::new();
        let mut config = ServerConfig::embedded().set("node.id", "1");
        for (name, value) in options.settings {
            config = config.set(name, value);
        }
        let mut server = config.build().expect("a sound configuration");
        server.balances_by_default = options.balances_by_default;
        let server = Arc::new(server);
        let folders = open_log_dirs(&(options.wrap_disk)(disk.clone()), options.folders);
        let log_dirs = folders.iter().map(|log_dir| log_dir.id()).collect();
        let layers = headwater_metadata::config::Layers::at_start(&server);
        let settings = headwater_metadata::config::BrokerConfig::resolve(layers);
        let policy = Policy {
            num_partitions: settings.num_partitions,
            default_replication_factor: settings.default_replication_factor,
            delete_topic_enable: settings.delete_topic_enable,
            configs: Arc::new(options.rules),
            features: vec![(SHARE_FEATURE.into(), SHARE_LEVELS)],
            raises_version: false,
        };
        let node = Arc::new(Node::new(NodeStart {
            me: ME,
            server,
            folders,
            authorizer: options.authorizer,
            quorum: options.quorum,
            seed: 7,
        }));
        let mut worker = Worker::new(WorkerId(0));
        let connection = worker.connect(anonymous);
        let mut broker = Self {
            has_racks: node.server().rack.is_some(),
            transfers_leaders: options.transfers_leaders,
            node,
            worker,
            disk,
            now: Now { wall_ms: 1_700_000_000_000, monotonic_ms: 1_000 },
            image: Image::default(),
            controller_answers: true,
            policy,
            connection,
            requests: 0,
            waiting_frames: VecDeque::new(),
            ids_drawn: 0,
            disk_held: false,
            jobs_held: None,
            tasks_held: None,
            appointments: BTreeSet::new(),
            in_sync_asked: Vec::new(),
            asks: Vec::new(),
            folders: options.folders,
            out: Outbox::new(),
        };
        let level = options.has_newest_level.then(|| (FEATURE.to_owned(), SUPPORTED.max_level));
        broker.command(Command::InitializeCluster(InitializeCluster {
            cluster_id: String::from("test-cluster"),
            features: Vec::from_iter(level),
        }));
        broker.register(ME, log_dirs);
        broker
    }

    /// Registers a broker with the cluster.
    pub fn register(&mut self, broker: BrokerId, log_dirs: Vec<DirectoryId>) {
        if broker == ME {
            // Called only for its side effect of setting the node's incarnation id.
            start::registration(&self.node, Vec::new(), incarnation(ME));
        }
        let mut features = vec![(SHARE_FEATURE.to_owned(), SHARE_LEVELS)];
        if self.image.feature_level(FEATURE) == SUPPORTED.max_level {
            features.push((FEATURE.to_owned(), SUPPORTED));
        }
        self.command(Command::RegisterBroker(RegisterBroker {
            broker,
            cluster_id: None,
            incarnation_id: incarnation(broker),
            endpoints: vec![Endpoint {
                name: Arc::from("PLAINTEXT"),
                host: Arc::from("localhost"),
                port: 9092,
                security_protocol: SecurityProtocol::Plaintext,
            }],
            features,
            rack: self.has_racks.then(|| format!("rack-{broker}")),
            log_dirs,
            fenced: false,
        }));
    }

    /// Restarts the broker on `disk`, which holds the files as they were after a crash or a shutdown.
    pub fn restart(&mut self, disk: MemoryDisk) {
        self.node = Arc::new(Node::new(NodeStart {
            me: ME,
            server: Arc::clone(self.node.server()),
            folders: open_log_dirs(&(Arc::new(disk.clone()) as _), self.folders),
            authorizer: Arc::new(AllowAll),
            quorum: Arc::new(NoQuorum),
            seed: 8,
        }));
        self.disk = disk;
        self.worker = Worker::new(WorkerId(0));
        self.appointments.clear();
        self.waiting_frames.clear();
        self.connection = self.connect();
        // Give the new node the incarnation id that the metadata image already has, so that it counts as registered.
        start::registration(&self.node, Vec::new(), incarnation(ME));
        let whole = delta(&Image::default(), &self.image);
        self.node.apply_image(Arc::new(self.image.clone()), &whole, &mut self.out);
        self.settle();
    }

    /// Kills and restarts the broker's process. Unlike in a power loss, even writes that were not fsynced survive.
    pub fn kill_and_restart(&mut self) {
        self.restart(self.disk.crash(|_| Fate::Kept));
    }

    /// Runs a command on the controller.
    pub fn command(&mut self, command: Command) -> CommandReply {
        let outcome = self.decide(command);
        self.settle();
        outcome.expect("the command is fine")
    }

    /// Runs several commands on the controller. The node applies all their metadata changes before it resumes any
    /// parked request.
    pub fn commands_at_once(&mut self, commands: &[Command]) {
        for command in commands {
            self.decide(command.clone()).expect("the command is fine");
        }
        self.settle();
    }

    /// Sends a request, lets the controller and the disk do their work, and returns the response.
    pub fn request<R: Request + 'static>(&mut self, version: i16, request: &R) -> R::Response {
        self.send(version, request);
        self.response::<R>(version).expect("an answer")
    }

    /// Sends a request and runs the work that it triggers, without collecting the response.
    pub fn send<R: Request + 'static>(&mut self, version: i16, request: &R) {
        self.send_on(self.connection, version, request);
    }

    /// Like `send`, but on the given connection.
    pub fn send_on<R: Request + 'static>(
        &mut self,
        connection: ConnectionId,
        version: i16,
        request: &R,
    ) {
        self.try_send_on(connection, version, request).expect("the connection stays");
    }

    /// Sends a request. Returns an error if the broker closes the connection because of it.
    pub fn try_send<R: Request + 'static>(
        &mut self,
        version: i16,
        request: &R,
    ) -> Result<(), FrameError> {
        self.try_send_on(self.connection, version, request)
    }

    fn try_send_on<R: Request + 'static>(
        &mut self,
        connection: ConnectionId,
        version: i16,
        request: &R,
    ) -> Result<(), FrameError> {
        self.requests += 1;
        let mut writer = Writer::new();
        encode_request(&mut writer, request, version, self.requests, Some("test".into()))
            .expect("the request can be said in this version");
        let frame = writer.into_bytes().expect("no external parts");
        self.handle(connection, frame)
    }

    /// Sends a request header with arbitrary bytes as the body.
    pub fn send_raw(&mut self, key: i16, version: i16, body: &[u8]) {
        self.try_send_raw(key, version, body).expect("the connection stays");
    }

    /// Like [`Broker::send_raw`], but returns an error instead of panicking if the broker rejects the frame.
    pub fn try_send_raw(&mut self, key: i16, version: i16, body: &[u8]) -> Result<(), FrameError> {
        let mut frame = BytesMut::new();
        frame.extend_from_slice(&key.to_be_bytes());
        frame.extend_from_slice(&version.to_be_bytes());
        frame.extend_from_slice(&7i32.to_be_bytes());
        // A length of -1 encodes a null client id.
        frame.extend_from_slice(&(-1i16).to_be_bytes());
        frame.extend_from_slice(body);
        self.handle(self.connection, frame.freeze())
    }

    /// Passes a request to the node, or queues it if it must wait for earlier requests on its connection.
    fn handle(&mut self, connection: ConnectionId, frame: Bytes) -> Result<(), FrameError> {
        let is_behind = self.waiting_frames.iter().any(|(other, _)| *other == connection);
        if is_behind || !self.may_begin(connection, &frame) {
            self.waiting_frames.push_back((connection, frame));
            return Ok(());
        }
        let handled =
            self.worker.handle_frame(&self.node, connection, frame, self.now, &mut self.out);
        self.settle();
        handled
    }

    fn may_begin(&mut self, connection: ConnectionId, frame: &[u8]) -> bool {
        self.worker.connection(connection).expect("connected").may_begin(frame)
    }

    /// Passes the next queued request whose connection is ready for it to the worker. Returns false if there is none.
    fn begin_waiting(&mut self) -> bool {
        let mut seen = BTreeSet::new();
        let frames = std::mem::take(&mut self.waiting_frames);
        let turn = frames.iter().position(|(connection, frame)| {
            seen.insert(*connection) && self.may_begin(*connection, frame)
        });
        self.waiting_frames = frames;
        let Some((connection, frame)) = turn.and_then(|at| self.waiting_frames.remove(at)) else {
            return false;
        };
        self.worker
            .handle_frame(&self.node, connection, frame, self.now, &mut self.out)
            .expect("the connection stays");
        true
    }

    /// Opens another client connection to the broker.
    pub fn connect(&mut self) -> ConnectionId {
        self.worker.connect(anonymous)
    }

    /// The number of requests that have arrived but wait for earlier ones on their connection.
    pub fn waiting_frames(&self) -> usize {
        self.waiting_frames.len()
    }

    /// Closes a client's connection.
    pub fn disconnect(&mut self, connection: ConnectionId) {
        self.waiting_frames.retain(|(other, _)| *other != connection);
        self.worker.disconnect(&self.node, connection, &mut self.out);
        self.settle();
    }

    /// Like `request`, but uses `connection` instead of the default connection.
    pub fn request_on<R: Request + 'static>(
        &mut self,
        connection: ConnectionId,
        version: i16,
        request: &R,
    ) -> R::Response {
        let usual = std::mem::replace(&mut self.connection, connection);
        let response = self.request(version, request);
        self.connection = usual;
        response
    }

    /// Pauses or resumes the disk's syncs.
    pub fn hold_disk(&mut self, hold: bool) {
        self.disk_held = hold;
        self.settle();
    }

    /// Runs one task that was submitted to the paused disk. Returns false if there is none.
    pub fn finish_one_sync(&mut self) -> bool {
        let completion = self.disk.run_submitted();
        let was_there = completion.is_some();
        if let Some(completion) = completion {
            self.node.complete(completion, &mut self.out);
        }
        self.settle();
        was_there
    }

    /// Pauses background jobs, or resumes them and runs the queued ones.
    pub fn hold_jobs(&mut self, hold: bool) {
        let held = self.jobs_held.take().unwrap_or_default();
        if hold {
            self.jobs_held = Some(held);
        } else {
            for job in held {
                job(&mut self.out);
            }
        }
    }

    /// Pauses the tasks of the I/O threads, or resumes them and runs the queued ones.
    pub fn hold_tasks(&mut self, hold: bool) {
        let held = self.tasks_held.take().unwrap_or_default();
        if hold {
            self.tasks_held = Some(held);
            return;
        }
        for task in held {
            task(&mut self.out);
        }
        self.settle();
    }

    /// Runs the oldest of the I/O tasks that `hold_tasks` has held back.
    pub fn do_one_task(&mut self) {
        let held = self.tasks_held.as_mut().expect("tasks are held");
        let task = held.remove(0);
        task(&mut self.out);
        self.settle();
    }

    /// Runs the oldest paused task on another thread, and `meanwhile` on this one.
    pub fn do_one_task_concurrently(&mut self, meanwhile: impl FnOnce(&mut Self)) {
        let held = self.tasks_held.as_mut().expect("tasks are held");
        let task = held.remove(0);
        let out = std::thread::scope(|scope| {
            let running = scope.spawn(|| {
                let mut out = Outbox::new();
                task(&mut out);
                out
            });
            meanwhile(self);
            running.join().expect("no bug")
        });
        self.out.append(out);
        self.settle();
    }

    /// Runs only the most recently queued of the paused tasks.
    pub fn do_newest_task(&mut self) {
        let task = self.tasks_held.as_mut().and_then(Vec::pop).expect("tasks are held");
        task(&mut self.out);
        self.settle();
    }

    /// Runs all paused tasks concurrently, each on its own thread.
    pub fn do_tasks_at_once(&mut self) {
        let held = std::mem::take(self.tasks_held.as_mut().expect("tasks are held"));
        let start = std::sync::Barrier::new(held.len());
        let run = |task: Task| {
            let mut out = Outbox::new();
            start.wait();
            task(&mut out);
            out
        };
        let outboxes: Vec<Outbox> = std::thread::scope(|scope| {
            let threads: Vec<_> = held.into_iter().map(|task| scope.spawn(|| run(task))).collect();
            threads.into_iter().map(|thread| thread.join().expect("no bug")).collect()
        });
        outboxes.into_iter().for_each(|out| self.out.append(out));
        self.settle();
    }

    /// The number of paused tasks.
    pub fn tasks_held(&self) -> usize {
        self.tasks_held.as_ref().map_or(0, Vec::len)
    }

    /// Turns injected failures of all file reads on or off.
    pub fn fail_reads(&mut self, fail: bool) {
        self.disk.plan_failures(|plan| {
            plan.by_kind.clear();
            if fail {
                plan.by_kind.insert(OperationKind::Read, std::io::ErrorKind::Other);
            }
        });
    }

    /// While `fail` is true, every fsync fails.
    pub fn fail_syncs(&mut self, fail: bool) {
        self.disk.plan_failures(|plan| {
            plan.by_kind.clear();
            if fail {
                plan.by_kind.insert(OperationKind::Sync, std::io::ErrorKind::Other);
            }
        });
    }

    /// Deletes a topic.
    pub fn delete_topic(&mut self, name: &str) {
        self.command(Command::DeleteTopics(DeleteTopics {
            topics: vec![TopicRef::Name(name.to_owned())],
        }));
    }

    /// While `full` is true, every disk write fails for lack of space.
    pub fn fill_disk(&mut self, full: bool) {
        self.disk.plan_failures(|plan| {
            plan.by_kind.clear();
            if full {
                plan.by_kind.insert(OperationKind::Write, std::io::ErrorKind::StorageFull);
            }
        });
    }

    /// The next response, if it is ready.
    pub fn response<R: Request>(&mut self, version: i16) -> Option<R::Response> {
        self.response_on::<R>(self.connection, version)
    }

    /// The next response on the given connection, if it is ready.
    pub fn response_on<R: Request>(
        &mut self,
        connection: ConnectionId,
        version: i16,
    ) -> Option<R::Response> {
        let connection = self.worker.connection(connection).expect("connected");
        let mut bytes = joined(connection.pop_ready()?);
        let length = bytes.get_u32();
        assert_eq!(length as usize, bytes.len(), "the length prefix");
        let mut reader = Reader::new(bytes);
        let (_, response) = decode_response::<R>(&mut reader, version).expect("well-formed");
        reader.finish().expect("nothing behind the response");
        Some(response)
    }

    /// Completes a schema registry lookup. `None` makes it fail.
    pub fn complete_lookup(&mut self, lookup: Lookup, is_registered: Option<bool>) {
        self.node.schema_cache().complete_lookup(lookup, is_registered, self.now, &mut self.out);
        self.settle();
    }

    /// Ticks the node, as the shell does once a second.
    pub fn tick(&mut self) {
        self.node.tick(self.now, &mut self.out);
        self.settle();
    }

    /// Requests the compaction of a topic, and returns the number of affected partitions.
    pub fn compact_now(&mut self, topic: &str) -> Result<usize, CompactError> {
        let asked = self.node.compact_now(topic, self.now, &mut self.out);
        self.settle();
        asked
    }

    /// Collects the group metrics.
    pub fn group_statuses(&mut self) -> GroupStatuses {
        let statuses = self.node.group_statuses(self.now, &mut self.out);
        self.settle();
        statuses
    }

    /// Advances the clocks by `ms`, and handles the deadlines that expire.
    pub fn advance_time(&mut self, ms: u64) {
        self.now.monotonic_ms += ms;
        self.now.wall_ms += i64::try_from(ms).expect("a short time");
        while let Some(ticket) = self.worker.pop_expired(self.now) {
            self.worker.handle_wake(&self.node, ticket, Wake::Deadline, self.now, &mut self.out);
        }
        for (at_ms, due) in std::mem::take(&mut self.appointments) {
            self.schedule(due, Some(at_ms));
        }
        self.settle();
    }

    /// Delivers another broker's response to the request `to`. An `Err` means that the broker could not be reached.
    pub fn peer_responds(&mut self, to: &OutboundRequest, response: Result<PeerResponse, String>) {
        self.node.handle_peer_response(to.id, response, self.now, &mut self.out);
        self.settle();
    }

    /// Delivers the leader's response to `fetch`. An `Err` means that the leader could not be reached.
    pub fn leader_responds(
        &mut self,
        fetch: &OutboundRequest,
        response: Result<FetchResponse, String>,
    ) {
        self.peer_responds(fetch, response.map(PeerResponse::Fetch));
    }

    /// Delivers the outcome of an AlterPartition request. Pass an error to simulate a lost response.
    pub fn deliver_isr_response(
        &mut self,
        asked: &AlterPartition,
        outcome: Result<CommandReply, CommandError>,
    ) {
        self.node.handle_command_reply(Requester::InSync(asked.clone()), outcome, &mut self.out);
        self.settle();
    }

    /// Applies retention to all partitions, and returns the errors.
    pub fn apply_retention(&mut self) -> Vec<PartitionError> {
        let failed = self.node.apply_retention(self.now, &mut self.out);
        self.settle();
        failed
    }

    fn decide(&mut self, command: Command) -> CommandOutcome {
        let (reply, news) = self.commit(command)?;
        if let Some((image, delta)) = news {
            self.node.apply_image(image, &delta, &mut self.out);
        }
        Ok(reply)
    }

    /// Has the controller decide a command without notifying the node. Returns the new image and its delta, if the
    /// metadata changed.
    pub fn commit(
        &mut self,
        command: Command,
    ) -> Result<(CommandReply, Option<Change>), CommandError> {
        let ids_drawn = &mut self.ids_drawn;
        let mut ids = || {
            *ids_drawn += 1;
            [*ids_drawn; 16]
        };
        let mut context = DecideContext::new(self.now.wall_ms, &mut ids, &self.policy);
        let decision = decide(&self.image, &command, &mut context)?;
        if decision.records.is_empty() {
            return Ok((decision.reply, None));
        }
        let end = EndOffset(self.image.position().end.0 + 1);
        let position = Position { end, epoch: LeaderEpoch(1) };
        let (mut image, mut delta) = decision.after.finish_with_delta(&self.image, position);
        if !self.transfers_leaders {
            for confirmation in transfers::confirmations(&image) {
                image = decide(&image, &confirmation, &mut context)?.after.finish(position);
                delta = self::delta(&self.image, &image);
            }
        }
        self.image = image;
        Ok((decision.reply, Some((Arc::new(self.image.clone()), delta))))
    }

    /// Runs the work that the node has queued in its outbox, until none is left.
    fn settle(&mut self) {
        loop {
            self.node.end_round(&mut self.out);
            let mut effects = std::mem::take(&mut self.out);
            if effects.is_empty() {
                if self.begin_waiting() {
                    continue;
                }
                if self.disk_held {
                    return;
                }
                match self.disk.run_submitted() {
                    Some(completion) => self.node.complete(completion, &mut self.out),
                    None => return,
                }
            }
            effects.deliver(self);
        }
    }
}

impl Shell for Broker {
    fn wake(&mut self, ticket: Ticket, wake: Wake) {
        self.worker.handle_wake(&self.node, ticket, wake, self.now, &mut self.out);
    }

    fn submit(&mut self, command: Command, asker: Option<Requester>) {
        if self.controller_answers {
            if let (outcome, Some(asker)) = (self.decide(command), asker) {
                self.node.handle_command_reply(asker, outcome, &mut self.out);
            }
        } else if let Command::AlterPartition(asked) = command {
            self.in_sync_asked.push(asked);
        }
    }

    fn run(&mut self, pool: Option<Pool>, task: Task) {
        match if pool.is_some() { &mut self.tasks_held } else { &mut self.jobs_held } {
            Some(held) => held.push(task),
            None => task(&mut self.out),
        }
    }

    fn schedule(&mut self, due: Timer, at_ms: Option<u64>) {
        match at_ms.filter(|at_ms| *at_ms > self.now.monotonic_ms) {
            Some(at_ms) => drop(self.appointments.insert((at_ms, due))),
            None => self.node.run_timer(due, self.now, &mut self.out),
        }
    }

    fn send_to_peer(&mut self, request: Box<OutboundRequest>) {
        self.asks.push(*request);
    }
}

fn incarnation(broker: BrokerId) -> Uuid {
    Uuid([u8::try_from(broker.0).expect("a small id"); 16])
}

fn open_log_dirs(disk: &Arc<dyn Disk>, count: u8) -> Vec<Arc<BrokerLogDir>> {
    (0..count).map(|number| open_log_dir(disk, number)).collect()
}

fn open_log_dir(disk: &Arc<dyn Disk>, number: u8) -> Arc<BrokerLogDir> {
    let path = PathBuf::from(format!("/logs-{number}"));
    let options = LogDirOptions::new(ME, None, Uuid([number + 100; 16]));
    let log_dir = LogDir::open(Arc::clone(disk), &path, options).expect("a folder of ours");
    Arc::new(BrokerLogDir::new(log_dir, u64::from(number)))
}

fn joined(reply: Reply) -> Bytes {
    let mut bytes = BytesMut::new();
    for part in reply.into_parts() {
        match part {
            ReplyPart::Memory(part) => bytes.extend_from_slice(&part),
            ReplyPart::File(slice) => {
                let mut part = vec![0; slice.length as usize];
                let read =
                    slice.file.read_at(&mut part, slice.position).expect("the file is there");
                assert_eq!(read, part.len(), "the file is long enough");
                bytes.extend_from_slice(&part);
            }
        }
    }
    bytes.freeze()
}

/// Appends one batch as a non-idempotent producer, and returns the batch's size.
pub fn produce(broker: &mut Broker, topic: &str, partition: i32, records: usize) -> usize {
    append(broker, topic, partition, records, None)
}

/// Appends records as an idempotent producer's first batch.
pub fn produce_as(
    broker: &mut Broker,
    topic: &str,
    partition: i32,
    records: usize,
    producer: ProducerId,
) -> usize {
    let stamp = ProducerStamp { id: producer, epoch: ProducerEpoch(0), base_sequence: 0 };
    append(broker, topic, partition, records, Some(stamp))
}

fn append(
    broker: &mut Broker,
    topic: &str,
    partition: i32,
    records: usize,
    producer: Option<ProducerStamp>,
) -> usize {
    let options = BatchOptions { producer, ..BatchOptions::default() };
    let mut batch = BatchBuilder::new(options);
    for _ in 0..records {
        let timestamp = broker.now.wall_ms;
        let record = NewRecord { timestamp, value: Some(b"value"), ..NewRecord::default() };
        batch.push(record).expect("a small record");
    }
    let bytes = batch.finish().expect("a batch").into_bytes();
    let size = bytes.len();
    let request = ProduceRequest {
        acks: -1,
        timeout_ms: 1_000,
        topic_data: vec![TopicProduceData {
            name: topic.into(),
            partition_data: vec![PartitionProduceData {
                index: partition,
                records: Some(Records::in_memory(bytes)),
                ..PartitionProduceData::default()
            }],
            ..TopicProduceData::default()
        }],
        ..ProduceRequest::default()
    };
    let response = broker.request(9, &request);
    let error = response.responses.first().and_then(|one| one.partition_responses.first());
    assert_eq!(error.map(|one| one.error_code), Some(0), "{response:?}");
    size
}
