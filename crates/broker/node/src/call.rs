//! One request in progress: the state that its handler can read, and the effects that it can request.

use crate::clients::implicit_session::ImplicitSession;
use crate::clients::quotas::Throttle;
use crate::context::RequestContext;
use crate::node::{Node, View};
use crate::outbox::{Job, Outbox, Wake};
use crate::parked::{Parked, ParkedReply, ParkedTable, Progress, ResumeOutcome};
use crate::partition::Partition;
use crate::reply::Reply;
use crate::security::login::Login;
use bytes::BytesMut;
use headwater_log::FileSlice;
use headwater_metadata::command::{Command, CommandError};
use headwater_metadata::decide::check_nodes_support;
use headwater_protocol::header::encode_response;
use headwater_protocol::wire::{DecodeError, Reader, RecordsPart, Str, Writer};
use headwater_protocol::{ApiKey, Request};
use headwater_types::{ErrorCode, Now, PartitionIndex, Ticket};
use std::marker::PhantomData;
use std::sync::Arc;

/// The initial capacity of a response's buffer.
const RESPONSE_BYTES_MIN: usize = 256;

/// A handler's result.
pub enum HandlerResult<T> {
    /// The response is ready.
    Now(T),
    /// Nothing is to be sent (acks=0).
    Silent,
    /// The connection must be closed, as Kafka does when no response is possible.
    Close,
    /// The response comes later.
    Later {
        /// The parked request. Its ticket comes from [`Call::ticket`].
        parked: Box<dyn Parked<Response = T>>,
        /// When the request times out and is resumed with [`Wake::Deadline`], on the monotonic clock.
        deadline_ms: Option<u64>,
    },
}

/// The context in which a handler runs.
pub struct Call<'a> {
    /// The broker.
    pub node: &'a Node,
    /// The cluster's state when handling began. A resumed request gets the newest state.
    pub view: Arc<View>,
    /// The time when handling began.
    pub now: Now,
    /// The sender of the request.
    pub context: &'a RequestContext,
    /// The API version of the request.
    pub api_version: i16,
    /// The connection's SASL authentication state, if its listener uses SASL. It is `None` when a parked request
    /// resumes.
    pub(crate) login: Option<&'a mut Login>,
    /// The connection's quota state. It exists only in a cluster with quotas.
    pub(crate) throttle: Option<&'a mut Throttle>,
    /// It is `None` when a parked request resumes.
    pub(crate) implicit_session: Option<&'a mut ImplicitSession>,
    pub(crate) correlation_id: i32,
    pub(crate) out: &'a mut Outbox,
    pub(crate) tickets: &'a mut ParkedTable,
    pub(crate) ticket: Option<Ticket>,
    /// The API whose later requests on this connection may begin while this request is parked.
    pub(crate) pipelined_api: Option<ApiKey>,
    /// Whether this is a Produce request that waits for its records to be synced to disk.
    pub(crate) waits_for_sync: bool,
    /// Whether this request has shown that a registered broker sent it.
    pub(crate) is_of_broker: bool,
    /// Name and version of the client software, if this request reports them.
    pub(crate) software: Option<(Str, Str)>,
    /// The expected size of the response's buffer. Each time it has to grow, its records are copied again.
    pub(crate) response_bytes: usize,
    files: Vec<FileSlice>,
}

impl<'a> Call<'a> {
    pub(crate) fn new(
        node: &'a Node,
        now: Now,
        context: &'a RequestContext,
        (api_version, correlation_id): (i16, i32),
        out: &'a mut Outbox,
        tickets: &'a mut ParkedTable,
        ticket: Option<Ticket>,
    ) -> Self {
        Self {
            node,
            view: node.view(),
            now,
            context,
            api_version,
            login: None,
            throttle: None,
            implicit_session: None,
            correlation_id,
            out,
            tickets,
            ticket,
            pipelined_api: None,
            waits_for_sync: false,
            is_of_broker: false,
            software: None,
            response_bytes: RESPONSE_BYTES_MIN,
            files: Vec::new(),
        }
    }

    /// The ticket that identifies this request while it is parked. `None` if too many requests are parked already.
    pub fn ticket(&mut self) -> Option<Ticket> {
        if self.ticket.is_none() {
            self.ticket = self.tickets.reserve();
        }
        self.ticket
    }

