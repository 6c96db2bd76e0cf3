//! Converts between the JSON of a test's records and the bytes of a topic.
//!
//! A record follows the topic's registered schema if it has one, and else the columns.

use bytes::Bytes;
use headwater_formats::framing;
use headwater_sql_formats::{
    Error, Format, FormatSpec, Import, Layout, MemoryRegistry, ParsedSchema, Part, Registry,
    SchemaId, infer_columns,
};
use headwater_sql_syntax::{Column, SqlType};
use std::sync::Arc;

/// The bytes of an input's key or value.
pub(crate) fn encode(
    layout: Layout<'_>,
    registry: &Arc<dyn Registry>,
    json: &str,
) -> Result<Option<Bytes>, String> {
    let as_it_is = Bytes::copy_from_slice(json.as_bytes());
    match layout.spec.format {
        _ if json.trim() == "null" => Ok(None),
        Format::Json => Ok(Some(as_it_is)),
        format if format == Format::Delimited || layout.columns.is_empty() => {
            Ok(Some(serde_json::from_str::<String>(json).map_or(as_it_is, Bytes::from)))
        }
        _ => encode_typed(layout, registry, &as_it_is).map_err(|error| error.to_string()),
    }
}

fn encode_typed(
    layout: Layout<'_>,
    registry: &Arc<dyn Registry>,
    json: &Bytes,
) -> Result<Option<Bytes>, Error> {
    let mut id = layout.spec.schema_id;
    if id.is_none() && layout.spec.format.has_registry() {
        id = registry.latest(&layout.part.subject(layout.topic))?.map(|(id, _)| id);
    }
    let shape = Shape::new(layout, registry, id)?;
    let upper = |it: &Column| (it.name.clone(), it.ty.clone());
    let upper = upper_case(shape.columns.iter().map(upper).collect());
    let upper: Vec<_> = upper.into_iter().map(|(name, ty)| Column::value(name, ty)).collect();
    let mut row = Vec::new();
    Layout { columns: &upper, ..shape.as_json() }.reader(registry)?.read(json, &mut row)?;
    shape.as_record().writer(registry)?.to_bytes(&row)
}

/// The JSON of an output's key or value.
pub(crate) fn decode(
    layout: Layout<'_>,
    registry: &Arc<dyn Registry>,
    bytes: Option<&Bytes>,
) -> Result<String, String> {
    let text = |bytes: &Bytes| String::from_utf8_lossy(bytes).into_owned();
    match (bytes, layout.spec.format) {
        (None, _) => Ok("null".to_owned()),
        (Some(bytes), Format::Json) => Ok(text(bytes)),
        (Some(bytes), format) if format == Format::Delimited || layout.columns.is_empty() => {
            Ok(serde_json::Value::from(text(bytes)).to_string())
        }
        (Some(bytes), _) => match decode_typed(layout, registry, bytes) {
            Ok(json) => Ok(json.as_ref().map_or("null".to_owned(), text)),
            Err(error) => Err(error.to_string()),
        },
    }
}

fn decode_typed(
    layout: Layout<'_>,
    registry: &Arc<dyn Registry>,
    bytes: &Bytes,
) -> Result<Option<Bytes>, Error> {
    let id = match layout.spec.format.has_registry().then(|| framing::read(bytes)).transpose()? {
        Some((SchemaId::Id(id), _)) => Some(id),
        _ => None,
    };
    let (shape, mut row) = (Shape::new(layout, registry, id)?, Vec::new());
    if !shape.as_record().reader(registry)?.read(bytes, &mut row)? {
        return Ok(None);
    }
    shape.as_json().writer(registry)?.to_bytes(&row)
}

/// The columns of a record, with its format and with the JSON of the same form.
struct Shape<'a> {
    topic: &'a str,
    part: Part,
    columns: Vec<Column>,
    spec: FormatSpec,
    json: FormatSpec,
}

impl<'a> Shape<'a> {
    fn new(
        layout: Layout<'a>,
        registry: &Arc<dyn Registry>,
        id: Option<i32>,
    ) -> Result<Self, Error> {
        let Layout { topic, part, .. } = layout;
        let (mut spec, mut columns) = (layout.spec.clone(), layout.columns.to_vec());
        if id.is_some() {
            // As one bare column, a schema of any type has the JSON that the test spells.
            spec.schema_id = id;
            spec.wrap = (spec.format != Format::Protobuf).then_some(false);
            columns = infer_columns(&**registry, topic, part, &spec)?.unwrap_or_default().0;
        }
        let wrap = (columns.len() == 1).then(|| !spec.unwraps(part, 1));
        Ok(Self {
            topic,
            part,
            columns,
            spec,
            json: FormatSpec { wrap, ..FormatSpec::new(Format::Json) },
        })
    }

    fn as_record(&self) -> Layout<'_> {
        Layout { topic: self.topic, part: self.part, spec: &self.spec, columns: &self.columns }
    }

    fn as_json(&self) -> Layout<'_> {
        Layout { spec: &self.json, ..self.as_record() }
    }
}

/// Names in upper case match a test's names in any case. Names that differ only in case stay.
fn upper_case(fields: Vec<(String, SqlType)>) -> Vec<(String, SqlType)> {
    let names: Vec<_> = fields.iter().map(|(name, _)| name.to_uppercase()).collect();
    let convert = |((name, ty), upper): ((String, SqlType), &String)| {
        let is_unique = names.iter().filter(|other| *other == upper).count() == 1;
        (if is_unique { upper.clone() } else { name }, upper_case_type(ty))
    };
    fields.into_iter().zip(&names).map(convert).collect()
}

fn upper_case_type(ty: SqlType) -> SqlType {
    match ty {
        SqlType::Array(item) => SqlType::array(upper_case_type(*item)),
        SqlType::Map(key, value) => SqlType::map(*key, upper_case_type(*value)),
        SqlType::Struct(fields) => SqlType::Struct(upper_case(fields)),
        other => other,
    }
}

/// Registers a schema that a test gives for a topic. A format without a registry ignores it.
pub(crate) fn add_schema(
    registry: &MemoryRegistry,
    subject: &str,
    format: &str,
    schema_json: &str,
    id: Option<i32>,
    references_json: Option<&str>,
) -> Result<(), String> {
    let format = match format.parse::<Format>().map_err(|error| error.to_string())? {
        Format::Json => Format::JsonSr,
        other => other,
    };
    let Some(schema_type) = format.schema_type() else { return Ok(()) };
    // A Protobuf file is a JSON string. The other schemas are JSON themselves.
    let text = |json: String| match format {
        Format::Protobuf => serde_json::from_str(&json).unwrap_or(json),
        _ => json,
    };
    let references: Vec<serde_json::Value> =
        serde_json::from_str(references_json.unwrap_or("[]")).map_err(|error| error.to_string())?;
    let import = |reference: &serde_json::Value| {
        let (name, schema) = (reference.get("name")?.as_str()?, reference.get("schema")?);
        Some(Import::new(name, text(schema.to_string())))
    };
    let imports: Option<Vec<_>> = references.iter().map(import).collect();
    let imports = imports.ok_or("a schema reference needs a name and a schema")?;
    let schema = ParsedSchema::parse(schema_type, &text(schema_json.to_owned()), &imports)
        .map_err(|error| format!("the schema of {subject} is not valid: {error}"))?;
    registry.insert(subject, &schema, id);
    Ok(())
}
