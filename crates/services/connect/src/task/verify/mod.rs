//! Compares a source's tables with their topics while both change. It writes nothing to Kafka or a registry.
//!
//! A verification first waits until the connector has caught up. Each round then notes the topics' ends, scans the
//! tables, waits until the connector has passed the scan, and reads the topics. `compare` explains why that suffices.
//! A further round looks again at the keys that differed or changed.

mod compare;
mod comparison;
mod digest;
mod entry;
mod report;
mod scan;
mod sorter;
mod spelling;
mod tables;
mod topics;
mod transforms;

pub(super) use transforms::{drops_deletes, drops_tombstones};

use super::clients::Reader;
use super::supervisor::guarded;
use super::{Guard, Pipeline, Requirement, Runtime, Shared};
use crate::config::joined;
use crate::connector_config::{Checked, ConnectorConfig, NAME};
use crate::convert::REPLACES_NULL;
use crate::offsets::Partition;
use crate::plugins::Plugin;
use comparison::Comparison;
use headwater_client::admin::OffsetSpec;
use headwater_connector::{Error, Json, Progress, Properties, ScanTable, Source, Watermark, json};
use headwater_consumer::OffsetReset;
use headwater_http::Principal;
use scan::Scan;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use transforms::Transforms;

/// The time between two looks at the connector's offset.
const OFFSET_POLL: Duration = Duration::from_millis(100);

const BEHIND: &str = "the connector did not catch up in time: check that it runs, or wait longer";
const STALLED: &str = "the topics could not be read to their ends in time: look for an open transaction or an offline partition";

pub(crate) struct VerifyOptions {
    /// Only the topics of these tables are compared, unless it is empty.
    pub tables: Vec<String>,
    /// The limit of each wait for the connector or a topic.
    pub wait: Duration,
    /// This user must be allowed to read the topics, because the report shows their keys.
    pub caller: Option<Principal>,
}

#[derive(Clone, Copy)]
enum Phase {
    Waiting,
    Scanning,
    Reading,
    Comparing,
}

fn show(progress: &Progress, phase: Phase, done: u64, total: u64) {
    let phase = match phase {
        Phase::Waiting => "waiting",
        Phase::Scanning => "scanning",
        Phase::Reading => "reading",
        Phase::Comparing => "comparing",
    };
    progress.set("progress", json!({"phase": phase, "done": done, "total": total}));
}

impl Runtime {
    /// Returns the report. The fact `progress` shows how far it is.
    pub async fn verify(
        &self,
        name: &str,
        mut config: Properties,
        options: &VerifyOptions,
        progress: &Progress,
    ) -> Result<Json, Error> {
        config.insert(NAME.name.to_owned(), name.to_owned());
        let (config, _) = self.0.read(&config)?;
        let Plugin::Source(source) = &config.plugin else {
            return Err(Error::fatal("only a source can be verified"));
        };
        let (shared, source, config) = (&*self.0, &**source, &config);
        let verification = Verification { shared, name, source, config, options, progress };
        guarded(verification.run()).await.map_err(|it| super::hide_error(&config.secrets, &it))
    }
}

struct Verification<'a> {
    shared: &'a Shared,
    name: &'a str,
    source: &'a dyn Source,
    config: &'a ConnectorConfig,
    options: &'a VerifyOptions,
    progress: &'a Progress,
}