    /// Lets this connection's later requests of type `api` begin while this request is parked. Requests of other APIs
    /// still wait for its response.
    ///
    /// A handler may call this once its request has taken effect and only waits for the commit. Responses of `api` must
    /// not depend on this request's outcome, because they may be built before it is known.
    pub fn allow_pipelining(&mut self, api: ApiKey) {
        self.pipelined_api = Some(api);
    }

    /// Finds a partition that this broker hosts, by topic name.
    ///
    /// # Errors
    /// The partition is unknown, or this broker does not host it.
    pub fn hosted_partition(
        &self,
        topic: &str,
        partition: i32,
    ) -> Result<Arc<Partition>, ErrorCode> {
        let topic = self.view.image.topic_named(topic).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        match self.view.partition(topic.id, partition) {
            Some(held) => Ok(Arc::clone(held)),
            None if topic.partition(PartitionIndex(partition)).is_some() => {
                Err(ErrorCode::NotLeaderOrFollower)
            }
            None => Err(ErrorCode::UnknownTopicOrPartition),
        }
    }

    /// Sends a command to the controller. This request is resumed with the reply.
    pub fn command(&mut self, command: Command) {
        let reply_to = self.ticket();
        // Check on this broker that all nodes support the command, because an older controller could neither decode it
        // nor return a helpful error.
        if let Some(ticket) = reply_to
            && let Some(level) = command.level()
            && let Err(error) = check_nodes_support(&self.view.image, level)
        {
            return self.out.resume(ticket, Wake::Command(Box::new(Err(error))));
        }
        self.out.submit(command, reply_to);
    }

    /// Sends a command to the controller without waiting for the reply.
    pub fn command_and_forget(&mut self, command: Command) {
        self.out.submit(command, None);
    }

    /// Runs a job on an I/O thread; this request is resumed with its outcome.
    pub fn job(&mut self, job: Job) {
        let reply_to = self.ticket();
        self.out.run_job(job, reply_to);
    }

    /// Attaches a file range to the response. Returns the part to insert into the records.
    pub fn file_part(&mut self, slice: FileSlice) -> RecordsPart {
        let length = slice.length;
        let token = u32::try_from(self.files.len()).unwrap_or(u32::MAX);
        self.files.push(slice);
        RecordsPart::External { token, length }
    }

    /// Encodes a response with the client's throttle time.
    fn respond<R: Request>(
        &mut self,
        mut response: R::Response,
        set_delay: SetDelay<R>,
    ) -> Option<Reply> {
        if let Some(delay_ms) = self.throttle_time_ms() {
            set_delay(&mut response, delay_ms);
        }
        self.encode::<R>(&response)
    }

    /// The client's throttle time, if the cluster has quotas.
    #[inline]
    pub(crate) fn throttle_time_ms(&self) -> Option<i32> {
        let throttle = self.throttle.as_ref()?;
        Some(i32::try_from(throttle.delay_ms(self.now)).unwrap_or(i32::MAX))
    }

    /// Encodes a response to this request. Returns `None` if the response cannot be encoded in the request's version.
    /// The connection is then closed.
    ///
    /// A field that the version lacks must keep its default value, unless Kafka's schema marks it as ignorable. So a
    /// handler must not set, for example, the leader epoch of ListOffsets before version 4.
    pub(crate) fn encode<R: Request>(&mut self, response: &R::Response) -> Option<Reply> {
        let mut writer = Writer::with_buffer(BytesMut::with_capacity(self.response_bytes));
        let encoded =
            encode_response::<R>(&mut writer, response, self.api_version, self.correlation_id);
        let files = std::mem::take(&mut self.files);
        debug_assert!(encoded.is_ok(), "{:?} v{}: {encoded:?}", R::KEY, self.api_version);
        encoded.ok()?;
        self.node.counts().count_errors(R::KEY, writer.error_codes());
        Some(Reply::assemble(writer.finish_frame().ok()?, files))
    }
}

/// The outcome of handling a request of any API.
pub(crate) enum Step {
    Ready(Reply),
    Silent,
    Close,
    Park { request: Box<dyn ParkedReply>, deadline_ms: Option<u64> },
}

/// Sets the `throttle_time_ms` of a response.
type SetDelay<R> = fn(&mut <R as Request>::Response, i32);

