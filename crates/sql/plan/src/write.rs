//! Writes the results of a persistent query to its topic.

use crate::data::{Key, Row, Rows};
use crate::relation::Context;
use crate::runtime::{failure, refusal};
use crate::settings::FAIL_ON_WRITE;
use crate::{Problem, ProblemKind, Source, Windowing};
use headwater_formats::Value;
use headwater_sql_formats::{Error, Part, RowWriter};
use headwater_sql_syntax::{Column, Identifier, SqlError, SqlType};
use headwater_streams::Draft;

/// A row holds the columns of the sink's value.
pub(crate) fn write(cx: &Context<'_>, rows: &Rows, sink: &Source) -> Result<(), SqlError> {
    let writer = |part| sink.with_layout(part, |layout| layout.writer(&cx.runtime.registry));
    let writer = Writer {
        keys: writer(Part::Key).map_err(refusal)?,
        values: writer(Part::Value).map_err(refusal)?,
        keys_count: sink.keys_count(),
        window: sink.window,
    };
    let (clock, fails) = (sink.clock()?, cx.settings.flag(FAIL_ON_WRITE)?.unwrap_or(true));
    let (log, topic) = (cx.runtime.log.clone(), sink.topic.clone());
    let [key_columns, value_columns] = [Part::Key, Part::Value].map(|part| sink.part(part));
    rows.to_raw(&sink.topic, move |mut key, mut row, draft| {
        let report = |reason: &str| log(Problem::new(ProblemKind::Write, reason, Some(&topic)));
        if !fit_decimals(&mut key.values, &key_columns, &report) {
            return Ok(false);
        }
        if let Some(Row(row)) = &mut row {
            fit_decimals(row, &value_columns, &report);
        }
        if let Some((clock, Row(row))) = clock.as_ref().zip(row.as_ref()) {
            let value = match clock.index.checked_sub(writer.keys_count) {
                Some(index) => row.get(index),
                None => key.values.get(clock.index),
            };
            let Ok(time) = clock.time(value).inspect_err(|reason| report(reason)) else {
                return Ok(false);
            };
            draft.timestamp = time;
        }
        match writer.fill(&key, row.as_ref(), draft) {
            Ok(()) => Ok(true),
            Err(Error::Record(reason)) => {
                let reason = format!("a row cannot be written to {topic}: {reason}");
                report(&reason);
                if fails { Err(reason.into()) } else { Ok(false) }
            }
            Err(other) => Err(failure(other)),
        }
    });
    Ok(())
}

/// Sets each decimal that is too large for its type to `NULL`, and tells whether all did fit.
///
/// `ROUND`, `CEIL` and `FLOOR` keep the digits of their type, as in ksqlDB, so 9.9 can become too large.
/// No reader of the topic would take such a number.
fn fit_decimals(values: &mut [Value], columns: &[Column], report: &dyn Fn(&str)) -> bool {
    let mut all_fit = true;
    for (value, Column { name, ty, .. }) in values.iter_mut().zip(columns) {
        if !fit(value, ty) {
            let name = Identifier(name);
            report(&format!("a number in {name} is too large for {ty}: CAST it to more digits"));
            all_fit = false;
        }
    }
    all_fit
}

fn fit(value: &mut Value, ty: &SqlType) -> bool {
    let both = |so_far: bool, fits: bool| so_far && fits;
    match (&mut *value, ty) {
        (Value::Decimal(number), SqlType::Decimal { precision, .. })
            if number.precision() > *precision =>
        {
            *value = Value::Null;
            false
        }
        (Value::Array(items), SqlType::Array(ty)) => {
            items.iter_mut().map(|item| fit(item, ty)).fold(true, both)
        }
        (Value::Map(entries), SqlType::Map(_, ty)) => {
            entries.iter_mut().map(|(_, value)| fit(value, ty)).fold(true, both)
        }
        (Value::Struct(values), SqlType::Struct(fields)) => {
            values.iter_mut().zip(fields).map(|(value, (_, ty))| fit(value, ty)).fold(true, both)
        }
        _ => true,
    }
}

struct Writer {
    keys: RowWriter,
    values: RowWriter,
    keys_count: usize,
    window: Option<Windowing>,
}

impl Writer {
    fn fill(&self, key: &Key, row: Option<&Row>, draft: &mut Draft<'_>) -> Result<(), Error> {
        if self.keys_count > 0 && !key.values.is_empty() {
            draft.has_key = self.keys.write(&key.values, draft.key)?;
        }
        if let Some((window, (start, end))) = self.window.zip(key.window) {
            let key_bytes = draft.key.len();
            if window == Windowing::Session {
                draft.key.extend(end.to_be_bytes());
            }
            draft.key.extend(start.to_be_bytes());
            draft.suffix_bytes = draft.key.len() - key_bytes;
        }
        if let Some(Row(row)) = row {
            draft.has_value = self.values.write(row, draft.value)?;
        }
        Ok(())
    }
}
