//! A run: chapters of rounds, in each of which the broker is killed under load, and a reading back
//! after each chapter and at the end. The rounds of a cluster are in [`inject`].

mod inject;
mod members;
mod monitoring;
mod moves;
mod shares;
mod transactions;

use super::book::Book;
use super::chapters::{Chapter, Kept, RECORD_KEYS};
use super::clients::{Client, Event, Loader, PRODUCERS_EACH, Programs, Standing as Led, ended};
use super::cluster::{Cluster, REPLICAS};
use super::faults::{Fault, Target};
use super::group::{Group, Report};
use super::outage::Outage;
use super::random::Random;
use super::tally::Tally;
use super::{Plan, dump, replicas};
use anyhow::{Context, Result, bail};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::Path;
use std::process::Child;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::{Duration, Instant};

/// How long an acknowledgement may take after a kill, and the rest of them at a chapter's end.
const PATIENCE: Duration = Duration::from_secs(60);

/// Anomalies that are shown of each topic.
const SHOWN_MAX: usize = 5;

/// Loaded topics that a cluster keeps. Then they are checked and deleted, so that memory and disk stay bounded.
const TOPICS_MAX: usize = 8;

/// When a run is over.
#[derive(Clone, Copy, Debug)]
pub enum Length {
    Rounds(u64),
    Until(Instant),
}

/// Whether a topic that is only made and deleted is there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Standing {
    There,
    Gone,
    /// The answer was lost.
    Unknown,
}

/// A topic that is being made or deleted while the broker is killed.
struct Errand {
    child: Child,
    topic: String,
    wanted: Standing,
}

pub struct Run {
    cluster: Cluster,
    programs: Programs,
    random: Random,
    length: Length,
    plan: Plan,
    pub tally: Tally,
    sender: Sender<Event>,
    events: Receiver<Event>,
    /// The topic that is loaded is the last.
    books: Vec<Book>,
    errands: BTreeMap<String, Standing>,
    producers: u32,
    topics: u32,
    /// When the broker was killed, and when it listened again.
    killed: Option<Instant>,
    listened: Instant,
    /// Who has been acknowledged anything since.
    alive: BTreeSet<Client>,
    done: BTreeSet<Client>,
    /// Whether there are writers.
    is_loaded: bool,
    outage: Outage,
    /// The group that reads the loaded topic of a cluster.
    group: Group,
    /// The number of records in each partition of the topic that [`monitoring`] writes.
    witness_end: i64,
}

impl Run {
    pub fn new(cluster: Cluster, programs: Programs, plan: Plan, length: Length) -> Self {
        let (sender, events) = channel();
        Self {
            cluster,
            programs,
            random: Random::new(plan.seed),
            length,
            plan,
            tally: Tally::default(),
            sender,
            events,
            books: Vec::new(),
            errands: BTreeMap::new(),
            producers: 0,
            topics: 0,
            killed: None,
            listened: Instant::now(),
            alive: BTreeSet::new(),
            done: BTreeSet::new(),
            is_loaded: false,
            group: Group::default(),
            outage: Outage::default(),
            witness_end: 0,
        }
    }

    /// Runs to the end, and leaves the broker stopped.
    ///
    /// # Errors
    ///
    /// Something was lost, or the broker or a client did not do its part.
    pub fn play(&mut self) -> Result<()> {
        self.start()?;
        self.start_witness()?;
        // Every kind of chapter once in the shortest run that has one round for each.
        let each = match self.length {
            Length::Rounds(rounds) => (rounds / self.plan.chapters.len() as u64).clamp(1, 10),
            Length::Until(_) => 10,
        };
        while !self.is_over() {
            self.random.shuffle(&mut self.plan.chapters);
            for chapter in self.plan.chapters.clone() {
                if self.is_over() {
                    break;
                }
                if !self.cluster.is_alone() && self.books.len() >= TOPICS_MAX {
                    self.audit()?;
                    self.start()?;
                    self.delete_topics()?;
                }
                self.chapter(&chapter, each)
                    .with_context(|| format!("chapter {}", self.tally.chapters))?;
            }
        }
        self.audit()
    }

