//! Runs a seed's query on virtual time, with backlogs, live phases and kills.

use super::case::{Case, KINDS, Random, Row};
use super::topics::{RESULTS, Topics};
use super::topology::{APPLICATION, topology};
use crate::support::QUICK;
use headwater_client::AdminClient;
use headwater_client::admin::{CreateTopics, NewTopic};
use headwater_simulation::Cluster;
use headwater_streams::{Streams, StreamsConfig, StreamsHandle, StreamsState};
use headwater_types::SplitMix64;
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::{Instant, interval_at};

/// With the smallest memory limit, a task is throttled when it is 8 to 16 such rows ahead.
const LARGE_ROW_BYTES: usize = 32 << 10;
const FAILOVER: [(&str, &str); 3] = [
    ("group.streams.min.session.timeout.ms", "1000"),
    ("group.streams.session.timeout.ms", "1000"),
    ("transaction.abort.timed.out.transaction.cleanup.interval.ms", "300"),
];

/// Gives the report if the seed fails.
pub fn failure(seed: u64, settings: &'static [(&'static str, &'static str)]) -> Option<String> {
    let cluster = QUICK
        .iter()
        .chain(&FAILOVER)
        .fold(Cluster::new(1), |it, (name, value)| it.set(name, value));
    let cluster = cluster.seed(seed).calm().without_comparison().fault_time(Duration::from_secs(1));
    let cluster = cluster.time_limit(Duration::from_secs(120)).patience(Duration::from_secs(600));
    let report = cluster.run(move |scenario| {
        scenario.program("replay", async move |bootstrap| {
            let config = StreamsConfig::from_properties(settings.iter().copied());
            Ok(Run::draw(seed, config.set("bootstrap.servers", bootstrap)).check().await?)
        });
    });
    (!report.is_ok()).then(|| format!("REPLAY_SEEDS={seed}..{}: {report}", seed + 1))
}

struct Run {
    case: Case,
    random: Random,
    config: StreamsConfig,
    topics: Topics,
    servers: Vec<(StreamsHandle, JoinHandle<()>)>,
    /// The rows that the stopped servers have counted as late.
    late: u64,
    history: Vec<String>,
}

impl Run {
    fn draw(seed: u64, config: StreamsConfig) -> Self {
        let mut random = Random(SplitMix64::new(seed));
        let mut case = Case::draw(KINDS[seed as usize % KINDS.len()], &mut random);
        case.reads_in_place = seed as usize / KINDS.len() % 2 == 1;
        let padding = random.pick(&[0, 0, 0, LARGE_ROW_BYTES]);
        let drawn = [
            ("memory.max.bytes", if padding > 0 { 8 << 20 } else { 256 << 20 }),
            ("statestore.cache.max.bytes", random.pick(&[0, 1_000, 10 << 20])),
            ("max.partition.fetch.bytes", random.pick(&[500, 1 << 20])),
            ("buffered.records.per.partition", random.pick(&[5, 1_000])),
            ("state.checkpoint.interval.ms", random.pick(&[1_000, 30_000, 30_000])),
        ];
        let config = drawn
            .iter()
            .fold(config, |it, (name, value)| it.set(name, value))
            .set("http.listener", "none")
            .set("transaction.timeout.ms", 1_500)
            .set("repartition.purge.interval.ms", 500);
        let topics = Topics::new(case, config.client().unwrap(), padding);
        let history = vec![format!("{case:?}"), format!("{drawn:?}")];
        Self { case, random, config, topics, servers: Vec::new(), late: 0, history }
    }

