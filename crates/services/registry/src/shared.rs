//! The state that the registry's tasks share, and how a request is decided on it.

use crate::api::{self, Decision, Policy, Request};
use crate::election::Role;
use crate::error::{Code, Refusal};
use crate::mirror::MIRRORED;
use crate::store::Store;
use headwater_http::PeerGroup;
use headwater_state_topic::{Entry, State, StateTopic};
use parking_lot::Mutex;
use std::fmt::Display;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::sync::{Semaphore, watch};

/// The requests that parse or compare schemas at one time. Each may take a thread and much memory.
const PARSING_MAX: usize = 4;

/// The skipped records that are logged one by one.
const WARNINGS_MAX: u64 = 100;

/// A request works on a snapshot, so a slow one holds no lock. A snapshot shares the indexes with its successors.
#[derive(Default)]
pub(crate) struct Current(pub Arc<Store>);

impl State for Current {
    fn apply(&mut self, entry: &Entry<'_>) {
        let store = Arc::make_mut(&mut self.0);
        let (key, offset) = (entry.key.unwrap_or_default(), entry.offset);
        let (unsupported, undecrypted) = (store.unsupported.len(), store.undecrypted);
        if let Err(reason) = store.apply(key, entry.value, entry.timestamp)
            && store.skipped <= WARNINGS_MAX
        {
            tracing::warn!(%offset, reason, "the registry skips a record of its topic");
        }
        for member in store.unsupported.iter().skip(unsupported) {
            tracing::warn!(
                %offset,
                key = %String::from_utf8_lossy(key),
                %member,
                "another registry has stored a member that has no effect here, in this record and possibly in later ones"
            );
        }
        if store.undecrypted > undecrypted && store.undecrypted <= WARNINGS_MAX {
            tracing::warn!(
                %offset,
                key = %String::from_utf8_lossy(key),
                "a sensitive property is encrypted, and is omitted until the registry has loaded its key at startup"
            );
        }
    }
}

pub(crate) struct Shared {
    pub topic: StateTopic<Current>,
    pub role: watch::Sender<Role>,
    pub peers: PeerGroup,
    /// The reason why the topic is no safe place for schemas now.
    pub unsafe_topic: Mutex<Option<String>>,
    /// The topic has lost records of the store. The text tells the operator what to do, and stays until a restart.
    pub loss: watch::Sender<Option<String>>,
    /// Whether the brokers have denied the last write. It is no obstacle, because only a write shows that it has ended.
    pub is_write_denied: AtomicBool,
    pub policy: Arc<Policy>,
    parsing: Arc<Semaphore>,
}

/// The outcome of a request on the store as it was after `applied` records.
pub(crate) struct Decided {
    pub applied: u64,
    pub outcome: Result<Decision, Refusal>,
}

impl Shared {
    pub(crate) fn new(topic: StateTopic<Current>, policy: Policy, peers: PeerGroup) -> Self {
        Self {
            topic,
            peers,
            role: watch::Sender::new(Role::Undecided),
            unsafe_topic: Mutex::new(None),
            loss: watch::Sender::new(None),
            is_write_denied: AtomicBool::new(false),
            policy: Arc::new(policy),
            parsing: Arc::new(Semaphore::new(PARSING_MAX)),
        }
    }

    pub(crate) fn store(&self) -> Arc<Store> {
        self.topic.read(|current| current.0.clone())
    }

    pub(crate) fn leads(&self) -> bool {
        *self.role.borrow() == Role::Leader
    }

    pub(crate) fn is_mirrored(&self) -> bool {
        *self.role.borrow() == Role::Leaderless(MIRRORED)
    }

    pub(crate) fn report_loss(&self, cause: impl Display) {
        let reason = format!(
            "{cause}; save the schemas with `headwater schema export` while this registry runs, \
             then restart all registries and run `headwater schema import`"
        );
        tracing::error!(reason, "the registry refuses changes");
        self.loss.send_replace(Some(reason));
    }

    pub(crate) fn report_rollback(&self) {
        self.report_loss("the registry's topic has lost records, as after a restore");
    }

    /// The reason why the registry makes no changes now.
    pub(crate) fn obstacle(&self) -> Option<String> {
        let loss = self.loss.borrow().clone();
        loss.or_else(|| self.unsafe_topic.lock().clone())
    }

    /// The obstacle as a word for the group's metadata, which `cluster health` reads.
    pub(crate) fn obstacle_kind(&self) -> Option<&'static str> {
        let loss = self.loss.borrow().as_ref().map(|_| "topic_lost");
        loss.or_else(|| self.unsafe_topic.lock().as_ref().map(|_| "topic_unsafe"))
            .or_else(|| self.is_write_denied.load(Ordering::Relaxed).then_some("write_denied"))
    }

    pub(crate) fn check_topic_is_safe(&self) -> Result<(), Refusal> {
        match self.obstacle() {
            Some(reason) => {
                Err(Code::Store.because(format_args!("The registry refuses changes: {reason}")))
            }
            None => Ok(()),
        }
    }

    pub(crate) async fn decide(&self, request: &Arc<Request>) -> Decided {
        let decide = |store: &Store, policy: &Policy, request: &Request| Decided {
            applied: store.applied,
            outcome: api::decide(store, policy, request),
        };
        if request.is_quick() {
            return self.topic.read(|current| decide(&current.0, &self.policy, request));
        }
        let turn = self.parsing.clone().acquire_owned().await;
        let (store, policy, request) = (self.store(), self.policy.clone(), request.clone());
        let applied = store.applied;
        let work = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            decide(&store, &policy, &request)
        });
        work.await.unwrap_or_else(|error| {
            tracing::error!(%error, "the registry has failed on a request");
            Decided {
                applied,
                outcome: Err(Code::Store.because("The registry has failed on this request.")),
            }
        })
    }
}
