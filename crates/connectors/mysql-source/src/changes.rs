//! Collects the records of the stream, and keeps the position after them. It does no I/O.

use crate::gtid::Gtid;
use crate::log::Entry;
use crate::position::{Place, Position, Step};
use crate::task::{Provenance, Task};
use headwater_connector::Error;
use headwater_debezium::envelope::Emitter;
use headwater_formats::Value;

/// A transaction, or a single statement, that the server is sending.
#[derive(Default)]
pub(crate) struct Group {
    gtid: Option<Gtid>,
    /// The event that has begun the transaction. A single statement has none.
    begin: Option<Place>,
    /// The events since then, with that one.
    events: u64,
    /// The id in the records, if they have one.
    id: Option<String>,
    is_announced: bool,
    has_exact_time: bool,
    pub is_xa: bool,
    pub has_captured_rows: bool,
}

pub(crate) struct Changes<'a> {
    task: &'a Task<'a>,
    pub emitter: Emitter<'a>,
    /// A task that starts here sends exactly the records that follow those so far.
    pub position: Position,
    pub provenance: Provenance,
    pub group: Option<Group>,
    /// The end of the current event, and the second in which the server created its file.
    pub event_end: Place,
    file_created: Option<u64>,
}

impl<'a> Changes<'a> {
    pub(crate) fn new(task: &'a Task<'a>, position: Position) -> Result<Self, Error> {
        let emitter = Emitter::new(&task.config.common, task.config.connector)?;
        let provenance = Provenance::of_snapshot(&position.place);
        let (group, event_end, file_created) = Default::default();
        Ok(Self { task, emitter, position, provenance, group, event_end, file_created })
    }

    pub(crate) fn is_between_transactions(&self) -> bool {
        self.group.is_none() && self.position.step.is_none()
    }

    pub(crate) fn is_in_transaction(&self) -> bool {
        self.group.as_ref().is_some_and(|it| it.begin.is_some())
    }

    /// Notes the header of the next event.
    pub(crate) fn enter(&mut self, entry: &Entry) {
        if entry.seconds > 0 && self.group.as_ref().is_none_or(|it| !it.has_exact_time) {
            self.provenance.micros = i64::from(entry.seconds) * 1_000_000;
        }
        (self.provenance.server, self.provenance.place) = (entry.server, entry.start());
        (self.event_end, self.file_created) = (entry.end.clone(), entry.file_created);
    }

    /// Counts the event, or moves the position past one that belongs to no transaction.
    pub(crate) fn leave(&mut self) {
        match &mut self.group {
            Some(group) => group.events += 1,
            // Only the next event tells when a new file was created.
            None if self.position.step.is_none() && self.file_created.is_some() => {
                self.move_to(self.event_end.clone());
            }
            None => {}
        }
    }

    fn move_to(&mut self, place: Place) {
        (self.position.place, self.position.file_created) = (place, self.file_created);
        self.position.server = Some(self.task.server.identity.clone());
    }

    pub(crate) fn open(&mut self, gtid: Option<Gtid>, micros: Option<i64>) {
        self.provenance.micros = micros.unwrap_or(self.provenance.micros);
        self.provenance.gtid = gtid.map(|it| it.to_string()).into();
        self.group = Some(Group { gtid, has_exact_time: micros.is_some(), ..Group::default() });
    }

    pub(crate) fn begin(&mut self, is_xa: bool) {
        let place = self.provenance.place.clone();
        let server = self.position.server.as_ref();
        if self.position.place != place || server.is_some_and(|it| *it != self.task.server.identity)
        {
            self.restart_transaction();
        }
        let group = self.group.get_or_insert_default();
        group.id = self.emitter.transactions.as_ref().map(|_| match group.gtid {
            Some(gtid) => gtid.to_string(),
            None => format!("file={},pos={}", place.file, place.pos),
        });
        (group.begin, group.events, group.is_xa) = (Some(place), 0, is_xa);
    }

    /// Another server may have cut the unfinished transaction into other events, so its count of them is of no use.
    fn restart_transaction(&mut self) {
        self.position.unfinished = None;
        if self.position.step.take().is_some() {
            self.task.warn(
                "the unfinished transaction has another place in this log, so its first changes come twice".to_owned(),
            );
        }
    }

    /// Adds the records for a row of the current event, and returns false if an earlier task has sent them.
    ///
    /// Such records are made again and dropped, so that the counts of the transaction stay right.
    pub(crate) fn step(
        &mut self,
        row: u64,
        add: impl FnOnce(&mut Emitter<'a>, &Provenance, Option<&str>) -> Result<(), Error>,
    ) -> Result<bool, Error> {
        let before = self.emitter.records.len();
        self.announce();
        let group = self.group.get_or_insert_default();
        add(&mut self.emitter, &self.provenance, group.id.as_deref())?;
        let Some(begin) = &group.begin else { return Ok(true) };
        let step = Step { event: group.events, row: row + 1 };
        if self.position.step.is_some_and(|sent| step <= sent) {
            self.emitter.records.truncate(before);
            return Ok(false);
        }
        if self.position.step.replace(step).is_none() {
            let begin = begin.clone();
            self.position.unfinished = group.gtid.map(Into::into);
            self.move_to(begin);
        }
        Ok(true)
    }

    /// The record of a transaction's start goes with its first change, because no position lies between the two.
    fn announce(&mut self) {
        if let (Some(transactions), Some(group)) = (&mut self.emitter.transactions, &mut self.group)
            && !group.is_announced
            && let Some(id) = &group.id
        {
            group.is_announced = true;
            self.emitter
                .records
                .push(transactions.begin(id.clone(), self.provenance.micros / 1000));
        }
    }

    /// Ends the transaction or the statement. The caller then calls [`leave`](Self::leave).
    pub(crate) fn end(&mut self) {
        self.announce();
        let group = self.group.take().unwrap_or_default();
        if let (Some(transactions), Some(id)) = (&self.emitter.transactions, group.id) {
            self.emitter.records.push(transactions.end(id, self.provenance.micros / 1000));
        }
        if group.begin.is_none() {
            self.restart_transaction();
        }
        (self.position.step, self.position.unfinished) = (None, None);
        match (&mut self.position.gtids, group.gtid) {
            (Some(gtids), Some(gtid)) => gtids.add(gtid),
            (gtids, _) => *gtids = None,
        }
        let Provenance { gtid, thread, query, .. } = &mut self.provenance;
        (*gtid, *thread, *query) = (Value::Null, Value::Null, Value::Null);
    }
}
