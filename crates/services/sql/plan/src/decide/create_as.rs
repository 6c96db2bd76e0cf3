//! The statements that start a persistent query: `CREATE .. AS SELECT` and `INSERT INTO .. SELECT`.

use super::create::exists;
use super::insert::check_writable;
use super::properties::is_legal;
use super::replace::Origin;
use super::{Decision, NewSchema, NewTopic, Planner, Properties, create_view, replace};
use crate::query::build_into;
use crate::relation::Context;
use crate::runtime::refusal;
use crate::select::{Select, drops_key};
use crate::settings::{CONVERTS_TIMES, TOPIC_PREFIX, WRAP_SINGLE_VALUES};
use crate::source::noun;
use crate::{Catalog, Change, Query, QueryKind, Settings, Source, View, Windowing};
use headwater_sql_formats::{Error, Format, FormatSpec, Part, TimesByName, infer_columns};
use headwater_sql_syntax::{
    self as ast, Column, CreateAs, Name, Property, Role, SourceKind, SqlError,
};
use headwater_streams::Topology;

const QUERY_ID_BYTES_MAX: usize = 100;
const CROSS_JOIN_NOTE: &str = " One of its joins has no condition, so it gives each pair of rows.";

/// The topic of the results. A replaced source keeps its topic, unless the statement names another.
pub(super) fn sink_topic(create: &CreateAs, catalog: &Catalog, settings: &Settings) -> String {
    let old = catalog.source(&create.name).ok().map(|old| old.topic.clone());
    Properties(&create.properties).text("KAFKA_TOPIC").or(old).unwrap_or_else(|| {
        format!("{}{}", settings.get(TOPIC_PREFIX).unwrap_or_default(), create.name.text)
    })
}

/// Gives the sink's columns the logical types of the times that they pass on. A replaced sink keeps
/// the schema of its keys, and its plain columns stay plain, because their readers expect that.
fn keep_times(sink: &mut Source, mut times: TimesByName, old: Option<&Source>) {
    if let Some(old) = old {
        let is_plain = |name: &String| {
            old.columns.iter().any(|it| it.name == *name)
                && !old.value_format.times.contains_key(name)
        };
        times.retain(|name, _| !is_plain(name));
        times.extend(old.key_format.times.clone());
    }
    let keys = sink.part(Part::Key);
    (sink.key_format.times, sink.value_format.times) =
        times.into_iter().partition(|(name, _)| keys.iter().any(|key| key.name == *name));
}