impl Verification<'_> {
    async fn run(&self) -> Result<Json, Error> {
        let given = self.config.own.given();
        let guard = Guard::new(&self.shared.authorizer, self.options.caller.clone());
        let pipeline = self.pipeline()?.guarded(&guard);
        show(self.progress, Phase::Waiting, 0, 0);
        let (tables, start) = self.scan(None).await?;
        let mut comparison =
            Comparison::new(pipeline, Transforms::new(given), tables, &self.options.tables)?;
        let names = comparison.report.topics.iter().map(|it| it.name.to_string());
        let topics = Vec::from_iter(names.filter(|it| !it.is_empty()).map(Requirement::ReadTopic));
        guard.need(topics.clone()).await?;
        let writer = Some(&self.config.clients);
        let mut reader = Reader::new(&self.shared.worker, given, writer, OffsetReset::Earliest)?;
        // Otherwise an old change would count as recent, and could hide that a later one is lost.
        let mut start = Some(start);
        while comparison.report.topics.iter().any(|it| it.is_pending) {
            if let Some(reason) = self.round(&mut reader, &mut comparison, start.take()).await? {
                comparison.report.give_up(reason);
            }
        }
        // The caller may have lost a permission in the meantime.
        guard.need(topics).await?;
        Ok(comparison.report.finish(self.name, &comparison.digester))
    }

    /// The connector's pipeline, without the settings that would replace the table's nulls too.
    fn pipeline(&self) -> Result<Pipeline, Error> {
        let [worker, config] =
            [&self.shared.worker.properties, self.config.own.given()].map(|all| {
                let mut all = all.clone();
                // A transform of keys replaces them by default, so `false` must stay.
                all.retain(|name, value| {
                    !name.ends_with(REPLACES_NULL.name)
                        || name.starts_with("key.")
                        || value.trim().eq_ignore_ascii_case("false")
                });
                all
            });
        let (config, mut checked) =
            (self.shared.worker.with_own_registry(&config), Checked::default());
        let pipeline = Pipeline::new(&worker, &config, true, &mut checked);
        pipeline.ok_or_else(|| Error::fatal(joined(&checked.errors)))
    }

    /// Returns the reason if the round could not end.
    async fn round(
        &self,
        reader: &mut Reader,
        comparison: &mut Comparison,
        start: Option<Watermark>,
    ) -> Result<Option<&'static str>, Error> {
        if let Some(start) = start
            && !self.wait_for(&start).await?
        {
            return Ok(Some(BEHIND));
        }
        let recent = topics::offsets(reader, comparison, OffsetSpec::Latest).await?;
        let (tables, end) = self.scan(Some(comparison)).await?;
        let read = tables.into_iter().filter(|it| it.unreadable.is_none());
        let read = BTreeSet::from_iter(read.map(|it| it.name));
        let pending = comparison.report.topics.iter().filter(|it| it.is_pending);
        if let Some(table) = pending.flat_map(|it| &it.tables).find(|it| !read.contains(&it.name)) {
            let name = &table.name;
            return Err(Error::transient(format_args!("the table {name} can no longer be read")));
        }
        if !self.wait_for(&end).await? {
            return Ok(Some(BEHIND));
        }
        if !topics::read(reader, comparison, &recent, (self.progress, self.options.wait)).await? {
            return Ok(Some(STALLED));
        }
        comparison.end_round(self.progress).await.map(|()| None)
    }

    async fn scan(
        &self,
        comparison: Option<&mut Comparison>,
    ) -> Result<(Vec<ScanTable>, Watermark), Error> {
        let offsets = self.shared.store.read(self.name).await?;
        let scan = Scan::new(self.name, offsets, self.progress, comparison);
        let watermark = self.source.scan(&self.config.own, &scan).await?;
        let mut tables = scan.into_tables();
        for reason in tables.iter_mut().filter_map(|it| it.unreadable.as_mut()) {
            *reason = self.config.secrets.hide(reason);
        }
        Ok((tables, watermark))
    }

    /// An offset is stored only after all records before it. Returns false if the time is up.
    async fn wait_for(&self, watermark: &Watermark) -> Result<bool, Error> {
        let (partition, began) = (Partition::new(watermark.partition()), Instant::now());
        show(self.progress, Phase::Waiting, 0, 0);
        loop {
            let offsets = self.shared.store.read(self.name).await?;
            let is_reached = offsets.get(&partition).is_some_and(|it| watermark.is_reached(it));
            if is_reached || began.elapsed() >= self.options.wait {
                return Ok(is_reached);
            }
            sleep(OFFSET_POLL).await;
        }
    }
}