    /// Reads everything before and after a clean stop, stops the brokers, and checks their files.
    fn audit(&mut self) -> Result<()> {
        println!("everything once more");
        self.read_all().context("after the last kill")?;
        self.cluster.stop_and_verify(&self.plan.cli)?;
        self.start()?;
        self.read_all().context("after a clean stop")?;
        let topics = self.programs.topics(&self.cluster.bootstrap())?;
        self.cluster.stop_and_verify(&self.plan.cli)?;
        let data = self.cluster.data();
        if !self.cluster.is_alone() {
            replicas::compare(&data, &topics)?;
        }
        if self.plan.with_dump {
            data.iter().try_for_each(|data| dump::check(data))?;
        }
        Ok(())
    }

    fn delete_topics(&mut self) -> Result<()> {
        self.await_in_sync()?;
        while !self.books.is_empty() {
            self.delete_last_topic()?;
        }
        Ok(())
    }

    fn delete_last_topic(&mut self) -> Result<()> {
        let topic = &self.book()?.topic;
        if !ended(self.programs.delete(&self.cluster.bootstrap(), topic)?)? {
            bail!("{topic} cannot be deleted");
        }
        self.books.pop();
        Ok(())
    }

    /// The book of the loaded topic.
    fn book(&self) -> Result<&Book> {
        self.books.last().context("a topic")
    }

    fn is_over(&self) -> bool {
        match self.length {
            Length::Rounds(rounds) => self.tally.rounds >= rounds,
            Length::Until(end) => Instant::now() >= end,
        }
    }

    fn start(&mut self) -> Result<()> {
        self.cluster.spawn()?;
        self.listened = self.cluster.serving()?;
        Ok(())
    }

    /// Begins to create a topic.
    fn make(&self, topic: &str, partitions: i32, configs: &[&str]) -> Result<Child> {
        let safe: &[&str] = if self.cluster.is_alone() { &[] } else { &["min.insync.replicas=2"] };
        let configs = [configs, safe].concat();
        let replicas = self.cluster.len().min(REPLICAS);
        self.programs.create(&self.cluster.bootstrap(), topic, partitions, replicas, &configs)
    }

    fn chapter(&mut self, chapter: &Chapter, rounds: u64) -> Result<()> {
        self.tally.chapters += 1;
        let topic = format!("{}-{}", chapter.name, self.topics);
        self.topics += 1;
        self.create(chapter, &topic)?;
        let parts = if chapter.recreated && rounds > 1 { 2 } else { 1 };
        for part in 0..parts {
            if part > 0 {
                self.recreate(chapter, &topic)?;
            }
            self.load(chapter, &topic, rounds.div_ceil(parts))?;
            let book = self.books.len() - 1;
            self.check_monitoring()?;
            self.await_in_sync()?;
            self.await_monitoring()?;
            for client in Client::FOREIGN {
                self.read_back(client, book, client == Client::Rskafka)?;
            }
        }
        self.check_errands()
    }

    fn create(&mut self, chapter: &Chapter, topic: &str) -> Result<()> {
        self.create_topic(topic, chapter.partitions, chapter.configs)?;
        self.books.push(Book::new(topic, chapter.partitions, chapter.kept));
        Ok(())
    }

    fn create_topic(&mut self, topic: &str, partitions: i32, configs: &[&str]) -> Result<()> {
        let deadline = Instant::now() + PATIENCE;
        while !ended(self.make(topic, partitions, configs)?)? {
            // A cluster that has just started may not have enough active brokers yet.
            if self.cluster.is_alone() || Instant::now() > deadline {
                bail!("{topic} cannot be created");
            }
            self.pump_for(Duration::from_millis(100))?;
        }
        Ok(())
    }

    /// Deletes a topic and creates it anew, with a kill after each answer. What was in it must not
    /// come back.
    fn recreate(&mut self, chapter: &Chapter, topic: &str) -> Result<()> {
        self.delete_last_topic()?;
        if !self.random.one_in(3) {
            self.inject()?;
        }
        self.create(chapter, topic)?;
        self.inject()
    }