impl Planner<'_> {
    pub(super) fn create_as(&self, create: &CreateAs) -> Result<Decision, SqlError> {
        let (name, environment) = (&create.name, self.environment);
        Properties::of_source(&create.properties, &[])?;
        let old = self.catalog.find_source(name)?;
        if let Some(old) = old.filter(|_| !create.or_replace) {
            return exists(old, name, create.if_not_exists);
        }
        let running = old.and_then(|old| self.catalog.owner(&old.name));
        let at_name = |error: SqlError| error.or_at(name.position);
        let mut query = self.new_query(create, running).map_err(at_name)?;
        let has_times = !query.sink.key_format.times.is_empty();
        if old.is_none() && has_times && self.has_plain_keys(&query.sink).map_err(at_name)? {
            query.sink.key_format.times.clear();
        }
        if let Some(old) = old {
            check_writable(old)
                .and_then(|()| replace::check_source(old, &query.sink, Origin::Query))
                .and_then(|()| replace::check_readers(self.catalog, &query.sink))
                .map_err(at_name)?;
        }
        match running {
            Some(running) if running.view.is_some() || query.view.is_some() => {
                create_view::check_replacement(running, &query).map_err(at_name)?;
                (query.id, query.paused) = (running.id.clone(), running.paused);
                query.sources.clone_from(&running.sources);
            }
            Some(running) => {
                replace::check_query(running, &query, &environment.functions).map_err(at_name)?;
                (query.id, query.paused) = (running.id.clone(), running.paused);
                if replace::keeps_source_rows(running)? {
                    query.sources.clone_from(&running.sources);
                }
                // Only a query that has ignored the units so far must go on with that.
                if query.keys_depend_on_units() && !running.keys_depend_on_units() {
                    query.settings.set(CONVERTS_TIMES, "true");
                }
            }
            None => self.check_free(&query.id)?,
        }
        let topic = self.sink_to_create(create, &query)?;
        if running.is_none() {
            self.decide_partitioning(&mut query, topic.as_ref()).map_err(at_name)?;
        }
        let verb = if old.is_some() { "Replaced" } else { "Created" };
        let note = running.map(|it| replace::note_on_partitioning(it, environment.settings));
        let has_cross_join = query.view.as_ref().is_some_and(View::has_cross_join);
        let note = note.or(has_cross_join.then(|| CROSS_JOIN_NOTE.to_owned()));
        let decision = Decision {
            create_topics: Vec::from_iter(topic),
            changes: vec![Change::source(&query.sink)?],
            stop: Vec::from_iter(running.map(|running| running.id.clone())),
            ..Decision::nothing(format!(
                "{verb} {} with the query {}.{}",
                query.sink.title(),
                query.id,
                note.unwrap_or_default()
            ))
        };
        self.start_writer(&query, decision).map_err(at_name)
    }

    /// ksqlDB's planner comes first, so that a statement that it accepts keeps its keys, types and stores.
    fn new_query(&self, create: &CreateAs, running: Option<&Query>) -> Result<Query, SqlError> {
        if create_view::is_view(create) {
            return self.view_query(create, running);
        }
        match self.plain_query(create, running) {
            Err(first) if self.may_be_view(create) => {
                self.view_query(create, running).map_err(|second| {
                    let is_same_mistake =
                        first.position.is_some() && first.position == second.position;
                    if is_same_mistake { first } else { second }
                })
            }
            outcome => outcome,
        }
    }

    fn plain_query(&self, create: &CreateAs, running: Option<&Query>) -> Result<Query, SqlError> {
        let (mut sources, mut partitions) = self.environment.inputs(&create.query, self.catalog)?;
        let mut settings = self.environment.settings.kept();
        if let Some(running) = running {
            replace::keep_partitioning(running, &mut partitions, &mut settings);
            replace::keep_units(running, &mut sources);
        }
        let inputs = Select { query: &create.query, sources: &sources, partitions: &partitions };
        let sink = self.sink(create, inputs, &settings)?;
        let prefix = if sink.kind == SourceKind::Stream { "CSAS" } else { "CTAS" };
        Ok(Query {
            id: self.new_id(prefix, &create.name.text),
            kind: QueryKind::Create,
            sql: sink.sql.clone(),
            settings,
            sources,
            sink,
            partitions,
            paused: false,
            view: None,
        })
    }

    /// The topic of the results, unless it exists.
    pub(super) fn sink_to_create(
        &self,
        create: &CreateAs,
        query: &Query,
    ) -> Result<Option<NewTopic>, SqlError> {
        let (environment, properties) = (self.environment, Properties(&create.properties));
        let model = query.sources.first().and_then(|from| environment.topics.get(&from.topic));
        let retention = create.query.window.and_then(|window| window.retention_ms);
        properties.topic(&query.sink, model.copied(), retention, environment)
    }

    /// The stream or table that the results of a `SELECT` make.
    fn sink(
        &self,
        create: &CreateAs,
        select: Select<'_>,
        kept: &Settings,
    ) -> Result<Source, SqlError> {
        let runtime = self.environment.runtime();
        let cx = Context::persistent(&runtime, kept);
        let mut selected = select.build(&cx, &mut Topology::new("plan"))?;
        let kind = selected.relation.kind;
        if kind != create.kind {
            return Err(SqlError::new(format!(
                "the result is a {}: write CREATE {kind}",
                noun(kind)
            )));
        }
        let times = selected.items.iter().filter_map(|item| {
            Some((item.name.clone(), cx.binder.times_of(&selected.relation.scope, &item.expr)?))
        });
        let times = TimesByName::from_iter(times);
        let keys = selected.take_keys(&cx, select.query)?;
        let values = selected.project(&cx)?.columns;
        if values.is_empty() {
            return Err(SqlError::new("the result needs a column besides its key"));
        }
        let named = Properties(&create.properties).format(Part::Key)?;
        let mut key_format = selected.relation.key_format.for_sink(named);
        if drops_key(select.query) {
            if named.is_some_and(|format| format != Format::None) {
                return Err(SqlError::new(
                    "PARTITION BY NULL leaves no key, so its format is NONE",
                ));
            }
            key_format = FormatSpec::new(Format::None);
        } else if key_format.format == Format::None && named.is_none() && !keys.is_empty() {
            key_format = FormatSpec::new(self.default_key_format()?);
        }
        let from = self.catalog.source(&select.query.from.name)?.value_format.clone();
        self.new_sink(create, [keys, values], [key_format, from], times, selected.relation.window)
    }

    pub(super) fn default_key_format(&self) -> Result<Format, SqlError> {
        let default = self.environment.settings.default_format(Part::Key)?;
        Ok(default.filter(|it| *it != Format::None).unwrap_or(Format::KEY_DEFAULT))
    }

    /// `from` is the format of the first source's values.
    pub(super) fn new_sink(
        &self,
        create: &CreateAs,
        [keys, values]: [Vec<Column>; 2],
        [key_format, from]: [FormatSpec; 2],
        times: TimesByName,
        window: Option<Windowing>,
    ) -> Result<Source, SqlError> {
        let (settings, properties) = (self.environment.settings, Properties(&create.properties));
        let value_format = from.for_sink(properties.format(Part::Value)?);
        let mut value_format = properties.options(Part::Value, value_format)?;
        value_format.apply_wrap_setting(settings.flag(WRAP_SINGLE_VALUES)?, values.len());
        let mut sink = Source {
            name: create.name.text.clone(),
            kind: create.kind,
            columns: [keys, values].concat(),
            topic: sink_topic(create, self.catalog, settings),
            key_format: properties.options(Part::Key, key_format)?,
            value_format,
            window,
            timestamp: properties.timestamp()?,
            read_only: false,
            sql: self.statement.to_string(),
            generated_key: None,
            cdc: None,
        };
        keep_times(&mut sink, times, self.catalog.find_source(&create.name)?);
        sink.check()?;
        Ok(sink)
    }

    /// Whether the topic has a schema of keys without logical types. Another schema would give each key other bytes.
    fn has_plain_keys(&self, sink: &Source) -> Result<bool, SqlError> {
        let registry = &*self.environment.registry;
        match infer_columns(registry, &sink.topic, Part::Key, &sink.key_format) {
            Err(error @ Error::Registry(_)) => Err(refusal(error)),
            found => Ok(found.ok().flatten().is_some_and(|(_, times)| times.is_empty())),
        }
    }

    pub(super) fn insert_into(
        &self,
        target: &Name,
        properties: &[Property],
        select: &ast::Query,
    ) -> Result<Decision, SqlError> {
        let (environment, sink) = (self.environment, self.catalog.source(target)?);
        let at_target = |error: SqlError| error.or_at(target.position);
        if sink.kind == SourceKind::Table {
            return Err(
                target.error(format!("INSERT INTO .. SELECT needs a stream; {target} is a table"))
            );
        }
        check_writable(sink).map_err(at_target)?;
        if sink.columns.iter().any(|it| matches!(it.role, Role::Headers | Role::Header(_))) {
            return Err(
                target.error(format!("a query cannot write the header columns of {target}"))
            );
        }
        environment.topic_of(sink, target)?;
        let rule = format!("1 to {QUERY_ID_BYTES_MAX} letters, digits, '_' or '-'");
        let id = Properties::checked(properties, &["QUERY_ID".to_owned()])?.parse(
            "QUERY_ID",
            &rule,
            |id| {
                let is_valid = is_legal(id) && !id.contains('.') && id.len() <= QUERY_ID_BYTES_MAX;
                is_valid.then(|| id.to_ascii_uppercase())
            },
        )?;
        let (sources, partitions) = environment.inputs(select, self.catalog)?;
        let mut query = Query {
            id: id.unwrap_or_else(|| self.new_id("INSERTQUERY", "")),
            kind: QueryKind::Insert,
            sql: self.statement.to_string(),
            settings: environment.settings.kept(),
            sources,
            sink: sink.clone(),
            partitions,
            paused: false,
            view: None,
        };
        self.check_free(&query.id)?;
        // This first pass uses the user's own text, so that an error names the right place.
        let inputs =
            Select { query: select, sources: &query.sources, partitions: &query.partitions };
        let runtime = environment.runtime();
        let cx = Context::persistent(&runtime, &query.settings);
        build_into(&cx, inputs, sink, &mut Topology::new("plan"))?;
        self.decide_partitioning(&mut query, None).map_err(at_target)?;
        let decision = Decision::nothing(format!("Started the query {}.", query.id));
        self.start_writer(&query, decision).map_err(at_target)
    }

    fn start_writer(&self, query: &Query, decision: Decision) -> Result<Decision, SqlError> {
        let sink = &query.sink;
        if query.partitions.contains_key(&sink.topic) {
            let message = format!("the query would read its own results from '{}'", sink.topic);
            return Err(SqlError::new(message));
        }
        for part in [Part::Key, Part::Value] {
            let registry = &*self.environment.registry;
            sink.with_layout(part, |layout| layout.check_sink(registry)).map_err(refusal)?;
        }
        let (writes, schemas) = (vec![sink.topic.clone()], NewSchema::of(sink, true));
        self.start(query, Decision { writes, schemas, ..decision })
    }
}
