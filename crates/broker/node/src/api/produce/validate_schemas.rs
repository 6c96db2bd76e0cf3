//! The second stage of a Produce: checks the schema ids of batches whose topics have schema validation, and waits for
//! the registry if an id is unknown. See [`crate::clients::schemas`].

use super::bounds::{ProduceBounds, RECORD_ERRORS_MAX};
use super::request::{hosted_partitions, one_batch};
use super::response::ProduceRefusal;
use super::{Blocked, Produce, Wait};
use crate::authorizer::{Operation, Resource};
use crate::call::Call;
use crate::clients::schemas::{
    LookupSequence, RejectionReason, SchemaId, SchemaQuery, Subjects, Verdict,
};
use crate::partition::Partition;
use headwater_log::internal::{BatchMemory, BatchUse};
use headwater_log::{AppendError, RecordProblem};
use headwater_protocol::messages::produce::{PartitionProduceData, ProduceRequest};
use headwater_protocol::records::{BatchError, CompressionError, ValidBatch};
use headwater_types::{ErrorCode, Ticket, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow::{self, Break, Continue};

/// How long a request waits for the registry, in ms.
pub(super) const REGISTRY_WAIT_MAX_MS: i64 = 5_000;

/// The maximum number of distinct schema ids in the keys, or in the values, of one batch.
const IDS_IN_BATCH_MAX: usize = 1_000;

/// The limit on schema ids for a whole request. Further batches get a retriable error.
const IDS_IN_REQUEST_MAX: usize = 100_000;

/// A batch looks up at most this many ids at a time, because payloads that have no schema id can be misread as very
/// many different ids.
const PENDING_LOOKUPS_MAX: usize = 8;

/// Reads the schema ids of the batches, and looks up those that the broker does not know.
pub(super) fn start(call: &mut Call<'_>, produce: &mut Produce) -> ControlFlow<Blocked> {
    if !produce.checks.validates_schemas {
        return Continue(());
    }
    let since = call.node.schema_cache().sequence();
    produce.checks.schemas = SchemaChecks::scan(call, &produce.request);
    if produce.checks.schemas.check(call, since) {
        return Continue(());
    }
    let Some(ticket) = call.ticket() else { return Break(Blocked::Close) };
    if !poll(call, produce, since, ticket) {
        return Break(Blocked::On(Wait::SchemaRegistry(since)));
    }
    call.node.schema_cache().stop_waiting(ticket);
    Continue(())
}

/// Checks the batches' schema ids against the cache, and registers `ticket` to be woken by registry lookups. Returns
/// true once every batch has a result.
pub(super) fn poll(
    call: &mut Call<'_>,
    produce: &mut Produce,
    since: LookupSequence,
    ticket: Ticket,
) -> bool {
    // Register as a waiter before checking, so that a registry lookup that ends right after the check still wakes the
    // request.
    call.node.schema_cache().wait(ticket);
    produce.checks.schemas.check(call, since)
}

/// The schema validation state of a Produce request's batches, by partition.
#[derive(Default)]
pub(super) struct SchemaChecks(BTreeMap<TopicPartition, Result<ScannedBatch, ProduceRefusal>>);

struct ScannedBatch {
    batch: ValidBatch,
    /// The subjects for the keys and for the values.
    subjects: [Option<Subjects>; 2],
    /// The batch's schema ids that the schema registry has not confirmed.
    unconfirmed: Vec<SchemaQuery>,
    state: State,
}

#[derive(Clone, Copy, PartialEq)]
enum State {
    Pending,
    Valid,
    /// The batch has failed validation. `unconfirmed` now holds only schema ids that are not registered.
    Invalid,
    Unavailable,
}

/// The distinct schema ids in a batch's keys or values.
#[derive(Default)]
struct Ids {
    /// The magic byte and schema id of the previous record. Nearly all records repeat them.
    last: Option<[u8; 5]>,
    all: BTreeSet<SchemaId>,
    has_payload_without_id: bool,
}

impl Ids {
    #[inline(always)]
    fn add(&mut self, bytes: Option<&[u8]>) {
        if let Some(bytes) = bytes
            && (self.last.is_none() || bytes.first_chunk() != self.last.as_ref())
        {
            self.add_other(bytes);
        }
    }

    #[inline(never)]
    fn add_other(&mut self, bytes: &[u8]) {
        let id = SchemaId::read(bytes);
        self.last = bytes.first_chunk().copied().filter(|_| matches!(id, Some(SchemaId::Id(_))));
        self.has_payload_without_id |= id.is_none();
        if self.all.len() <= IDS_IN_BATCH_MAX {
            self.all.extend(id);
        }
    }
}

impl SchemaChecks {
    fn scan(call: &Call<'_>, request: &ProduceRequest) -> Self {
        let (bounds, mut batches, mut ids) = (ProduceBounds::start(), BTreeMap::new(), 0);
        for (partition, data) in hosted_partitions(call, request) {
            if bounds.is_spent() || ids >= IDS_IN_REQUEST_MAX {
                break;
            }
            if partition.validates_schemas()
                && call.would_allow(Operation::Write, Resource::Topic(partition.name()))
            {
                let scanned = ScannedBatch::new(call, partition, data);
                ids += scanned.as_ref().map_or(0, |it| it.unconfirmed.len());
                batches.insert(partition.id(), scanned);
            }
        }
        Self(batches)
    }

    /// Checks the schema ids of the batches whose validation is pending. Returns `true` if no batch is pending any
    /// more.
    fn check(&mut self, call: &mut Call<'_>, since: LookupSequence) -> bool {
        let mut is_decided = true;
        for scanned in self.0.values_mut().flatten().filter(|it| it.state == State::Pending) {
            scanned.check(call, since);
            is_decided &= scanned.state != State::Pending;
        }
        is_decided
    }

    /// Returns the partition's batch if it passed schema validation, or else the error for the producer.
    pub fn admit(
        &mut self,
        call: &Call<'_>,
        partition: &Partition,
        bounds: &mut ProduceBounds,
    ) -> Result<ValidBatch, ProduceRefusal> {
        let Some(scanned) = self.0.remove(&partition.id()) else {
            // The batch was not scanned, because the topic's settings have just changed or the request has used up its
            // limits.
            let message = "the schema ids of this batch were not checked; send it again";
            return Err(ProduceRefusal::new(ErrorCode::RequestTimedOut, message));
        };
        let scanned = scanned?;
        let (reason, refused) = match (scanned.state, scanned.unconfirmed.first()) {
            (State::Valid, _) => return Ok(scanned.batch),
            (State::Invalid, _) | (_, None) => {
                (RejectionReason::Invalid, scanned.rejection(partition.batch_memory(), bounds))
            }
            _ if !call.node.schema_cache().has_registry() => {
                let message = format!(
                    "topic {} validates schemas, but broker {} has no schema registry: set confluent.schema.registry.url",
                    partition.name(),
                    call.node.me()
                );
                (
                    RejectionReason::Unavailable,
                    ProduceRefusal::new(ErrorCode::InvalidConfig, message),
                )
            }
            (_, Some(SchemaQuery { schema, .. })) => {
                let message = format!(
                    "the broker cannot validate schema id {schema}, because the schema registry does not answer"
                );
                (
                    RejectionReason::Unavailable,
                    ProduceRefusal::new(ErrorCode::RequestTimedOut, message),
                )
            }
        };
        let records = u64::try_from(scanned.batch.header().records_count).unwrap_or(0);
        let client = call.context.client_id.as_deref().unwrap_or_default().to_owned();
        let message = refused.message.as_deref().unwrap_or_default();
        call.node.schema_rejections().add((partition.name(), reason), records, client, message);
        Err(refused)
    }
}

impl ScannedBatch {
    fn new(
        call: &Call<'_>,
        partition: &Partition,
        data: &PartitionProduceData,
    ) -> Result<Self, ProduceRefusal> {
        // Check leadership first, so that a follower redirects the producer. The leader may have cached a schema id
        // that this broker cannot look up.
        let (image, id) = (&call.view.image, partition.id());
        let state = image.topic(id.topic).and_then(|topic| topic.partition(id.partition));
        if state.is_none_or(|state| state.leader != Some(call.node.me())) {
            return Err(ErrorCode::NotLeaderOrFollower.into());
        }
        let mut batch = one_batch(data.records.clone(), call.api_version)?;
        let subjects = Subjects::of(partition.name(), &partition.config());
        let (mut keys, mut values) = (Ids::default(), Ids::default());
        // The log does not scan this batch again, so the cleaner's limit applies here.
        let is_held = partition.config().cleanup_policy.compact;
        let usage = if is_held { BatchUse::Held } else { BatchUse::Streamed };
        let memory = partition.batch_memory();
        let refusal = |error: AppendError| ProduceRefusal::new(error.code(), error.to_string());
        let loan = memory.admit(&batch, usage).map_err(|shortage| refusal(shortage.into()))?;
        let limit = loan.limit_bytes();
        // Use separate scans for values only, keys only and both, to avoid a branch for each record.
        let scanned = match &subjects {
            [None, _] => batch.scan_schema_ids(limit, |[_, value]| values.add(value)),
            [_, None] => batch.scan_schema_ids(limit, |[key, _]| keys.add(key)),
            _ => batch.scan_schema_ids(limit, |[key, value]| {
                keys.add(key);
                values.add(value);
            }),
        };
        scanned.map_err(|error| match error {
            BatchError::Compression { source: CompressionError::TooLarge { .. }, .. } => {
                refusal(memory.refuse(limit))
            }
            other => ProduceRefusal::new(other.code(), other.to_string()),
        })?;
        let (mut doubtful, mut state) = (Vec::new(), State::Pending);
        for (ids, subjects) in [keys, values].into_iter().zip(&subjects) {
            let Some(subjects) = subjects else { continue };
            if ids.has_payload_without_id || ids.all.len() > IDS_IN_BATCH_MAX {
                state = State::Invalid;
            }
            let query = |schema| SchemaQuery { schema, subjects: subjects.clone() };
            doubtful.extend(ids.all.into_iter().map(query));
        }
        if state == State::Invalid {
            doubtful = Vec::new();
        }
        Ok(Self { batch, subjects, unconfirmed: doubtful, state })
    }

    fn check(&mut self, call: &mut Call<'_>, since: LookupSequence) {
        let known = call.node.schema_cache();
        if !known.has_registry() && !self.unconfirmed.is_empty() {
            self.state = State::Unavailable;
            return;
        }
        let (mut open, mut is_unavailable, mut unregistered) = (0, false, Vec::new());
        self.unconfirmed.retain(|query| {
            if open == PENDING_LOOKUPS_MAX {
                return true;
            }
            let verdict = known.check(query, since, call.now, call.out);
            open += usize::from(matches!(verdict, Verdict::Pending | Verdict::Unavailable));
            is_unavailable |= verdict == Verdict::Unavailable;
            if verdict == Verdict::NotRegistered {
                unregistered.push(query.clone());
            }
            verdict != Verdict::Registered
        });
        if !unregistered.is_empty() {
            (self.unconfirmed, self.state) = (unregistered, State::Invalid);
        } else if is_unavailable {
            self.state = State::Unavailable;
        } else if self.unconfirmed.is_empty() {
            self.state = State::Valid;
        }
    }

    /// Builds the error for a batch that failed schema validation. It reads the records again to identify the invalid
    /// ones.
    fn rejection(&self, memory: &BatchMemory, bounds: &mut ProduceBounds) -> ProduceRefusal {
        let (mut problems, mut index) = (Vec::new(), 0);
        let loan = match memory.admit(&self.batch, BatchUse::Streamed) {
            Ok(loan) => loan,
            Err(shortage) => {
                return ProduceRefusal::new(ErrorCode::RequestTimedOut, shortage.to_string());
            }
        };
        // Ignore the result, because the first scan has read the same bytes without an error.
        let _ = self.batch.for_each_schema_id(loan.limit_bytes(), |ids| {
            if problems.len() < RECORD_ERRORS_MAX {
                let mut parts = ids.into_iter().zip(&self.subjects);
                let problem =
                    parts.find_map(|(id, subjects)| self.problem(id?, subjects.as_ref()?));
                problems.extend(problem.map(|message| RecordProblem { index, message }));
            }
            index += 1;
        });
        let too_many =
            || format!("the batch has more than {IDS_IN_BATCH_MAX} different schema ids");
        let first = problems.first().map_or_else(too_many, |problem| problem.message.clone());
        ProduceRefusal {
            record_errors: bounds.record_errors(&problems),
            ..ProduceRefusal::new(
                ErrorCode::InvalidRecord,
                format!("Schema validation failed: {first}"),
            )
        }
    }

    fn problem(&self, bytes: &[u8], subjects: &Subjects) -> Option<String> {
        let part = subjects.part;
        let Some(schema) = SchemaId::read(bytes) else {
            return Some(format!(
                "the {part} has no schema id; write it with a schema registry's serializer"
            ));
        };
        let is_unregistered = |it: &SchemaQuery| it.schema == schema && it.subjects.part == part;
        self.unconfirmed
            .iter()
            .any(is_unregistered)
            .then(|| format!("the {part}'s schema id {schema} is not registered under {subjects}"))
    }
}
