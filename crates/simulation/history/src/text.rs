//! The text format of a history, with one event per line. Real processes write it, and a failing simulation saves it.
//!
//! ```text
//! # a comment
//! assign 2 beginning 0 1          process, `kept` or `beginning`, keys
//! invoke 0 1 100 it s:0:17 w:0:18 poll
//! ok 0 120 5 - p:0:4:16:0:5:17
//! ```
//!
//! - `invoke ID PROCESS TIME FLAGS PART...`: flags are `-` or letters, `i`dempotent, `s`ubscribed,
//!   `c`ommitted only, `t`ransactional; a part is `s:KEY:VALUE`, `w:KEY:VALUE` (a weak send) or
//!   `poll`. An id is any number that no other operation of the file has.
//! - `ok|fail|info ID TIME SEEN...`: one result for each part, or fewer if the rest is unknown. A send's result is its
//!   offset or `-`. A poll's result is `p`, followed by `:KEY:OFFSET:VALUE` for each record. If a group moved
//!   partitions meanwhile, the line ends with `r`, followed by `:KEY` for each.
//! - `crash PROCESS`, `commit PROCESS KEY NEXT UNFINISHED`, `deleted KEY OFFSET`,
//!   `damaged KEY OFFSET`, `contiguous KEY`, `compacted KEY RECORD-KEYS`, `final`.
//!
//! The lines are in event order. Each history has one canonical form: parsing and printing gives the same text, except
//! for comments and operation ids.

use crate::history::{Event, History, Misuse, Row, SEND, Start, slice};
use crate::operation::{
    End, Flags, Key, Micro, Operation, OperationId, Outcome, Process, Record, Seen, Value,
};
use headwater_types::Offset;
use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

/// An error in the text form of a history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ParseError {
    /// The line, from 1.
    pub line: usize,
    /// A description of the problem.
    pub problem: String,
}

impl fmt::Display for ParseError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}: {}", self.line, self.problem)
    }
}

impl std::error::Error for ParseError {}

impl History {
    /// Reads the text form.
    ///
    /// # Errors
    ///
    /// A line is not a valid event, or refers to an unknown operation.
    pub fn parse(text: &str) -> Result<Self, ParseError> {
        let mut history = Self::new();
        let mut ids = BTreeMap::new();
        for (number, line) in text.lines().enumerate() {
            let line = line.trim();
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            let taken = history.take(line, &mut ids);
            taken.map_err(|problem| ParseError { line: number + 1, problem })?;
        }
        Ok(history)
    }

    fn take(&mut self, line: &str, ids: &mut BTreeMap<u64, OperationId>) -> Result<(), String> {
        let mut words = Words::of(line);
        match words.word("an event")? {
            "invoke" => {
                let id = words.number("an id")?;
                let (process, time) =
                    (Process(words.number("a process")?), words.number("a time")?);
                let flags = flags(words.word("flags")?)?;
                let micros = words.words.map(micro).collect::<Result<_, _>>()?;
                let operation = self.invoke(process, time, Operation { micros, flags });
                if ids.insert(id, operation).is_some() {
                    return Err(format!("there is an operation {id} already"));
                }
            }
            end @ ("ok" | "fail" | "info") => {
                let id: u64 = words.number("an id")?;
                let time = words.number("a time")?;
                let mut outcome = Outcome {
                    end: match end {
                        "ok" => End::Ok,
                        "fail" => End::Fail,
                        _ => End::Info,
                    },
                    ..Outcome::default()
                };
                for word in words.words {
                    seen(word, &mut outcome)?;
                }
                let id = ids.get(&id).ok_or_else(|| format!("no operation {id}"))?;
                self.complete(*id, time, outcome).map_err(|misuse: Misuse| misuse.to_string())?;
            }
            "assign" => {
                let process = Process(words.number("a process")?);
                let start = match words.word("a start")? {
                    "kept" => Start::Kept,
                    "beginning" => Start::Beginning,
                    other => return Err(format!("`{other}` is neither kept nor beginning")),
                };
                let keys: Vec<Key> =
                    words.words.map(|word| number(word).map(Key)).collect::<Result<_, _>>()?;
                self.assign(process, keys, start);
            }
            "crash" => self.crash(Process(words.last("a process")?)),
            "commit" => {
                let (process, key) = (Process(words.number("a process")?), words.key()?);
                let next = words.offset()?;
                self.commit(process, key, next, Offset(words.last("an offset")?));
            }
            "deleted" => {
                let key = words.key()?;
                self.deleted_below(key, Offset(words.last("an offset")?));
            }
            "damaged" => {
                let key = words.key()?;
                self.damaged(key, Offset(words.last("an offset")?));
            }
            "contiguous" => self.contiguous(Key(words.last("a key")?)),
            "compacted" => {
                let key = words.key()?;
                self.compacted(key, words.last("a number of record keys")?);
            }
            "final" => self.final_phase(),
            other => return Err(format!("`{other}` is no event")),
        }
        Ok(())
    }
}

