//! Writes the results of a persistent query to its topic.

use crate::data::{Key, Row, Rows};
use crate::relation::Context;
use crate::runtime::{failure, refusal};
use crate::settings::{FAIL_ON_WRITE, RESULT_PARTITIONS};
use crate::{Problem, ProblemKind, Source, Windowing};
use headwater_formats::Value;
use headwater_sql_formats::{Error, Part, RowWriter};
use headwater_sql_syntax::{Column, Identifier, SqlError, SqlType};
use headwater_streams::Topology;
use headwater_streams::internal::Draft;

/// The topic that puts the results in order. Stored queries rely on the name.
const RESULTS: &str = "results";

/// A row holds the columns of the sink's value. With `spreads`, rows without a key go to any partition.
pub(crate) fn write(
    cx: &Context<'_>,
    rows: &Rows,
    sink: &Source,
    spreads: bool,
) -> Result<(), SqlError> {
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
    let sets_time = clock.is_some();
    let fill = move |mut key: Key, mut row: Option<Row>, draft: &mut Draft<'_>| {
        draft.keeps_partition = !spreads;
        let problem = |part: Part, values: &[Value], cause: &str| {
            let message = format!("a row does not fit {topic}: {cause}");
            let problem = Problem::new(ProblemKind::Write, message, Some(&topic));
            problem.with_target(part).with_cause(cause).with_row(values)
        };
        let report = |part: Part, values: &[Value], cause: &str| log(problem(part, values, cause));
        let overflow = |part: Part, values: &[Value], cause: &str| {
            log(problem(part, values, cause).with_warning(format_args!("In '{topic}', {cause}.")));
        };
        if let Some(cause) = fit_decimals(&mut key.values, &key_columns).first() {
            overflow(Part::Key, &key.values, cause);
            return Ok(false);
        }
        if let Some(Row(row)) = &mut row {
            for cause in fit_decimals(row, &value_columns) {
                overflow(Part::Value, row, &cause);
            }
        }
        if let Some((clock, Row(row))) = clock.as_ref().zip(row.as_ref()) {
            let (part, values, index) = match clock.index.checked_sub(writer.keys_count) {
                Some(index) => (Part::Value, row, index),
                None => (Part::Key, &key.values, clock.index),
            };
            let time = clock.time(values.get(index));
            let Ok(time) = time.inspect_err(|cause| report(part, values, cause)) else {
                return Ok(false);
            };
            draft.timestamp = time;
        }
        match writer.fill(&key, row.as_ref(), draft) {
            Ok(()) => Ok(true),
            Err((part, Error::Record(cause))) => {
                let row = row.filter(|_| part == Part::Value);
                report(part, &row.map_or(key.values, |row| row.0), &cause);
                let reason = format!("a row cannot be written to {topic}: {cause}");
                if fails { Err(reason.into()) } else { Ok(false) }
            }
            Err((_, other)) => Err(failure(other)),
        }
    };
    let partitions = cx.settings.get(RESULT_PARTITIONS).and_then(|it| it.parse().ok());
    match partitions.filter(|count| *count > 0) {
        Some(count) => {
            let bounds = sink.window.map_or(0, |it| if it == Windowing::Session { 2 } else { 1 });
            rows.to_raw_in_order(
                &sink.topic,
                RESULTS,
                count,
                bounds * size_of::<i64>(),
                sets_time,
                fill,
            );
        }
        None => rows.to_raw(&sink.topic, fill),
    }
    Ok(())
}

/// Logs each row that the sink or an internal topic rejects, and skips it if the query's settings allow that.
pub(crate) fn handle_rejected(cx: &Context<'_>, topology: &mut Topology) -> Result<(), SqlError> {
    const WAY_OUT: &str =
        "skip such rows: SET 'ksql.fail.on.production.error'='false' and replace the query";
    let (log, fails) = (cx.runtime.log.clone(), cx.settings.flag(FAIL_ON_WRITE)?.unwrap_or(true));
    topology.on_rejected(move |error| {
        log(Problem::new(ProblemKind::Produce, error, None));
        if fails { Err(WAY_OUT) } else { Ok(()) }
    });
    Ok(())
}

/// Sets each decimal that is too large for its type to `NULL`, and gives a message for each such column.
///
/// `ROUND`, `CEIL` and `FLOOR` keep the digits of their type, as in ksqlDB, so 9.9 can become too large.
/// No reader of the topic would take such a number.
fn fit_decimals(values: &mut [Value], columns: &[Column]) -> Vec<String> {
    let mut causes = Vec::new();
    for (value, Column { name, ty, .. }) in values.iter_mut().zip(columns) {
        if !fit(value, ty) {
            let name = Identifier(name);
            causes
                .push(format!("a number in {name} is too large for {ty}: CAST it to more digits"));
        }
    }
    causes
}

pub(crate) fn fit(value: &mut Value, ty: &SqlType) -> bool {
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
    fn fill(
        &self,
        key: &Key,
        row: Option<&Row>,
        draft: &mut Draft<'_>,
    ) -> Result<(), (Part, Error)> {
        if self.keys_count > 0 && !key.values.is_empty() {
            draft.has_key =
                self.keys.write(&key.values, draft.key).map_err(|it| (Part::Key, it))?;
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
            draft.has_value =
                self.values.write(row, draft.value).map_err(|it| (Part::Value, it))?;
        }
        Ok(())
    }
}
