//! The rules of `CREATE OR REPLACE`. Old records and old state must keep their meaning.

use crate::select::{calls, column_names, expressions, relations, used_fields};
use crate::settings::{
    DECISIONS, REPARTITION_RESULTS, REPARTITION_SOURCES, STANDARD_AGGREGATES, STANDARD_NULLS,
};
use crate::{Catalog, Query, Scope, Settings, Source};
use headwater_sql_expr::{FunctionKind, Functions};
use headwater_sql_formats::{Format, FormatSpec, Part};
use headwater_sql_syntax::{self as ast, Column, Emit, Expr, Role, SourceKind, SqlError, SqlType};
use std::collections::BTreeMap;

/// These settings shape a query's topics and state, so only a reset changes them.
const PARTITIONING: [&str; 4] =
    [REPARTITION_SOURCES, REPARTITION_RESULTS, STANDARD_AGGREGATES, STANDARD_NULLS];

/// The origin of the new value columns.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Origin {
    Statement,
    /// The registry has accepted the schema, so it may also lack old fields.
    Registry,
    Query,
}

/// The new definition of a stream or a table must read the old records.
pub(super) fn check_source(old: &Source, new: &Source, origin: Origin) -> Result<(), SqlError> {
    let reads_by_name = match new.value_format.format {
        Format::Json | Format::JsonSr | Format::Avro => true,
        // The server numbers its fields in their order, and other programs read them by number.
        Format::Protobuf => origin == Origin::Registry,
        Format::ProtobufNosr | Format::Delimited | Format::Kafka | Format::None => false,
    };
    let is_kept = |old: &Column| match new.columns.iter().find(|new| new.name == old.name) {
        Some(new) => new.role == old.role && holds(&new.ty, &old.ty, origin),
        None => origin == Origin::Registry && old.role == Role::Value,
    };
    let columns = if reads_by_name {
        (old.columns.iter().all(is_kept), "its columns, with the same or wider types")
    } else {
        (new.columns.starts_with(&old.columns), "its columns, before any new ones")
    };
    let form = |source: &Source, part| {
        let spec = source.format(part);
        // DELIMITED writes one column as it writes the first of several.
        let is_bare =
            spec.format != Format::Delimited && spec.unwraps(part, source.part(part).len());
        (FormatSpec { wrap: None, schema_id: None, ..spec.clone() }, is_bare)
    };
    let keeps_records = old.cdc.as_ref().zip(new.cdc.as_ref()).is_none_or(|(one, other)| {
        (one.is_envelope, one.is_key_bare) == (other.is_envelope, other.is_key_bare)
            && old.key_format.times == new.key_format.times
    });
    check_same(
        &old.title(),
        "drop it, and create it again",
        &[
            (old.kind == new.kind, "its kind"),
            (old.topic == new.topic, "its topic"),
            (old.part(Part::Key) == new.part(Part::Key), "its key"),
            (old.generated_key == new.generated_key, "the columns that identify its rows"),
            columns,
            (old.key_format == new.key_format, "the format of its keys"),
            (form(old, Part::Value) == form(new, Part::Value), "the format of its values"),
            (keeps_records, "the form of its records"),
            (old.window == new.window, "its windows"),
            (old.timestamp == new.timestamp, "its timestamp column"),
        ],
    )
}

/// Refuses to widen a column that a running query reads.
pub(super) fn check_readers(catalog: &Catalog, sink: &Source) -> Result<(), SqlError> {
    let mut running = catalog.readers(&sink.name).filter(|it| !it.paused);
    running
        .try_for_each(|reader| check_reader(reader, sink, "PAUSE it, repeat this statement, and "))
}

