//! Sends the statements for one collection in ordered commands, and continues after a statement that is rejected.
//!
//! Only an error that a record's own data causes rejects it. Any other error ends the `put`, so an outage or a missing
//! permission never turns records into dead letters.

use crate::documents::ID;
use crate::rules::Rules;
use crate::statement::{Command, Encoded};
use crate::task::Rejections;
use headwater_connector::{Error, Record, TopicPartition};
use headwater_mongodb::server::{Fault, Name, Server, UNAUTHORIZED, is_transient};
use mongodb::bson::{Bson, Document, RawArrayBuf, RawDocumentBuf, doc, rawdoc};
use mongodb::error::ErrorKind;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

const COMMAND_STATEMENTS_MAX: usize = 1000;
/// A larger statement gets a command of its own.
const COMMAND_BYTES_MAX: usize = 4 << 20;
/// The task forgets the time series that it has seen when it has so many entries.
const SERIES_MAX: usize = 10_000;
/// The server's message may quote a whole document.
const REASON_CHARS_MAX: usize = 500;

const DUPLICATE_KEY: i32 = 11000;
/// The codes for a bad value, type, path or name, a missing shard key, an immutable field, a failed validator, a value
/// that an index cannot hold, and too large a document.
const OF_STATEMENT: &[i32] = &[
    2,
    9,
    14,
    15,
    16,
    22,
    28,
    40,
    52,
    53,
    54,
    55,
    56,
    57,
    61,
    66,
    121,
    171,
    201,
    10334,
    DUPLICATE_KEY,
    13026,
    13027,
    13067,
    13068,
    16746,
    16755,
    16766,
    17261,
    17262,
    17280,
    17419,
    17420,
];
/// With these codes the server rejects a whole command for one record: too deep, not BSON, a bad name, too large.
const OF_COMMAND: &[i32] = &[15, 22, 73, 10334];

pub(crate) struct Write<'a> {
    /// The record's place in the `put`.
    pub index: usize,
    pub record: &'a Record,
    pub rules: &'a Rules,
    pub statement: Encoded,
}

pub(crate) struct Writer {
    server: Server,
    write_concern: RawDocumentBuf,
    commands: u64,
    /// The time series that exist, each with the partitions whose replay has ended.
    series: BTreeMap<Name, BTreeSet<TopicPartition>>,
}

/// The server has executed each statement before `at`, and none from there on.
struct Failure {
    /// It is `None` if the server does not say which statement is the cause.
    at: Option<usize>,
    error: Document,
}

impl Writer {
    pub fn new(server: Server, write_concern: RawDocumentBuf) -> Self {
        Self { server, write_concern, commands: 0, series: BTreeMap::new() }
    }

    /// The next records may have been written before.
    pub fn expect_replay(&mut self) {
        self.series.clear();
    }

    pub async fn write(
        &mut self,
        name: &Name,
        mut writes: Vec<Write<'_>>,
        rejections: &mut Rejections<'_>,
    ) -> Result<ControlFlow<()>, Error> {
        self.prepare_series(name, &mut writes).await.map_err(|it| explain(it, name))?;
        // Commands shrink after a failure and then grow again. This finds a statement that fails a whole command, and
        // a run of rejected statements is not sent over and over.
        let (mut rest, mut limit) = (writes.as_slice(), COMMAND_STATEMENTS_MAX);
        while let Some(first) = rest.first() {
            let count = command_length(rest, limit);
            let batch = rest.get(..count).unwrap_or(rest);
            let done = match self.send(name, first.statement.command, batch).await? {
                None => {
                    limit = (limit * 2).min(COMMAND_STATEMENTS_MAX);
                    count
                }
                Some(Failure { at: None, .. }) if count > 1 => {
                    limit = count / 2;
                    continue;
                }
                Some(Failure { at, error }) => {
                    let at = at.unwrap_or(0);
                    limit = at + 1;
                    let write = batch.get(at).ok_or_else(|| {
                        Error::fatal("MongoDB rejects a write that it did not get")
                    })?;
                    if !self.is_replay(name, write, &error).await? {
                        let message = error.get_str("errmsg").unwrap_or_default();
                        let reason = format!(
                            "MongoDB rejects the write to {}: {message:.REASON_CHARS_MAX$}",
                            name.full()
                        );
                        if rejections.reject(write.index, write.rules, &reason)?.is_break() {
                            return Ok(ControlFlow::Break(()));
                        }
                    }
                    at + rest.iter().skip(at).take_while(|it| it.index == write.index).count()
                }
            };
            rest = rest.get(done..).unwrap_or_default();
            self.commands += 1;
            if let Some((time, _)) =
                first.rules.pause.filter(|it| self.commands.is_multiple_of(it.1))
            {
                tokio::time::sleep(time).await;
            }
        }
        Ok(ControlFlow::Continue(()))
    }

