//! The machine that a broker hosts: [`Groups`], and the share groups beside them.
//!
//! One id names one kind of group. An empty share group keeps its id until it is deleted.

use crate::share::{Failures, ShareAnswer, ShareApi, ShareGroups, ShareRecord, StateChange};
use crate::{Api, Caller, Event, Groups, News, Record, Request, Response};
use bytes::Bytes;
use headwater_coordinator::{LogRecord, Machine, Replies};
use headwater_protocol::wire::{DecodeError, EncodeError, Str};
use headwater_types::{ErrorCode, Now, Ticket};
use std::collections::BTreeSet;

pub(crate) type AnyTurn<'a> = headwater_coordinator::Turn<'a, AllGroups>;

/// The groups of all kinds in one partition of `__consumer_offsets`.
#[derive(Debug, Default)]
pub struct AllGroups {
    pub(crate) groups: Groups,
    pub(crate) shares: ShareGroups,
}

/// A record of any kind of group.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(clippy::large_enum_variant, reason = "a commit needs no box")]
pub enum AnyRecord {
    /// A record of [`Groups`].
    Group(Record),
    /// A record of a share group.
    Share(Box<ShareRecord>),
}

/// A request about any kind of group.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(clippy::large_enum_variant, reason = "a commit needs no box")]
pub enum AnyApi {
    /// ListGroups and DeleteGroups cover share groups too.
    Group(Api),
    /// An API for share groups only.
    Share(ShareApi),
}

/// The response to the [`AnyApi`] of the same name.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(clippy::large_enum_variant, reason = "a commit needs no box")]
pub enum AnyResponse {
    /// The response to an [`Api`].
    Group(Response),
    /// The response to a [`ShareApi`].
    Share(Box<ShareAnswer>),
}

/// A notification for [`AllGroups`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AnyNews {
    /// The cluster has changed.
    Cluster(News),
    /// All steps of the [`StateChange`] with this number have ended.
    StatesChanged(u64, Failures),
}

/// An event or an effect of [`AllGroups`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AnyEvent {
    /// For the broker's log.
    Group(Event),
    /// An effect. The broker answers it with [`AnyNews::StatesChanged`].
    ChangeStates(StateChange),
}

impl AllGroups {
    /// The groups that are not share groups.
    pub fn groups(&self) -> &Groups {
        &self.groups
    }

    fn handle_api(&mut self, turn: &mut AnyTurn<'_>, ticket: Ticket, caller: Caller, api: Api) {
        if self.shares.is_empty() {
            let request = Request { caller, api };
            return self.lend(turn, |groups, turn| groups.handle(turn, ticket, request));
        }
        if let Some((group_id, error)) = refusal_by_share_group(&api)
            && self.is_share_group(group_id)
        {
            let mut refusal = api.refuse(error);
            if let Response::ConsumerGroupHeartbeat(answer) = &mut refusal {
                answer.error_message = is_not(group_id, "consumer");
            }
            return turn.reply(ticket, AnyResponse::Group(refusal));
        }
        let mut listed = match &api {
            Api::DeleteGroups(request) => {
                return self.delete_groups(turn, ticket, &request.groups_names);
            }
            Api::ListGroups(request) => self.list_share_groups(request),
            _ => Vec::new(),
        };
        let named = named_groups(&api).into_iter();
        let shares: BTreeSet<Str> = named.filter(|id| self.is_share_group(id)).cloned().collect();
        turn.lend::<Groups>(
            AnyRecord::group,
            |turn| self.groups.handle(turn, ticket, Request { caller, api }),
            |mut response| {
                match &mut response {
                    Response::ListGroups(answer) => answer.groups.append(&mut listed),
                    other => refuse_share_groups(other, &shares),
                }
                AnyResponse::Group(response)
            },
        );
    }