    async fn check(mut self) -> Result<(), String> {
        let topic = || NewTopic { partitions: Some(self.case.partitions), ..Default::default() };
        let topics = ["l", "r", RESULTS].map(|name| (name.to_owned(), topic())).into();
        let admin = AdminClient::on(self.config.client().unwrap());
        let created = admin.create_topics(CreateTopics { topics, ..Default::default() }).await;
        assert!(created.values().all(Result::is_ok));

        let rows = self.case.rows(super::start_ms(), &mut self.random);
        let rounds = self.random.pick(&[1, 2]);
        for rows in rows.chunks(rows.len().div_ceil(rounds)) {
            let live = self.random.pick(&[0, 15, 30, 60]);
            let (backlog, live) = rows.split_at(rows.len() - live);
            self.backlog(backlog).await;
            self.live(live).await;
        }
        self.catch_up().await;
        let differences = self.topics.differences(&rows).await;
        let late = self.late + self.servers.iter().map(|it| it.0.progress().late).sum::<u64>();
        let history = self.history.join("\n");
        match (differences.len(), late) {
            (0, 0) => Ok(()),
            (0, _) => Err(format!("{late} rows count as late\n{history}")),
            (count, _) => Err(format!("{count} results differ: {differences:?}\n{history}")),
        }
    }

    /// The rows arrive while no server runs.
    async fn backlog(&mut self, rows: &[Row]) {
        while !self.servers.is_empty() {
            self.stop().await;
        }
        for batch in rows.chunks(20) {
            self.topics.write(batch).await;
        }
        self.history.push(format!("a backlog of {} rows", rows.len()));
        (0..=self.random.below(3)).for_each(|_| self.start());
        while self.servers.iter().flat_map(|it| it.0.tasks()).all(|it| it.processed == 0) {
            advance(20).await;
        }
        if self.random.below(2) == 0 {
            advance(self.random.below(400)).await;
            self.replace().await;
        }
        if self.random.below(2) == 0 {
            self.catch_up().await;
        }
    }

    /// The rows arrive one by one, so no idle partition gets a row that is older than the grace period.
    async fn live(&mut self, rows: &[Row]) {
        self.history.push(format!("{} live rows", rows.len()));
        for row in rows {
            self.topics.write(&[*row]).await;
            match self.random.below(60) {
                0 => self.replace().await,
                1..6 => advance(self.random.below(300)).await,
                _ => {}
            }
        }
    }

    async fn catch_up(&mut self) {
        let plan = topology(&self.case).plan().unwrap();
        let sources = plan.subtopologies.iter().flat_map(|it| &it.sources);
        let sources = Vec::from_iter(sources.map(|it| plan.topics[*it].name.clone()));
        let began = Instant::now();
        while !self.topics.are_consumed(APPLICATION, &sources).await {
            let tasks = Vec::from_iter(self.servers.iter().map(|it| it.0.tasks()));
            assert!(began.elapsed().as_secs() < 40, "stuck after {:#?}: {tasks:?}", self.history);
            advance(200).await;
        }
        self.history.push(format!("caught up in {:?}", began.elapsed()));
    }

    fn start(&mut self) {
        let threads = self.random.pick(&[1, 1, 2]);
        self.history.push(format!("a start with {threads} threads"));
        let streams =
            Streams::new(topology(&self.case), self.config.clone().threads(threads)).unwrap();
        self.servers.push((streams.handle(), tokio::spawn(async { streams.run().await.unwrap() })));
    }

    async fn stop(&mut self) {
        let (handle, run) = self.servers.remove(0);
        let (is_kill, progress) = (self.random.below(3) > 0, handle.progress());
        self.history.push(format!("a {} at {progress:?}", if is_kill { "kill" } else { "close" }));
        self.late += progress.late;
        if is_kill {
            run.abort()
        } else {
            handle.close()
        }
        assert!(!run.await.is_err_and(|it| it.is_panic()));
        assert_ne!(handle.state(), StreamsState::Error);
    }

    /// The other servers or a new one take over.
    async fn replace(&mut self) {
        self.stop().await;
        if self.servers.is_empty() || self.random.below(2) == 0 {
            self.start();
        }
    }
}

/// Lets virtual time pass.
async fn advance(ms: i64) {
    let time = Duration::from_millis(ms.max(1) as u64);
    interval_at(Instant::now() + time, time).tick().await;
}
