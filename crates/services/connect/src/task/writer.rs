//! Converts a sink's records, hands them to the sink, and sends the rejected ones to the dead letter topic.

use super::gaps::Gaps;
use super::mark::Mark;
use super::pipeline::{Fault, Pipeline};
use super::status::now_ms;
use super::supervisor::Usage;
use super::tolerance::{DeadLetters, Retries, Tolerance};
use crate::connector_config::CLASS;
use headwater_connector::internal::Checkpoints;
use headwater_connector::{
    ByteString, Data, Error, Record, Rejected, Reporter, SinkTask, async_trait,
};
use headwater_consumer::{Checkpoint, Record as Raw, TopicIdentity, TopicPartition};
use headwater_formats::intern;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tokio::sync::{mpsc, oneshot};

/// Rejected records, and the signal that Kafka has their dead letters.
pub(super) type Report = (Vec<Rejected>, oneshot::Sender<()>);

#[derive(Debug)]
pub(super) struct Reports(pub mpsc::UnboundedSender<Report>);

#[async_trait]
impl Reporter for Reports {
    async fn report(&self, rejected: Vec<Rejected>) -> Result<(), Error> {
        let (done, outcome) = oneshot::channel();
        drop(self.0.send((rejected, done)));
        outcome.await.map_err(|_| Error::transient("the dead letters were not written"))
    }
}

/// A partition that the sink has opened.
pub(super) struct Open {
    pub identity: TopicIdentity,
    /// `record` and `taken` follow the records that are written. `next` is the last committed offset.
    pub mark: Mark,
    /// The group has lost this task's last commit, so the partition must start again.
    pub is_stale: bool,
}

/// Consecutive records of one partition.
#[derive(Debug)]
struct Series {
    mark: Mark,
    records: Vec<Checkpoint>,
}

impl Checkpoints for Series {
    fn after(&self, offset: i64) -> Option<String> {
        let next = offset.checked_add(1)?;
        let index = self.records.binary_search_by_key(&next, Checkpoint::next_offset).ok()?;
        let record = self.records.get(index).copied();
        Some(Mark { next, taken: next, record, ..self.mark }.encode())
    }
}

/// The records of a batch share their source, so most need no comparison of names.
pub(super) fn has_same_source(left: &Raw, right: &Raw) -> bool {
    std::ptr::eq(left.source(), right.source()) || left.source() == right.source()
}

pub(super) struct Writer<'a> {
    pub tolerance: Tolerance<'a>,
    pub sink: Box<dyn SinkTask>,
    pub pipeline: Pipeline,
    pub letters: DeadLetters<'a>,
    pub reports: mpsc::UnboundedReceiver<Report>,
    pub usage: Usage,
    pub open: BTreeMap<TopicPartition, Open>,
    /// Only the connector of a topic's table has it.
    pub gaps: Option<Gaps>,
}

