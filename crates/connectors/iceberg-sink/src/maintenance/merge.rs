//! Plans and uploads merged files, or files without their old rows, in the background. The table does not change until
//! `replace.rs` commits them.

use super::damage::{Damage, is_intact};
use super::entries::{self, List, Statistics, partition_key};
use super::old_rows::{Cutoff, Verdict};
use super::plan::{Candidate, INPUTS_MAX, Partition};
use super::replace::Replacement;
use super::rewrite::{Failure, Rewrite};
use crate::data_file::{DataFile, FileOptions};
use crate::datum::Datum;
use crate::fence::{FileId, FileIds};
use crate::layout::Layout;
use crate::manifest::Entry;
use crate::manifest_list::Manifest;
use crate::metadata::Snapshot;
use crate::now_ms;
use crate::store::Store;
use crate::table::Table;
use headwater_connector::Error;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::sync::Arc;

/// A partition without a new file for so long is cold.
const ACTIVE_MS: i64 = 3_600_000;
/// A plan keeps about so much of the manifests in memory. A larger table is planned in slices of its partitions.
const PLAN_BYTES_MAX: usize = 16 << 20;
const SLICE_FILES: i64 = 25_000;
/// The memory of a file in a plan, without its location and its partition.
const CANDIDATE_BYTES: usize = 256;
/// A round starts no further merge after so much output, so that other tables get their turn.
const ROUND_BYTES_MAX: i64 = 256 << 20;

/// One round of merges in one table, or of removals if its replacement has a cutoff.
pub(super) struct Round {
    table: Arc<str>,
    store: Arc<Store>,
    layout: Arc<Layout>,
    options: Arc<FileOptions>,
    directory: String,
    ids: FileIds,
    head: List,
    pub damage: Damage,
    /// The inputs that could not be read. Plans leave them out.
    pub skipped: BTreeSet<String>,
    pub replacement: Replacement,
    pub failures: Vec<Error>,
}

struct Source {
    location: String,
    manifest: Arc<str>,
    sequence: i64,
}

/// By the partition in Avro.
type Partitions = BTreeMap<Vec<u8>, (Vec<Option<Datum>>, Partition<Source>)>;

impl Round {
    pub fn new(
        table: &Table,
        head: &Snapshot,
        skipped: BTreeSet<String>,
        cutoff: Option<Cutoff>,
    ) -> Result<Self, Error> {
        Ok(Self {
            table: Arc::clone(&table.name),
            store: Arc::clone(&table.store),
            layout: table.current_layout()?,
            options: Arc::clone(&table.options),
            directory: table.folder("data"),
            ids: table.file_ids(),
            head: List::of(head),
            damage: Damage::default(),
            skipped,
            replacement: Replacement::after(head.sequence_number, cutoff),
            failures: Vec::new(),
        })
    }

    /// An error ends the round, but the finished merges remain good.
    pub async fn run(&mut self) -> Result<(), Error> {
        if let Some(cutoff) = self.replacement.cutoff {
            return self.remove_old_rows(cutoff).await;
        }
        let slices = self.head.files / SLICE_FILES + 1;
        for slice in 0..slices {
            let is_in_slice =
                |key: &[u8]| i64::from(murmur3::murmur3_32_of_slice(key, 0)) % slices == slice;
            for (key, (values, mut partition)) in self.survey(is_in_slice).await? {
                while let Some(inputs) = partition.take_merge() {
                    let outcome = self.merge(inputs, key.clone(), values.clone()).await;
                    self.note(outcome)?;
                    if self.is_full() {
                        return Ok(());
                    }
                }
            }
        }
        Ok(())
    }

    /// Whether the round has left work for the next one.
    pub fn is_full(&self) -> bool {
        self.replacement.inputs.len() + self.failures.len() >= INPUTS_MAX
            || self.replacement.written_bytes() >= ROUND_BYTES_MAX
    }

    /// Only a transient failure ends the round.
    fn note(&mut self, outcome: Result<(), Error>) -> Result<(), Error> {
        match outcome {
            Err(error) if !error.is_transient() => self.failures.push(error),
            outcome => outcome?,
        }
        Ok(())
    }

