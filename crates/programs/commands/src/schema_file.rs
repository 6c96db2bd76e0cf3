//! Schemas in files, as people save them.

use crate::exit::Failure;
use crate::text_file;
use clap::Args;
use headwater_registry_client::{Definition, Reference, SchemaType};
use std::path::Path;

/// No registry takes a longer schema. The limit ends the reading of a file that is something else.
const SCHEMA_BYTES_MAX: u64 = 32 << 20;

/// The facts about a schema that its file does not hold.
#[derive(Clone, Debug, Default, Args)]
pub struct SchemaOptions {
    /// The schema's type: avro, protobuf or json [default: by the file's extension .avsc, .proto or .json]
    #[arg(long = "type", value_name = "TYPE", value_parser = parse_type)]
    pub schema_type: Option<SchemaType>,

    /// A registered schema that the file uses, e.g. money.proto=money:1; may be repeated
    #[arg(long, value_name = "NAME=SUBJECT:VERSION")]
    pub reference: Vec<Reference>,
}

impl SchemaOptions {
    /// Reads a schema. The path `-` is standard input.
    ///
    /// # Errors
    /// The file cannot be read, or its type is unknown.
    pub fn read(&self, path: &Path) -> Result<Definition, Failure> {
        let text = read_text(path, SCHEMA_BYTES_MAX)?.replace("\r\n", "\n").replace('\r', "\n");
        if text.trim().is_empty() {
            return Err(Failure::failed(format!("{} is empty", path.display())));
        }
        let schema_type = self.schema_type.or_else(|| type_of(path, &text)).ok_or_else(|| {
            Failure::usage(format!("{}: the type of the schema is unknown", path.display()))
                .with_remedy("give --type avro, protobuf or json")
        })?;
        Ok(Definition::new(schema_type, text).with_references(self.reference.clone()))
    }
}

/// The text of a file. The path `-` is standard input.
///
/// # Errors
/// The file cannot be read, is too long, or is no text.
pub fn read_text(path: &Path, bytes_max: u64) -> Result<String, Failure> {
    text_file::read_input(path, bytes_max)
        .map_err(|error| Failure::failed(format!("cannot read {}: {error}", path.display())))
}

fn parse_type(text: &str) -> Result<SchemaType, &'static str> {
    match text.to_ascii_lowercase().as_str() {
        "avro" => Ok(SchemaType::Avro),
        "protobuf" | "proto" => Ok(SchemaType::Protobuf),
        "json" | "json-schema" | "jsonschema" => Ok(SchemaType::Json),
        _ => Err("avro, protobuf or json is expected"),
    }
}

/// People also save Avro as `.json`. Its named types are no types of JSON Schema, so the text tells the two apart.
fn type_of(path: &Path, text: &str) -> Option<SchemaType> {
    let is_avro = || {
        let json: serde_json::Value = serde_json::from_str(text).unwrap_or_default();
        let kind = json.get("type").and_then(serde_json::Value::as_str);
        matches!(kind, Some("record" | "enum" | "fixed")) || json.is_array() || json.is_string()
    };
    match path.extension()?.to_str()?.to_ascii_lowercase().as_str() {
        "avsc" | "avro" => Some(SchemaType::Avro),
        "proto" => Some(SchemaType::Protobuf),
        "json" if is_avro() => Some(SchemaType::Avro),
        "json" | "jsonschema" => Some(SchemaType::Json),
        _ => None,
    }
}
