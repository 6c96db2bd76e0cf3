//! The group state machine of earlier releases, kept for API compatibility. It accepts no share group requests or
//! records, so its inner coordinator never has a share group.

use super::{Record, Request, Response};
use crate::api::{Request as AnyRequest, Response as AnyResponse};
use crate::event::{CoordinatorEvent as AnyEvent, Notification as AnyNews};
use crate::{ClusterView, Event, GroupCoordinator, GroupStats};
use bytes::Bytes;
use headwater_coordinator::{Conversions, LogRecord, Machine, Replies, Turn};
use headwater_protocol::wire::{DecodeError, EncodeError, Str};
use headwater_types::{ErrorCode, Now, Ticket, TopicId};

/// The groups stored in one partition of `__consumer_offsets`.
#[derive(Debug, Default)]
pub struct Groups {
    inner: GroupCoordinator,
}

/// Serves the groups of one partition of `__consumer_offsets`.
pub type Shard = headwater_coordinator::Shard<Groups>;

/// Loads a [`Shard`].
pub type Loader = headwater_coordinator::Loader<Groups>;

/// A notification of a change in the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum News {
    /// Topics were created, deleted or expanded. Groups recheck their subscribed topics.
    TopicsChanged,
    /// Topics were deleted, so their committed offsets must be deleted too.
    TopicsDeleted(Vec<(TopicId, Str)>),
}

const CONVERSIONS: Conversions<Groups, GroupCoordinator> = Conversions {
    pending: Record::to_internal,
    undo: Record::from_internal,
    response: Response::from_internal,
    event: |event| match event {
        AnyEvent::Group(event) => Some(event),
        AnyEvent::ChangeStates(_) => None,
    },
};

impl Groups {
    /// Creates an empty set of groups.
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the statistics of every group, ordered by group id.
    pub fn figures(&self) -> impl Iterator<Item = GroupStats<'_>> {
        self.inner.stats()
    }
}

impl Machine for Groups {
    type Record = Record;
    type Request = Request;
    type Response = Response;
    type World = dyn ClusterView;
    type News = News;
    type Event = Event;

    fn decode(key: Bytes, value: Option<Bytes>) -> Result<Option<Record>, DecodeError> {
        Record::decode(key, value)
    }

    fn encode(record: &Record) -> Result<LogRecord, EncodeError> {
        record.encode()
    }

    fn apply(&mut self, record: Record) -> Record {
        Record::from_internal(self.inner.apply(record.into()))
    }

    fn loaded(&mut self, now: Now, cluster: &Self::World) {
        self.inner.loaded(now, cluster);
    }

    fn handle(&mut self, turn: &mut Turn<'_, Self>, ticket: Ticket, request: Request) {
        let request = AnyRequest { caller: request.caller, api: request.api.into() };
        turn.delegate(&CONVERSIONS, |turn| self.inner.handle(turn, ticket, request));
    }

    fn learn(&mut self, turn: &mut Turn<'_, Self>, notification: News) {
        let notification = match notification {
            News::TopicsChanged => AnyNews::TopicsChanged,
            News::TopicsDeleted(topics) => AnyNews::TopicsDeleted(topics),
        };
        turn.delegate(&CONVERSIONS, |turn| self.inner.learn(turn, notification));
    }

    fn tick(&mut self, turn: &mut Turn<'_, Self>) {
        turn.delegate(&CONVERSIONS, |turn| self.inner.tick(turn));
    }

    fn next_deadline_ms(&self) -> Option<u64> {
        self.inner.next_deadline_ms()
    }

    fn reverted(
        &mut self,
        now: Now,
        cluster: &Self::World,
        reverted: &[Record],
    ) -> Replies<Response> {
        let reverted: Vec<_> = reverted.iter().map(Record::to_internal).collect();
        released(self.inner.reverted(now, cluster, &reverted))
    }

    fn abandon(self) -> Replies<Response> {
        released(self.inner.abandon())
    }

    fn refuse(request: &Request, error: ErrorCode) -> Response {
        request.api.refuse(error)
    }

    fn fail(response: Response, error: ErrorCode) -> Response {
        response.failed(error)
    }
}

fn released(replies: Replies<AnyResponse>) -> Replies<Response> {
    replies.into_iter().map(|(ticket, it)| (ticket, Response::from_internal(it))).collect()
}

impl From<Event> for AnyEvent {
    fn from(event: Event) -> Self {
        Self::Group(event)
    }
}
