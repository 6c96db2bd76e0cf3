//! `headwater set-aside read`. It holds one page at a time.

use super::Offline;
use super::sources::{Found, Sources};
use super::transactions::Outcomes;
use crate::commands::consume::output::{OutputOptions, RecordWriter};
use crate::consuming::IsolationOption;
use crate::exit::{Failure, Failures};
use crate::options::Global;
use crate::outages::tell;
use crate::progress::Progress;
use bytes::Bytes;
use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use headwater_client::AdminClient;
use headwater_consumer::internal::core::Fetched;
use headwater_consumer::{Consumer, Isolation, Record, Settings, StartAt, TopicPartition};
use headwater_protocol::extension::mirror::SAVED_PREFIX;
use headwater_protocol::messages::set_aside::SetAsideResponse;
use headwater_protocol::records::{BatchError, MAGIC, ReceivedBatch, ReceivedBatches};
use std::io::{self, Write};

/// The records of one batch that are decoded and printed together.
const RECORDS_AT_ONCE: usize = 1_000;

/// A mirror gives this header to each saved record of a transaction.
const TRANSACTION_HEADER: &str = "diverged.transaction";

#[derive(Debug, Args)]
pub struct Read {
    /// An id from `headwater set-aside list`
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    id: String,

    /// Stop after this many records
    #[arg(long, short = 'n', value_name = "COUNT")]
    count: Option<u64>,

    #[command(flatten)]
    isolation: IsolationOption,

    /// Write the stored bytes instead of records, also damaged ones
    #[arg(long, conflicts_with_all = ["count", "isolation_level", "read_committed", "format", "schemas", "registry"])]
    raw: bool,

    #[command(flatten)]
    pub printing: OutputOptions,

    #[command(flatten)]
    pub(super) offline: Offline,
}

impl Read {
    pub(super) async fn run(&self, sources: &Sources, global: &Global) -> Result<(), Failures> {
        let writer = self.printing.writer(global)?;
        writer.check_registry().await?;
        let mut output = Output {
            writer,
            is_committed_only: self.isolation.or_setting(&global.client)?
                == Isolation::ReadCommitted,
            left: self.count.unwrap_or(u64::MAX),
            has_hinted: false,
        };
        if let Sources::Cluster(admin) = sources
            && self.id.starts_with(SAVED_PREFIX)
        {
            return self.read_topic(admin, &mut output).await;
        }
        let mut listing = sources.list(&self.id, "").await?;
        let Some(found) = listing.items.pop() else {
            let failure = Failure::failed(format!("found no records with the id {}", self.id));
            let remedy = "`headwater set-aside list` shows the items that you may read";
            listing.failures.push(failure.with_remedy(remedy));
            return Err(Failures::Each(listing.failures));
        };
        let mut pages = Pages::new(sources, &found, self.raw);
        if !self.raw {
            return self.read_records(pages, &mut output).await;
        }
        while let Some(page) = pages.next().await? {
            io::stdout().write_all(&page.data)?;
        }
        Ok(io::stdout().flush()?)
    }

    async fn read_topic(&self, admin: &AdminClient, output: &mut Output) -> Result<(), Failures> {
        if self.raw {
            return Err(
                Failure::usage("--raw reads files and segments, and this is a topic").into()
            );
        }
        for described in admin.describe_topics([self.id.clone()]).await.into_values() {
            described?;
        }
        let settings = Settings { auto_commit_ms: None, ..Settings::default() };
        let mut consumer = Consumer::on(admin.client().clone(), settings);
        consumer.assign([(TopicPartition::new(self.id.as_str(), 0), StartAt::Earliest)]);
        let mut batches = consumer.until_end().await?;
        while output.left > 0
            && let Some(batch) = batches.next_batch().await?
        {
            let wants_all = !output.is_committed_only;
            let is_wanted = |it: &&Record| {
                wants_all || it.header(TRANSACTION_HEADER).is_none_or(|it| it == b"committed")
            };
            if !batch.iter().all(|record| is_wanted(&record)) {
                output.hint_at_transactions();
            }
            output.print(batch.iter().filter(is_wanted)).await?;
        }
        Ok(())
    }

