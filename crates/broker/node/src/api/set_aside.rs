//! SetAside: Headwater's own API, which lists and reads the records that were taken out of their logs. It changes nothing.
//!
//! ALTER on the cluster gives access to the items of all topics that the sender may describe. READ on a topic gives access
//! to that topic's items, but not to those of an earlier topic with its name. A request names an item only by an id, which the broker looks for in its own list.

use crate::authorizer::{Operation, Resource};
use crate::call::{Call, HandlerResult};
use crate::node::View;
use crate::outbox::Wake;
use crate::parked::{Parked, Progress};
use crate::storage::log_dir::BrokerLogDir;
use crate::waiting::after_job;
use headwater_log::internal::{Candidate, candidates};
use headwater_log::{Disk, DiskError};
use headwater_protocol::Refuse;
use headwater_protocol::extension::mirror::SAVED_PREFIX;
use headwater_protocol::extension::set_aside::{
    TIER_PAGE_TAG, TIER_READ_ACTION, action, medium, reason,
};
use headwater_protocol::messages::set_aside::{
    SetAsideItem, SetAsideRange, SetAsideRequest, SetAsideResponse,
};
use headwater_protocol::messages::tier::TierRequest;
use headwater_protocol::wire::Str;
use headwater_tier::truncated_runs;
use headwater_types::ErrorCode;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The most items of log directories in one response.
const ITEMS_MAX: usize = 10_000;

const DENIED: &str = "This needs READ on the topic, or ALTER on the cluster.";
const NOT_FOUND: &str = "The broker does not have these records, or not any more.";

pub(super) fn handle(
    call: &mut Call<'_>,
    request: SetAsideRequest,
) -> HandlerResult<SetAsideResponse> {
    let is_admin = call.has_cluster_permission(Operation::Alter);
    let readable = match request.action {
        action::LIST | action::READ | action::READ_RAW if is_admin => None,
        action::LIST => {
            let names = call.view.image.topics().map(|topic| Arc::clone(&topic.name));
            Some(
                names.filter(|it| call.would_allow(Operation::Read, Resource::Topic(it))).collect(),
            )
        }
        action::READ | action::READ_RAW => {
            if !call.allows_on_topic(Operation::Read, &request.topic) {
                return HandlerResult::Now(refusal(ErrorCode::TopicAuthorizationFailed, DENIED));
            }
            Some(BTreeSet::from([Arc::from(&*request.topic)]))
        }
        _ => return HandlerResult::Now(refusal(ErrorCode::InvalidRequest, "Unknown action.")),
    };
    let search = Search {
        view: Arc::clone(&call.view),
        log_dirs: call.node.log_dirs().to_vec(),
        id: request.id.to_string(),
        topic: request.topic.to_string(),
        readable,
    };
    let mut led = SetAsideResponse { error_message: None, ..Default::default() };
    search.add_led(call, &mut led);
    let (cursor, is_raw) = ((request.part, request.position), request.action == action::READ_RAW);
    if request.action == action::LIST {
        return in_job(call, move || search.list(led));
    }
    match led.items.iter().find(|item| item.id == request.id && *item.medium == *medium::STORE) {
        Some(item) => read_store(call, item, &request),
        None => in_job(call, move || search.read(cursor, is_raw)),
    }
}

fn refusal(error: ErrorCode, text: &str) -> SetAsideResponse {
    SetAsideRequest::default().refused(error, Some(Str::from(text)))
}

fn in_job(
    call: &mut Call<'_>,
    job: impl FnOnce() -> SetAsideResponse + Send + 'static,
) -> HandlerResult<SetAsideResponse> {
    after_job(call, job, |call, response| {
        let response = response.unwrap_or_else(|error| refusal(error, "The disk is too slow."));
        HandlerResult::Now(hide_topics(call, response))
    })
}

/// Leaves out the items of topics that the sender may not describe, and says so.
fn hide_topics(call: &Call<'_>, mut response: SetAsideResponse) -> SetAsideResponse {
    let count = response.items.len();
    response.items.retain(|item| call.may_describe(&item.topic));
    response.is_filtered |= response.items.len() < count;
    for text in response.problems.iter_mut().chain(&mut response.error_message) {
        *text = call.shown_text(text);
    }
    response
}