    async fn remove_old_rows(&mut self, cutoff: Cutoff) -> Result<(), Error> {
        for source in self.head.read(&self.store).await?.iter().rev() {
            let manifest = Arc::<str>::from(source.path.as_str());
            for Entry { sequence, file, .. } in self.live_entries(source).await? {
                let times = Statistics::of(&file, cutoff.column_id).unwrap_or_default();
                let DataFile { location, partition, rows, bytes, .. } = file;
                let file = Source { location, manifest: Arc::clone(&manifest), sequence };
                match cutoff.judge(rows, times) {
                    Verdict::Remove => {
                        self.replacement.removed_rows += rows;
                        self.take(file);
                    }
                    Verdict::Rewrite if !self.skipped.contains(&file.location) => {
                        let key = partition_key(&self.layout, &partition);
                        let inputs = vec![Candidate { bytes, rows, file }];
                        let outcome = self.merge(inputs, key, partition).await;
                        self.note(outcome)?;
                    }
                    Verdict::Keep | Verdict::Rewrite => {}
                }
                if self.is_full() {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    fn take(&mut self, input: Source) {
        self.replacement.inputs.insert(input.location);
        self.replacement.manifests.insert(input.manifest);
    }

    async fn live_entries(&mut self, source: &Manifest) -> Result<Vec<Entry>, Error> {
        if source.live_files() == 0 || self.skipped.contains(&source.path) {
            return Ok(Vec::new());
        }
        let entries = entries::read(&self.store, source, &self.layout).await;
        entries.inspect_err(|_| _ = self.skipped.insert(source.path.clone()))
    }

    /// Reads the manifests, the newest first.
    async fn survey(&mut self, is_wanted: impl Fn(&[u8]) -> bool) -> Result<Partitions, Error> {
        let (mut partitions, mut memory_bytes) = (Partitions::new(), 0);
        let cold_ms = now_ms() - ACTIVE_MS;
        for source in self.head.read(&self.store).await? {
            let manifest = Arc::<str>::from(source.path.as_str());
            for Entry { sequence, file, .. } in self.live_entries(&source).await? {
                let DataFile { location, partition: values, rows, bytes, .. } = file;
                let key = partition_key(&self.layout, &values);
                if !is_wanted(&key) || self.skipped.contains(&location) {
                    continue;
                }
                memory_bytes += CANDIDATE_BYTES + location.len() + 2 * key.len();
                let (_, partition) = partitions.entry(key).or_insert((values, Partition::new()));
                partition.is_active |=
                    FileId::parse(&location).is_none_or(|it| it.created_ms >= cold_ms);
                let file = Source { location, manifest: Arc::clone(&manifest), sequence };
                partition.add(Candidate { bytes, rows, file });
            }
            if memory_bytes >= PLAN_BYTES_MAX {
                break;
            }
        }
        Ok(partitions)
    }

    async fn merge(
        &mut self,
        mut inputs: Vec<Candidate<Source>>,
        key: Vec<u8>,
        partition: Vec<Option<Datum>>,
    ) -> Result<(), Error> {
        // Rows in the order of their commits compress well, and give narrow bounds to the row groups.
        inputs.sort_by_key(|it| it.file.sequence);
        let bytes: i64 = inputs.iter().map(|it| it.bytes).sum();
        if self.replacement.cutoff.is_none() {
            tracing::info!(
                table = &*self.table,
                files = inputs.len(),
                bytes,
                "merging small files"
            );
        }
        let mut rewrite = Rewrite::new(&self.layout, &self.options, self.replacement.cutoff)
            .map_err(Error::fatal)?;
        let mut taken = Vec::new();
        for input in inputs {
            if rewrite.is_full() && taken.len() > 1 {
                break;
            }
            let content = self.download(&input).await?;
            let (location, rows) = (input.file.location.clone(), input.rows);
            rewrite = self
                .compute(move || rewrite.add(&location, content, rows).map(|()| rewrite))
                .await?;
            taken.push(input);
        }
        let location = format!("{}/{}.parquet", self.directory, self.ids.next(0)?);
        let (layout, options) = (Arc::clone(&self.layout), Arc::clone(&self.options));
        let removed_rows = rewrite.removed_rows;
        let finish = move || {
            Ok(DataFile::finish(
                &mut rewrite.finish()?,
                &layout,
                &options,
                partition,
                &key,
                &location,
            )?)
        };
        let (output, content) = self.compute(finish).await?;
        let rows = taken.iter().map(|it| it.rows).sum::<i64>() - removed_rows;
        if output.rows != rows {
            return Err(Error::fatal(format_args!(
                "{} has {} rows instead of {rows}",
                output.location, output.rows
            )));
        }
        if rows > 0 {
            // A store that refuses one upload would refuse the others too.
            self.store.put(&output.location, content).await.map_err(Error::transient)?;
            self.replacement.outputs.push(output);
        }
        self.replacement.removed_rows += removed_rows;
        taken.into_iter().for_each(|it| self.take(it.file));
        Ok(())
    }

    async fn download(&mut self, input: &Candidate<Source>) -> Result<Vec<u8>, Error> {
        let location = &input.file.location;
        match self.store.find(location).await {
            Ok(Some(content))
                if content.len() as i64 == input.bytes && is_intact(location, &content) =>
            {
                Ok(content)
            }
            Ok(found) => {
                self.damage.add(location);
                let reason = found.map_or("it is missing", |_| "its size or checksum is wrong");
                Err(self.skip(location, reason))
            }
            Err(error) => {
                self.skipped.insert(location.clone());
                Err(error)
            }
        }
    }

    /// Keeps long work off the threads that run the tasks.
    async fn compute<T: Send + 'static>(
        &mut self,
        work: impl FnOnce() -> Result<T, Failure> + Send + 'static,
    ) -> Result<T, Error> {
        let outcome = tokio::task::spawn_blocking(work).await.map_err(Error::fatal)?;
        outcome.map_err(|Failure { input, reason }| match input {
            Some(location) => self.skip(&location, reason),
            None => Error::fatal(format_args!("a merged file cannot be encoded: {reason}")),
        })
    }

    fn skip(&mut self, location: &str, reason: impl Display) -> Error {
        self.skipped.insert(location.to_owned());
        Error::fatal(format_args!("the data file {location} cannot be merged: {reason}"))
    }
}
