//! The header, the rows and the end of a query's answer, as `/query` and `/query-stream` send them.
//!
//! Each function gives one JSON value without a separator. A decimal keeps its scale.

use crate::pull::PullError;
use crate::{Catalog, Settings};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use headwater_formats::Value;
use headwater_sql_formats::{
    Format, FormatSpec, Layout, MemoryRegistry, Part, Registry, RowWriter, rest,
};
use headwater_sql_syntax::{Column, Query};
use serde_json::json;
use std::sync::Arc;

/// The shape of an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// `/query`: objects with a `header`, a `row` or a `finalMessage`.
    Query,
    /// `/query-stream`: the names and types of the columns, and then an array for each row.
    QueryStream,
    /// As `/query`, but the header has a Protobuf schema and each row is a message in Base64.
    Protobuf,
}

/// The reason why a query ended without an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// The query gave as many rows as `LIMIT` allows.
    LimitReached,
    /// The query read its source to the end.
    Completed,
}

/// Prints the answer of one query.
pub struct Answer {
    form: Form,
    columns: Vec<Column>,
    /// The header before and after the query's id. The id comes first, because the .NET client finds the header by it.
    header: (&'static str, String),
    protobuf: Option<RowWriter>,
}

impl Answer {
    /// Prepares the answer for rows with these columns.
    ///
    /// # Errors
    ///
    /// The form is Protobuf, and Protobuf cannot hold a column.
    pub fn new(form: Form, columns: &[Column]) -> Result<Self, PullError> {
        let (mut protobuf, mut proto_schema) = (None, String::new());
        if form == Form::Protobuf {
            let spec = &FormatSpec::new(Format::ProtobufNosr);
            let layout = Layout { topic: "", part: Part::Value, spec, columns };
            let unused: Arc<dyn Registry> = Arc::new(MemoryRegistry::default());
            let schema = layout.schema().map_err(PullError::new)?;
            let schema = schema.map(|it| it.canonical().to_owned()).unwrap_or_default();
            proto_schema = format!(r#","protoSchema":{}"#, json!(schema));
            protobuf = Some(layout.writer(&unused).map_err(PullError::new)?);
        }
        let each = |print: fn(&Column) -> String| Vec::from_iter(columns.iter().map(print));
        let header = if form == Form::QueryStream {
            let names = json!(each(|it| it.name.clone()));
            let types = json!(each(|it| it.ty.to_string()));
            ("{", format!(r#","columnNames":{names},"columnTypes":{types}}}"#))
        } else {
            let schema = json!(each(Column::to_string).join(", "));
            (r#"{"header":{"#, format!(r#","schema":{schema}{proto_schema}}}}}"#))
        };
        Ok(Self { form, columns: columns.to_vec(), header, protobuf })
    }

    /// The first value of the answer.
    pub fn header(&self, query_id: &str) -> String {
        let ((before, after), id) = (&self.header, serde_json::to_string(query_id));
        [*before, r#""queryId":"#, &id.unwrap_or_default(), after].concat()
    }

    /// A row.
    ///
    /// # Errors
    ///
    /// A value does not fit its column.
    pub fn row(&self, row: &[Value]) -> Result<String, PullError> {
        self.print(row, "")
    }

    /// The deletion of a table's row, in a push query. `/query-stream` has no mark for it.
    ///
    /// # Errors
    ///
    /// A value does not fit its column.
    pub fn tombstone(&self, row: &[Value]) -> Result<String, PullError> {
        self.print(row, r#","tombstone":true"#)
    }

    /// The last value of the answer. `/query-stream` has none.
    pub fn ending(&self, ending: Ending) -> Option<String> {
        let message = match ending {
            Ending::LimitReached => "Limit Reached",
            Ending::Completed => "Query Completed",
        };
        (self.form != Form::QueryStream).then(|| json!({"finalMessage": message}).to_string())
    }

    /// An error that comes after the header.
    pub fn error(&self, code: u32, message: &str) -> String {
        let error = json!({"@type": "generic_error", "error_code": code, "message": message});
        match self.form {
            Form::QueryStream => error.to_string(),
            Form::Query | Form::Protobuf => json!({"errorMessage": error}).to_string(),
        }
    }

    fn print(&self, row: &[Value], mark: &str) -> Result<String, PullError> {
        let mut out = Vec::new();
        if let Some(writer) = &self.protobuf {
            writer.write(row, &mut out).map_err(PullError::new)?;
            let bytes = STANDARD.encode(out);
            return Ok(format!(r#"{{"row":{{"protobufBytes":"{bytes}"{mark}}}}}"#));
        }
        rest::write_row(row, &self.columns, &mut out).map_err(PullError::new)?;
        let values = String::from_utf8(out).map_err(PullError::new)?;
        Ok(match self.form {
            Form::QueryStream => values,
            Form::Query | Form::Protobuf => format!(r#"{{"row":{{"columns":{values}{mark}}}}}"#),
        })
    }
}

/// The start of a push query's id. The caller adds a number.
///
/// Clients know a query as scalable if it only filters the new results of one persistent query.
pub fn push_id_prefix(query: &Query, catalog: &Catalog, settings: &Settings) -> String {
    let source = &query.from.name.text;
    let reset =
        settings.get("auto.offset.reset").or(settings.get("ksql.streams.auto.offset.reset"));
    let is_scalable = reset.is_none_or(|reset| reset.eq_ignore_ascii_case("latest"))
        && query.joins.is_empty()
        && query.group_by.is_empty()
        && query.partition_by.is_empty()
        && catalog.writers(source).count() == 1;
    if is_scalable { "SCALABLE_PUSH_QUERY_".to_owned() } else { format!("transient_{source}_") }
}
