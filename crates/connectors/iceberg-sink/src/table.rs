//! One table as a task sees it: its metadata, its open files, and the offsets that it has.

mod current_rows;
mod schema_change;

use crate::catalog::{Catalog, NewTable};
use crate::commit::{Commit, Positions, Step};
use crate::config::Config;
use crate::data_file::{DataFile, FileOptions, OpenFile};
use crate::evolve::Evolution;
use crate::exact::{Changes, PROPERTY};
use crate::fence::FileId;
use crate::item::{Item, Rules};
use crate::layout::{Layout, Row};
use crate::metadata::{Metadata, Spec, SpecField};
use crate::offsets::{Offsets, Position, Scope};
use crate::partition::Apply;
use crate::schema::Field;
use crate::store::{Store, read_only_property};
use crate::warehouse::is_built_in;
use headwater_connector::internal::Folders;
use headwater_connector::{Error, Properties, TopicPartition, json};
use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Vended keys expire, so an upload uses none that is older.
const KEYS_AGE_MAX: Duration = Duration::from_secs(120);
/// After the catalog has refused a key's column, the table asks for none for so long. Each request ends the open files.
const KEY_COLUMN_PAUSE: Duration = Duration::from_secs(600);
const FIRST_PARTITION_FIELD_ID: i32 = 1000;

/// The parts that all tables of a task use.
pub(crate) struct Shared {
    pub config: Config,
    pub catalog: Catalog,
    pub folders: Folders,
    pub reader: String,
    pub is_drill: bool,
}

/// The inner error is the reason why a record is rejected.
pub(crate) type Fit<T = ()> = Result<Result<T, String>, Error>;

pub(crate) struct Table {
    pub name: Arc<str>,
    pub scope: Scope,
    pub metadata: Metadata,
    /// The table's properties with the connector's overrides.
    pub properties: Properties,
    pub store: Arc<Store>,
    /// The built-in catalog has it, so the sink maintains it.
    pub is_built_in: bool,
    /// The layout of the open files.
    pub layout: Arc<Layout>,
    /// The table was dropped or replaced.
    pub is_gone: bool,
    /// A reload has found a rollback past a replay, and the task has not reported it yet.
    pub has_lost_replay: bool,
    /// The stored position of each open partition.
    pub base: Positions,
    /// The table has all records below these offsets. A position of another log gives none.
    pub floors: BTreeMap<TopicPartition, i64>,
    pub memory_bytes: usize,
    pub options: Arc<FileOptions>,
    loaded: Instant,
    key_column_refused: Option<Instant>,
    row: Row,
    /// By their partition in Avro.
    open: BTreeMap<Vec<u8>, OpenFile>,
    closed: Vec<DataFile>,
}

fn unusable(table: &str, reason: impl Display) -> Error {
    Error::fatal(format_args!("the sink cannot write the table {table}: {reason}"))
}

fn layout_of(table: &Metadata, scope: &Scope) -> Result<Layout, String> {
    if table.format_version != 2 {
        return Err(format!(
            "it has format version {}, and the sink writes version 2",
            table.format_version
        ));
    } else if table.properties.contains_key("encryption.key-id") {
        return Err("it is encrypted".to_owned());
    } else if table
        .refs
        .get(&scope.branch)
        .is_some_and(|it| it.rest.get("type") == Some(&json!("tag")))
    {
        return Err(format!("{} is a tag, and not a branch", scope.branch));
    } else if table.tip(&scope.branch).is_some() && table.head(&scope.branch).is_none() {
        return Err(format!("it lacks the snapshot of the branch {}", scope.branch));
    }
    let row = table
        .schema()
        .and_then(Field::parse_row)
        .ok_or("its schema has an unknown type, or is too deep")?;
    let changes = Changes::new(&row, table.current_schema_id, table.schemas.len());
    Layout::new(
        row,
        table.current_schema_id,
        table.spec().ok_or("it lacks its partition spec")?.clone(),
    )
    .map(|it| it.of_table(!table.properties.contains_key(PROPERTY.0), changes))
}

impl Table {
    pub async fn load(shared: &Shared, name: &Arc<str>) -> Result<Option<Self>, Error> {
        Self::load_after(shared, name, None).await
    }

