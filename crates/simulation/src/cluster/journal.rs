//! Records all actions of a run's programs, so that two runs of a seed can be compared.
//!
//! The seed and these actions fully determine how the brokers and the network behave. So the first differing action
//! shows where nondeterminism came in.

use super::report::Problem;
use crate::agenda::Micros;
use crate::client::NetworkAction;
use crate::trace::Trace;
use std::time::Duration;

#[derive(Default)]
pub(super) struct Journal(Vec<Entry>);

#[derive(PartialEq)]
struct Entry {
    at: Micros,
    program: String,
    action: String,
}

impl Journal {
    pub fn record_actions(&mut self, at: Micros, program: &str, actions: &[NetworkAction]) {
        for action in actions {
            let act = match action {
                NetworkAction::Connect(machine) => {
                    format!("connects to broker {}", machine.broker())
                }
                NetworkAction::Close(pipe) => format!("closes connection {}", pipe.0),
                NetworkAction::Send(pipe, bytes) => {
                    let mut trace = Trace::default();
                    trace.bytes(bytes);
                    let (count, hash) = (bytes.len(), trace.hash());
                    format!(
                        "sends {count} bytes with the hash {hash:016x} on connection {}",
                        pipe.0
                    )
                }
            };
            self.0.push(Entry { at, program: program.to_owned(), action: act });
        }
    }

    pub fn record_end(&mut self, at: Micros, program: &str, how: &str) {
        self.0.push(Entry { at, program: program.to_owned(), action: how.to_owned() });
    }

    /// Compares this run's program actions with those of `other`, and returns the first difference. Also reports a
    /// difference if `has_same_hash` is false, meaning that the runs' simulation events differ.
    pub fn difference(&self, other: &Self, has_same_hash: bool) -> Option<Problem> {
        let same = self.0.iter().zip(&other.0).take_while(|(one, other)| one == other).count();
        let [first, second] = [self, other].map(|journal| match journal.0.get(same) {
            Some(Entry { at, program, action: act }) => {
                format!("at {:.3?} `{program}` {act}", Duration::from_micros(*at))
            }
            None => "no program sends anything more".to_owned(),
        });
        (first != second || !has_same_hash).then_some(Problem::Diverged { first, second })
    }
}