    /// Runs [`Groups`] as a nested machine within a turn.
    pub(crate) fn lend(
        &mut self,
        turn: &mut AnyTurn<'_>,
        decide: impl FnOnce(&mut Groups, &mut crate::Turn<'_>),
    ) {
        let groups = &mut self.groups;
        turn.lend::<Groups>(AnyRecord::group, |turn| decide(groups, turn), AnyResponse::Group);
    }
}

/// The group id of a single-group request, and the error that Kafka returns if it is a share group. The other classic
/// member APIs need no entry, because their error is the same as for a missing group.
fn refusal_by_share_group(api: &Api) -> Option<(&Str, ErrorCode)> {
    let group_id = match api {
        Api::JoinGroup(it) => return Some((&it.group_id, ErrorCode::InconsistentGroupProtocol)),
        Api::OffsetCommit(it) => &it.group_id,
        Api::OffsetDelete(it) => &it.group_id,
        Api::ConsumerGroupHeartbeat(it) => &it.group_id,
        Api::StreamsGroupHeartbeat(it) => &it.group_id,
        _ => return None,
    };
    Some((group_id, ErrorCode::GroupIdNotFound))
}

/// The group ids in a request that reads several groups.
fn named_groups(api: &Api) -> Vec<&Str> {
    match api {
        Api::OffsetFetch(it) => it.groups.iter().map(|group| &group.group_id).collect(),
        Api::DescribeGroups(it) => it.groups.iter().collect(),
        Api::ConsumerGroupDescribe(it) => it.group_ids.iter().collect(),
        Api::StreamsGroupDescribe(it) => it.group_ids.iter().collect(),
        _ => Vec::new(),
    }
}

/// Corrects a response of [`Groups`], which reports share groups as missing.
fn refuse_share_groups(response: &mut Response, shares: &BTreeSet<Str>) {
    let correct = |group_id: &Str, message: &mut Option<Str>, kind: &str| {
        if message.is_some() && shares.contains(group_id) {
            *message = is_not(group_id, kind);
        }
    };
    match response {
        Response::OffsetFetch(answer) => {
            for group in answer.groups.iter_mut().filter(|group| shares.contains(&group.group_id)) {
                group.error_code = ErrorCode::GroupIdNotFound.code();
                group.topics.clear();
            }
        }
        Response::DescribeGroups(answer) => {
            for group in &mut answer.groups {
                correct(&group.group_id, &mut group.error_message, "classic");
            }
        }
        Response::ConsumerGroupDescribe(answer) => {
            for group in &mut answer.groups {
                correct(&group.group_id, &mut group.error_message, "consumer");
            }
        }
        Response::StreamsGroupDescribe(answer) => {
            for group in &mut answer.groups {
                correct(&group.group_id, &mut group.error_message, "streams");
            }
        }
        _ => {}
    }
}

/// Kafka's text, which its tools print.
fn is_not(group_id: &str, kind: &str) -> Option<Str> {
    Some(format!("Group {group_id} is not a {kind} group.").into())
}

impl Machine for AllGroups {
    type Record = AnyRecord;
    type Request = (Caller, AnyApi);
    type Response = AnyResponse;
    type World = dyn crate::World;
    type News = AnyNews;
    type Event = AnyEvent;

    fn decode(key: Bytes, value: Option<Bytes>) -> Result<Option<AnyRecord>, DecodeError> {
        Ok(match ShareRecord::decode(&key, value.as_deref())? {
            Some(record) => Some(AnyRecord::Share(Box::new(record))),
            None => Record::decode(key, value)?.map(AnyRecord::Group),
        })
    }

    fn encode(record: &AnyRecord) -> Result<LogRecord, EncodeError> {
        match record {
            AnyRecord::Group(record) => record.encode(),
            AnyRecord::Share(record) => record.encode(),
        }
    }

    fn apply(&mut self, record: AnyRecord) -> AnyRecord {
        match record {
            AnyRecord::Group(record) => AnyRecord::Group(self.groups.apply(record)),
            AnyRecord::Share(record) => AnyRecord::Share(Box::new(self.shares.apply(*record))),
        }
    }

