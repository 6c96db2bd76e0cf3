//! The way from an input row to its group, and the fate of a NULL in GROUP BY.

use crate::data::{Key, Row};
use crate::relation::Context;
use crate::runtime::cut;
use crate::{Calculation, Log, Problem, ProblemKind, RowSize};
use headwater_formats::Value;
use headwater_sql_formats::{Format, FormatSpec};
use headwater_sql_syntax::SqlError;
use std::sync::atomic::{AtomicBool, Ordering};

/// A warning shows so much of an expression.
const EXPRESSION_CHARS_MAX: usize = 100;

pub(super) struct Grouping {
    keys: Vec<Part>,
    /// The input has the same key, so equal keys already share a partition.
    pub is_input_key: bool,
    /// The rows stay in their partitions. A record without a key may lie in any, so it has no group.
    pub needs_input_key: bool,
    keeps_nulls: bool,
    /// The distinct fields that the aggregates read.
    arguments: Vec<usize>,
    log: Log,
}

/// An expression of GROUP BY.
struct Part {
    calculation: Calculation,
    text: String,
    has_warned: AtomicBool,
}

impl Grouping {
    /// `keys` has each expression with its text.
    pub fn new(
        cx: &Context<'_>,
        keys: Vec<(Calculation, String)>,
        is_input_key: bool,
        arguments: Vec<usize>,
    ) -> Result<Self, SqlError> {
        let fits_sink =
            !cx.is_persistent || (keys.len() > 1 && cx.sink_keys.is_some_and(holds_null));
        let part = |(calculation, text): (Calculation, String)| Part {
            calculation,
            text: cut(text, EXPRESSION_CHARS_MAX),
            has_warned: AtomicBool::new(false),
        };
        Ok(Self {
            keys: keys.into_iter().map(part).collect(),
            is_input_key,
            needs_input_key: false,
            keeps_nulls: fits_sink && cx.has_standard_aggregates()?,
            arguments,
            log: cx.binder.log.clone(),
        })
    }

    pub fn keys_count(&self) -> usize {
        self.keys.len()
    }

    /// Gives the values of the row's group, and the fields for the aggregates. `None` if the row has no group.
    ///
    /// The group reuses the memory of the input's key.
    pub fn split(&self, input: Key, Row(mut row): Row) -> Option<(Vec<Value>, Row)> {
        let keeps_nulls = self.keeps_nulls && !(self.needs_input_key && input.is_null());
        let (mut group, size) = (input.values, &mut RowSize::default());
        group.clear();
        for part in &self.keys {
            let value = part.calculation.value_within(&row, size);
            if value.is_null() && !keeps_nulls {
                self.warn(part);
                return None;
            }
            group.push(value);
        }
        let take = |field: &usize| row.get_mut(*field).map_or(Value::Null, std::mem::take);
        Some((group, Row(self.arguments.iter().map(take).collect())))
    }

    /// Reports the first row that an expression leaves out. The task counts them all as skipped.
    #[cold]
    fn warn(&self, Part { text, has_warned, .. }: &Part) {
        if !has_warned.swap(true, Ordering::Relaxed) {
            let message = format_args!("a row has no group, because {text} is NULL");
            (self.log)(Problem::new(ProblemKind::Calculate, message, None).with_warning(
                format_args!(
                    "GROUP BY leaves out the rows in which {text} is NULL. \
                 Give them a group with COALESCE({text}, value), or exclude them with WHERE."
                ),
            ));
        }
    }
}

/// Whether a key of several columns tells NULL from each value. Protobuf writes a default for it, DELIMITED
/// writes an empty text, and a given schema may forbid it.
fn holds_null(keys: &FormatSpec) -> bool {
    matches!(keys.format, Format::Json | Format::JsonSr | Format::Avro) && keys.schema_id.is_none()
}

/// The key of a group in stores and internal topics. A single NULL means that a record has no key, so it gets a second.
pub(super) fn stored_key(group: Vec<Value>) -> Key {
    let mut key = Key::new(group);
    if key.is_null() {
        key.values.push(Value::Null);
    }
    key
}
