//! Estimates the memory of a request: that of its body, and that of the stored schemas which it makes the registry parse.

use super::Call;
use crate::error::{Code, Refusal};
use crate::store::Schema;
use axum::http::StatusCode;
use headwater_http::internal::{Shape, Tier};

/// A schema of this estimated memory needs no reservation, because only a few requests parse at one time.
const FREE_COST_BYTES: usize = 16 << 20;

pub(crate) fn estimate(_path: &str, body: &[u8]) -> (Tier, usize) {
    (Tier::Low, Shape::of(body).tree_with_strings())
}

impl Call<'_> {
    /// Reserves the memory to parse a schema with its imports. A short body can name large ones.
    pub(super) fn reserve_for(self, context: &str, schema: &Schema) -> Result<(), Refusal> {
        self.reserve(self.store.cost(context, schema))
    }

    /// Raises the request's reservation to `bytes`.
    pub(super) fn reserve(self, bytes: usize) -> Result<(), Refusal> {
        let Some(memory) = &self.request.memory else { return Ok(()) };
        if bytes <= FREE_COST_BYTES {
            return Ok(());
        }
        memory.grow_to(bytes).map_err(|(status, message)| match status {
            StatusCode::PAYLOAD_TOO_LARGE => Code::TooLarge.because(message),
            _ => Code::Busy.because(message),
        })
    }
}
