//! Reads the slot, sends batches, and confirms what Kafka has stored.

use crate::changes::Changes;
use crate::fields::{Fields, malformed};
use crate::layout::Layout;
use crate::pgoutput::{self, EPOCH_MICROS, Frame, Message, Relation};
use crate::position::{Lsn, Position, Stored};
use crate::settings::Config;
use crate::task::Task;
use crate::wire::{Answer, Reader, UNDEFINED_OBJECT, Wire, Writer, has_state};
use crate::{audit, catalog, partitions, publication, slot};
use headwater_connector::Error;
use headwater_debezium::envelope::now_nanos;
use headwater_debezium::task::{BATCH_BYTES_MAX, BATCH_RECORDS_MAX};
use headwater_postgres::quote_name;
use std::convert::Infallible;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// The time between two reports to the server. It ends a connection that is silent for `wal_sender_timeout`.
const STATUS_INTERVAL: Duration = Duration::from_millis(500);
/// The least time between two offsets without records.
const QUIET_INTERVAL: Duration = Duration::from_secs(1);
/// Each report asks for an answer. A server that is silent for so long counts as lost.
const SILENCE_MAX: Duration = Duration::from_secs(600);
/// The least time between two audits of the publication.
const AUDIT_INTERVAL: Duration = Duration::from_secs(10);
/// With a large catalog, the stream runs so many times longer than the audit before it.
const AUDIT_RATIO: u32 = 20;
/// The first server that sends the messages of `pg_logical_emit_message`.
const NOTES_VERSION_MIN: u32 = 140_000;

/// The options of `pgoutput` for a server with this version.
pub(crate) fn plugin_options(config: &Config, version: u32) -> Vec<(&'static str, String)> {
    let mut options = vec![
        ("proto_version", "1".to_owned()),
        ("publication_names", quote_name(&config.publication)),
    ];
    options.extend((version >= NOTES_VERSION_MIN).then(|| ("messages", "true".to_owned())));
    options
}

pub(crate) async fn run(task: &Task<'_>, mut wire: Wire, position: Position) -> Result<(), Error> {
    let config = task.config;
    let (slot, start) = (&config.slot, Lsn(position.resume()));
    let option = |(name, value): &(_, String)| format!("{name} '{}'", value.replace('\'', "''"));
    let options =
        Vec::from_iter(plugin_options(config, wire.version).iter().map(option)).join(", ");
    wire.start(&format!("START_REPLICATION SLOT \"{slot}\" LOGICAL {start} ({options})")).await?;
    let Answer::Replicating = wire.answer().await? else { return Err(malformed()) };
    // Another reader may have moved the slot until this one held it, and the server would skip in silence.
    let mut admin = task.borrow().await?;
    let confirmed = slot::find(&mut admin, config).await?.map(|slot| slot.confirmed);
    task.give_back(admin);
    let Some(confirmed) = confirmed.filter(|confirmed| *confirmed <= start.0) else {
        return Err(Error::transient(format!("another reader has moved the slot {slot}")));
    };
    let Wire { reader, writer, .. } = wire;
    let changes = Changes::new(task, position)?;
    let stream = Stream {
        task,
        reader,
        changes,
        sent: None,
        batch_bytes: 0,
        next_heartbeat: Instant::now(),
        heartbeat_error: None,
        next_audit: Instant::now() + AUDIT_INTERVAL,
        next_poll: Instant::now(),
        invisible_xid: None,
    };
    tokio::select! {
        Err(error) = stream.read() => Err(error),
        Err(error) = confirm(task, writer, confirmed) => Err(error),
    }
}

/// Runs beside the reader, so that the server hears from the connector while `send` waits.
async fn confirm(
    task: &Task<'_>,
    mut writer: Writer,
    mut confirmed: u64,
) -> Result<Infallible, Error> {
    let partition = task.config.partition();
    // The offset from before the start may belong to another slot or server.
    let stale = task.context.offset(&partition).await?;
    loop {
        let committed = task.context.committed(&partition).filter(|it| Some(it) != stale.as_ref());
        if let Stored::At(position) = Stored::parse(committed.as_ref())? {
            confirmed = confirmed.max(position.commit);
        }
        if let Err(error) = writer.status(confirmed, now_nanos() / 1000 - EPOCH_MICROS).await {
            // The reader may still find the server's reason.
            sleep(STATUS_INTERVAL).await;
            return Err(error);
        }
        sleep(STATUS_INTERVAL).await;
    }
}

