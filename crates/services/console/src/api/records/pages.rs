//! The calls that show records: a page, the live view, and one record.

use super::columns;
use super::convert::protobuf::{self, ProtoFile, ProtoMessages};
use super::decode::Decoder;
use super::filter::{Filter, RecordTally};
use super::leaders::require_same;
use super::pager::{Pager, Stretch};
use super::query::{Ranges, RecordQuery, RecordStart, Span, cursor, size};
use super::record::Record;
use super::row::{IN_DETAIL, IN_LIST, RecordRow};
use super::scan::{Pace, Scan};
use super::worker::{self, Length, Out};
use crate::calls::Items;
use crate::failure::{Failure, Outcome};
use crate::session::Session;
use headwater_types::TopicId;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use ts_rs::TS;

const PAGE_ROWS: usize = 50;
/// The offsets of a filter's first round.
const FILTER_FIRST_OFFSETS: usize = 4_000;
const PROGRESS_EVERY: Duration = Duration::from_millis(200);
/// The rows of one step of the live view, and the pause between two steps.
const LIVE_ROWS: usize = 100;
const LIVE_PAUSE: Duration = Duration::from_millis(400);
/// After so long a step starts no further round, so that a slow filter does not fall ever further behind.
const LIVE_STEP_MAX: Duration = Duration::from_secs(2);

/// The state of a page. Each replaces the one before.
#[derive(Serialize, TS)]
pub(super) struct RecordPage {
    topic_id: String,
    rows: Vec<RecordRow>,
    tally: RecordTally,
    /// The share of the offsets that was read, from 0 to 1.
    share: f64,
    /// The cursor of the records behind these rows.
    next: Option<String>,
    /// Whether an open transaction hides the newest records.
    is_held_back: bool,
    /// The partitions that the page could not read, because they have no leader.
    offline: Vec<i32>,
}

/// A step of the live view.
#[derive(Serialize, TS)]
pub(super) struct RecordNews {
    topic_id: String,
    /// The new records, from the newest on.
    rows: Vec<RecordRow>,
    /// The offsets that the step has skipped.
    #[ts(type = "number")]
    skipped: i64,
    tally: RecordTally,
    /// The partitions that have no leader.
    offline: Vec<i32>,
}

pub(super) async fn page(session: Arc<Session>, query: RecordQuery) -> Outcome<Items<RecordPage>> {
    let length = if query.filter.is_some() { Length::Long } else { Length::Short };
    worker::start(session, length, async move |session: &Arc<Session>, out: Out<RecordPage>| {
        let Span { id, online, offline } = query.span(session).await?;
        let mut reader = Reader::new(session, &query, id)?;
        let is_held_back = query.is_held_back(session, &online).await?;
        let total = size(&online).max(1) as f64;
        let mut pager = reader.pager(online, query.start == RecordStart::Newest, PAGE_ROWS);
        let state = |pager: &Pager<RecordRow>, reader: &Reader, in_round: i64| {
            let (mut left, lost) = (pager.left(), &reader.scan.offline);
            let share = 1.0 - (size(&left) - in_round) as f64 / total;
            let has_more = left.iter().any(|(at, range)| !range.is_empty() && !lost.contains(at));
            left.extend(offline.clone());
            RecordPage {
                topic_id: id.to_string(),
                rows: pager.rows().cloned().collect(),
                tally: reader.filter.tally(),
                share,
                next: cursor(id, &left).filter(|_| has_more),
                is_held_back,
                offline: reader.offline(&offline),
            }
        };
        let mut told = Instant::now();
        let mut tell = async |pager: &Pager<RecordRow>, reader: &Reader, in_round| {
            if told.elapsed() >= PROGRESS_EVERY {
                out.send(state(pager, reader, in_round)).await?;
                told = Instant::now();
            }
            Ok(())
        };
        while reader.round(&mut pager, &mut tell).await? {}
        out.send(state(&pager, &reader, 0)).await
    })
    .await
}

/// Each step is the newest page of the records that came since the step before. So a busy topic costs no more than a
/// calm one.
pub(super) async fn live(session: Arc<Session>, query: RecordQuery) -> Outcome<Items<RecordNews>> {
    worker::start(
        session,
        Length::Long,
        async move |session: &Arc<Session>, out: Out<RecordNews>| {
            let opened_ms = jiff::Timestamp::now().as_millisecond();
            let mut span = query.span(session).await?;
            let (id, mut reader) = (span.id, Reader::new(session, &query, span.id)?);
            // A partition that has had no leader since the start has no known end.
            let mut ends: BTreeMap<_, _> = span.offline.keys().map(|at| (*at, None)).collect();
            ends.extend(span.online.iter().map(|(at, log)| (*at, Some(log.end))));
            let (mut rows, mut skipped) = (Vec::new(), 0);
            loop {
                let (tally, offline) = (reader.filter.tally(), reader.offline(&span.offline));
                let topic_id = id.to_string();
                out.send(RecordNews { topic_id, rows, skipped, tally, offline }).await?;
                tokio::time::sleep(LIVE_PAUSE).await;
                span = query.span(session).await?;
                require_same(id, span.id)?;
                reader.scan.offline.clear();
                let mut new = Ranges::new();
                for (at, log) in span.online {
                    let start = match ends.insert(at, Some(log.end)) {
                        Some(Some(end)) => end,
                        Some(None) => {
                            query.first_since(session, at, opened_ms).await?.unwrap_or(log.end)
                        }
                        // Somebody has added the partition.
                        None => log.start,
                    };
                    new.insert(at, start.max(log.start)..log.end);
                }
                let (mut pager, began) = (reader.pager(new, true, LIVE_ROWS), Instant::now());
                while reader
                    .round(&mut pager, &mut async |_: &Pager<RecordRow>, _: &Reader, _| Ok(()))
                    .await?
                    && (query.filter.is_none() || began.elapsed() < LIVE_STEP_MAX)
                {}
                (rows, skipped) = (pager.rows().cloned().collect(), size(&pager.left()));
            }
        },
    )
    .await
}

