//! `CREATE` and `ALTER` of a stream or a table over a topic.

use super::replace::Origin;
use super::{Decision, NewSchema, Planner, Properties, replace};
use crate::runtime::refusal;
use crate::scope::is_reserved;
use crate::settings::WRAP_SINGLE_VALUES;
use crate::source::noun;
use crate::{Change, Query, QueryKind, Source};
use headwater_sql_formats::{Format, FormatSpec, Part, TimesByName, infer_columns};
use headwater_sql_syntax::{Column, Create, Identifier, Name, Role, SourceKind, SqlError, SqlType};
use std::collections::BTreeSet;

impl Planner<'_> {
    pub(super) fn create(&self, create: &Create) -> Result<Decision, SqlError> {
        let Create { name, kind, read_only, or_replace, .. } = create;
        let properties =
            Properties::of_source(&create.properties, &["WINDOW_TYPE", "WINDOW_SIZE"])?;
        let old = self.catalog.find_source(name)?;
        if let Some(old) = old.filter(|_| !or_replace) {
            return exists(old, name, create.if_not_exists);
        }
        if *or_replace && *read_only {
            return Err(name.error(format!("a SOURCE {kind} cannot be replaced")));
        }
        let source = self.define(create, properties).map_err(|it| it.or_at(name.position))?;
        if let Some(old) = old {
            self.check_changeable(old, name)?;
            let is_listed = create.columns.iter().any(|column| column.role == Role::Value);
            let origin = if is_listed || !source.value_format.format.has_registry() {
                Origin::Statement
            } else {
                Origin::Registry
            };
            replace::check_source(old, &source, origin)
                .map_err(|error| error.or_at(name.position))?;
        }
        let topic = properties.topic(&source, None, None, self.environment)?;
        let existing = self.environment.topics.get(&source.topic).map(|it| it.partitions);
        let partitions = topic.as_ref().map(|topic| topic.partitions).or(existing).unwrap_or(1);
        let verb = if old.is_some() { "Replaced" } else { "Created" };
        let decision = Decision {
            reads: vec![source.topic.clone()],
            create_topics: Vec::from_iter(topic),
            schemas: NewSchema::of(&source, false),
            changes: vec![Change::source(&source)?],
            ..Decision::nothing(format!("{verb} {}.", source.title()))
        };
        if !(*read_only && *kind == SourceKind::Table) {
            return Ok(decision);
        }
        let mut query = Query {
            id: self.new_id("CST", &source.name),
            kind: QueryKind::SourceTable,
            sql: source.sql.clone(),
            settings: self.environment.settings.kept(),
            partitions: [(source.topic.clone(), partitions)].into(),
            sources: vec![source.clone()],
            sink: source,
            paused: false,
            view: None,
        };
        self.check_free(&query.id)?;
        self.decide_partitioning(&mut query, None)?;
        self.start(&query, decision)
    }

    fn define(&self, create: &Create, properties: Properties<'_>) -> Result<Source, SqlError> {
        let settings = self.environment.settings;
        let format = |part| -> Result<_, SqlError> {
            let format = properties.format(part)?.or(settings.default_format(part)?);
            let format = format.or((part == Part::Key).then_some(Format::KEY_DEFAULT));
            let format =
                format.ok_or_else(|| SqlError::new("WITH needs VALUE_FORMAT or FORMAT"))?;
            properties.options(part, FormatSpec::new(format))
        };
        let topic = properties.text("KAFKA_TOPIC");
        let mut source = Source {
            name: create.name.text.clone(),
            kind: create.kind,
            columns: create.columns.clone(),
            topic: topic.ok_or_else(|| SqlError::new("WITH needs KAFKA_TOPIC"))?,
            key_format: format(Part::Key)?,
            value_format: format(Part::Value)?,
            window: properties.window()?,
            timestamp: properties.timestamp()?,
            read_only: create.read_only,
            sql: self.statement.to_string(),
            generated_key: None,
            cdc: None,
        };
        for part in [Part::Key, Part::Value] {
            let (inferred, times) = self.infer(&source, part)?;
            source.columns.extend(inferred);
            match part {
                Part::Key => source.key_format.times = times,
                Part::Value => source.value_format.times = times,
            }
        }
        source.columns.sort_by_key(|column| column.role != Role::Key);
        let values_count = source.part(Part::Value).len();
        source.value_format.apply_wrap_setting(settings.flag(WRAP_SINGLE_VALUES)?, values_count);
        check_columns(&source)?;
        Ok(source)
    }

    /// The columns that the registry supplies for a part of which the statement names none.
    fn infer(&self, source: &Source, part: Part) -> Result<(Vec<Column>, TimesByName), SqlError> {
        let spec = source.format(part);
        if !source.part(part).is_empty() {
            if spec.schema_id.is_none() {
                return Ok(Default::default());
            }
            return Err(SqlError::new(format!(
                "{}_SCHEMA_ID supplies the columns of the {part}, so the statement must not list any",
                part.prefix()
            )));
        }
        let found = infer_columns(&*self.environment.registry, &source.topic, part, spec);
        match found.map_err(refusal)? {
            None if part == Part::Value && spec.format.has_registry() => {
                Err(SqlError::new(format!(
                    "the registry has no subject '{}': register a schema, or list the columns",
                    part.subject(&source.topic)
                )))
            }
            found => Ok(found.unwrap_or_default()),
        }
    }

    pub(super) fn alter(
        &self,
        kind: SourceKind,
        name: &Name,
        added: &[Column],
    ) -> Result<Decision, SqlError> {
        let old = self.catalog.source(name)?;
        check_kind(old, kind, name)?;
        self.check_changeable(old, name)?;
        let mut source = old.clone();
        source.columns.extend_from_slice(added);
        source.sql = format!("{};\n{}", old.sql, self.statement);
        if old.value_format.schema_id.is_some() {
            return Err(name.error(format!("VALUE_SCHEMA_ID supplies the columns of {name}")));
        }
        // Records with one wrapped column can also be read with more columns.
        source.value_format.wrap = old.value_format.wrap.filter(|wrap| !wrap);
        check_columns(&source)
            .and_then(|()| replace::check_source(old, &source, Origin::Statement))
            .map_err(|error| error.or_at(name.position))?;
        Ok(Decision {
            reads: vec![source.topic.clone()],
            changes: vec![Change::source(&source)?],
            ..Decision::nothing(format!("Altered {}.", source.title()))
        })
    }

    fn check_changeable(&self, old: &Source, name: &Name) -> Result<(), SqlError> {
        if old.cdc.is_some() {
            let fix = "change the database's table, and run CREATE OR REPLACE TABLES";
            return Err(name.error(format!("{} comes from a connector: {fix}", old.title())));
        }
        if old.read_only {
            return Err(name.error(format!("a SOURCE {} cannot be changed", old.kind)));
        }
        self.catalog.owner(&old.name).map_or(Ok(()), |Query { id, .. }| {
            Err(name.error(format!(
                "the query {id} makes {}: change both with CREATE OR REPLACE .. AS SELECT",
                old.title()
            )))
        })
    }
}