    /// Loads a topic and kills the broker so many times meanwhile.
    fn load(&mut self, chapter: &Chapter, topic: &str, rounds: u64) -> Result<()> {
        let mut loaders = BTreeMap::new();
        self.done.clear();
        self.alive.clear();
        self.killed = None;
        self.listened = Instant::now();
        for client in Client::writers(self.cluster.len()).iter().copied() {
            let first = self.producers;
            self.producers += PRODUCERS_EACH;
            loaders.insert(client, self.loader(client, chapter, topic, first)?);
        }
        self.is_loaded = true;
        let mut members = None;
        if !self.cluster.is_alone() {
            members = Some(self.start_group(topic)?);
            self.outage = Outage::begin(Instant::now(), chapter.partitions);
            self.await_writes()?;
        }
        let mut transactions =
            self.plan.with_transactions.then(|| self.start_transactions()).transpose()?;
        let mut shares = self.plan.with_shares.then(|| self.start_shares()).transpose()?;
        // Some writers never learn what became of their last values.
        let abrupt = self.random.one_in(3);
        for round in 0..rounds {
            if self.is_over() {
                break;
            }
            self.await_acknowledgement()?;
            if abrupt && round + 1 == rounds {
                let delay = self.delay();
                self.pump_for(delay)?;
                for loader in loaders.values_mut() {
                    loader.kill()?;
                }
                self.is_loaded = false;
            }
            transactions.iter_mut().try_for_each(|all| self.replace_transactional(all))?;
            shares.iter_mut().try_for_each(|all| self.disturb_shares(all))?;
            if self.cluster.is_alone() {
                self.round(chapter)?;
                // The check takes a moment, and most kills should still hit the first retries after a recovery.
                if round % 3 == 2 {
                    self.check_monitoring()?;
                }
            } else {
                self.cluster_round(chapter)?;
            }
            transactions.iter_mut().try_for_each(|all| self.await_commits(all))?;
            shares.iter_mut().try_for_each(|all| self.await_confirmation(all))?;
        }
        if abrupt {
            loaders.values_mut().try_for_each(Loader::kill)?;
        } else {
            self.await_acknowledgement()?;
            loaders.values_mut().for_each(Loader::finish);
            self.await_done()?;
        }
        self.is_loaded = false;
        loaders.into_values().try_for_each(Loader::wait)?;
        self.pump_for(Duration::ZERO)?;
        members.map_or(Ok(()), |members| self.finish_group(chapter, members))?;
        shares.map_or(Ok(()), |all| self.finish_shares(all))?;
        transactions.map_or(Ok(()), |all| self.finish_transactions(all))
    }

    fn loader(
        &self,
        client: Client,
        chapter: &Chapter,
        topic: &str,
        producer: u32,
    ) -> Result<Loader> {
        let bootstrap = self.cluster.bootstrap();
        let record_keys = if chapter.kept == Kept::LastOfEachKey { RECORD_KEYS } else { 0 };
        let numbers = [
            chapter.partitions.to_string(),
            producer.to_string(),
            chapter.value_bytes.to_string(),
            // Each record is written as often as it has replicas, on the same machine.
            (chapter.per_second / u32::try_from(self.cluster.len().min(REPLICAS))?).to_string(),
            record_keys.to_string(),
        ];
        let mut words = vec!["load", bootstrap.as_str(), topic];
        words.extend(numbers.iter().map(String::as_str));
        self.programs.start(client, &words, &self.sender)
    }

    /// Kills the broker at a moment of the seed's, and starts it again.
    fn round(&mut self, chapter: &Chapter) -> Result<()> {
        let delay = self.delay();
        let errand = if self.random.one_in(3) { Some(self.errand()?) } else { None };
        self.pump_for(delay)?;
        let killed = self.cluster.kill()?;
        self.cluster.spawn()?;
        let second = self.random.one_in(4);
        if second {
            // Somewhere in its start, or just behind it.
            let delay = Duration::from_millis(self.random.below(60));
            self.pump_for(delay)?;
            self.cluster.kill()?;
            self.cluster.spawn()?;
            self.tally.second_kills += 1;
        }
        self.listened = self.cluster.listening()?;
        self.killed = Some(killed);
        self.alive.clear();
        self.tally.listening.push(self.listened - killed);
        self.tally.rounds += 1;
        // The load may end with this round, and a clean stop may follow.
        self.cluster.serving()?;
        if let Some(errand) = errand {
            self.settle(errand)?;
        }
        println!(
            "round {} {}: killed after {} ms{}, listening again in {} ms; {} acknowledged",
            self.tally.rounds,
            chapter.name,
            delay.as_millis(),
            if second { " and again" } else { "" },
            (self.listened - killed).as_millis(),
            self.tally.acknowledged_in_all()
        );
        Ok(())
    }

