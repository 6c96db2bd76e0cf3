//! The registry's answers, and the questions that are open.
//!
//! A yes holds until the registry says no, so known ids pass while it is down. A no counts only for requests that came
//! before the question went out, because a producer may register a schema right after another has misused its id.

use super::Question;
use crate::outbox::{Effect, Outbox};
use crate::shell::Due;
use headwater_types::{Now, Ticket};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

/// A record with an id whose answer is this old passes, and makes the broker ask again. In ms.
const REFRESH_MS: u64 = 60_000;

/// After a failed lookup, requests with that id do not wait for the next one for so long. They would hold up the other
/// topics of their connection. In ms.
const FAILURE_KEPT_MS: u64 = 10_000;

/// Answers that are kept. Beyond that the oldest tenth is forgotten.
const ANSWERS_MAX: usize = 100_000;

/// Questions that wait for the shell. A further one is asked when there is room.
const QUEUED_MAX: usize = 1_000;

/// The same for one topic, so that a producer of random ids does not hold up the other topics.
const QUEUED_OF_TOPIC_MAX: usize = 32;

/// The moment at which a request came, as the number of lookups before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Since(u64);

/// The result of a request's check of one id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Registered,
    NotRegistered,
    /// The registry has not answered.
    Unavailable,
    /// The request has to wait.
    Open,
}

/// A question that the shell is asking. It goes back to [`KnownSchemas::answered`].
#[derive(Debug)]
pub struct Lookup {
    /// The question.
    pub question: Question,
    began: Since,
}

#[derive(Clone, Copy)]
struct Answer {
    /// `None` after a failure.
    is_registered: Option<bool>,
    began: Since,
    at_ms: u64,
}

/// The schemas that this broker has asked about.
#[derive(Default)]
pub struct KnownSchemas {
    has_registry: AtomicBool,
    lookups: AtomicU64,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    answers: BTreeMap<Question, Answer>,
    queued: VecDeque<Question>,
    /// The questions that are queued or being asked.
    open: BTreeSet<Question>,
    /// Each answer wakes all of these.
    waiters: Vec<Ticket>,
}

impl KnownSchemas {
    /// The shell will answer questions.
    pub fn use_registry(&self) {
        self.has_registry.store(true, Relaxed);
    }

    pub(crate) fn has_registry(&self) -> bool {
        self.has_registry.load(Relaxed)
    }

    pub(crate) fn since(&self) -> Since {
        Since(self.lookups.load(Relaxed))
    }

    /// Judges an id, and has the registry asked if that is needed.
    pub(crate) fn judge(
        &self,
        question: &Question,
        since: Since,
        now: Now,
        out: &mut Outbox,
    ) -> Verdict {
        let mut state = self.state.lock();
        let (verdict, asks) = match state.answers.get(question).copied() {
            Some(Answer { is_registered: Some(true), at_ms, .. }) => {
                (Verdict::Registered, now.monotonic_ms.saturating_sub(at_ms) >= REFRESH_MS)
            }
            Some(Answer { is_registered: Some(false), began, .. }) if began >= since => {
                (Verdict::NotRegistered, false)
            }
            Some(Answer { is_registered: None, began, .. }) => {
                (Verdict::Unavailable, began < since)
            }
            _ => (Verdict::Open, true),
        };
        if asks && state.has_room_for(question) && state.open.insert(question.clone()) {
            state.queued.push_back(question.clone());
            out.push(Effect::schedule(Due::SchemaLookups, None));
        }
        verdict
    }

    /// The next answer wakes the request. It has to judge its ids after this call, or it may miss that answer.
    pub(crate) fn wait(&self, ticket: Ticket) {
        self.state.lock().waiters.push(ticket);
    }

    pub(crate) fn stop_waiting(&self, ticket: Ticket) {
        self.state.lock().waiters.retain(|waiter| *waiter != ticket);
    }

    /// The next question for the registry.
    pub fn next_lookup(&self) -> Option<Lookup> {
        let question = self.state.lock().queued.pop_front()?;
        Some(Lookup { question, began: Since(self.lookups.fetch_add(1, Relaxed)) })
    }

    /// The registry has answered. `None` if it could not.
    pub fn answered(
        &self,
        Lookup { question, began }: Lookup,
        is_registered: Option<bool>,
        now: Now,
        out: &mut Outbox,
    ) {
        let mut state = self.state.lock();
        state.open.remove(&question);
        let before = state.answers.get(&question).and_then(|answer| answer.is_registered);
        let is_registered = is_registered.or(before.filter(|was_registered| *was_registered));
        if state.answers.len() >= ANSWERS_MAX {
            state.forget_oldest();
        }
        state.answers.insert(question, Answer { is_registered, began, at_ms: now.monotonic_ms });
        state.waiters.drain(..).for_each(|ticket| out.wake(ticket));
    }

    /// Forgets old failures and rejections.
    pub(crate) fn tick(&self, now: Now) {
        self.state.lock().answers.retain(|_, answer| {
            answer.is_registered == Some(true)
                || now.monotonic_ms.saturating_sub(answer.at_ms) < FAILURE_KEPT_MS
        });
    }
}

impl State {
    fn has_room_for(&self, question: &Question) -> bool {
        let of_topic = self.queued.iter().filter(|it| it.subjects.topic == question.subjects.topic);
        self.queued.len() < QUEUED_MAX && of_topic.count() < QUEUED_OF_TOPIC_MAX
    }

    fn forget_oldest(&mut self) {
        let mut ages: Vec<Since> = self.answers.values().map(|answer| answer.began).collect();
        ages.sort_unstable();
        let oldest_kept = ages.get(ANSWERS_MAX / 10).copied();
        self.answers.retain(|_, answer| Some(answer.began) >= oldest_kept);
    }
}
