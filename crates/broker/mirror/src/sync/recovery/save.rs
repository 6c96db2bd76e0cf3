//! Copies the records of diverged tails into a topic of their own, before they are cut off.
//!
//! That topic has one partition, and gets the records in the order of their partitions and offsets. So its last record
//! tells a later attempt where to continue. A retried write may save a record twice, but none is left out.

use super::calls::{FetchOptions, fetch, produce};
use super::plan::Cuts;
use super::{Pass, at_source, here, offsets_of};
use headwater_client::admin::{CreateTopics, ListOffsets, NewTopic, OffsetSpec, PartitionKey};
use headwater_metadata::extension::Cut;
use headwater_metadata::image::TopicImage;
use headwater_protocol::records::{
    BatchBuilder, BatchError, BatchHeader, BatchOptions, EndTransactionMarker, NewRecord,
    ReceivedBatches, RecordHeader, RecordView, ValidBatch,
};
use headwater_protocol::wire::Records;
use headwater_types::{EndOffset, Offset, ProducerId};
use std::collections::BTreeMap;

/// The headers that a saved record gets after its own.
const PARTITION_HEADER: &[u8] = b"diverged.partition";
const OFFSET_HEADER: &[u8] = b"diverged.offset";
const TRANSACTION_HEADER: &[u8] = b"diverged.transaction";

const COMMITTED: &str = "committed";
const ABORTED: &str = "aborted";
const OPEN: &str = "open";

/// The saved records get at least this many replicas, if the cluster has as many brokers.
const REPLICAS_MIN: usize = 3;
/// A batch of saved records is written once it has this size.
const BATCH_BYTES: usize = 1 << 20;
pub(in crate::sync) const DECOMPRESSED_BYTES_MAX: usize = 256 << 20;
/// How many fetches in a row may return nothing, as they do while the records come from tiered storage.
const EMPTY_FETCHES_MAX: usize = 60;
/// How long a fetch waits for records from tiered storage.
const FETCH_WAIT_MS: i32 = 1_000;

/// The saved records never expire, and no default of the cluster rejects or changes one.
const CONFIGS: [(&str, &str); 9] = [
    ("cleanup.policy", "delete"),
    ("retention.ms", "-1"),
    ("retention.bytes", "-1"),
    ("durability", "fsync"),
    ("unclean.leader.election.enable", "false"),
    ("max.message.bytes", "2147483647"),
    ("message.timestamp.type", "CreateTime"),
    ("message.timestamp.before.max.ms", "9223372036854775807"),
    ("message.timestamp.after.max.ms", "9223372036854775807"),
];

/// Saves the tails, and returns their cuts with the number of records. `progress` gets each position that is read.
pub(super) async fn save(
    pass: &Pass<'_>,
    topic: &TopicImage,
    plan: &Cuts,
    progress: impl Fn(&PartitionKey, Offset, EndOffset),
) -> Result<Vec<Cut>, String> {
    let mut writer = Writer::open(pass, topic, &plan.saved_in).await?;
    let mut cuts = Vec::new();
    for (cut, log_start) in &plan.cuts {
        let key = PartitionKey::new(&*topic.name, cut.partition.partition.0);
        let mut cut = cut.clone();
        // A transaction that was open at the failover may be committed here. The cut removes its marker, and the source
        // has aborted it, so its earlier records are lost too.
        let partial = Some(&cut).filter(|cut| cut.offset > *log_start);
        let aborted = match offsets_of(pass, &topic.name, partial.into_iter()).await?.get(&key) {
            Some(&offset) => aborted_at_source(pass, &key, Offset(offset)).await?,
            None => BTreeMap::new(),
        };
        let from =
            aborted.values().fold(cut.offset, |from, first| from.min(*first)).max(*log_start);
        let (mut reader, mut markers, mut records) =
            (Reader::new(&key, from, cut.old_end), None, 0);
        while let Some(batches) = reader.next(pass).await? {
            for batch in batches.iter().filter(|batch| !batch.header().attributes.is_control()) {
                let header = batch.header();
                include_split_batch(&mut cut, header, *log_start);
                if header.attributes.is_transactional() && markers.is_none() {
                    let rest = Reader::new(&key, header.base_offset.max(from), cut.old_end);
                    markers = Some(Markers::read(pass, rest).await?);
                }
                let outcome = markers.as_ref().and_then(|markers| markers.outcome(header));
                let is_undone = outcome == Some(COMMITTED)
                    && aborted
                        .get(&header.producer_id)
                        .is_some_and(|first| header.base_offset >= *first);
                let first =
                    if is_undone { from.min(cut.offset) } else { cut.offset }.max(*log_start);
                if header.last_offset() >= first {
                    records += writer.add(&key, batch, first, outcome).await?;
                }
            }
            progress(&key, reader.next, cut.old_end);
        }
        let saved_in = if records > 0 { plan.saved_in.clone() } else { String::new() };
        cuts.push(Cut { saved_in, records, ..cut });
    }
    writer.flush().await?;
    Ok(cuts)
}