pub(crate) struct Words<'t> {
    words: std::str::SplitAsciiWhitespace<'t>,
}

impl<'t> Words<'t> {
    pub fn of(line: &'t str) -> Self {
        Self { words: line.split_ascii_whitespace() }
    }

    pub fn word(&mut self, what: &str) -> Result<&'t str, String> {
        self.words.next().ok_or_else(|| format!("{what} is missing"))
    }

    pub fn number<N: FromStr>(&mut self, what: &str) -> Result<N, String> {
        number(self.word(what)?)
    }

    pub fn key(&mut self) -> Result<Key, String> {
        self.number("a key").map(Key)
    }

    pub fn offset(&mut self) -> Result<Offset, String> {
        self.number("an offset").map(Offset)
    }

    pub fn last<N: FromStr>(&mut self, what: &str) -> Result<N, String> {
        let number = self.number(what)?;
        match self.words.next() {
            None => Ok(number),
            Some(more) => Err(format!("`{more}` is too much")),
        }
    }
}

pub(crate) fn number<N: FromStr>(word: &str) -> Result<N, String> {
    word.parse().map_err(|_| format!("`{word}` is no number that fits"))
}

fn flags(word: &str) -> Result<Flags, String> {
    let mut flags = Flags::default();
    for letter in word.chars() {
        match letter {
            '-' => {}
            'i' => flags.idempotent = true,
            's' => flags.subscribed = true,
            'c' => flags.read_committed = true,
            't' => flags.transactional = true,
            other => return Err(format!("`{other}` is no flag")),
        }
    }
    Ok(flags)
}

fn micro(word: &str) -> Result<Micro, String> {
    let fields: Vec<&str> = word.split(':').collect();
    match fields.as_slice() {
        ["poll"] => Ok(Micro::Poll),
        [kind @ ("s" | "w"), key, value] => Ok(Micro::Send {
            key: Key(number(key)?),
            value: Value(number(value)?),
            weak: *kind == "w",
        }),
        _ => Err(format!("`{word}` is no part of an operation")),
    }
}

fn seen(word: &str, outcome: &mut Outcome) -> Result<(), String> {
    if word == "-" {
        outcome.seen.push(Seen::Sent(None));
    } else if let Some(records) = word.strip_prefix('p') {
        let fields: Vec<&str> = records.split(':').skip(1).collect();
        let records = fields.chunks(3).map(|fields| match fields {
            [key, offset, value] => Ok(Record {
                key: Key(number(key)?),
                offset: Offset(number(offset)?),
                value: Value(number(value)?),
            }),
            _ => Err(format!("`{word}` ends within a record")),
        });
        outcome.seen.push(Seen::Polled(records.collect::<Result<_, String>>()?));
    } else if let Some(keys) = word.strip_prefix('r') {
        let keys = keys.split(':').skip(1).map(|key| number(key).map(Key));
        outcome.rebalanced = keys.collect::<Result<_, String>>()?;
    } else {
        outcome.seen.push(Seen::Sent(Some(Offset(number(word)?))));
    }
    Ok(())
}

