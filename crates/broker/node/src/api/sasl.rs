//! SaslHandshake and SaslAuthenticate. [`Login`] runs the authentication; this module encodes the responses and delays
//! those that report a failure.

use crate::call::{Call, Step};
use crate::node::Node;
use crate::outbox::Wake;
use crate::parked::{ParkedReply, ResumeOutcome};
use crate::reply::Reply;
use crate::security::login::{Framing, Login, SaslOutcome};
use bytes::Bytes;
use headwater_metadata::KnownUsers;
use headwater_protocol::Message;
use headwater_protocol::messages::sasl_authenticate::{
    SaslAuthenticateRequest, SaslAuthenticateResponse,
};
use headwater_protocol::messages::sasl_handshake::{SaslHandshakeRequest, SaslHandshakeResponse};
use headwater_protocol::wire::{DecodeError, Reader, Segment};
use headwater_types::{ErrorCode, Ticket};

const NO_LOGIN: &str = "SaslAuthenticate request received after successful authentication";

pub(super) fn handshake(call: &mut Call<'_>, reader: &mut Reader) -> Result<Step, DecodeError> {
    let request = SaslHandshakeRequest::decode(reader, call.api_version)?;
    let framing = if call.api_version == 0 { Framing::Bare } else { Framing::Requests };
    let (error, enabled) = match &mut call.login {
        Some(login) => (
            login.handshake(&request.mechanism, framing, call.now),
            login.server().settings().mechanisms(),
        ),
        None => (ErrorCode::IllegalSaslState, Vec::new()),
    };
    let mechanisms = enabled.into_iter().map(|mechanism| mechanism.name().into()).collect();
    let reply = call.encode::<SaslHandshakeRequest>(&SaslHandshakeResponse {
        error_code: error.code(),
        mechanisms,
    });
    Ok(send(call, reply))
}

pub(super) fn authenticate(call: &mut Call<'_>, reader: &mut Reader) -> Result<Step, DecodeError> {
    if call.login.as_deref().is_some_and(Login::expects_bare_message) {
        let message = std::mem::replace(reader, Reader::new(Bytes::new())).into_rest();
        // On failure, just close the connection, because a raw SASL token has no field for an error.
        let Some(SaslOutcome::Accepted { response: answer, .. }) = exchange(call, &message) else {
            return Ok(send(call, None));
        };
        let frame = [&(answer.len() as u32).to_be_bytes(), answer.as_slice()].concat();
        return Ok(Step::Ready(Reply::in_memory(vec![Segment::Memory(frame.into())])));
    }
    let request = SaslAuthenticateRequest::decode(reader, call.api_version)?;
    let refused = |error: ErrorCode, text: &str| SaslAuthenticateResponse {
        error_code: error.code(),
        error_message: Some(text.into()),
        ..Default::default()
    };
    let response = match exchange(call, &request.auth_bytes) {
        Some(SaslOutcome::Accepted { response: answer, lifetime_ms }) => SaslAuthenticateResponse {
            auth_bytes: answer.into(),
            session_lifetime_ms: lifetime_ms,
            ..Default::default()
        },
        Some(SaslOutcome::Refused { text }) => refused(ErrorCode::SaslAuthenticationFailed, &text),
        None => refused(ErrorCode::IllegalSaslState, NO_LOGIN),
    };
    let reply = call.encode::<SaslAuthenticateRequest>(&response);
    Ok(send(call, reply))
}

fn exchange(call: &mut Call<'_>, message: &[u8]) -> Option<SaslOutcome> {
    let users = KnownUsers::new(&call.view.image, call.node.server());
    call.login.as_mut()?.exchange(message, &users, call.now)
}

/// Delays the last response of a failed login, so that a client with a wrong password does not retry in a tight loop.
fn send(call: &Call<'_>, reply: Option<Reply>) -> Step {
    let Some(login) = call.login.as_deref().filter(|login| login.has_failed()) else {
        return reply.map_or(Step::Close, Step::Ready);
    };
    let delay_ms =
        i64::try_from(login.server().settings().failure_delay().as_millis()).unwrap_or(i64::MAX);
    Step::Park {
        request: Box::new(DelayedFailure(reply)),
        deadline_ms: Some(call.now.deadline_after(delay_ms)),
    }
}

struct DelayedFailure(Option<Reply>);

impl ParkedReply for DelayedFailure {
    fn resume(&mut self, _: &mut Call<'_>, _: Wake) -> ResumeOutcome {
        self.0.take().map_or(ResumeOutcome::Close, ResumeOutcome::ReadyThenClose)
    }

    fn unregister(&mut self, _: &Node, _: Ticket) {}
}
