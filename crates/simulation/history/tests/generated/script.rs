//! A history as a list of lines that can be changed before it is played.

use headwater_history::{History, Key, Operation, Outcome, Process, Start};
use headwater_types::Offset;

/// One event.
#[derive(Clone, Debug)]
pub enum Line {
    Invoke {
        process: Process,
        operation: Operation,
    },
    /// Of the operation that was begun as the so-manieth.
    Complete {
        operation: usize,
        outcome: Outcome,
    },
    Assign {
        process: Process,
        keys: Vec<Key>,
        start: Start,
    },
    Crash(Process),
    Commit {
        process: Process,
        key: Key,
        next: Offset,
        unfinished: Offset,
    },
    Deleted(Key, Offset),
    Damaged(Key, Offset),
    Contiguous(Key),
    Final,
}

/// Plays the lines; the time is a line's number.
pub fn play(lines: &[Line]) -> History {
    let mut history = History::new();
    let mut ids = Vec::new();
    for (line, time) in lines.iter().zip(0..) {
        match line.clone() {
            Line::Invoke { process, operation } => {
                ids.push(history.invoke(process, time, operation));
            }
            Line::Complete { operation, outcome } => {
                history.complete(ids[operation], time, outcome).expect("it fits");
            }
            Line::Assign { process, keys, start } => history.assign(process, keys, start),
            Line::Crash(process) => history.crash(process),
            Line::Commit { process, key, next, unfinished } => {
                history.commit(process, key, next, unfinished);
            }
            Line::Deleted(key, offset) => history.deleted_below(key, offset),
            Line::Damaged(key, offset) => history.damaged(key, offset),
            Line::Contiguous(key) => history.contiguous(key),
            Line::Final => history.final_phase(),
        }
    }
    history
}