impl fmt::Display for History {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for event in &self.events {
            match *event {
                Event::Invoke(id) => self.print_invoke(id, f)?,
                Event::Complete(id) => self.print_complete(id, f)?,
                Event::Assign(place) => {
                    let Some(one) = self.assignments.get(place as usize) else { continue };
                    let start = match one.start {
                        Start::Kept => "kept",
                        Start::Beginning => "beginning",
                    };
                    write!(f, "assign {} {start}", one.process.0)?;
                    one.keys.iter().try_for_each(|key| write!(f, " {}", key.0))?;
                }
                Event::Crash(process) => write!(f, "crash {}", process.0)?,
                Event::Commit(place) => {
                    let Some(one) = self.commits.get(place as usize) else { continue };
                    let (next, unfinished) = (one.next, one.unfinished);
                    write!(f, "commit {} {} {next} {unfinished}", one.process.0, one.key.0)?;
                }
                Event::DeletedBelow(key, offset) => write!(f, "deleted {} {offset}", key.0)?,
                Event::Damaged(key, offset) => write!(f, "damaged {} {offset}", key.0)?,
                Event::Contiguous(key) => write!(f, "contiguous {}", key.0)?,
                Event::Compacted(key, keys) => write!(f, "compacted {} {keys}", key.0)?,
                Event::FinalPhase => write!(f, "final")?,
            }
            writeln!(f)?;
        }
        Ok(())
    }
}

impl History {
    fn print_invoke(&self, id: OperationId, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(row) = self.row(id) else { return Ok(()) };
        write!(f, "invoke {} {} {} ", id.0, row.process.0, row.invoked_at)?;
        let Flags { idempotent, subscribed, read_committed, transactional } = row.flags;
        let letters =
            [(idempotent, 'i'), (subscribed, 's'), (read_committed, 'c'), (transactional, 't')];
        if row.flags == Flags::default() {
            write!(f, "-")?;
        }
        for (_, letter) in letters.iter().filter(|(set, _)| *set) {
            write!(f, "{letter}")?;
        }
        let mut sends = slice(&self.sends, &row.sends).iter();
        for part in slice(&self.parts, &row.parts) {
            match sends.next_if_send(*part) {
                Some(send) => {
                    let kind = if send.weak { 'w' } else { 's' };
                    write!(f, " {kind}:{}:{}", send.key.0, send.value.0)?;
                }
                None => write!(f, " poll")?,
            }
        }
        Ok(())
    }

    fn print_complete(&self, id: OperationId, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(row) = self.row(id) else { return Ok(()) };
        let end = match row.end {
            End::Ok => "ok",
            End::Fail => "fail",
            End::Info => "info",
        };
        write!(f, "{end} {} {}", id.0, row.completed_at)?;
        self.print_seen(row, f)?;
        let rebalanced = slice(&self.rebalanced, &row.rebalanced);
        if !rebalanced.is_empty() {
            write!(f, " r")?;
            rebalanced.iter().try_for_each(|key| write!(f, ":{}", key.0))?;
        }
        Ok(())
    }

    fn print_seen(&self, row: &Row, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut sends = slice(&self.sends, &row.sends).iter();
        let mut reads = slice(&self.reads, &row.reads).iter();
        let parts = slice(&self.parts, &row.parts);
        // Print no results if none are known.
        let known = slice(&self.sends, &row.sends).iter().any(|send| send.offset.is_some());
        if !known && row.reads.is_empty() && row.end != End::Ok {
            return Ok(());
        }
        for part in parts {
            if let Some(send) = sends.next_if_send(*part) {
                match send.offset {
                    Some(offset) => write!(f, " {offset}")?,
                    None => write!(f, " -")?,
                }
                continue;
            }
            write!(f, " p")?;
            for read in reads.by_ref().take(*part as usize) {
                write!(f, ":{}:{}:{}", read.key.0, read.offset, read.value.0)?;
            }
        }
        Ok(())
    }
}

/// Advances an iterator over an operation's sends only if the given part is a send.
trait NextIfSend<'s> {
    fn next_if_send(&mut self, part: u32) -> Option<&'s crate::history::SendRow>;
}

impl<'s> NextIfSend<'s> for std::slice::Iter<'s, crate::history::SendRow> {
    fn next_if_send(&mut self, part: u32) -> Option<&'s crate::history::SendRow> {
        if part == SEND { self.next() } else { None }
    }
}
