//! `headwater transaction list`.

use crate::exit::{Failure, Failures};
use crate::options::Format;
use crate::output::{Table, conclude};
use crate::time::parse_span_ms;
use clap::Args;
use clap::builder::PossibleValuesParser;
use headwater_client::AdminClient;
use headwater_client::admin::ListTransactions;
use headwater_operations::transactions::OPEN;
use headwater_types::ProducerId;
use serde::Serialize;

/// Those of the other states.
const ENDED: [&str; 3] = ["Empty", "CompleteCommit", "CompleteAbort"];

/// Lists transactional ids.
#[derive(Debug, Args)]
pub struct List {
    /// Only ids with a transaction that is not complete
    #[arg(long, conflicts_with = "state")]
    open: bool,

    /// Only ids in this state; may be given several times
    #[arg(long, value_name = "STATE", ignore_case = true, value_parser = PossibleValuesParser::new(OPEN.into_iter().chain(ENDED)))]
    state: Vec<String>,

    /// Only the id of this producer; may be given several times
    #[arg(long, value_name = "NUMBER")]
    producer_id: Vec<i64>,

    /// Only ids whose newest transaction began longer ago, e.g. 30s
    #[arg(long, value_name = "TIME", value_parser = parse_span_ms)]
    older_than: Option<u64>,

    /// Only ids that match this regular expression as a whole
    #[arg(long, value_name = "REGEX")]
    pattern: Option<String>,
}

#[derive(Debug, Serialize)]
struct Report {
    transactions: Vec<Row>,
}

#[derive(Debug, Serialize)]
struct Row {
    transactional_id: String,
    state: String,
    producer_id: i64,
    coordinator: i32,
}

impl List {
    pub async fn run(self, admin: &AdminClient, format: Format) -> Result<(), Failures> {
        let is_wanted = |name: &&str| {
            self.open && OPEN.contains(name)
                || self.state.iter().any(|state| state.eq_ignore_ascii_case(name))
        };
        let call = ListTransactions {
            brokers: Vec::new(),
            states: OPEN.into_iter().chain(ENDED).filter(is_wanted).map(str::to_owned).collect(),
            producers: self.producer_id.into_iter().map(ProducerId).collect(),
            older_than_ms: self.older_than.map(|ms| i64::try_from(ms).unwrap_or(i64::MAX)),
            pattern: self.pattern,
        };
        let (mut failures, mut transactions) = (Vec::new(), Vec::new());
        for (broker, outcome) in admin.list_transactions(call).await? {
            let listed =
                outcome.map_err(|error| failures.push(Failure::from(error))).unwrap_or_default();
            transactions.extend(listed.into_iter().map(|one| Row {
                transactional_id: one.id,
                state: one.state,
                producer_id: one.producer.0,
                coordinator: broker.0,
            }));
        }
        transactions.sort_by(|one, other| one.transactional_id.cmp(&other.transactional_id));
        conclude(format, failures, &Report { transactions }, |report, out| {
            let mut table = Table::new(["ID", "STATE", ">PRODUCER", ">COORDINATOR"]);
            for row in &report.transactions {
                table.row([
                    row.transactional_id.clone(),
                    row.state.clone(),
                    row.producer_id.to_string(),
                    row.coordinator.to_string(),
                ]);
            }
            table.write(out)
        })
    }
}
