//! Runs a query that only filters and projects a JSON stream in one step, from a record's bytes to those of its result.
//!
//! The operators of the query stay in its topology. They get each record that is unusual or has a problem, so the shortcut
//! writes only the warnings of its readers to the processing log. Both ways must give the same bytes.

use crate::read::watch;
use crate::relation::Context;
use crate::runtime::refusal;
use crate::select::{Output, Outputs, Projection, Select, calls, column_names, expressions};
use crate::settings::STRICT_BOOLEANS;
use crate::write::fit;
use crate::{Calculation, RowSize, Scope, Source};
use headwater_formats::Value;
use headwater_sql_expr::FunctionKind;
use headwater_sql_formats::{Content, Format, JsonCopier, Part, Places, RowReader, RowWriter};
use headwater_sql_syntax::{Role, SourceKind, SqlError, SqlType};
use headwater_streams::internal::Draft;
use headwater_streams::{SourceRecord, Topology};
use std::sync::Arc;

/// Adds the shortcut to the operators of a persistent query, if the query can have one.
pub(crate) fn add(
    cx: &Context<'_>,
    select: Select<'_>,
    projection: &Projection,
    sink: &Source,
    topology: &mut Topology,
) -> Result<(), SqlError> {
    let (query, functions) = (select.query, &cx.binder.functions);
    let [source] = select.sources else { return Ok(()) };
    if ![source, sink].into_iter().all(is_plain)
        || source.keys_count() != sink.keys_count()
        || !query.partition_by.is_empty()
        || expressions(query).any(|it| calls(it, FunctionKind::Table, functions).next().is_some())
    {
        return Ok(());
    }
    let (scope, outputs) = (Scope::of(source, query.from.label()), &projection.outputs);
    let (keys_count, columns_count) = (source.keys_count(), source.columns.len());
    let tested = column_names(query.filter.iter());
    let is_needed =
        |name: &String| tested.contains(name) || projection.calculated_from.contains(name);
    let is_needed = Vec::from_iter(scope.fields.iter().map(|field| is_needed(&field.name)));
    let mut is_used = is_needed.clone();
    for output in &outputs.0 {
        if let Output::Moved(field) = output
            && let Some(is_used) = is_used.get_mut(*field)
        {
            *is_used = true;
        }
    }

    let registry = &cx.runtime.registry;
    let reader = |part| source.with_layout(part, |it| it.reader(registry)).map_err(refusal);
    let (mut keys, mut values) = (reader(Part::Key)?, reader(Part::Value)?);
    if cx.settings.flag(STRICT_BOOLEANS)? == Some(true) {
        (keys, values) = (keys.with_strict_booleans(), values.with_strict_booleans());
    }
    values.ignore(&|index| is_used.get(keys_count + index) == Some(&false));
    keys.watch(watch(cx, source, Part::Key, &is_used));
    values.watch(watch(cx, source, Part::Value, &is_used));
    let of_values = is_needed.get(keys_count..columns_count).unwrap_or_default().to_vec();
    let copier = sink.with_layout(Part::Value, |sink| JsonCopier::new(values, of_values, sink));
    let Some(copier) = copier else { return Ok(()) };
    // The condition counts for the size of the statement only once.
    let binder = Context::persistent(cx.runtime, cx.settings).binder;
    let has_text_key = |it: &Source| {
        it.key_format.format == Format::Kafka
            && it.columns.first().is_some_and(|key| key.ty == SqlType::String)
    };
    let shortcut = Shortcut {
        keys,
        key_writer: sink.with_layout(Part::Key, |it| it.writer(registry)).map_err(refusal)?,
        keys_count,
        copies_key: has_text_key(source) && has_text_key(sink) && is_used.first() == Some(&false),
        copier,
        has_pseudo_columns: is_used.iter().skip(columns_count).any(|is_used| *is_used),
        filter: query.filter.as_ref().map(|it| binder.condition(&scope, it)).transpose()?,
        outputs: Arc::clone(outputs),
    };
    topology.shortcut(&source.topic, &sink.topic, move |scratch: &mut Scratch, record, draft| {
        let outcome = shortcut.run(scratch, record, draft);
        scratch.row.clear();
        outcome
    });
    Ok(())
}

/// Whether a row is only a key and a value, and the key needs no registry.
fn is_plain(stream: &Source) -> bool {
    use Format::{Delimited, Json, Kafka};
    stream.kind == SourceKind::Stream
        && stream.window.is_none()
        && stream.timestamp.is_none()
        && stream.columns.iter().all(|column| matches!(column.role, Role::Key | Role::Value))
        && (stream.keys_count() == 0
            || matches!(stream.key_format.format, Kafka | Json | Delimited))
}

struct Shortcut {
    keys: RowReader,
    key_writer: RowWriter,
    keys_count: usize,
    /// The key is a text that keeps its bytes, and that no expression reads.
    copies_key: bool,
    copier: JsonCopier,
    has_pseudo_columns: bool,
    filter: Option<Calculation>,
    outputs: Arc<Outputs>,
}

/// The memory that a task uses again for each record. The row is empty between records.
#[derive(Default)]
struct Scratch {
    row: Vec<Value>,
    places: Places,
}

impl Shortcut {
    /// Gives whether the record has a result, or `None` if the operators must decide.
    fn run(
        &self,
        Scratch { row, places }: &mut Scratch,
        record: SourceRecord<'_>,
        draft: &mut Draft<'_>,
    ) -> Option<bool> {
        let json = record.value.filter(|_| record.timestamp >= 0)?;
        if let Some(key) = record.key.filter(|_| self.keys_count > 0) {
            if self.copies_key && (key.is_ascii() || str::from_utf8(key).is_ok()) {
                draft.key.extend_from_slice(key);
                draft.has_key = true;
            } else if self.keys.read_in(record.partition, key, row).ok()? {
                draft.has_key = self.key_writer.write(row, draft.key).ok()?;
            }
        }
        row.resize_with(self.keys_count, Value::default);
        self.copier.read(json, row, places)?;
        self.copier.check(record.partition, row.get(self.keys_count..)?, places);
        if self.has_pseudo_columns {
            row.extend([record.timestamp.into(), record.partition.into(), record.offset.into()]);
        }
        if !self.filter.as_ref().map_or(Some(true), |filter| filter.try_test(row))? {
            return Some(false);
        }
        let size = &mut RowSize::default();
        for (index, output) in self.outputs.0.iter().enumerate() {
            let mut calculated;
            let content = match output {
                Output::Moved(field) => {
                    let column = field.checked_sub(self.keys_count);
                    match column.and_then(|column| places.json(column, json)) {
                        Some(json) => Content::Json(json),
                        None => Content::Value(row.get(*field)?),
                    }
                }
                Output::Calculated(calculation) => {
                    calculated = calculation.try_value(row, size)?;
                    fit(&mut calculated, calculation.ty()).then_some(Content::Value(&calculated))?
                }
            };
            self.copier.write(index, content, draft.value)?;
        }
        (draft.has_value, draft.keeps_partition) = (true, true);
        Some(true)
    }
}