    /// Between a few ms and a few hundred, more often short, and now and then a second.
    fn delay(&mut self) -> Duration {
        let most = match self.random.below(7) {
            0 | 1 => 20,
            2 | 3 => 100,
            4 | 5 => 400,
            _ => 1200,
        };
        Duration::from_millis(2 + self.random.below(most))
    }

    /// Kills and starts it, or one of a cluster, with nobody writing.
    fn inject(&mut self) -> Result<()> {
        if self.cluster.is_alone() || self.random.one_in(3) {
            self.cluster.kill()?;
            return self.start();
        }
        let id = self.anyone();
        let member = self.cluster.member(id)?;
        member.kill()?;
        member.spawn()?;
        self.listened = member.serving()?;
        Ok(())
    }

    /// Waits until one or two loaders have been acknowledged something since the broker came back.
    fn await_acknowledgement(&mut self) -> Result<()> {
        let wanted = if self.random.one_in(2) { 1 } else { 2 };
        self.await_clients(|run| {
            (run.alive.len() < wanted)
                .then(|| format!("only {:?} was acknowledged anything", run.alive))
        })
    }

    fn await_done(&mut self) -> Result<()> {
        let wanted = Client::writers(self.cluster.len()).len();
        self.await_clients(|run| {
            (run.done.len() < wanted).then(|| format!("only {:?} was acknowledged all", run.done))
        })
    }

    /// Waits until `missing` finds nothing missing in the clients' reports.
    fn await_clients(&mut self, missing: impl Fn(&Self) -> Option<String>) -> Result<()> {
        self.look_every(Duration::from_millis(5), |run| Ok(missing(run)))
    }

    /// The same for a question to the brokers, which costs a process each time.
    fn await_cluster(&mut self, missing: impl Fn(&Self) -> Result<Option<String>>) -> Result<()> {
        self.look_every(Duration::from_millis(100), missing)
    }

    fn look_every(
        &mut self,
        pause: Duration,
        missing: impl Fn(&Self) -> Result<Option<String>>,
    ) -> Result<()> {
        let deadline = Instant::now() + PATIENCE;
        while let Some(missing) = missing(self)? {
            if Instant::now() > deadline {
                bail!("after {} s {missing}", PATIENCE.as_secs());
            }
            self.pump_for(pause)?;
        }
        Ok(())
    }

    /// Takes what the loaders say for so long.
    fn pump_for(&mut self, time: Duration) -> Result<()> {
        let end = Instant::now() + time;
        loop {
            match self.events.recv_timeout(end.saturating_duration_since(Instant::now())) {
                Ok(event) => self.take(event)?,
                Err(RecvTimeoutError::Timeout | RecvTimeoutError::Disconnected) => return Ok(()),
            }
        }
    }

    fn take(&mut self, event: Event) -> Result<()> {
        match event {
            Event::Sent { client, at, partition, names } => {
                if let Some(first) = names.first() {
                    self.outage.sent(at, partition, *first);
                }
                self.books.last_mut().context("a topic")?.sent(client, partition, &names)?;
            }
            Event::Acknowledged { client, at, partition, first, offsets } => {
                *self.tally.acknowledged.entry(client).or_default() += offsets.len() as u64;
                let book = self.books.last_mut().context("a topic")?;
                book.acknowledged(partition, first, &offsets)?;
                self.outage.acknowledged(at, partition, first);
                offsets.iter().for_each(|offset| self.group.written(partition, *offset));
                if at > self.listened {
                    if let Some(killed) = self.killed.take() {
                        self.tally.first_acknowledged.push(at - killed);
                    }
                    self.alive.insert(client);
                }
            }
            Event::Consumed { client, partition, offset, name } => {
                self.tally.consumed += 1;
                self.books
                    .last_mut()
                    .context("a topic")?
                    .consumed(client, partition, offset, name)?;
                self.group.take(client, partition, Report::Reads(offset))?;
            }
            Event::Reported { client, partition, report } => {
                self.tally.assigned += u64::from(report == Report::Gets);
                self.tally.committed += u64::from(matches!(report, Report::Committed(_)));
                self.group.take(client, partition, report)?;
            }
            Event::Complained { client: Client::Rskafka, what } => {
                self.tally.given_up += 1;
                // It goes on at once, so a partition without enough replicas gives thousands.
                if self.tally.given_up.is_power_of_two() {
                    println!("rskafka: {what} ({} so far)", self.tally.given_up);
                }
            }
            Event::Complained { client, what } => bail!("{client:?}: {what}"),
            Event::Ended { client, done: true } => {
                self.done.insert(client);
            }
            Event::Ended { .. } => {}
        }
        Ok(())
    }