    async fn load_after(
        shared: &Shared,
        name: &Arc<str>,
        previous: Option<&Metadata>,
    ) -> Result<Option<Self>, Error> {
        let Some((metadata, mut access)) = shared.catalog.load(name).await? else {
            return Ok(None);
        };
        // A user's connector can load such a table through REST, and uploads its files before the catalog refuses them.
        if shared.is_drill && is_built_in(&metadata) {
            access.insert(read_only_property().to_owned(), "true".to_owned());
        }
        let scope = Scope::new(&shared.reader, shared.config.branch(name));
        let mut properties = metadata.properties.clone();
        properties.extend(shared.config.write_properties.clone());
        let mut table = Self {
            name: Arc::clone(name),
            layout: Arc::new(layout_of(&metadata, &scope).map_err(|it| unusable(name, it))?),
            options: Arc::new(FileOptions::new(&properties).map_err(|it| unusable(name, it))?),
            store: Arc::new(Store::new(access, shared.folders.clone())),
            is_built_in: shared.catalog.is_built_in(),
            scope,
            metadata,
            properties,
            is_gone: false,
            has_lost_replay: false,
            base: Positions::new(),
            floors: BTreeMap::new(),
            memory_bytes: 0,
            loaded: Instant::now(),
            key_column_refused: None,
            row: Row::default(),
            open: BTreeMap::new(),
            closed: Vec::new(),
        };
        table.trace_history(previous).await?;
        Ok(Some(table))
    }

    /// Creates a table whose columns are the fields of `item`. Partitions that do not fit them fail the task.
    pub async fn create(shared: &Shared, name: &str, item: Item<'_>) -> Fit {
        let (config, rules) = (&shared.config, shared.config.rules);
        let fits = |it: Layout| {
            it.encode(item, rules, &mut Row::default()).map(|()| it).map_err(|it| it.to_string())
        };
        let row = Evolution::first_row(item, rules).map_err(|it| it.to_string());
        let plain = match row.and_then(|it| Layout::new(it, 0, Spec::default())).and_then(fits) {
            Ok(plain) => plain,
            Err(reason) => return Ok(Err(reason)),
        };
        // A tombstone tells nothing about the columns of the other records.
        let is_tombstone = matches!(item, Item::Envelope(it, _) if it.value.value.is_null());
        let layout = match partitioned(config, name, plain).map(fits) {
            Ok(Ok(layout)) => layout,
            Ok(Err(reason)) => return Ok(Err(reason)),
            Err(reason) if is_tombstone => return Ok(Err(reason)),
            Err(reason) => {
                let setting = config.partition_setting(name);
                let fix = format!(
                    "change {setting}, or create the table yourself in an external catalog"
                );
                return Err(unusable(name, format!("{reason}; {fix}")));
            }
        };
        let usual =
            [("format-version", "2"), ("write.metadata.delete-after-commit.enabled", "true")];
        let mut properties = Properties::from(usual.map(|it| (it.0.to_owned(), it.1.to_owned())));
        properties.extend(rules.is_exact.then(|| (PROPERTY.0.to_owned(), PROPERTY.1.to_owned())));
        properties.extend(shared.config.create_properties.clone());
        let new = NewTable { schema: layout.row.to_schema(0, &[]), spec: layout.spec, properties };
        shared.catalog.create(name, new).await?;
        tracing::info!(table = name, "the table is created");
        Ok(Ok(()))
    }

    /// Loads the metadata and the keys again. The open files keep their layout.
    pub async fn reload(&mut self, shared: &Shared) -> Result<(), Error> {
        let new = Self::load_after(shared, &self.name, Some(&self.metadata)).await?;
        let Some(new) = new.filter(|it| it.metadata.table_uuid == self.metadata.table_uuid) else {
            self.is_gone = true;
            return Err(self.interrupted("it was dropped"));
        };
        if new.store.properties != self.store.properties {
            self.store = new.store;
        }
        let is_same =
            self.has_layout_of(&new.metadata) && self.layout.changes == new.layout.changes;
        if self.open.is_empty() && !is_same {
            self.layout = new.layout;
        }
        self.has_lost_replay |= Offsets::has_lost_replay(&new.metadata, &self.scope);
        (self.metadata, self.properties) = (new.metadata, new.properties);
        (self.options, self.loaded) = (new.options, new.loaded);
        Ok(())
    }