    async fn send(
        &self,
        name: &Name,
        command: Command,
        batch: &[Write<'_>],
    ) -> Result<Option<Failure>, Error> {
        let mut all = RawArrayBuf::new();
        batch.iter().for_each(|it| all.push(&it.statement.bytes));
        let (collection, concern) = (name.collection.as_str(), self.write_concern.clone());
        let command = match command {
            Command::Insert => {
                rawdoc! {"insert": collection, "documents": all, "writeConcern": concern}
            }
            Command::Update => {
                rawdoc! {"update": collection, "updates": all, "writeConcern": concern}
            }
            Command::Delete => {
                rawdoc! {"delete": collection, "deletes": all, "writeConcern": concern}
            }
        };
        match self.server.on_primary(&name.database, command).await {
            Ok(reply) => first_failure(&reply, name),
            Err(error) => match &*error.kind {
                ErrorKind::Command(it) if OF_COMMAND.contains(&it.code) => {
                    Ok(Some(Failure { at: None, error: doc! {"errmsg": &it.message} }))
                }
                _ => Err(explain(error.into(), name)),
            },
        }
    }

    /// Whether an insert has failed only because the collection has this very document.
    async fn is_replay(
        &self,
        name: &Name,
        write: &Write<'_>,
        error: &Document,
    ) -> Result<bool, Error> {
        let Encoded { command, bytes, is_unique } = &write.statement;
        if *command != Command::Insert || error.get_i32("code").ok() != Some(DUPLICATE_KEY) {
            return Ok(false);
        }
        if *is_unique && error.get_document("keyPattern").is_ok_and(|it| it.keys().eq([ID])) {
            return Ok(true);
        }
        let Ok(own) = Document::try_from(bytes) else { return Ok(false) };
        let query =
            doc! {"find": &name.collection, "filter": {ID: {"$eq": own.get(ID)}}, "limit": 1};
        match self.server.find(&name.database, query).await {
            Ok(found) => {
                Ok(found.iter().any(|it| Document::try_from(it).is_ok_and(|it| it == own)))
            }
            Err(Fault::Denied(_)) => Ok(false),
            Err(fault) => Err(fault.into()),
        }
    }

    /// Creates a time series, and removes the measurements that an earlier task has written.
    async fn prepare_series(
        &mut self,
        name: &Name,
        writes: &mut Vec<Write<'_>>,
    ) -> Result<(), Fault> {
        let Some(series) = writes.iter().map(|it| it.rules).find_map(|it| it.time_series.as_ref())
        else {
            return Ok(());
        };
        if !self.series.contains_key(name) {
            if self.series.len() == SERIES_MAX {
                self.series.clear();
            }
            series.create(&self.server, name).await?;
        }
        let past_replay = self.series.entry(name.clone()).or_default();
        let partition =
            |it: &Write<'_>| it.record.origin.as_ref().map(|it| (it.topic.clone(), it.partition));
        let is_doubtful = |it: &&Write<'_>| {
            it.statement.is_unique && partition(it).is_some_and(|it| !past_replay.contains(&it))
        };
        let doubtful: Vec<_> = writes.iter().filter(is_doubtful).collect();
        if doubtful.is_empty() {
            return Ok(());
        }
        let documents: Vec<_> = doubtful.iter().map(|it| &*it.statement.bytes).collect();
        let found = match series.find_written(&self.server, name, &documents).await {
            Err(Fault::Denied(_)) => {
                tracing::warn!(
                    collection = name.full(),
                    "a replay doubles measurements, because the user lacks the permission find"
                );
                vec![false; documents.len()]
            }
            found => found?,
        };
        // A record may be missing because it was rejected, so only a batch without any known record ends a replay.
        let (mut written, mut replaying) = (BTreeSet::new(), BTreeSet::new());
        for (write, _) in doubtful.iter().zip(found).filter(|it| it.1) {
            written.insert(write.index);
            replaying.extend(partition(write));
        }
        past_replay.extend(
            doubtful.iter().filter_map(|it| partition(it)).filter(|it| !replaying.contains(it)),
        );
        writes.retain(|it| !written.contains(&it.index));
        Ok(())
    }
}

/// The number of statements at the start that fit one command.
fn command_length(writes: &[Write<'_>], limit: usize) -> usize {
    let Some(first) = writes.first() else { return 0 };
    let limit = Some(first.rules.batch_size).filter(|it| *it > 0).map_or(limit, |it| it.min(limit));
    let mut bytes = 0;
    let fitting = writes.iter().take(limit).take_while(|it| {
        bytes += it.statement.bytes.as_bytes().len();
        it.statement.command == first.statement.command && bytes <= COMMAND_BYTES_MAX
    });
    fitting.count().max(1)
}

fn first_failure(reply: &Document, name: &Name) -> Result<Option<Failure>, Error> {
    if let Ok(error) = reply.get_document("writeConcernError") {
        let reason = error.get_str("errmsg").unwrap_or_default();
        return Err(Error::transient(format!(
            "a majority of the replica set has not confirmed a write: {reason}"
        )));
    }
    let errors = reply.get_array("writeErrors").ok();
    let Some(error) = errors.and_then(|it| it.first()).and_then(Bson::as_document) else {
        return Ok(None);
    };
    let (code, message) =
        (error.get_i32("code").unwrap_or(0), error.get_str("errmsg").unwrap_or_default());
    let text = || {
        format!("a write to {} fails with error {code}: {message:.REASON_CHARS_MAX$}", name.full())
    };
    match error.get_i32("index").ok().and_then(|it| usize::try_from(it).ok()) {
        Some(at) if OF_STATEMENT.contains(&code) => {
            Ok(Some(Failure { at: Some(at), error: error.clone() }))
        }
        _ if code == UNAUTHORIZED => Err(explain(Fault::Denied(String::new()), name)),
        _ if is_transient(code) => Err(Error::transient(text())),
        _ => Err(Error::fatal(text())),
    }
}

fn explain(fault: Fault, name: &Name) -> Error {
    match fault {
        Fault::Denied(_) => Error::fatal(format!(
            "the user may not write to {}: grant the role readWrite in {}",
            name.full(),
            name.database
        )),
        other => other.into(),
    }
}