impl Writer<'_> {
    /// If a record fails the task before it reaches the sink, this writes the records before it and returns the rest.
    pub async fn write<'r>(
        &mut self,
        raws: &'r [Raw],
        records_max: usize,
    ) -> Result<Option<(&'r [Raw], Error)>, Error> {
        let (mut records, mut origins) =
            (Vec::with_capacity(raws.len()), Vec::with_capacity(raws.len()));
        let (mut topic, mut failure) = (ByteString::new(), None);
        let mut series = self.series(raws).into_iter();
        let (mut previous, mut checkpoints) = (None, None);
        self.usage.age();
        if let Some(gaps) = &mut self.gaps {
            gaps.note_records(&mut *self.sink, raws);
        }
        self.tolerance.task.status.read.fetch_add(raws.len() as u64, Ordering::Relaxed);
        for (index, raw) in raws.iter().enumerate() {
            if !previous.replace(raw).is_some_and(|last| has_same_source(last, raw)) {
                checkpoints = series.next().flatten();
                if *topic != *raw.topic() {
                    topic = intern(raw.topic()).unwrap_or_else(|| raw.topic().into());
                    self.usage.note(self.tolerance.task, &topic);
                }
            }
            let mut record = Record::new(topic.clone(), Data::NULL, Data::NULL);
            let mut retries = Retries::default();
            let decoded = loop {
                match self.pipeline.decode(raw, &mut record).await {
                    Err(it) if it.is_transient => self.tolerance.retry(&it, &mut retries).await?,
                    decoded => break decoded,
                }
            };
            let outcome = match decoded {
                Ok(()) if self.pipeline.has_transforms() => {
                    self.pipeline.transform(record).map(|kept| records.extend(kept))
                }
                Ok(()) => {
                    records.push(record);
                    Ok(())
                }
                failed => failed,
            };
            match outcome {
                Ok(()) => {
                    // A transform may have dropped the record.
                    let Some(Record { origin, .. }) = records.get_mut(origins.len()) else {
                        continue;
                    };
                    if let Some(checkpoints) = checkpoints.clone() {
                        *origin = origin.take().map(|it| it.with_checkpoints(checkpoints));
                    }
                    origins.push(raw);
                }
                Err(fault) => {
                    if let Err(error) = self.letters.reject(raw, &fault).await? {
                        failure = Some((raws.get(index..).unwrap_or_default(), error));
                        break;
                    } else if self.gaps.is_some() {
                        Gaps::note_dead_letter(&mut *self.sink, raw);
                    }
                }
            }
        }
        // A sink that keeps its own offsets passes the rejected records in `put`.
        self.letters.settle().await?;
        let puts = records.len().div_ceil(records_max.max(1)).max(1);
        let length = records.len().div_ceil(puts).max(1);
        for (records, origins) in records.chunks(length).zip(origins.chunks(length)) {
            self.put(records, origins).await?;
        }
        let unwritten = failure.as_ref().map_or(0, |(rest, _)| rest.len());
        let written = raws.get(..raws.len() - unwritten).unwrap_or_default();
        for last in written.chunk_by(has_same_source).filter_map(<[Raw]>::last) {
            if let Some(open) = self.open.get_mut(last.source()) {
                open.mark.record = Some(Checkpoint::after(open.identity, last));
            }
        }
        Ok(failure)
    }

    /// One item for each run of records from one partition.
    fn series(&self, raws: &[Raw]) -> Vec<Option<Arc<dyn Checkpoints>>> {
        let time_ms = now_ms();
        let of = |raws: &[Raw]| {
            let open = self.open.get(raws.first()?.source())?;
            let records = raws.iter().map(|raw| Checkpoint::after(open.identity, raw)).collect();
            let series = Series { mark: Mark { time_ms, ..open.mark }, records };
            Some(Arc::new(series) as Arc<dyn Checkpoints>)
        };
        raws.chunk_by(has_same_source).map(of).collect()
    }

    async fn put(&mut self, records: &[Record], origins: &[&Raw]) -> Result<(), Error> {
        let (Tolerance { task, config }, letters) = (self.tolerance, &mut self.letters);
        let class = config.common.text(CLASS);
        let (mut putting, mut skipped) = (self.sink.put(records), BTreeSet::new());
        loop {
            let (rejected, done) = tokio::select! {
                written = &mut putting => (written?.rejected, None),
                Some((rejected, done)) = self.reports.recv() => (rejected, Some(done)),
            };
            let mut verdict = Ok(());
            for Rejected { index, reason: message, .. } in rejected {
                let raw = origins.get(index).ok_or_else(|| {
                    Error::fatal("the connector has rejected a record that it did not get")
                })?;
                skipped.insert(index);
                let class = class.to_owned();
                let fault = Fault { stage: "TASK_PUT", class, message, is_transient: false };
                verdict = letters.reject(raw, &fault).await?;
                if verdict.is_err() {
                    break;
                }
            }
            letters.settle().await?;
            verdict?;
            let Some(done) = done else { break };
            let _ = done.send(());
        }
        let taken = origins.iter().enumerate().filter(|(index, _)| !skipped.contains(index));
        let mut taken = taken.map(|(_, raw)| raw).peekable();
        while let Some(raw) = taken.next() {
            if taken.peek().is_none_or(|next| !has_same_source(next, raw))
                && let Some(open) = self.open.get_mut(raw.source())
            {
                open.mark.taken = raw.offset().saturating_add(1);
            }
        }
        task.status.records.fetch_add(records.len() as u64, Ordering::Relaxed);
        Ok(())
    }
}
