//! Holds each transaction back until its end, and removes the changes that it rolls back.
//!
//! The server logs such changes if the transaction has also created a temporary table, or changed a table without
//! transactions. A transaction that exceeds the buffer is read twice, first only for its rollbacks.

use crate::charset::Charsets;
use crate::event::Event;
use crate::log::{Entry, Log, ended};
use crate::position::Place;
use crate::sql::Statement;
use crate::task::Task;
use headwater_connector::Error;
use std::collections::{BTreeMap, VecDeque};

const BUFFER_BYTES_MAX: usize = 8 << 20;
/// A rollback to a savepoint beyond this number may stop the task.
const SAVEPOINTS_MAX: usize = 100_000;

pub(crate) struct Buffer {
    log: Log,
    /// Each event has its number from `rollbacks`.
    queue: VecDeque<(u64, Entry)>,
    /// The start of the transaction that is held back, and its size so far.
    held: Option<(Place, usize)>,
    rollbacks: Rollbacks,
}

/// Finds the events of a transaction that are rolled back. It does no I/O.
#[derive(Default)]
struct Rollbacks {
    /// The number of the last statement or event of rows. Other events may differ between two connections.
    number: u64,
    begin: u64,
    savepoints: BTreeMap<String, u64>,
    /// The first and the last number of each range that is rolled back. The last is the rollback itself.
    undone: BTreeMap<u64, u64>,
    /// `undone` already covers the rest of the transaction.
    is_complete: bool,
}

#[derive(PartialEq)]
enum Boundary {
    Begin,
    End,
}

impl Buffer {
    pub(crate) fn new(log: Log) -> Self {
        Self { log, queue: VecDeque::new(), held: None, rollbacks: Rollbacks::default() }
    }

    /// After `None` the caller calls [`scan`](Self::scan). It may drop this future without losing an event.
    pub(crate) async fn next(&mut self, charsets: &Charsets) -> Result<Option<Entry>, Error> {
        loop {
            match self.held {
                Some((_, bytes)) if bytes > BUFFER_BYTES_MAX => return Ok(None),
                Some(_) => {}
                None => {
                    if let Some((number, mut entry)) = self.queue.pop_front() {
                        self.rollbacks.remove(number, &mut entry.event);
                        return Ok(Some(entry));
                    }
                }
            }
            let entry = self.log.next(charsets).await?.ok_or_else(ended)?;
            match self.rollbacks.note(&entry.event) {
                Some(Boundary::Begin) => self.held = Some((entry.start(), 0)),
                Some(Boundary::End) => self.held = None,
                None => {}
            }
            if let Some((_, bytes)) = &mut self.held {
                *bytes += entry.bytes + size_of::<Entry>();
            }
            self.queue.push_back((self.rollbacks.number, entry));
        }
    }

    /// Reads the held transaction to its end on a second connection, and releases it.
    pub(crate) async fn scan(&mut self, task: &Task<'_>) -> Result<(), Error> {
        let Some((start, _)) = &self.held else { return Ok(()) };
        let mut log = Log::peek(task.config, &task.server, start, None).await?;
        let mut ahead = Rollbacks { number: self.rollbacks.begin - 1, ..Rollbacks::default() };
        let mut has_begun = false;
        loop {
            let entry = log.next_in_time(task.config, &task.charsets).await?.ok_or_else(ended)?;
            if ahead.note(&entry.event).is_some() && std::mem::replace(&mut has_begun, true) {
                break;
            }
        }
        (self.rollbacks.undone, self.rollbacks.is_complete, self.held) = (ahead.undone, true, None);
        Ok(())
    }
}

impl Rollbacks {
    fn note(&mut self, event: &Event) -> Option<Boundary> {
        let statement = match event {
            Event::Group { begins: true, .. } => &Statement::Begin { is_xa: false },
            Event::Group { .. } | Event::End => return Some(Boundary::End),
            Event::Query(query) => &query.statement,
            Event::Rows(_) => &Statement::Other,
            _ => return None,
        };
        self.number += 1;
        match statement {
            Statement::Begin { .. } => {
                *self = Self { number: self.number, begin: self.number, ..Self::default() };
                return Some(Boundary::Begin);
            }
            _ if self.is_complete => {}
            Statement::Savepoint(name) => {
                if self.savepoints.len() >= SAVEPOINTS_MAX {
                    self.savepoints.pop_first();
                }
                self.savepoints.insert(name.clone(), self.number);
            }
            Statement::Rollback { savepoint } => {
                let first =
                    savepoint.as_ref().map_or(Some(&self.begin), |it| self.savepoints.get(it));
                if let Some(first) = first {
                    self.undone.split_off(first);
                    self.undone.insert(*first, self.number);
                }
            }
            _ => {}
        }
        statement.ends_transaction().then_some(Boundary::End)
    }

    /// A removed event still counts, because an offset names an event by its place in the transaction.
    fn remove(&self, number: u64, event: &mut Event) {
        let is_removable = match &*event {
            Event::Query(it) => matches!(it.statement, Statement::Rollback { savepoint: Some(_) }),
            other => matches!(other, Event::Rows(_)),
        };
        if is_removable
            && self.undone.range(..=number).next_back().is_some_and(|it| number <= *it.1)
        {
            *event = Event::Other;
        }
    }
}
