//! The rules of `CREATE OR REPLACE`. Old records and old state must keep their meaning.

use crate::select::{calls, expressions, relations, used_fields};
use crate::{Query, Scope, Source};
use headwater_sql_expr::{FunctionKind, Functions};
use headwater_sql_formats::{Format, FormatSpec, Part};
use headwater_sql_syntax::{self as ast, Emit, Expr, SqlError};

/// A stream or a table may only gain columns at its end.
pub(super) fn check_source(old: &Source, new: &Source) -> Result<(), SqlError> {
    let form = |source: &Source, part| {
        let spec = source.format(part);
        // DELIMITED writes one column as it writes the first of several.
        let is_bare =
            spec.format != Format::Delimited && spec.unwraps(part, source.part(part).len());
        (FormatSpec { wrap: None, schema_id: None, ..spec.clone() }, is_bare)
    };
    check_same(
        &old.title(),
        &[
            (old.kind == new.kind, "its kind"),
            (old.topic == new.topic, "its topic"),
            (old.keys_count() == new.keys_count(), "its key"),
            (new.columns.starts_with(&old.columns), "its columns, before any new ones"),
            (old.key_format == new.key_format, "the format of its keys"),
            (form(old, Part::Value) == form(new, Part::Value), "the format of its values"),
            (old.window == new.window, "its windows"),
            (old.timestamp == new.timestamp, "its timestamp column"),
        ],
    )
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
        Vec::from_iter(sources.iter().map(|source| used_fields(query, &Scope::of(source, ""))))
    };
    let is_final = |query: &ast::Query| query.emit == Some(Emit::Final);
    let (is_joined, is_grouped) = (!before.joins.is_empty(), !before.group_by.is_empty());
    let same_columns =
        old.sources.iter().zip(&new.sources).all(|(old, new)| old.columns == new.columns);
    check_same(
        &format!("the running query {}", old.id),
        &[
            (names(&before) == names(&after), "its sources"),
            (before.joins == after.joins, "its joins"),
            (before.partition_by == after.partition_by, "its PARTITION BY"),
            (before.group_by == after.group_by, "its GROUP BY"),
            (before.window == after.window, "its WINDOW"),
            (is_final(&before) == is_final(&after), "its EMIT"),
            (aggregates(&before) == aggregates(&after), "its aggregate calls, in their order"),
            (same_columns || !(is_joined || is_grouped), "the columns of its sources"),
            (
                !is_joined || read(&before, &old.sources) == read(&after, &new.sources),
                "the set of columns that its joins store",
            ),
            (!is_joined || old.partitions == new.partitions, "the partitions of its sources"),
        ],
    )
}

fn check_same(subject: &str, rules: &[(bool, &str)]) -> Result<(), SqlError> {
    rules.iter().find(|(holds, _)| !holds).map_or(Ok(()), |(_, what)| {
        Err(SqlError::new(format!("{subject} must keep {what}: drop it, and create it again")))
    })
}