    /// The layout of the loaded schema, which may be newer than that of the open files.
    pub fn current_layout(&self) -> Result<Arc<Layout>, Error> {
        if self.has_layout_of(&self.metadata) {
            return Ok(Arc::clone(&self.layout));
        }
        layout_of(&self.metadata, &self.scope).map(Arc::new).map_err(|it| self.unusable(it))
    }

    fn has_layout_of(&self, table: &Metadata) -> bool {
        (self.layout.schema_id, Some(&self.layout.spec)) == (table.current_schema_id, table.spec())
    }

    pub fn unusable(&self, reason: impl Display) -> Error {
        unusable(&self.name, reason)
    }

    pub fn interrupted(&self, reason: &str) -> Error {
        Error::transient(format_args!(
            "the task reads the table {} again, because {reason}",
            self.name
        ))
    }

    pub fn is_off(&self, property: &str) -> bool {
        self.properties.get(property).is_some_and(|it| it.eq_ignore_ascii_case("false"))
    }

    /// The location of `data` or `metadata`.
    pub fn folder(&self, kind: &str) -> String {
        match self.properties.get(&format!("write.{kind}.path")) {
            Some(path) => path.trim_end_matches('/').to_owned(),
            None => format!("{}/{kind}", self.metadata.location.trim_end_matches('/')),
        }
    }

    pub fn offsets(&self) -> Result<Offsets, Error> {
        Offsets::of(&self.metadata, &self.scope).map_err(|it| self.unusable(it))
    }

    /// Makes the record the current row, if it fits the schema as it is.
    pub fn encode(&mut self, item: Item<'_>, rules: Rules) -> Result<(), String> {
        self.layout.encode(item, rules, &mut self.row).map_err(|it| it.to_string())
    }

    /// Adds the current row to its file. Returns whether [`Table::settle`] must follow.
    pub fn push(&mut self) -> bool {
        // An unpartitioned table has one open file. Comparing two empty keys takes about 100 ns with AVX-512.
        let found = match self.row.key.is_empty() {
            true => self.open.values_mut().next(),
            false => self.open.get_mut(&self.row.key),
        };
        let file = match found {
            Some(file) => {
                self.memory_bytes -= file.memory_bytes();
                file
            }
            None => self.open.entry(self.row.key.clone()).or_insert(OpenFile::new(&self.row)),
        };
        file.append(&self.row);
        self.memory_bytes += file.memory_bytes();
        file.has_full_row_group(&self.options)
    }

    /// Encodes the rows of the current row's file, and uploads the file if it is full.
    pub async fn settle(&mut self, shared: &Shared) -> Result<(), Error> {
        let key = self.row.key.clone();
        if self.end_row_group(&key)? { self.close(shared, &key).await } else { Ok(()) }
    }

    /// Returns whether the file is full.
    fn end_row_group(&mut self, key: &[u8]) -> Result<bool, Error> {
        let Some(file) = self.open.get_mut(key) else { return Ok(false) };
        self.memory_bytes -= file.memory_bytes();
        file.end_row_group(&self.layout, &self.options).map_err(|it| unusable(&self.name, it))?;
        self.memory_bytes += file.memory_bytes();
        Ok(file.is_full(&self.options))
    }

    /// Frees the memory of the largest open file. Returns false if there is none.
    pub async fn shed(&mut self, shared: &Shared) -> Result<bool, Error> {
        let largest = self.open.iter().max_by_key(|it| it.1.memory_bytes());
        let Some((key, can_shrink)) = largest.map(|it| (it.0.clone(), it.1.can_shrink())) else {
            return Ok(false);
        };
        if !can_shrink || self.end_row_group(&key)? {
            self.close(shared, &key).await?;
        }
        Ok(true)
    }