/// Moves a cut within this batch to its start, because a log removes only whole batches. The source's epoch can end
/// there if it has written other batches in that epoch, after a start from a backup.
fn include_split_batch(cut: &mut Cut, batch: &BatchHeader, log_start: Offset) {
    let start = batch.base_offset.max(log_start);
    if batch.records_count > 0 && start < cut.offset && cut.offset <= batch.last_offset() {
        cut.offset = start;
        if let Some((_, epoch_start)) = cut.epochs.first_mut() {
            *epoch_start = start;
        }
    }
}

/// Whether the range has a batch that is not a placeholder for an offset gap.
pub(super) async fn has_batches(
    pass: &Pass<'_>,
    key: &PartitionKey,
    from: Offset,
    end: EndOffset,
) -> Result<bool, String> {
    let mut reader = Reader::new(key, from, end);
    while let Some(batches) = reader.next(pass).await? {
        let mut headers = batches.iter().map(ValidBatch::header);
        if headers.any(|header| header.records_count > 0 || header.has_producer()) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The first offsets of the transactions that began before `offset`, and that the source has aborted after it.
async fn aborted_at_source(
    pass: &Pass<'_>,
    key: &PartitionKey,
    offset: Offset,
) -> Result<BTreeMap<ProducerId, Offset>, String> {
    // The first fetch does not wait, because the source may have written nothing since the failover.
    let mut options = FetchOptions { read_committed: true, max_wait_ms: 0 };
    for _ in 0..EMPTY_FETCHES_MAX {
        let data = fetch(pass.source, key, offset, options).await.map_err(at_source)?;
        let has_records = data.records.as_ref().is_some_and(|records| records.length() > 0);
        if has_records || data.last_stable_offset <= offset.0 {
            let aborted = data.aborted_transactions.into_iter().flatten();
            let earlier = aborted.filter(|one| one.first_offset < offset.0);
            return Ok(earlier
                .map(|one| (ProducerId(one.producer_id), Offset(one.first_offset)))
                .collect());
        }
        options.max_wait_ms = FETCH_WAIT_MS;
    }
    Err(format!("the source returns no records of {key} at offset {offset}"))
}

/// Reads a range of a local partition.
pub(in crate::sync) struct Reader<'a> {
    key: &'a PartitionKey,
    next: Offset,
    end: EndOffset,
}

impl<'a> Reader<'a> {
    pub fn new(key: &'a PartitionKey, next: Offset, end: EndOffset) -> Self {
        Self { key, next, end }
    }

    /// The next batches, or `None` at the end. The first batch may begin before the range.
    pub async fn next(&mut self, pass: &Pass<'_>) -> Result<Option<Vec<ValidBatch>>, String> {
        if !self.end.covers(self.next) {
            return Ok(None);
        }
        let options = FetchOptions { read_committed: false, max_wait_ms: FETCH_WAIT_MS };
        for _ in 0..EMPTY_FETCHES_MAX {
            let data = fetch(pass.local, self.key, self.next, options).await.map_err(here)?;
            let bytes = data.records.and_then(Records::into_memory).unwrap_or_default();
            let (fetched, mut batches) = (ReceivedBatches::parse_fetched(bytes), Vec::new());
            for batch in fetched.batches {
                batches.push(batch.validate().map_err(|error| unreadable(self.key, &error))?);
            }
            batches.retain(|batch| batch.header().last_offset() >= self.next);
            match (batches.last(), fetched.damage) {
                (Some(last), _) => {
                    self.next = last.header().end_offset().next();
                    return Ok(Some(batches));
                }
                (None, Some(error)) => return Err(unreadable(self.key, &error)),
                (None, None) => {}
            }
        }
        Err(format!("{} returns no records at offset {}", self.key, self.next))
    }
}

fn unreadable(key: &PartitionKey, error: &BatchError) -> String {
    format!("a batch of {key} cannot be saved: {error}")
}

/// The transaction markers of a range: each producer's offsets at which a run of commits or of aborts ends.
struct Markers(BTreeMap<ProducerId, Vec<(Offset, bool)>>);

impl Markers {
    async fn read(pass: &Pass<'_>, mut reader: Reader<'_>) -> Result<Self, String> {
        let mut markers = BTreeMap::<_, Vec<(Offset, bool)>>::new();
        while let Some(batches) = reader.next(pass).await? {
            for batch in batches.iter().filter(|batch| batch.header().attributes.is_control()) {
                let records = batch.records(DECOMPRESSED_BYTES_MAX);
                let first = records.and_then(|records| records.into_iter().next().transpose());
                let first = first.map_err(|error| unreadable(reader.key, &error))?;
                if let Some(marker) = first.as_ref().and_then(EndTransactionMarker::from_record) {
                    let runs = markers.entry(batch.header().producer_id).or_default();
                    runs.pop_if(|(_, commit)| *commit == marker.commit);
                    runs.push((batch.header().base_offset, marker.commit));
                }
            }
        }
        Ok(Self(markers))
    }

    /// The outcome of a batch's transaction, or `None` if it belongs to none.
    fn outcome(&self, batch: &BatchHeader) -> Option<&'static str> {
        let runs = self.0.get(&batch.producer_id).map_or(&[][..], Vec::as_slice);
        let outcome = match runs.get(runs.partition_point(|(end, _)| *end < batch.base_offset)) {
            Some((_, true)) => COMMITTED,
            Some((_, false)) => ABORTED,
            None => OPEN,
        };
        batch.attributes.is_transactional().then_some(outcome)
    }
}