/// The first record of a query's cursor, with more of its text.
pub(super) async fn one(session: Arc<Session>, query: RecordQuery) -> Outcome<RecordRow> {
    let work = async move |session: &Arc<Session>, out: Out<RecordRow>| {
        let record = first(session, &query).await?;
        let row = RecordRow::new(&record, &mut Decoder::new(session, &query), IN_DETAIL, &[]).await;
        out.send(row).await
    };
    let items = worker::start(session, Length::Short, work).await?;
    worker::only(items).await
}

#[derive(Deserialize, TS)]
pub(super) struct ProtoUpload {
    #[allow(dead_code, reason = "the route checks the permission on it")]
    topic: String,
    files: Vec<ProtoFile>,
}

/// The messages of uploaded files.
pub(super) async fn messages(session: Arc<Session>, input: ProtoUpload) -> Outcome<ProtoMessages> {
    let files = input.files;
    let work = async move |_: &Arc<Session>, out: Out<ProtoMessages>| {
        out.send(protobuf::messages(&files)?).await
    };
    let items = worker::start(session, Length::Short, work).await?;
    worker::only(items).await
}

pub(super) async fn first(session: &Session, query: &RecordQuery) -> Outcome<Record> {
    let mut scan = Scan::of_all(session, query, Pace::Glance).await?;
    while let Some(records) = scan.next_of_all().await? {
        if let Some(record) = records.into_iter().next() {
            return Ok(record);
        }
    }
    Err(no_record())
}

fn no_record() -> Failure {
    Failure::missing("There is no record at this offset")
        .remedy("Retention or compaction may have removed it, or its transaction is not committed.")
}

/// Reads the stretches that a pager asks for.
struct Reader {
    scan: Scan,
    decoder: Decoder,
    filter: Filter,
    has_filter: bool,
    columns: Vec<String>,
}

impl Reader {
    fn new(session: &Arc<Session>, query: &RecordQuery, id: TopicId) -> Outcome<Reader> {
        let (filter, has_filter) = (Filter::new(query.filter.as_ref())?, query.filter.is_some());
        let scan =
            Scan::new(session, query, id, if has_filter { Pace::Bulk } else { Pace::Glance });
        let columns = query.columns.clone().unwrap_or_default();
        columns::check(&columns)?;
        Ok(Reader { scan, decoder: Decoder::new(session, query), filter, has_filter, columns })
    }

    /// The partitions that had no leader at the start, or have lost it since.
    fn offline(&self, at_start: &Ranges) -> Vec<i32> {
        Vec::from_iter(BTreeSet::from_iter(at_start.keys().chain(&self.scan.offline).copied()))
    }

    fn pager(&self, ranges: Ranges, is_backward: bool, rows: usize) -> Pager<RecordRow> {
        Pager::new(
            ranges,
            is_backward,
            rows,
            if self.has_filter { FILTER_FIRST_OFFSETS } else { 2 * rows },
        )
    }

    /// Reads one round, unless the page is complete. `tell` hears how many offsets of the round are read.
    async fn round(
        &mut self,
        pager: &mut Pager<RecordRow>,
        tell: &mut impl AsyncFnMut(&Pager<RecordRow>, &Reader, i64) -> Outcome<()>,
    ) -> Outcome<bool> {
        let mut stretches = pager.round(&self.scan.offline);
        if stretches.is_empty() {
            return Ok(false);
        }
        self.scan.begin(stretches.iter().map(|(at, it)| (*at, it.range.clone())).collect());
        let offsets = self.scan.offsets_left();
        while let Some(records) = self.scan.next().await? {
            if let Some(stretch) = records.first().and_then(|it| stretches.get_mut(&it.partition()))
            {
                self.note(&records, stretch, pager).await?;
            }
            tell(pager, self, offsets - self.scan.offsets_left()).await?;
        }
        stretches.retain(|partition, _| !self.scan.offline.contains(partition));
        stretches.into_iter().for_each(|(partition, stretch)| pager.take(partition, stretch));
        Ok(true)
    }

    /// Adds records to their stretch. It keeps the matches that the page meets first.
    async fn note(
        &mut self,
        records: &[Record],
        stretch: &mut Stretch<RecordRow>,
        pager: &Pager<RecordRow>,
    ) -> Outcome<()> {
        let Some((first, last)) = records.first().zip(records.last()) else { return Ok(()) };
        let (bytes_before, rows_max) = (self.filter.bytes(), pager.rows_max());
        let matches = self.filter.keep(records, &mut self.decoder).await?;
        stretch.bytes += self.filter.bytes() - bytes_before;
        stretch.times =
            Some((stretch.times.map_or(first.timestamp(), |it| it.0), last.timestamp()));
        let (skip, take) = match pager.is_backward() {
            true => (matches.len().saturating_sub(rows_max), rows_max),
            false => (0, rows_max - stretch.matches.len()),
        };
        for record in matches.into_iter().skip(skip).take(take) {
            if stretch.matches.len() == rows_max {
                stretch.matches.pop_front();
            }
            let row = RecordRow::new(record, &mut self.decoder, IN_LIST, &self.columns).await;
            stretch.matches.push_back((record.offset(), record.timestamp(), row));
        }
        if !pager.is_backward() && stretch.matches.len() == rows_max {
            self.scan.finish(first.partition());
        }
        Ok(())
    }
}