struct Stream<'a> {
    task: &'a Task<'a>,
    reader: Reader,
    changes: Changes<'a>,
    /// The position of the last batch, and its time.
    sent: Option<(Position, Instant)>,
    batch_bytes: usize,
    next_heartbeat: Instant,
    heartbeat_error: Option<Error>,
    next_audit: Instant,
    /// The next look for signals from the topic.
    next_poll: Instant,
    /// The transaction for which the task has waited in vain.
    invisible_xid: Option<u32>,
}

impl Stream<'_> {
    async fn read(mut self) -> Result<Infallible, Error> {
        let mut silence = Duration::ZERO;
        loop {
            while let Some((tag, fields)) = self.next_message()? {
                if tag != b'd' {
                    return Err(Error::transient("PostgreSQL ended the replication"));
                }
                self.batch_bytes += fields.0.len();
                let frame = pgoutput::frame(fields)?;
                let is_commit = matches!(frame, Frame::Data(_, Message::Commit { .. }));
                match frame {
                    Frame::Keepalive(lsn) => self.changes.keepalive(lsn),
                    Frame::Data(_, Message::Relation(relation)) => self.describe(relation).await?,
                    Frame::Data(lsn, message) => self.changes.apply(lsn, message)?,
                }
                if let Some(row) = self.changes.signal.take() {
                    let wire = self.borrow_after_ddl(true).await?;
                    self.task.give_back(wire);
                    self.changes.window.obey(&row).await?;
                }
                self.release().await?;
                // The buffer of a busy stream seldom ends between two transactions.
                if is_commit {
                    self.poll_signals().await?;
                    self.next_chunk().await?;
                }
                let records = self.changes.emitter.records.len();
                if records >= BATCH_RECORDS_MAX || self.batch_bytes >= BATCH_BYTES_MAX {
                    self.flush().await?;
                }
            }
            self.heartbeat().await?;
            self.audit().await?;
            self.poll_signals().await?;
            self.flush().await?;
            let wait =
                self.task.config.common.heartbeat.unwrap_or(QUIET_INTERVAL).min(QUIET_INTERVAL);
            let wait = self.next_chunk().await?.map_or(wait, |due| due.min(wait));
            match timeout(wait, self.reader.fill()).await {
                Ok(outcome) => silence = outcome.map(|()| Duration::ZERO)?,
                Err(_) if silence < SILENCE_MAX => silence += wait,
                Err(_) => return Err(Error::transient("PostgreSQL has stopped answering")),
            }
        }
    }

    fn next_message(&mut self) -> Result<Option<(u8, Fields)>, Error> {
        self.reader.buffered().map_err(|error| match has_state(&error, UNDEFINED_OBJECT) {
            true => publication::too_new(self.task.config, &error),
            false => error,
        })
    }

    /// The next offset stores the result. Until then a restart would come to the same result.
    async fn audit(&mut self) -> Result<(), Error> {
        let (task, start) = (self.task, Instant::now());
        if start < self.next_audit {
            return Ok(());
        }
        let outcome = async {
            let mut wire = task.borrow().await?;
            audit::run(task, &mut wire).await.map(|()| task.give_back(wire))
        };
        match outcome.await {
            Err(error) if error == publication::lost(task.config) => return Err(error),
            Err(error) => tracing::warn!("the publication could not be checked: {error}"),
            Ok(()) => {}
        }
        self.next_audit = Instant::now() + AUDIT_INTERVAL.max(start.elapsed() * AUDIT_RATIO);
        Ok(())
    }

    async fn poll_signals(&mut self) -> Result<(), Error> {
        if self.changes.xid().is_some() || Instant::now() < self.next_poll {
            return Ok(());
        }
        while self.changes.window.poll().await? {
            self.sent = None;
        }
        self.next_poll = Instant::now() + slot::POLL_INTERVAL;
        Ok(())
    }

    /// Reads a chunk of a signal's snapshot, if one is due. Returns the time until the next is due.
    async fn next_chunk(&mut self) -> Result<Option<Duration>, Error> {
        if self.changes.xid().is_some() {
            return Ok(None);
        }
        if self.changes.window.due_in() == Some(Duration::ZERO) {
            // The query may take long, and the records so far need not wait for it.
            self.flush().await?;
            if self.changes.window.read().await? {
                self.sent = None;
            }
            self.release().await?;
        }
        Ok(self.changes.window.due_in())
    }

    /// Sends the held chunk, if the stream has reached its watermark.
    async fn release(&mut self) -> Result<(), Error> {
        let is_between = self.changes.xid().is_none();
        let Changes { window, position, emitter, .. } = &mut self.changes;
        if is_between && window.release(position.commit, emitter)? {
            // The offset has changed, even if the chunk has no rows.
            self.sent = None;
            self.flush().await?;
        }
        Ok(())
    }

    async fn describe(&mut self, relation: Relation) -> Result<(), Error> {
        let (task, oid) = (self.task, relation.oid);
        if task.config.listens_to(&relation.schema, &relation.name) {
            self.changes.channels.insert(oid);
        } else {
            self.changes.channels.remove(&oid);
        }
        let is_captured = task.config.captures(&relation.schema, &relation.name);
        let is_read = is_captured || self.changes.channels.contains(&oid);
        let (mut wire, mut layout) = (self.borrow_after_ddl(is_read).await?, None);
        let name = is_captured.then(|| format!("{}.{}", relation.schema, relation.name));
        let is_known = task.coverage.lock().knows(oid, name.as_deref());
        if !is_known {
            audit::run(task, &mut wire).await?;
        }
        if task.coverage.lock().compare(oid, name.as_deref()) {
            task.show_audit(None);
        }
        if is_captured {
            let mut definition = catalog::definition(&mut wire, task.config, oid).await?;
            // The catalog has nothing about a dropped table.
            if let Some(Some(last)) = self.changes.layouts.get(&oid)
                && definition.columns.is_empty()
            {
                definition = last.definition.clone();
            }
            let oids = relation.columns.iter().map(|column| column.type_oid).collect();
            let types = catalog::types(&mut wire, oids).await?;
            layout = Some(Layout::new(task, relation, definition, &types)?);
        } else {
            partitions::check(&mut wire, task.config, oid).await?;
        }
        task.give_back(wire);
        self.changes.layouts.insert(oid, layout);
        Ok(())
    }

    /// A connection whose catalog shows the DDL of the current transaction. `is_read` says whether the task
    /// reads the changed table.
    async fn borrow_after_ddl(&mut self, is_read: bool) -> Result<Wire, Error> {
        let mut wire = self.task.borrow().await?;
        let Some(xid) = self.changes.xid() else { return Ok(wire) };
        let has_waited = self.invisible_xid == Some(xid);
        if !has_waited && catalog::wait_for_ddl(&mut wire, xid).await? {
            return Ok(wire);
        }
        let fact = format!(
            "the transaction {xid} has changed a table, but its commit is still not visible: check the \
             standbys in synchronous_standby_names"
        );
        // An invisible partition looks like an unrelated table, so its rows would be dropped.
        // But if the commit waits for this task, a retry would block it for good.
        if !is_read
            && (!catalog::may_be_standby(&mut wire).await?
                || catalog::tables(&mut wire, self.task.config)
                    .await?
                    .iter()
                    .any(|it| it.is_partitioned))
        {
            return Err(Error::transient(fact));
        }
        if !has_waited {
            self.invisible_xid = Some(xid);
            self.task.warn(format!("{fact}; the task continues with the earlier catalog"));
        }
        Ok(wire)
    }

    async fn heartbeat(&mut self) -> Result<(), Error> {
        let common = &self.task.config.common;
        let Some(interval) = common.heartbeat.filter(|_| self.next_heartbeat <= Instant::now())
        else {
            return Ok(());
        };
        if let Some(query) = &common.heartbeat_query {
            let task = self.task;
            let outcome = async {
                let mut wire = task.borrow().await?;
                wire.query(query).await.map(|_| task.give_back(wire))
            };
            let error = outcome.await.err();
            let warning = error.as_ref().map(|it| format!("heartbeat.action.query fails: {it}"));
            if let Some(warning) = warning.as_ref().filter(|_| error != self.heartbeat_error) {
                tracing::warn!(connector = task.context.name(), "{warning}");
            }
            task.context.progress().set("heartbeat_warning", warning);
            self.heartbeat_error = error;
        }
        self.next_heartbeat = Instant::now() + interval;
        Ok(self.changes.emitter.heartbeat()?)
    }

    /// Sends the records so far. Without records it sends only the offset, so that the slot moves on.
    async fn flush(&mut self) -> Result<(), Error> {
        self.batch_bytes = 0;
        let (position, records) =
            (self.changes.position, std::mem::take(&mut self.changes.emitter.records));
        let is_due =
            self.sent.is_none_or(|(sent, at)| sent != position && at.elapsed() >= QUIET_INTERVAL);
        self.task.context.progress().set("lag_ms", self.changes.lag_millis());
        if is_due || !records.is_empty() {
            self.task.send(records, position, position.offset(self.changes.micros())).await?;
            self.sent = Some((position, Instant::now()));
        }
        Ok(())
    }
}
