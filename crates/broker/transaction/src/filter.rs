//! The filters of ListTransactions.

use crate::{State, Transaction};
use headwater_protocol::messages::list_transactions::ListTransactionsRequest;
use headwater_protocol::wire::Str;
use headwater_types::ErrorCode;
use regex::{Regex, RegexBuilder};
use std::collections::BTreeSet;

/// The size limit of a compiled pattern.
const PATTERN_BYTES_MAX: usize = 1 << 20;

/// Transient states that Apache Kafka has only in memory. A filter may name them, but they match nothing.
const TRANSIENT_STATES: [&str; 2] = ["Dead", "PrepareEpochFence"];

/// The conditions that a transactional id must meet to appear in a ListTransactions response.
#[derive(Clone, Debug)]
pub struct Filter {
    /// The transaction states to list. `None` matches all states.
    states: Option<BTreeSet<State>>,
    /// The producer ids to list. An empty set matches all producers.
    producers: BTreeSet<i64>,
    /// Lists only ids whose newest transaction began more than this many ms ago. A negative value matches all ids.
    duration_ms: i64,
    pattern: Option<Regex>,
}

impl Filter {
    /// Builds the filter from a ListTransactions request.
    ///
    /// # Errors
    /// The request's transactional id pattern is not a valid regular expression.
    pub fn new(request: &ListTransactionsRequest) -> Result<Self, ErrorCode> {
        let names = &request.state_filters;
        let states = names.iter().filter_map(|name| State::from_name(name));
        let compile =
            |pattern: &str| RegexBuilder::new(pattern).size_limit(PATTERN_BYTES_MAX).build();
        // Wrap the pattern in `^(?:…)$` to match whole ids. Compile it alone first, to reject unbalanced parentheses
        // that would escape the wrapper.
        let whole = |pattern| compile(pattern).and_then(|_| compile(&format!("^(?:{pattern})$")));
        let pattern = request.transactional_id_pattern.as_deref().filter(|text| !text.is_empty());
        Ok(Self {
            states: (!names.is_empty()).then(|| states.collect()),
            producers: request.producer_id_filters.iter().copied().collect(),
            duration_ms: request.duration_filter,
            pattern: pattern.map(whole).transpose().or(Err(ErrorCode::InvalidRegularExpression))?,
        })
    }

    /// The state filters in a request that name no known state.
    pub fn unknown_states(request: &ListTransactionsRequest) -> Vec<Str> {
        let is_unknown =
            |name: &str| State::from_name(name).is_none() && !TRANSIENT_STATES.contains(&name);
        request.state_filters.iter().filter(|name| is_unknown(name)).cloned().collect()
    }

    pub(crate) fn matches(&self, id: &str, transaction: &Transaction, now_ms: i64) -> bool {
        self.states.as_ref().is_none_or(|states| states.contains(&transaction.state))
            && (self.producers.is_empty() || self.producers.contains(&transaction.producer.id.0))
            && (self.duration_ms < 0
                || now_ms.saturating_sub(transaction.started_ms) > self.duration_ms)
            && self.pattern.as_ref().is_none_or(|pattern| pattern.is_match(id))
    }
}