/// A query keeps the columns of its sources. It would round a wider value, or skip its row.
pub(super) fn check_reader(reader: &Query, sink: &Source, first: &str) -> Result<(), SqlError> {
    let types = BTreeMap::from_iter(sink.columns.iter().map(|it| (&it.name, &it.ty)));
    let is_narrow = |column: &&Column| {
        types.get(&column.name).is_some_and(|ty| !holds(&column.ty, ty, Origin::Registry))
    };
    let read = reader.sources.iter().filter(|it| it.name == sink.name);
    read.flat_map(|it| &it.columns).find(is_narrow).map_or(Ok(()), |Column { name, ty, .. }| {
        Err(SqlError::new(format!(
            "the query {} reads {name} as {ty}, which is too narrow: {first}replace that query. \
             If it joins, stores the column or is an INSERT INTO, TERMINATE it and compute its results again",
            reader.id
        )))
    })
}

/// Whether a column of the type `new` reads the values of the type `old`.
fn holds(new: &SqlType, old: &SqlType, origin: Origin) -> bool {
    match (new, old) {
        (SqlType::BigInt, SqlType::Integer)
        | (SqlType::Double, SqlType::Integer | SqlType::BigInt) => true,
        (
            SqlType::Decimal { precision, scale },
            SqlType::Decimal { precision: old_precision, scale: old_scale },
        ) => scale >= old_scale && precision + old_scale >= old_precision + scale,
        (SqlType::Array(new), SqlType::Array(old)) => holds(new, old, origin),
        (SqlType::Map(key, new), SqlType::Map(old_key, old)) => {
            key == old_key && holds(new, old, origin)
        }
        (SqlType::Struct(new), SqlType::Struct(old)) => {
            let new = BTreeMap::from_iter(new.iter().map(|(name, ty)| (name, ty)));
            old.iter().all(|(name, old)| {
                new.get(name).map_or(origin == Origin::Registry, |new| holds(new, old, origin))
            })
        }
        _ => new == old,
    }
}

/// The state of a running query stays in its partitions, even if a source has grown.
pub(super) fn keep_partitioning(
    running: &Query,
    partitions: &mut BTreeMap<String, i32>,
    settings: &mut Settings,
) {
    if partitions.keys().eq(running.partitions.keys()) {
        partitions.clone_from(&running.partitions);
    }
    for name in PARTITIONING.into_iter().chain(DECISIONS) {
        settings.copy(&running.settings, name);
    }
}

/// A reset may have found units of times that the catalog's sources lack.
pub(super) fn keep_units(running: &Query, sources: &mut [Source]) {
    for (new, old) in sources.iter_mut().zip(&running.sources) {
        for part in [Part::Key, Part::Value] {
            let mut times = old.format(part).times.clone();
            times.retain(|name, _| !new.format(part).times.contains_key(name));
            new.set_times(part, &old.columns, times);
        }
    }
}

/// The session's settings that a reset applies. A setting that repartitions all sources stays, because their keys stay split.
pub(super) fn changed_partitioning(query: &Query, session: &Settings) -> Vec<&'static str> {
    let is_changed = |name: &&str| match session.flag(name) {
        Ok(None) => false,
        Ok(Some(false)) if *name == REPARTITION_SOURCES => query.settings.get(name).is_none(),
        wanted => wanted != query.settings.flag(name),
    };
    PARTITIONING.into_iter().filter(is_changed).collect()
}

/// A sentence about each setting that the replacement ignores.
pub(super) fn note_on_partitioning(running: &Query, session: &Settings) -> String {
    let note = |name| format!(" The setting {name} takes effect with RESET QUERY {}.", running.id);
    changed_partitioning(running, session).into_iter().map(note).collect()
}