/// Writes the saved records. It creates their topic with the first one.
struct Writer<'a> {
    pass: &'a Pass<'a>,
    key: PartitionKey,
    /// The definition of the topic, until it exists.
    missing: Option<NewTopic>,
    /// The partition and offset of the last record that an earlier attempt has saved.
    saved_to: Option<(i32, i64)>,
    batch: BatchBuilder,
}

impl<'a> Writer<'a> {
    async fn open(pass: &'a Pass<'a>, topic: &TopicImage, name: &str) -> Result<Self, String> {
        let (image, key) = (pass.image(), PartitionKey::new(name, 0));
        let batch = BatchBuilder::new(BatchOptions::default());
        if image.topic_named(name).is_some() {
            let saved_to = last_saved(pass, &key).await?;
            return Ok(Self { pass, key, missing: None, saved_to, batch });
        }
        let own = topic.partitions().map(|(_, one)| one.replicas.len()).min().unwrap_or(1);
        let replicas = own.max(REPLICAS_MIN).min(image.brokers().count());
        let configs = CONFIGS.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let mut configs = BTreeMap::from(configs);
        configs.insert("min.insync.replicas".to_owned(), replicas.min(2).to_string());
        let replication_factor = i16::try_from(replicas).ok();
        let new =
            NewTopic { partitions: Some(1), replication_factor, configs, ..Default::default() };
        Ok(Self { pass, key, missing: Some(new), saved_to: None, batch })
    }