/// The answer to a `CREATE` whose name is taken.
pub(super) fn exists(old: &Source, name: &Name, if_not_exists: bool) -> Result<Decision, SqlError> {
    if if_not_exists {
        return Ok(Decision::nothing(format!("Nothing changed, because {} exists.", old.title())));
    }
    Err(name.error(format!("{} exists already", old.title())))
}

pub(super) fn check_kind(source: &Source, kind: SourceKind, name: &Name) -> Result<(), SqlError> {
    if source.kind != kind {
        return Err(name.error(format!("{name} is a {}, not a {}", noun(source.kind), noun(kind))));
    }
    Ok(())
}

pub(super) fn check_columns(source: &Source) -> Result<(), SqlError> {
    if source.columns.is_empty() {
        return Err(SqlError::new("the statement lists no columns, and its formats supply none"));
    }
    if source.kind == SourceKind::Table && source.keys_count() == 0 {
        return Err(SqlError::new("a table needs a column with PRIMARY KEY"));
    }
    let header = vec![("KEY".into(), SqlType::String), ("VALUE".into(), SqlType::Bytes)];
    let (all_headers, mut names) = (SqlType::array(SqlType::Struct(header)), BTreeSet::new());
    for Column { name, ty, role } in &source.columns {
        let reason = match role {
            _ if is_reserved(name) => "has a reserved name".to_owned(),
            _ if !names.insert(name) => "occurs twice".to_owned(),
            Role::Headers if *ty != all_headers => format!("must have the type {all_headers}"),
            Role::Header(_) if *ty != SqlType::Bytes => "must have the type BYTES".to_owned(),
            _ => continue,
        };
        return Err(SqlError::new(format!("the column {} {reason}", Identifier(name))));
    }
    source.check()
}