/// A running query may change its conditions and its calculations, but nothing that its stores or
/// its committed offsets depend on.
pub(super) fn check_query(old: &Query, new: &Query, functions: &Functions) -> Result<(), SqlError> {
    let (before, after) = (old.select()?, new.select()?);
    let names = |query| Vec::from_iter(relations(query).map(|relation| &relation.name));
    let aggregates = |query| -> Vec<&Expr> {
        let mut distinct = Vec::new();
        for call in expressions(query).flat_map(|it| calls(it, FunctionKind::Aggregate, functions))
        {
            if !distinct.contains(&call) {
                distinct.push(call);
            }
        }
        distinct
    };
    let read = |query: &ast::Query, sources: &[Source]| {
        Vec::from_iter(sources.iter().map(|source| {
            let scope = Scope::of(source, "");
            let fields = used_fields(query, &scope).into_iter().zip(scope.fields);
            Vec::from_iter(fields.filter(|(is_used, _)| *is_used).map(|(_, it)| (it.name, it.ty)))
        }))
    };
    // The arguments of aggregates cross the repartition topic in the order of their columns.
    let keeps_columns = |exprs: Vec<&Expr>| {
        let names = column_names(exprs.into_iter());
        let [old, new] = [old, new].map(|query| {
            let columns = query.sources.iter().flat_map(|source| &source.columns);
            Vec::from_iter(columns.filter(|column| names.contains(&column.name)))
        });
        old == new
    };
    let [old_keys, new_keys] = [(&before, old), (&after, new)].map(|(select, query)| {
        let fields = query.sources.iter().flat_map(|source| Scope::of(source, "").fields);
        Scope { fields: fields.collect() }.group_keys(select)
    });
    let is_final = |query: &ast::Query| query.emit == Some(Emit::Final);
    let stores_results = old.sink.kind == SourceKind::Table && aggregates(&before).is_empty();
    let setting = match old.settings.flag(REPARTITION_SOURCES)? {
        Some(true) => format!("SET '{REPARTITION_SOURCES}'='true', "),
        _ => String::new(),
    };
    check_same(
        &format!("the running query {}", old.id),
        &format!(
            "TERMINATE it, {setting}repeat this statement, and recompute the results with RESET QUERY"
        ),
        &[
            (names(&before) == names(&after), "its sources"),
            (before.joins == after.joins, "its joins"),
            (before.partition_by == after.partition_by, "its PARTITION BY"),
            (old_keys == new_keys, "its GROUP BY"),
            (before.window == after.window, "its WINDOW"),
            (is_final(&before) == is_final(&after), "its EMIT"),
            (aggregates(&before) == aggregates(&after), "its aggregate calls, in their order"),
            (
                keeps_columns(aggregates(&before)),
                "the types and the order of the columns that it aggregates",
            ),
            (
                old_keys.iter().all(|key| keeps_columns(vec![*key])),
                "the types of the columns in its GROUP BY",
            ),
            (
                !stores_results || new.sink.columns.starts_with(&old.sink.columns),
                "the columns of its table, before any new ones",
            ),
            (
                !keeps_source_rows(old)?
                    || read(&before, &old.sources) == read(&after, &new.sources),
                "the set of columns that its joins store, or that it repartitions",
            ),
            (
                !keeps_source_rows(old)?
                    || old.sources.iter().zip(&new.sources).all(|(old, new)| still_reads(old, new)),
                "the columns of its sources",
            ),
        ],
    )
}

/// Whether the old definition reads new records. Even an unused column can make a record unreadable.
fn still_reads(old: &Source, new: &Source) -> bool {
    if old.value_format.format == Format::Delimited {
        return old.columns == new.columns;
    }
    let types = BTreeMap::from_iter(new.columns.iter().map(|it| (&it.name, &it.ty)));
    old.columns.iter().all(|it| types.get(&it.name).is_none_or(|ty| **ty == it.ty))
}

/// Whether stores or internal topics hold whole rows of the sources. Their columns must then stay in place.
pub(super) fn keeps_source_rows(query: &Query) -> Result<bool, SqlError> {
    let [only] = query.sources.as_slice() else { return Ok(true) };
    Ok(only.kind == SourceKind::Table && query.settings.flag(REPARTITION_SOURCES)? == Some(true))
}

fn check_same(subject: &str, advice: &str, rules: &[(bool, &str)]) -> Result<(), SqlError> {
    rules.iter().find(|(holds, _)| !holds).map_or(Ok(()), |(_, what)| {
        Err(SqlError::new(format!("{subject} must keep {what}: {advice}")))
    })
}