    async fn read_records(
        &self,
        mut pages: Pages<'_>,
        output: &mut Output,
    ) -> Result<(), Failures> {
        let (sources, found) = (pages.sources, pages.found);
        // The search reads all pages, so it waits for the first batch of a transaction.
        let mut known: Option<Outcomes> = None;
        let partition = found.1.ranges.first().map_or(0, |range| range.partition);
        let source = TopicPartition::new(&*found.1.topic, partition);
        let mut skipped_bytes = 0;
        while output.left > 0
            && let Some(page) = pages.next().await?
        {
            skipped_bytes += page.skipped_bytes;
            for batch in batches(page.data) {
                let header = (batch.magic() == MAGIC).then(|| batch.header().ok()).flatten();
                if let Some(header) = header
                    && output.is_committed_only
                    && header.attributes.is_transactional()
                    && !header.attributes.is_control()
                {
                    let known = match &mut known {
                        Some(known) => known,
                        none => none.insert(outcomes(Pages::new(sources, found, false)).await?),
                    };
                    if !known.is_committed(&header) {
                        output.hint_at_transactions();
                        continue;
                    }
                }
                let bytes = i64::try_from(batch.size_bytes()).unwrap_or(0);
                if output.print_batch(&source, batch).await?.is_err() {
                    skipped_bytes += bytes;
                }
            }
        }
        if skipped_bytes == 0 {
            return Ok(());
        }
        let failure = Failure::failed(format!("{skipped_bytes} damaged bytes were left out"));
        Err(failure.with_remedy("--raw writes all bytes as they are").into())
    }
}

fn batches(page: Bytes) -> Vec<ReceivedBatch> {
    ReceivedBatches::parse_fetched(page).batches
}

async fn outcomes(mut pages: Pages<'_>) -> Result<Outcomes, Failure> {
    let total_bytes = pages.found.1.size_bytes.max(0).unsigned_abs();
    let (mut outcomes, mut bar) = (Outcomes::default(), Progress::new("searching", total_bytes));
    while let Some(page) = pages.next().await? {
        bar.add(page.data.len() as u64);
        for batch in batches(page.data).into_iter().filter(|batch| batch.magic() == MAGIC) {
            outcomes.add(batch);
        }
    }
    Ok(outcomes)
}

/// The pages of one item.
struct Pages<'a> {
    sources: &'a Sources,
    found: &'a Found,
    is_raw: bool,
    next: Option<(i32, i64)>,
}

impl<'a> Pages<'a> {
    fn new(sources: &'a Sources, found: &'a Found, is_raw: bool) -> Self {
        Self { sources, found, is_raw, next: Some((0, 0)) }
    }

    async fn next(&mut self) -> Result<Option<SetAsideResponse>, Failure> {
        let Some(start) = self.next else { return Ok(None) };
        let page = self.sources.page(self.found, start, self.is_raw).await?;
        self.next = (page.next_part >= 0).then_some((page.next_part, page.next_position));
        Ok(Some(page))
    }
}

struct Output {
    writer: RecordWriter,
    is_committed_only: bool,
    /// The records that `--count` still allows.
    left: u64,
    has_hinted: bool,
}

impl Output {
    /// The inner error says that the batch's records are malformed.
    async fn print_batch(
        &mut self,
        source: &TopicPartition,
        batch: ReceivedBatch,
    ) -> Result<Result<(), BatchError>, Failures> {
        let mut fetched = match Fetched::of_batch(source.clone(), batch.into_bytes()) {
            Ok(Some(fetched)) => fetched,
            outcome => return Ok(outcome.map(drop)),
        };
        while self.left > 0 && !fetched.is_exhausted() {
            match fetched.take(RECORDS_AT_ONCE) {
                Ok(records) => self.print(records.iter()).await?,
                Err(error) => return Ok(Err(error)),
            }
        }
        Ok(Ok(()))
    }

    async fn print(&mut self, records: impl Iterator<Item = &Record>) -> Result<(), Failures> {
        let mut text = Vec::new();
        for record in records.take(usize::try_from(self.left).unwrap_or(usize::MAX)) {
            self.writer.write(record, &mut text).await?;
            self.left -= 1;
        }
        let mut out = io::stdout().lock();
        out.write_all(&text)?;
        Ok(out.flush()?)
    }

    fn hint_at_transactions(&mut self) {
        if !std::mem::replace(&mut self.has_hinted, true) {
            tell(
                "records of transactions that were aborted, or have no commit here, are left out; \
                 `--isolation-level read_uncommitted` prints them",
            );
        }
    }
}
