//! Creates, renews and expires delegation tokens (KIP-48).

use super::{Emitter, check_capacity, check_record_size, emit};
use crate::command::{CommandError, CommandReply};
use crate::extension::{DelegationToken, Record};
use crate::limits::{RECORDS_PER_COMMAND_MAX, SECURITY_ENTRIES_MAX, TOKENS_PER_REQUESTER_MAX};
use headwater_types::ErrorCode;
use std::collections::BTreeSet;

pub(in crate::decide) fn create(
    out: &mut Emitter,
    token: DelegationToken,
) -> Result<CommandReply, CommandError> {
    let check = |out: &Emitter| {
        let all = out.image().delegation_tokens();
        check_capacity(all.len(), SECURITY_ENTRIES_MAX, "delegation tokens")?;
        let own = all.filter(|other| other.requester == token.requester).count();
        check_capacity(own, TOKENS_PER_REQUESTER_MAX, "delegation tokens of this requester")
    };
    if check(out).is_err() {
        remove_expired(out, token.issued_ms)?;
        check(out)?;
    }
    emit(out, &check_record_size(Record::Token(token.clone()))?)?;
    Ok(CommandReply::Token(token))
}

/// Removes expired tokens, at most `RECORDS_PER_COMMAND_MAX - 1` of them, so that the caller can still emit one record.
pub(in crate::decide) fn remove_expired(
    out: &mut Emitter,
    now_ms: i64,
) -> Result<(), CommandError> {
    let image = out.image().clone();
    let expired = image.delegation_tokens().filter(|token| token.expiry_ms < now_ms);
    expired
        .take(RECORDS_PER_COMMAND_MAX - 1)
        .try_for_each(|token| emit(out, &Record::RemoveToken(token.id.clone())))
}

/// Removes the tokens that deleted users own or have requested, because these users know their secrets. The limit on a
/// command's records does not apply, or a user could prevent its deletion with many tokens.
pub(super) fn remove_of(out: &mut Emitter, deleted: &BTreeSet<String>) -> Result<(), CommandError> {
    if deleted.is_empty() {
        return Ok(());
    }
    out.lift_limit();
    let image = out.image().clone();
    for token in image.delegation_tokens() {
        if deleted.contains(&token.owner) || deleted.contains(&token.requester) {
            emit(out, &Record::RemoveToken(token.id.clone()))?;
        }
    }
    Ok(())
}

/// A request to renew or expire a token. Both operations make the same checks, each in the order that Kafka uses for
/// it.
pub(in crate::decide) struct Change<'a> {
    pub id: &'a str,
    pub by: &'a str,
    pub period_ms: i64,
    pub now_ms: i64,
}

impl Change<'_> {
    pub fn renew(&self, out: &mut Emitter) -> Result<CommandReply, CommandError> {
        let mut token = self.find(out)?;
        if token.expiry_ms < self.now_ms {
            return Err(ErrorCode::DelegationTokenExpired.into());
        }
        self.check_sender(&token)?;
        token.expiry_ms = self.now_ms.saturating_add(self.period_ms).min(token.max_ms);
        emit(out, &Record::Token(token.clone()))?;
        Ok(CommandReply::Token(token))
    }

    pub fn expire(&self, out: &mut Emitter) -> Result<CommandReply, CommandError> {
        let token = self.find(out)?;
        self.check_sender(&token)?;
        if self.period_ms >= 0 {
            return self.renew(out);
        }
        emit(out, &Record::RemoveToken(token.id.clone()))?;
        Ok(CommandReply::Token(DelegationToken { expiry_ms: self.now_ms, ..token }))
    }

    fn find(&self, out: &Emitter) -> Result<DelegationToken, ErrorCode> {
        out.image().delegation_token(self.id).cloned().ok_or(ErrorCode::DelegationTokenNotFound)
    }

    fn check_sender(&self, token: &DelegationToken) -> Result<(), ErrorCode> {
        let is_allowed = token.owner == self.by || token.renewers.iter().any(|one| one == self.by);
        is_allowed.then_some(()).ok_or(ErrorCode::DelegationTokenOwnerMismatch)
    }
}
