//! Deletes idle transactional ids on request, and keeps their producers fenced.
//!
//! A producer may ask for a new epoch of an id that has expired, and then gets a new producer id (KIP-360). After a
//! deletion, that would let a fenced producer write again. So each deletion also writes a mark, and while the mark
//! exists, only a new producer can create an id. The mark expires like any id, so it outlives each id that it replaces.

use super::{Transactions, Turn};
use crate::{Change, Deletion, DeletionOutcome, Producer, Record, Transaction};
use headwater_protocol::wire::Str;
use headwater_types::ErrorCode;

/// The mark is an ordinary record under the one id that no request can name, so every release can load it.
pub(super) const DELETION_MARK: &str = "";

impl Transactions {
    pub(super) fn delete(
        &mut self,
        turn: &mut Turn<'_>,
        id: &Str,
        deletion: Deletion,
    ) -> Result<DeletionOutcome, ErrorCode> {
        let (id, current) =
            self.by_id.get_key_value(id).ok_or(ErrorCode::TransactionalIdNotFound)?;
        let (id, state, now_ms) = (id.clone(), current.state, turn.now.wall_ms);
        let idle_ms = now_ms.saturating_sub(current.updated_ms).max(0);
        let is_deletable = !state.is_open() && idle_ms >= deletion.idle_ms;
        if is_deletable && !deletion.validate_only {
            let mark = Some(Transaction::empty(Producer::new(-1, -1), 0, now_ms));
            turn.emit(self, Record { id: Str::from_static(DELETION_MARK), transaction: mark });
            turn.emit(self, Record { id, transaction: None });
        }
        Ok(DeletionOutcome { state, idle_ms, is_deletable })
    }

    /// Whether a running producer wants to continue with an id that may have been deleted.
    pub(super) fn may_be_deleted_producer(&self, id: &Str, change: &Change) -> bool {
        matches!(change, Change::Init { expected: Some(_), .. })
            && !self.by_id.contains_key(id)
            && self.by_id.contains_key(DELETION_MARK)
    }
}