    /// Begins to make a topic that nobody writes to, or to delete one.
    fn errand(&mut self) -> Result<Errand> {
        let bootstrap = self.cluster.bootstrap();
        let there = self.errands.iter().find(|(_, standing)| **standing == Standing::There);
        if let Some((topic, _)) = there
            && self.random.one_in(2)
        {
            let topic = topic.clone();
            let child = self.programs.delete(&bootstrap, &topic)?;
            return Ok(Errand { child, topic, wanted: Standing::Gone });
        }
        // A name that was used before, where there is one: it must begin anew.
        let gone = self.errands.iter().find(|(_, standing)| **standing == Standing::Gone);
        let topic = match gone {
            Some((topic, _)) => topic.clone(),
            None => format!("errand-{}", self.errands.len()),
        };
        let child = self.make(&topic, 3, &[])?;
        Ok(Errand { child, topic, wanted: Standing::There })
    }

    fn settle(&mut self, errand: Errand) -> Result<()> {
        let standing = if ended(errand.child)? { errand.wanted } else { Standing::Unknown };
        match standing {
            Standing::There => self.tally.topics_made += 1,
            Standing::Gone => self.tally.topics_deleted += 1,
            Standing::Unknown => {}
        }
        self.errands.insert(errand.topic, standing);
        Ok(())
    }

    /// What was answered about topics must be so.
    fn check_errands(&mut self) -> Result<()> {
        if let Some(line) = self.cluster.complaint()? {
            bail!("the broker said: {line}");
        }
        let deadline = Instant::now() + PATIENCE;
        loop {
            let topics = self.programs.topics(&self.cluster.bootstrap())?;
            let Some(wrong) = self.wrong_topic(&topics) else { return Ok(()) };
            // A broker that did not answer the request itself hears of it a little later.
            if self.cluster.is_alone() || Instant::now() > deadline {
                bail!("{wrong}");
            }
            self.pump_for(Duration::from_millis(100))?;
        }
    }

    fn wrong_topic(&self, topics: &BTreeMap<String, Vec<Led>>) -> Option<String> {
        for (topic, standing) in &self.errands {
            match (standing, topics.contains_key(topic)) {
                (Standing::There, false) => {
                    return Some(format!("{topic} was created and is not there"));
                }
                (Standing::Gone, true) => return Some(format!("{topic} was deleted and is there")),
                _ => {}
            }
        }
        self.books.iter().find_map(|book| {
            let (topic, partitions) = (&book.topic, book.partitions);
            let count = topics.get(topic).map(Vec::len);
            let is_right = count == usize::try_from(partitions).ok();
            (!is_right).then(|| {
                format!("{topic} has {partitions} partitions, and is listed with {count:?}")
            })
        })
    }

    fn read_all(&mut self) -> Result<()> {
        self.await_in_sync()?;
        for book in 0..self.books.len() {
            for client in Client::FOREIGN {
                self.read_back(client, book, false)?;
            }
        }
        self.check_errands()
    }

    /// Reads a topic and judges all that is known of it.
    fn read_back(&mut self, client: Client, book: usize, last: bool) -> Result<()> {
        let book = self.books.get_mut(book).context("a topic")?;
        let bootstrap = self.cluster.bootstrap();
        let readings = self.programs.read(client, &bootstrap, &book.topic, book.partitions)?;
        let verdict = book.judge(&readings)?;
        self.tally.add(&verdict);
        self.tally.compared += readings.iter().map(|one| one.records.len() as u64).sum::<u64>();
        if last {
            self.tally.settle(&verdict);
        }
        for what in verdict.shown().take(SHOWN_MAX) {
            println!("{}, read by {client:?}: {what}", book.topic);
        }
        if verdict.faults() > 0 {
            bail!("{} anomalies in {}, read by {client:?}", verdict.faults(), book.topic);
        }
        Ok(())
    }

    /// After a failure, keeps the brokers' files and writes each topic's history to a file.
    pub fn leave_evidence(&mut self, folder: &Path) -> Result<()> {
        self.cluster.preserve()?;
        for book in &self.books {
            let path = folder.join(format!("{}.history", book.topic));
            write!(BufWriter::new(File::create(path)?), "{}", book.text())?;
        }
        Ok(())
    }
}