/// The items that a request asks for, and that its sender may see.
struct Search {
    view: Arc<View>,
    log_dirs: Vec<Arc<BrokerLogDir>>,
    /// Empty for all.
    id: String,
    /// Empty for all.
    topic: String,
    /// `None` if the sender may alter the cluster.
    readable: Option<BTreeSet<Arc<str>>>,
}

impl Search {
    fn wants(&self, id: &str, topic: &str) -> bool {
        (self.id.is_empty() || self.id == id) && (self.topic.is_empty() || self.topic == topic)
    }

    fn may_read(&self, topic: &str) -> bool {
        self.readable.as_ref().is_none_or(|readable| readable.contains(topic))
    }

    /// Adds the items of the partitions that this broker leads: truncated segments in the store, and saved topics.
    fn add_led(&self, call: &Call<'_>, response: &mut SetAsideResponse) {
        let image = &self.view.image;
        for entry in image.tier_topics() {
            let Some(topic) = image.topic(entry.topic_id) else { continue };
            if !self.may_read(&topic.name) || !self.wants(&self.id, &topic.name) {
                continue;
            }
            for (index, _) in topic.partitions().filter(|it| it.1.leader == Some(call.node.me())) {
                let status = self.view.partition(topic.id, index.0).and_then(|it| it.tier_status());
                let Some(manifest) = status.and_then(|status| status.manifest) else {
                    let text = format!("the manifest of {}-{index} is not loaded", topic.name);
                    response.problems.push(text.into());
                    continue;
                };
                let runs = truncated_runs(&manifest).filter(|(id, _)| self.wants(id, &topic.name));
                response.items.extend(runs.map(|(id, run)| SetAsideItem {
                    id: id.into(),
                    topic: Str::from(&*topic.name),
                    reason: reason::TRUNCATED.into(),
                    medium: medium::STORE.into(),
                    place: manifest.location.prefix().into(),
                    size_bytes: signed(run.iter().map(|segment| segment.bytes).sum()),
                    ranges: vec![range(
                        index.0,
                        run.first().map_or(-1, |first| first.base.0),
                        run.last().map_or(-1, |last| last.end.0),
                    )],
                    ..Default::default()
                }));
            }
        }
        for saved in image.topics() {
            let original = saved.name.strip_prefix(SAVED_PREFIX).and_then(|it| it.rsplit_once('.'));
            let Some((original, _)) = original else { continue };
            let leads =
                saved.partitions().next().is_some_and(|it| it.1.leader == Some(call.node.me()));
            if !leads || !self.wants(&saved.name, original) || !self.may_read(&saved.name) {
                continue;
            }
            // The metadata forgets the offsets when the topic is copied again.
            let cuts = image.topic_id(original).and_then(|id| image.cuts(id));
            let cuts = cuts.into_iter().flat_map(|cuts| cuts.iter());
            let ranges = cuts.filter(|cut| *cut.saved_in == *saved.name);
            let bytes = self.view.partition(saved.id, 0).and_then(|it| it.size_bytes().ok());
            response.items.push(SetAsideItem {
                id: Str::from(&*saved.name),
                topic: original.into(),
                reason: reason::DIVERGED.into(),
                medium: medium::TOPIC.into(),
                place: Str::from(&*saved.name),
                size_bytes: bytes.map_or(-1, signed),
                ranges: ranges
                    .map(|cut| range(cut.partition.partition.0, cut.offset.0, cut.old_end.0))
                    .collect(),
                ..Default::default()
            });
        }
    }

    /// Adds the items of the log directories. It blocks.
    fn list(&self, mut response: SetAsideResponse) -> SetAsideResponse {
        response.is_filtered = self.readable.is_some();
        for log_dir in &self.log_dirs {
            let found = self.candidates(log_dir).unwrap_or_else(|error| {
                response.problems.push(error.to_string().into());
                Vec::new()
            });
            for candidate in found {
                if response.items.len() >= ITEMS_MAX {
                    let text = format!("it has more than {ITEMS_MAX} items, so name a topic");
                    response.problems.push(text.into());
                    return response;
                }
                match candidate.describe(&**log_dir.disk()) {
                    Ok(item) => response.items.extend(item),
                    Err(error) => response.problems.push(error.to_string().into()),
                }
            }
        }
        response
    }

