//! Estimates the memory of requests, statements and rows before they are parsed.

use crate::api::INSERTS_PATH;
use crate::refusal::Refusal;
use crate::transient::PEER_PATH;
use axum::http::StatusCode;
use headwater_http::{Shape, TOKEN_WEIGHT, Tier, text_cost};
use headwater_sql_syntax::{Column, STATEMENT_BYTES_MAX, SqlType};

/// The server parses one statement at a time, so a script needs no more than the worst statement.
const STATEMENT_COST_MAX: usize = STATEMENT_BYTES_MAX * (TOKEN_WEIGHT + 8);
/// A script is first cut into statements, and each has at least two tokens.
const SPLIT_WEIGHT: usize = 16;
/// The copies of the first line of `/inserts-stream`.
const TARGET_WEIGHT: usize = 4;
/// A field of a row or of a struct, as a value and in the record. A missing field takes it too.
const FIELD_WEIGHT: usize = 64;

pub(crate) fn estimate(path: &str, body: &[u8]) -> (Tier, usize) {
    if path == INSERTS_PATH {
        // The handler reserves for each batch of rows, in the next tier.
        return (Tier::High, body.len().saturating_mul(TARGET_WEIGHT));
    }
    let shape = Shape::of(body);
    let split = shape.tree().saturating_add(shape.tokens.saturating_mul(SPLIT_WEIGHT));
    let bytes = shape.tree_with_strings().min(STATEMENT_COST_MAX).max(split);
    // The peer that asks holds memory of its own.
    (if path == PEER_PATH { Tier::Low } else { Tier::Middle }, bytes)
}

pub(crate) fn statement_cost(text: &str) -> usize {
    text_cost(text).min(STATEMENT_COST_MAX)
}

/// The memory of an entity until the answer is written. An error copies the entities before it.
pub(crate) fn entity_cost(json: &str) -> usize {
    Shape::of(json.as_bytes()).tree().saturating_mul(2)
}

/// Estimates the rows of one stream or table.
pub(crate) struct RowCost {
    columns: usize,
    /// The most fields of a struct.
    fields: usize,
}

impl RowCost {
    pub fn new(columns: &[Column]) -> Self {
        let fields = columns.iter().map(|column| widest(&column.ty)).max().unwrap_or(0);
        Self { columns: columns.len(), fields }
    }

    pub fn of(&self, json: &[u8]) -> usize {
        let shape = Shape::of(json);
        let in_structs = shape.objects.saturating_sub(1).saturating_mul(self.fields);
        let fields = in_structs.saturating_add(self.columns).saturating_mul(FIELD_WEIGHT);
        shape.compact_tree().saturating_add(fields)
    }
}

fn widest(ty: &SqlType) -> usize {
    match ty {
        SqlType::Array(inner) | SqlType::Map(_, inner) => widest(inner),
        SqlType::Struct(fields) => {
            fields.iter().map(|it| widest(&it.1)).fold(fields.len(), usize::max)
        }
        _ => 0,
    }
}

/// The error for work that has got no memory.
pub(crate) fn rejected((status, message): (StatusCode, String)) -> Refusal {
    Refusal::new(u32::from(status.as_u16()) * 100, message)
}