/// Decodes a request, runs its handler and encodes the response.
pub(crate) fn run<R: Request + 'static>(
    call: &mut Call<'_>,
    reader: &mut Reader,
    handler: fn(&mut Call<'_>, R) -> HandlerResult<R::Response>,
    set_delay: SetDelay<R>,
) -> Result<Step, DecodeError> {
    let request = R::decode(reader, call.api_version)?;
    Ok(match handler(call, request) {
        HandlerResult::Now(response) => {
            call.respond::<R>(response, set_delay).map_or(Step::Close, Step::Ready)
        }
        HandlerResult::Silent => Step::Silent,
        HandlerResult::Close => Step::Close,
        HandlerResult::Later { parked, deadline_ms } => {
            Step::Park { request: Box::new(TypedParked::<R> { parked, set_delay }), deadline_ms }
        }
    })
}

/// Wraps a parked request with its request type, so that its response can be encoded.
struct TypedParked<R: Request> {
    parked: Box<dyn Parked<Response = R::Response>>,
    set_delay: SetDelay<R>,
}

impl<R: Request> ParkedReply for TypedParked<R> {
    fn resume(&mut self, call: &mut Call<'_>, wake: Wake) -> ResumeOutcome {
        let result = match self.parked.resume(call, wake) {
            Progress::Done(response) => HandlerResult::Now(response),
            Progress::Handled(result) => result,
            Progress::Pending => {
                // Release the file slices, because no response is sent yet.
                call.files.clear();
                return ResumeOutcome::Pending;
            }
        };
        match result {
            HandlerResult::Now(response) => call
                .respond::<R>(response, self.set_delay)
                .map_or(ResumeOutcome::Close, ResumeOutcome::Ready),
            HandlerResult::Silent => ResumeOutcome::Silent,
            HandlerResult::Close => ResumeOutcome::Close,
            HandlerResult::Later { parked, deadline_ms } => {
                call.files.clear();
                let mut before = std::mem::replace(&mut self.parked, parked);
                if let Some(ticket) = call.ticket {
                    before.unregister(call.node, ticket);
                }
                ResumeOutcome::Reparked { deadline_ms }
            }
        }
    }

    fn unregister(&mut self, node: &Node, ticket: Ticket) {
        self.parked.unregister(node, ticket);
    }
}

/// The error message for a timeout while the quorum has no leader.
const NO_QUORUM: &str = "There is no active controller at present. An election needs most of the voters. A change may \
                         still take effect.";

fn has_lost_quorum(node: &Node) -> bool {
    let quorum = node.quorum();
    quorum.leader.is_none() && !quorum.voters.is_empty()
}

/// Waits for the controller's answer to one command and turns it into a response.
pub(crate) struct AwaitCommand<T, F> {
    finish: F,
    response: PhantomData<fn() -> T>,
}

impl<T: 'static> AwaitCommand<T, ()> {
    /// Parks a request until its command is decided. `finish` is called once: with [`Wake::Command`], or with
    /// [`Wake::Deadline`] if the controller does not reply in time.
    pub fn park(
        deadline_ms: Option<u64>,
        mut finish: impl FnMut(&mut Call<'_>, Wake) -> T + Send + 'static,
    ) -> HandlerResult<T> {
        Self::park_then(deadline_ms, move |call, wake| HandlerResult::Now(finish(call, wake)))
    }

    /// Like `park`, for a request that may wait again.
    pub fn park_then(
        deadline_ms: Option<u64>,
        finish: impl FnMut(&mut Call<'_>, Wake) -> HandlerResult<T> + Send + 'static,
    ) -> HandlerResult<T> {
        HandlerResult::Later {
            parked: Box::new(AwaitCommand { finish, response: PhantomData }),
            deadline_ms,
        }
    }
}

impl<T, F> Parked for AwaitCommand<T, F>
where
    F: FnMut(&mut Call<'_>, Wake) -> HandlerResult<T> + Send,
{
    type Response = T;

    fn resume(&mut self, call: &mut Call<'_>, wake: Wake) -> Progress<T> {
        match wake {
            Wake::Deadline if has_lost_quorum(call.node) => {
                let error = CommandError::new(ErrorCode::RequestTimedOut, NO_QUORUM);
                Progress::Handled((self.finish)(call, Wake::Command(Box::new(Err(error)))))
            }
            Wake::Deadline | Wake::Command(_) | Wake::Job(_) => {
                Progress::Handled((self.finish)(call, wake))
            }
            _ => Progress::Pending,
        }
    }
}