    /// Adds the batch's records from `first` on, and returns their number.
    async fn add(
        &mut self,
        origin: &PartitionKey,
        batch: &ValidBatch,
        first: Offset,
        outcome: Option<&str>,
    ) -> Result<u64, String> {
        let failed = |error| unreadable(origin, &error);
        let (records, mut count) = (batch.records(DECOMPRESSED_BYTES_MAX).map_err(failed)?, 0);
        for record in records.views() {
            let record = record.map_err(failed)?;
            if record.offset < first {
                continue;
            }
            count += 1;
            if Some((origin.partition, record.offset.0)) > self.saved_to {
                self.push(origin.partition, &record, outcome).map_err(failed)?;
            }
            if self.batch.size_bytes() >= BATCH_BYTES {
                self.flush().await?;
            }
        }
        Ok(count)
    }

    fn push(
        &mut self,
        partition: i32,
        record: &RecordView<'_>,
        outcome: Option<&str>,
    ) -> Result<(), BatchError> {
        let (partition, offset) = (partition.to_string(), record.offset.0.to_string());
        let added = [(PARTITION_HEADER, &*partition), (OFFSET_HEADER, &*offset)]
            .into_iter()
            .chain(outcome.map(|outcome| (TRANSACTION_HEADER, outcome)))
            .map(|(key, value)| RecordHeader { key, value: Some(value.as_bytes()) });
        let mut headers: Vec<RecordHeader<'_>> = record.headers().collect();
        headers.extend(added);
        let RecordView { timestamp, key, value, .. } = *record;
        self.batch.push(NewRecord { timestamp, key, value, headers: &headers })
    }

    async fn flush(&mut self) -> Result<(), String> {
        if self.batch.is_empty() {
            return Ok(());
        }
        if let Some(new) = self.missing.take() {
            let topics = [(self.key.topic.clone(), new)].into();
            let call = CreateTopics { topics, ..Default::default() };
            for outcome in self.pass.local.create_topics(call).await.into_values() {
                outcome.map_err(here)?;
            }
        }
        let batch = std::mem::replace(&mut self.batch, BatchBuilder::new(BatchOptions::default()));
        let batch = batch.finish().map_err(|error| unreadable(&self.key, &error))?;
        produce(self.pass.local, &self.key, batch.into_bytes()).await.map_err(here)
    }
}

/// The partition and offset that the topic's last record came from.
async fn last_saved(pass: &Pass<'_>, key: &PartitionKey) -> Result<Option<(i32, i64)>, String> {
    let mut bounds = [0; 2];
    for (bound, spec) in bounds.iter_mut().zip([OffsetSpec::Earliest, OffsetSpec::Latest]) {
        let call = ListOffsets { partitions: [(key.clone(), spec)].into(), ..Default::default() };
        for listed in pass.local.list_offsets(call).await.into_values() {
            *bound = listed.map_err(here)?.offset.unwrap_or(0);
        }
    }
    // If somebody has deleted records, all are saved again.
    let [start, end] = bounds;
    if start > 0 || end == 0 {
        return Ok(None);
    }
    let batches = Reader::new(key, Offset(end - 1), EndOffset(end)).next(pass).await?;
    let Some(batch) = batches.into_iter().flatten().next() else { return Ok(None) };
    let records = batch.records(DECOMPRESSED_BYTES_MAX).map_err(|error| unreadable(key, &error))?;
    let Some(Ok(last)) = records.views().last() else { return Ok(None) };
    let number = |name: &[u8]| -> Option<i64> {
        let header = last.headers().filter(|header| header.key == name).last()?;
        std::str::from_utf8(header.value?).ok()?.parse().ok()
    };
    let partition = number(PARTITION_HEADER).and_then(|index| i32::try_from(index).ok());
    Ok(partition.zip(number(OFFSET_HEADER)))
}