    async fn close(&mut self, shared: &Shared, key: &[u8]) -> Result<(), Error> {
        if self.loaded.elapsed() > KEYS_AGE_MAX {
            self.reload(shared).await?;
        }
        let Some(file) = self.open.remove(key) else { return Ok(()) };
        self.memory_bytes -= file.memory_bytes();
        let location = format!("{}/{}.parquet", self.folder("data"), self.file_id(0)?);
        let finished = file.finish(&self.layout, &self.options, key, &location);
        let (file, bytes) = finished.map_err(|it| self.unusable(it))?;
        self.store.put(&file.location, bytes).await?;
        self.memory_bytes += file.entry.capacity();
        self.closed.push(file);
        Ok(())
    }

    async fn close_all(&mut self, shared: &Shared) -> Result<(), Error> {
        while let Some(key) = self.open.keys().next().cloned() {
            self.close(shared, &key).await?;
        }
        Ok(())
    }

    pub fn has_rows(&self) -> bool {
        !self.open.is_empty() || !self.closed.is_empty()
    }

    pub fn closed_files(&self) -> usize {
        self.closed.len()
    }

    /// The time in the name of the oldest uncommitted file, in the built-in catalog.
    pub fn oldest_upload_ms(&self) -> Option<i64> {
        Some(FileId::parse(&self.closed.first()?.location)?.created_ms)
    }

    pub fn start_commit(&self, changes: Positions) -> Commit {
        Commit::new(self.scope.clone(), &self.metadata.table_uuid, self.base.clone(), changes)
    }

    /// Commits all rows with these positions, and returns the count of rows.
    pub async fn commit(
        &mut self,
        shared: &Shared,
        changes: Positions,
        gaps: Vec<crate::gaps::Change>,
        failures: &mut u64,
    ) -> Result<i64, Error> {
        self.close_all(shared).await?;
        let (files, mut commit) =
            (std::mem::take(&mut self.closed), self.start_commit(changes.clone()));
        commit.gaps = gaps;
        self.append(shared, commit, &files, failures).await?;
        self.floors
            .extend(changes.iter().filter_map(|(key, it)| Some((key.clone(), it.as_ref()?.next))));
        self.base.extend(changes);
        (self.memory_bytes, self.row) = (0, Row::default());
        Ok(files.iter().map(|it| it.rows).sum())
    }

    /// Notices a rollback or a dropped table while no records come.
    pub async fn watch(&mut self, shared: &Shared) -> Result<(), Error> {
        self.reload(shared).await?;
        match self
            .start_commit(Positions::new())
            .next(&self.metadata)
            .map_err(|it| self.unusable(it))?
        {
            Step::Restart(reason) => Err(self.interrupted(reason)),
            _ => Ok(()),
        }
    }

    /// Stores the offsets that a person has set.
    pub async fn alter(
        &mut self,
        shared: &Shared,
        offsets: Option<&BTreeMap<TopicPartition, Option<i64>>>,
    ) -> Result<(), Error> {
        let position = |next| Position { topic_id: None, first: next, next, checkpoint: None };
        let changes = offsets
            .map(|all| all.iter().map(|(key, it)| (key.clone(), it.map(position))).collect());
        let commit = Commit::forced(self.scope.clone(), &self.metadata.table_uuid, changes);
        self.append(shared, commit, &[], &mut 0).await
    }
}

fn partitioned(config: &Config, table: &str, plain: Layout) -> Result<Layout, String> {
    let fields = config.partitioning(table).iter().zip(FIRST_PARTITION_FIELD_ID..).map(
        |(term, field_id)| {
            let source =
                plain.leaves.iter().find(|it| config.rules.is_same(&it.path, &term.column));
            let missing =
                || format!("the record lacks {}, which partitions the new table", term.column);
            let source = source.ok_or_else(missing)?;
            if term.transform.result(source.kind).is_none() {
                return Err(format!(
                    "the transform {} takes no {}, which is the type of {}",
                    term.transform, source.kind, term.column
                ));
            }
            Ok(SpecField {
                source_id: source.id,
                field_id,
                name: term.name(),
                transform: term.transform.to_string(),
            })
        },
    );
    let fields = fields.collect::<Result<_, String>>()?;
    Layout::new(plain.row, 0, Spec { spec_id: 0, fields })
}
