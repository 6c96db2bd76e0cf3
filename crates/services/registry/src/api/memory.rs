//! Estimates the memory of a request: that of its body, and that of the stored schemas which it makes the registry parse.

use super::Call;
use crate::error::{Code, Refusal};
use crate::store::{Record, Schema, contract_cost};
use axum::http::StatusCode;
use headwater_http::{HttpSettings, Shape, StoredState, Tier};
use headwater_settings::{Budget, Memory};
use serde::Serialize;

/// A schema of this estimated memory needs no reservation, because only a few requests parse at one time.
const FREE_COST_BYTES: usize = 16 << 20;
/// Under a memory limit, each such request gets this fraction of the budget's share.
const FREE_COST_FRACTION: usize = 16;
/// Contexts stay after their deletion, so they get only this fraction of the store's ceiling.
const CONTEXTS_FRACTION: usize = 16;

/// The estimated memory of new metadata and rules. They stay in memory, unlike a schema's parsed form.
const CONTRACT_BYTES_MAX: usize = 8 << 20;

/// A request copies metadata and rules about so often, to merge, compare and store them.
const CONTRACT_COPIES: usize = 6;

pub(crate) fn store_budget(settings: &HttpSettings) -> StoredState {
    StoredState::new("registry", Budget::Schemas, "schemas", settings)
}

fn share_bytes() -> Option<usize> {
    Memory::of_process().bytes(Budget::Schemas)
}

pub(crate) fn estimate(_path: &str, body: &[u8]) -> (Tier, usize) {
    (Tier::Low, Shape::of(body).tree_with_strings())
}

impl Call<'_> {
    /// Rejects records that would grow the store beyond its budget.
    pub(super) fn admit_records(self, records: &[Record]) -> Result<(), Refusal> {
        let (used, budget) = (self.store.bytes, &self.policy.budget);
        let account = budget.account();
        // A shortage of the pool may pass, but a setting's maximum stays.
        let code = if account.max().is_some() { Code::NotPermitted } else { Code::Busy };
        let ceiling = || account.max().or_else(|| account.ceiling().max(share_bytes()));
        if let Some(bytes) = self.store.grown_contexts_bytes(records)
            && ceiling().is_some_and(|most| bytes > most / CONTEXTS_FRACTION)
        {
            account.refuse();
            return Err(code.because(format_args!(
                "The contexts would need more than 1/{CONTEXTS_FRACTION} of the schemas' memory. Use an existing context, or raise max.state.memory.size or the memory limit."
            )));
        }
        budget.admit(used, used + self.store.growth(records)).map_err(|shortage| {
            code.because(format_args!(
                "{shortage} Delete subjects permanently, or raise that limit."
            ))
        })
    }

    /// Reserves the memory to parse a schema with its imports. A short body can name large ones.
    pub(super) fn reserve_for(self, context: &str, schema: &Schema) -> Result<(), Refusal> {
        self.reserve(self.store.cost(context, schema))
    }

    /// Reserves the memory for the metadata and the rules that a request brings.
    pub(super) fn admit_contract(self, contract: &impl Serialize) -> Result<(), Refusal> {
        let bytes = contract_cost(contract);
        if bytes > CONTRACT_BYTES_MAX {
            return Err(Code::TooLarge.because(format_args!(
                "The metadata and rules are too large. They would need about {} MiB of memory, and may have {} MiB.",
                bytes.div_ceil(1 << 20),
                CONTRACT_BYTES_MAX >> 20
            )));
        }
        self.reserve(bytes * CONTRACT_COPIES)
    }

    /// The same for those that a short request inherits.
    pub(super) fn reserve_for_contract(self, schema: &Schema) -> Result<(), Refusal> {
        let bytes = contract_cost(&(&schema.metadata, &schema.rule_set));
        self.reserve(bytes.saturating_mul(CONTRACT_COPIES))
    }

    /// Raises the request's reservation to `bytes`.
    pub(super) fn reserve(self, bytes: usize) -> Result<(), Refusal> {
        let Some(memory) = &self.request.memory else { return Ok(()) };
        if bytes
            <= Memory::of_process().cap_count(Budget::Schemas, FREE_COST_FRACTION, FREE_COST_BYTES)
        {
            return Ok(());
        }
        memory.grow_to(bytes).map_err(|(status, message)| match status {
            StatusCode::PAYLOAD_TOO_LARGE => Code::TooLarge.because(message),
            _ => Code::Busy.because(message),
        })
    }
}
