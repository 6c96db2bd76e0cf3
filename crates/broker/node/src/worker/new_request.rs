//! The stages of [`Worker::handle_frame`](super::Worker::handle_frame), in their order.
//!
//! Each stage is inlined, because every request passes through it.

use super::FrameError;
use crate::api::{self, Api};
use crate::call::{Call, Step};
use crate::clients::quotas::Throttle;
use crate::connection::Connection;
use crate::context::{ConnectionId, truncated_copy};
use crate::node::Node;
use crate::outbox::Outbox;
use crate::parked::ParkedTable;
use crate::security::login::Login;
use headwater_protocol::ApiKey;
use headwater_protocol::header::RequestHeader;
use headwater_protocol::wire::{DecodeError, Reader};
use headwater_types::{Now, Ticket};

/// A request that has no slot on its connection yet.
pub(super) struct NewRequest<'a> {
    pub id: ConnectionId,
    pub connection: &'a mut Connection,
    pub parked: &'a mut ParkedTable,
    pub frame_bytes: usize,
    pub now: Now,
}

/// The header of a request that the connection may send.
#[derive(Clone, Copy)]
pub(super) struct Admitted {
    pub api: &'static Api,
    api_version: i16,
    correlation_id: i32,
}

/// The outcome of a request's handler.
pub(super) struct Handled {
    step: Result<Step, DecodeError>,
    /// The ticket that the handler has reserved, if any.
    ticket: Option<Ticket>,
    pipelined_api: Option<ApiKey>,
}

impl NewRequest<'_> {
    /// Decodes the header. A bare SASL message has none.
    #[inline(always)]
    pub fn read_header(&self, reader: &mut Reader) -> Result<RequestHeader, DecodeError> {
        if self.connection.login.as_deref().is_some_and(Login::expects_bare_message) {
            return Ok(RequestHeader {
                api_key: ApiKey::SaslAuthenticate.code(),
                ..Default::default()
            });
        }
        RequestHeader::decode(reader)
    }

    /// Finds the API, checks that the state of the login allows it, and counts the request.
    #[inline(always)]
    pub fn admit(&mut self, node: &Node, header: RequestHeader) -> Result<Admitted, FrameError> {
        let RequestHeader { api_key, api_version, correlation_id, client_id, .. } = header;
        let (row, api) = api::find(api_key, api_version)
            .ok_or(FrameError::UnsupportedApi { api_key, api_version })?;
        if self.connection.login.as_mut().is_some_and(|login| !login.admit(api.key, self.now)) {
            self.connection.close_after_responses();
            return Err(FrameError::Refused);
        }
        node.counts().count_request(row, api_version);
        self.connection.context.set_client_id(client_id.as_deref());
        Ok(Admitted { api, api_version, correlation_id })
    }

    /// Runs the API's handler, and stores in the connection what the handler has learned about the client.
    #[inline(always)]
    pub fn run_handler(
        &mut self,
        node: &Node,
        Admitted { api, api_version, correlation_id }: Admitted,
        reader: &mut Reader,
        has_quotas: &mut bool,
        out: &mut Outbox,
    ) -> Handled {
        let (connection, frame_bytes, now) = (&mut *self.connection, self.frame_bytes, self.now);
        let is_alone = connection.in_flight() == 0;
        let header = (api_version, correlation_id);
        let mut call = Call::new(node, now, &connection.context, header, out, self.parked, None);
        call.login = connection.login.as_deref_mut();
        call.implicit_session = Some(&mut connection.implicit_session);
        *has_quotas = !call.view.image.quotas().is_empty();
        if *has_quotas {
            call.throttle =
                Some(Throttle::begin(&mut connection.throttle, &call, api.key, frame_bytes));
        } else {
            connection.throttle = None;
        }
        let step = (api.handler)(&mut call, reader);
        let (ticket, software, pipelined_api) =
            (call.ticket, call.software.take(), call.pipelined_api);
        let waits_alone = is_alone && call.waits_for_sync;
        connection.is_of_broker |= call.is_of_broker;
        connection.sync_waits.begin(waits_alone.then_some(frame_bytes), now);
        if let Some((name, version)) = software {
            connection.context.software = Some((truncated_copy(&name), truncated_copy(&version)));
        }
        Handled { step, ticket, pipelined_api }
    }

    /// Gives the connection the principal of a completed login.
    #[inline(always)]
    pub fn update_principal(&mut self, api: &Api) {
        if api.key == ApiKey::SaslAuthenticate
            && let Some(session) = self.connection.login.as_deref().and_then(Login::session)
        {
            self.connection.context.principal = session.principal.as_str().into();
        }
    }

    /// Stops reading from a connection that has exceeded a quota.
    #[inline(always)]
    pub fn mute_if_throttled(&mut self) {
        let connection = &mut *self.connection;
        if let Some(throttle) = &connection.throttle
            && connection.muted.is_none()
        {
            match throttle.mute(self.id, self.parked, self.now) {
                Ok(muted) => connection.muted = muted,
                Err(_) => connection.close_after_responses(),
            }
        }
    }

    /// Queues the response, or parks the request until it has one.
    #[inline(always)]
    pub fn queue(
        self,
        Admitted { api_version, correlation_id, .. }: Admitted,
        Handled { step, ticket, pipelined_api }: Handled,
        reader: &Reader,
    ) -> Result<(), FrameError> {
        let Self { id, connection, parked, frame_bytes, .. } = self;
        let mut release = || ticket.into_iter().for_each(|ticket| parked.release(ticket));
        match step {
            Ok(Step::Park { request, deadline_ms }) => {
                let slot = connection.next_slot();
                let ticket = match ticket {
                    Some(ticket) => ticket,
                    None => parked.reserve().ok_or(FrameError::TooManyWaiting)?,
                };
                parked.park(ticket, id, slot, (api_version, correlation_id), request, deadline_ms);
                connection.push_waiting(ticket, pipelined_api, (frame_bytes, reader.memory_used()));
                return Ok(());
            }
            Ok(Step::Ready(reply)) => connection.push_ready(reply),
            Ok(Step::Silent) => connection.push_silent(),
            Ok(Step::Close) => {
                connection.close_after_responses();
                release();
                return Err(FrameError::Refused);
            }
            Err(error) => {
                connection.close_after_responses();
                release();
                return Err(error.into());
            }
        }
        release();
        Ok(())
    }
}