    fn loaded(&mut self, now: Now, world: &Self::World) {
        self.groups.loaded(now, world);
        self.shares.loaded(now, world);
    }

    fn handle(&mut self, turn: &mut AnyTurn<'_>, ticket: Ticket, (caller, api): Self::Request) {
        self.shares.begin_turn();
        match api {
            AnyApi::Group(api) => self.handle_api(turn, ticket, caller, api),
            AnyApi::Share(api) => self.handle_share_api(turn, ticket, &caller, api),
        }
    }

    fn learn(&mut self, turn: &mut AnyTurn<'_>, news: AnyNews) {
        self.shares.begin_turn();
        match news {
            AnyNews::Cluster(news) => {
                self.shares.learn(turn.now, &news);
                self.lend(turn, |groups, turn| groups.learn(turn, news));
            }
            AnyNews::StatesChanged(number, failures) => self.end_change(turn, number, &failures),
        }
    }

    fn tick(&mut self, turn: &mut AnyTurn<'_>) {
        self.shares.begin_turn();
        self.tick_share_groups(turn);
        // A step writes one batch. If share groups have emitted records, the other groups wait for the next step.
        if turn.records() == 0 {
            self.lend(turn, |groups, turn| groups.tick(turn));
        }
    }

    fn next_deadline_ms(&self) -> Option<u64> {
        self.groups.next_deadline_ms().into_iter().chain(self.shares.next_deadline_ms()).min()
    }

    fn reverted(
        &mut self,
        now: Now,
        world: &Self::World,
        reverted: &[AnyRecord],
    ) -> Replies<AnyResponse> {
        let mut told = self.shares.reverted(now, world, reverted);
        let own: Vec<Record> = reverted.iter().filter_map(AnyRecord::group).cloned().collect();
        if !own.is_empty() {
            told.extend(wrapped(self.groups.reverted(now, world, &own)));
        }
        told
    }

    fn abandon(self) -> Replies<AnyResponse> {
        wrapped(self.groups.abandon()).chain(self.shares.abandon()).collect()
    }

    fn refuse((_, api): &Self::Request, error: ErrorCode) -> AnyResponse {
        api.refuse(error)
    }

    fn fail(response: AnyResponse, error: ErrorCode) -> AnyResponse {
        response.failed(error)
    }
}

fn wrapped(replies: Replies<Response>) -> impl Iterator<Item = (Ticket, AnyResponse)> {
    replies.into_iter().map(|(ticket, response)| (ticket, AnyResponse::Group(response)))
}

impl AnyRecord {
    pub(crate) fn group(&self) -> Option<&Record> {
        match self {
            Self::Group(record) => Some(record),
            Self::Share(_) => None,
        }
    }
}

impl AnyApi {
    /// The error response for a request that had no effect.
    pub fn refuse(&self, error: ErrorCode) -> AnyResponse {
        match self {
            Self::Group(api) => AnyResponse::Group(api.refuse(error)),
            Self::Share(api) => api.refuse(error).into(),
        }
    }
}

impl AnyResponse {
    pub(crate) fn failed(self, error: ErrorCode) -> Self {
        match self {
            Self::Group(response) => Self::Group(response.failed(error)),
            Self::Share(answer) => answer.failed(error).into(),
        }
    }
}

impl From<Record> for AnyRecord {
    fn from(record: Record) -> Self {
        Self::Group(record)
    }
}

impl From<Event> for AnyEvent {
    fn from(event: Event) -> Self {
        Self::Group(event)
    }
}

impl From<Api> for AnyApi {
    fn from(api: Api) -> Self {
        Self::Group(api)
    }
}

impl From<ShareApi> for AnyApi {
    fn from(api: ShareApi) -> Self {
        Self::Share(api)
    }
}

impl From<ShareAnswer> for AnyResponse {
    fn from(answer: ShareAnswer) -> Self {
        Self::Share(Box::new(answer))
    }
}
