//! Deletes idle transactional ids through Headwater's own API. The coordinator decides which ids are idle, and checks
//! each again when it deletes it.

use crate::{Error, Status};
use headwater_client::admin::ListTransactions;
use headwater_client::internal::core::advice_for;
use headwater_client::{
    AdminClient, AdminError, Advice, Answers, CallError, Destination, Operation, Refusal,
    SendError, Subject,
};
use headwater_protocol::Request;
use headwater_protocol::messages::delete_transactional_ids::{
    DeletableTransactionalId, DeleteTransactionalIdsRequest, DeleteTransactionalIdsResponse,
};
use headwater_types::{BrokerId, ErrorCode};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

/// The ids to consider.
#[derive(Clone, Debug)]
pub enum Selection {
    /// These ids. Each that is missing or in use is an error.
    Named(BTreeSet<String>),
    /// All ids that begin with this text.
    Prefix(String),
}

/// The ids to delete.
#[derive(Debug)]
pub struct Plan {
    selection: Selection,
    idle_ms: i64,
    report: Report,
}

/// The selected ids.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Report {
    /// The ids, in order.
    pub transactions: Vec<Row>,
    /// The errors of single items. The rest of the report holds in spite of them.
    #[serde(skip)]
    pub errors: Vec<Error>,
}

/// One transactional id.
#[derive(Clone, Debug, Serialize)]
pub struct Row {
    /// The id.
    pub transactional_id: String,
    /// Kafka's name of its state.
    pub state: String,
    /// The broker that coordinates it.
    pub coordinator: i32,
    /// The time since its last change.
    pub idle_ms: i64,
    /// [`Status::Spared`] if it has an open transaction, or has not been idle for long enough.
    pub status: Status,
}

/// Finds the selected ids, and marks those that have been idle for `idle_ms`.
///
/// # Errors
/// No broker says which brokers exist, or a coordinator cannot delete ids.
pub async fn plan(admin: &AdminClient, selection: Selection, idle_ms: i64) -> Result<Plan, Error> {
    let (mut report, mut ids) = (Report::default(), BTreeMap::new());
    for (broker, listed) in admin.list_transactions(ListTransactions::default()).await? {
        match listed {
            Ok(listed) => {
                let selected = listed.into_iter().filter(|one| selection.has(&one.id));
                ids.extend(selected.map(|one| (one.id, broker)));
            }
            Err(error) => report.errors.push(error.into()),
        }
    }
    if let Selection::Named(named) = &selection
        && report.errors.is_empty()
    {
        let missing = named.iter().filter(|id| !ids.contains_key(*id));
        report.errors.extend(missing.cloned().map(Error::NoSuchTransactionalId));
    }
    let call = Delete { ids: ids.into_iter().collect(), idle_ms, validate_only: true };
    for ((transactional_id, broker), outcome) in admin.run(call).await {
        match outcome {
            Ok(found) => {
                let mut row = Row {
                    transactional_id,
                    state: String::new(),
                    coordinator: broker.0,
                    idle_ms: 0,
                    status: Status::Planned,
                };
                report.errors.extend(row.update(&found, &selection));
                report.transactions.push(row);
            }
            Err(AdminError::Call(CallError::Send { cause: SendError::Unsupported(_), .. })) => {
                return Err(Error::NoIdDeletion);
            }
            Err(error) => match error.error_code() {
                Some(ErrorCode::UnsupportedVersion) => return Err(Error::IdDeletionNeedsUpgrade),
                // The id has just expired.
                Some(ErrorCode::TransactionalIdNotFound) => {}
                _ => report.errors.push(error.into()),
            },
        }
    }
    Ok(Plan { selection, idle_ms, report })
}

impl Plan {
    /// The changes that the plan would make.
    pub fn report(&self) -> &Report {
        &self.report
    }

    /// Deletes the planned ids that are still idle.
    pub async fn execute(self, admin: &AdminClient) -> Report {
        let Self { selection, idle_ms, mut report } = self;
        let key = |row: &Row| (row.transactional_id.clone(), BrokerId(row.coordinator));
        let planned = report.transactions.iter().filter(|row| row.status == Status::Planned);
        let call = Delete { ids: planned.map(key).collect(), idle_ms, validate_only: false };
        let mut outcomes = admin.run(call).await;
        for row in &mut report.transactions {
            match outcomes.remove(&key(row)) {
                None => {}
                Some(Ok(found)) if found.is_deletable => row.status = Status::Done,
                Some(Ok(found)) => report.errors.extend(row.update(&found, &selection)),
                // An earlier attempt has deleted it.
                Some(Err(error))
                    if error.error_code() == Some(ErrorCode::TransactionalIdNotFound) =>
                {
                    row.status = Status::Done;
                }
                Some(Err(error)) => {
                    row.status = Status::Failed;
                    report.errors.push(error.into());
                }
            }
        }
        report
    }
}

impl Selection {
    fn has(&self, id: &str) -> bool {
        match self {
            Self::Named(named) => named.contains(id),
            Self::Prefix(prefix) => id.starts_with(prefix),
        }
    }
}

impl Row {
    /// Takes the coordinator's answer. Returns an error if it spares an id that the caller has named.
    fn update(&mut self, found: &DeletableTransactionalId, selection: &Selection) -> Option<Error> {
        (self.state, self.idle_ms) = (found.transaction_state.to_string(), found.idle_ms);
        if found.is_deletable {
            return None;
        }
        self.status = Status::Spared;
        match selection {
            Selection::Named(_) => Some(Error::TransactionalIdInUse(self.transactional_id.clone())),
            Selection::Prefix(_) => None,
        }
    }
}

struct Delete {
    /// Each id with its coordinator.
    ids: Vec<(String, BrokerId)>,
    idle_ms: i64,
    validate_only: bool,
}

impl Operation for Delete {
    type Key = (String, BrokerId);
    type Value = DeletableTransactionalId;
    type Request = DeleteTransactionalIdsRequest;

    fn keys(&self) -> Vec<Self::Key> {
        self.ids.clone()
    }

    fn subject(&self, (id, _): &Self::Key) -> Subject {
        Subject::TransactionalId(id.clone())
    }

    fn destination(&self, (_, broker): &Self::Key) -> Destination {
        Destination::Broker(*broker)
    }

    fn request(&self, keys: &[Self::Key], _: i16) -> Result<Self::Request, &'static str> {
        Ok(DeleteTransactionalIdsRequest {
            transactional_ids: keys.iter().map(|(id, _)| id.as_str().into()).collect(),
            idle_ms: self.idle_ms,
            validate_only: self.validate_only,
            ..Default::default()
        })
    }

    fn answered(
        &self,
        keys: &[Self::Key],
        response: DeleteTransactionalIdsResponse,
        _: i16,
    ) -> Answers<Self> {
        let Some(&(_, broker)) = keys.first() else { return Vec::new() };
        let answers = response.results.into_iter().map(|one| {
            let (api, key) = (Self::Request::KEY, (one.transactional_id.to_string(), broker));
            let refusal = Refusal::from_code(api, || self.subject(&key), one.error_code, None);
            (key, refusal.map_or(Ok(one), Err))
        });
        answers.collect()
    }

    fn advice(&self, refusal: &Refusal) -> Advice {
        match refusal.error_code() {
            Some(ErrorCode::NotCoordinator) => Advice::GiveUp,
            _ => advice_for(refusal.code),
        }
    }
}
