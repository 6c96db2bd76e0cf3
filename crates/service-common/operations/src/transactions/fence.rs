//! Aborts the open transaction of a transactional id through its coordinator, by fencing the producer (KIP-618).

use crate::{Error, Status};
use headwater_client::admin::TransactionDescription;
use headwater_client::internal::core::advice_for;
use headwater_client::{AdminClient, Advice, Answers, Destination, Operation, Refusal, Subject};
use headwater_protocol::Request;
use headwater_protocol::messages::init_producer_id::{
    InitProducerIdRequest, InitProducerIdResponse,
};
use headwater_types::ErrorCode;
use serde::Serialize;

/// In all other states the outcome of the newest transaction is decided.
const UNDECIDED: &str = "Ongoing";

/// The abort of one transaction.
#[derive(Debug)]
pub struct Plan {
    seen: TransactionDescription,
    report: Report,
}

/// The transaction of one id.
#[derive(Clone, Debug, Serialize)]
pub struct Report {
    /// The id.
    pub transactional_id: String,
    /// Kafka's name of the state before the abort.
    pub state: String,
    /// The producer that is fenced.
    pub producer_id: i64,
    /// The partitions of the transaction.
    pub partitions: Vec<String>,
    /// [`Status::Spared`] if no transaction is open. The producer then goes on.
    pub status: Status,
}

/// Looks the transaction up.
///
/// # Errors
/// The coordinator does not answer, or does not know the id.
pub async fn plan(admin: &AdminClient, id: &str) -> Result<Plan, Error> {
    let seen = match admin.describe_transactions([id.to_owned()]).await.remove(id) {
        Some(Ok(seen)) => seen,
        Some(Err(error)) if error.error_code() != Some(ErrorCode::TransactionalIdNotFound) => {
            return Err(error.into());
        }
        Some(Err(_)) | None => return Err(Error::NoSuchTransactionalId(id.to_owned())),
    };
    let report = Report {
        transactional_id: id.to_owned(),
        state: seen.state.clone(),
        producer_id: seen.producer.0,
        partitions: seen.partitions.iter().map(ToString::to_string).collect(),
        status: if seen.state == UNDECIDED { Status::Planned } else { Status::Spared },
    };
    Ok(Plan { seen, report })
}

impl Plan {
    /// The changes that the plan would make.
    pub fn report(&self) -> &Report {
        &self.report
    }

    /// Aborts the transaction, and waits for its markers. A commit that reaches the coordinator at the same moment may win.
    ///
    /// # Errors
    /// The transaction has ended since the plan was made, or the coordinator refuses.
    pub async fn execute(self, admin: &AdminClient) -> Result<Report, Error> {
        if self.report.status != Status::Planned {
            return Ok(self.report);
        }
        let Self { seen, report } = plan(admin, &self.report.transactional_id).await?;
        if report.status != Status::Planned || seen.started_ms != self.seen.started_ms {
            return Err(Error::StalePlan);
        }
        admin
            .run(Fence { id: report.transactional_id.clone(), seen })
            .await
            .remove(&())
            .transpose()?;
        Ok(Report { status: Status::Aborted, ..report })
    }
}

/// The first request of a new producer with the id.
struct Fence {
    id: String,
    seen: TransactionDescription,
}

impl Operation for Fence {
    type Key = ();
    type Value = ();
    type Request = InitProducerIdRequest;

    fn keys(&self) -> Vec<()> {
        vec![()]
    }

    fn subject(&self, (): &()) -> Subject {
        Subject::TransactionalId(self.id.clone())
    }

    fn destination(&self, (): &()) -> Destination {
        Destination::Broker(self.seen.coordinator)
    }

    fn request(&self, _: &[()], _: i16) -> Result<Self::Request, &'static str> {
        Ok(InitProducerIdRequest {
            transactional_id: Some(self.id.as_str().into()),
            transaction_timeout_ms: self.seen.timeout_ms,
            ..Default::default()
        })
    }

    fn answered(&self, _: &[()], response: InitProducerIdResponse, _: i16) -> Answers<Self> {
        let refusal = Refusal::from_code(
            InitProducerIdRequest::KEY,
            || self.subject(&()),
            response.error_code,
            None,
        );
        vec![((), refusal.map_or(Ok(()), Err))]
    }

    fn advice(&self, refusal: &Refusal) -> Advice {
        match refusal.error_code() {
            // The coordinator still writes the markers.
            Some(ErrorCode::ConcurrentTransactions) => Advice::Again,
            Some(ErrorCode::NotCoordinator) => Advice::GiveUp,
            _ => advice_for(refusal.code),
        }
    }
}