    /// Reads a page of an item in a log directory. It blocks.
    fn read(&self, cursor: (i32, i64), is_raw: bool) -> SetAsideResponse {
        let mut response = refusal(ErrorCode::ResourceNotFound, NOT_FOUND);
        for log_dir in self.log_dirs.iter().filter(|_| !self.id.is_empty()) {
            let page = self.candidates(log_dir).and_then(|found| match found.first() {
                Some(candidate) => candidate.read(&**log_dir.disk(), cursor, is_raw),
                None => Ok(None),
            });
            match page {
                Ok(Some(page)) => return page,
                Ok(None) => {}
                Err(error) => response = refusal(ErrorCode::KafkaStorageError, &error.to_string()),
            }
        }
        response
    }

    fn candidates(&self, log_dir: &BrokerLogDir) -> Result<Vec<Candidate>, DiskError> {
        if self.readable.as_ref().is_some_and(BTreeSet::is_empty) {
            return Ok(Vec::new());
        }
        // The disk of a failed log directory may hang, and would hold up the I/O thread.
        if let Some(error) = log_dir.failure() {
            return Err(error.clone());
        }
        let disk = &**log_dir.disk();
        let mut found = candidates(disk, log_dir.path(), log_dir.id())?;
        found.retain(|one| self.wants(&one.id, &one.topic) && self.shows(disk, one));
        Ok(found)
    }

    fn shows(&self, disk: &dyn Disk, one: &Candidate) -> bool {
        let (image, id) = (&self.view.image, self.view.image.topic_id(&one.topic));
        let is_held = id.is_some_and(|id| self.view.partition(id, one.partition.0).is_some());
        let is_deleted = || one.topic_id(disk).is_some_and(|id| image.was_deleted(id));
        if !self.may_read(&one.topic) || (one.may_be_in_use && (is_held || is_deleted())) {
            return false;
        }
        self.readable.is_none() || id.is_some_and(|id| one.is_of_topic(disk, id))
    }
}

fn range(partition: i32, first_offset: i64, end_offset: i64) -> SetAsideRange {
    SetAsideRange { partition, first_offset, end_offset, ..Default::default() }
}

fn signed(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

/// The position in such an item is an offset.
fn read_store(
    call: &mut Call<'_>,
    item: &SetAsideItem,
    request: &SetAsideRequest,
) -> HandlerResult<SetAsideResponse> {
    let Some(tier) = call.node.remote_tier().cloned() else {
        return HandlerResult::Now(refusal(ErrorCode::ResourceNotFound, NOT_FOUND));
    };
    let Some(ticket) = call.ticket() else { return HandlerResult::Close };
    let read = TierRequest {
        action: TIER_READ_ACTION,
        topics: vec![item.topic.clone(), item.id.clone()],
        partition: item.ranges.first().map_or(-1, |range| range.partition),
        offset: request.position,
        ..Default::default()
    };
    tier.request(read, ticket);
    let deadline_ms = Some(call.now.deadline_after(i64::from(request.timeout_ms)));
    HandlerResult::Later { parked: Box::new(PendingPage), deadline_ms }
}

/// A request that waits while the shell reads the store.
struct PendingPage;

impl Parked for PendingPage {
    type Response = SetAsideResponse;

    fn resume(&mut self, _: &mut Call<'_>, wake: Wake) -> Progress<SetAsideResponse> {
        Progress::Done(match wake {
            Wake::Tier(page) => SetAsideResponse {
                error_code: page.error_code,
                data: page.unknown_tagged_fields.get(TIER_PAGE_TAG).cloned().unwrap_or_default(),
                next_part: if page.next_offset < 0 { -1 } else { 0 },
                next_position: page.next_offset,
                error_message: page.error_message,
                ..Default::default()
            },
            Wake::Deadline => refusal(ErrorCode::RequestTimedOut, "The store is too slow."),
            _ => return Progress::Pending,
        })
    }
}
