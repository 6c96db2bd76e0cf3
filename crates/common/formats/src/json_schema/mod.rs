//! Records under a JSON Schema, as Confluent's `JsonSchemaConverter` reads and writes them.
//!
//! `derive` finds Connect's schema for a JSON Schema, and `text` goes the other way. The records
//! are JSON, so the module `json` reads and writes them.

mod defaults;
mod derive;
mod names;
mod text;

pub(crate) use text::schema_text;

use self::defaults::Defaults;
use crate::json::plan::Dialect;
use crate::json::raw::Raw;
use crate::json::scan::{StrictScanner, Token, not_utf8};
use crate::json::{DecimalFormat, JsonCodec, JsonOptions, Keep, compact, normalize};
use crate::style::JsonForm;
use crate::{FormatError, Schema, Value};
use bytes::Bytes;
use headwater_schemas::ParsedSchema;
use headwater_schemas::json::Json;
use headwater_schemas::json_schema::JsonSchema;
use std::sync::OnceLock;

/// The parameter that marks a string as an enum. Each symbol has a parameter with this prefix.
const ENUM: &str = "io.confluent.connect.json.Enum";

pub(crate) struct JsonSchemaCodec {
    parsed: ParsedSchema,
    schema: Schema,
    json: JsonCodec,
    defaults: OnceLock<Defaults>,
    pub(crate) keeps_all: bool,
}

impl JsonSchemaCodec {
    pub(crate) fn new(parsed: &ParsedSchema) -> Result<Self, FormatError> {
        let schema = derive::schema(parsed.as_json_schema().ok_or_else(other_format)?)?;
        Ok(Self {
            parsed: parsed.clone(),
            json: json_codec(&schema),
            schema,
            defaults: OnceLock::new(),
            keeps_all: false,
        })
    }

    pub(crate) fn schema(&self) -> &Schema {
        &self.schema
    }

    pub(crate) fn decode(&self, body: &Bytes) -> Result<Value, FormatError> {
        if !self.keeps_all {
            return self.json.decode(body);
        }
        // Connect's types are narrower than JSON Schema's, so the validator decides whether the record is at fault.
        self.json.decode_keeping(body, Keep::Undeclared).or_else(|error| {
            let schema = self.parsed.as_json_schema().ok_or_else(other_format)?;
            check(schema, body).map_err(|_| error)?;
            self.json.decode_keeping(body, Keep::All)
        })
    }

    /// Like Confluent's converter, this checks the types, but not rules such as `minimum`.
    pub(crate) fn encode(&self, value: &Value, out: &mut Vec<u8>) -> Result<(), FormatError> {
        self.json.encode(value, out)
    }

    /// A record that breaks its schema is printed too, because a person wants to see it.
    pub(crate) fn to_json(
        &self,
        body: &Bytes,
        _: JsonForm,
        out: &mut Vec<u8>,
    ) -> Result<(), FormatError> {
        compact(body, out)
    }

    #[expect(clippy::wrong_self_convention, reason = "it is the counterpart of `to_json`")]
    pub(crate) fn from_json(
        &self,
        json: &[u8],
        form: JsonForm,
        out: &mut Vec<u8>,
    ) -> Result<(), FormatError> {
        let schema = self.parsed.as_json_schema().ok_or_else(other_format)?;
        let defaults = self.defaults.get_or_init(|| Defaults::new(schema));
        let written = Self::write(schema, defaults, json, form, out);
        match (Raw::parse(json), written) {
            (Ok(record), Ok(())) => names::check(defaults, record, names::Verdict::Valid),
            (Ok(record), Err(error)) => {
                names::check(defaults, record, names::Verdict::Invalid).and(Err(error))
            }
            (Err(_), Err(error)) | (Err(error), Ok(())) => Err(error),
        }
    }

    /// Appends the record, and validates it.
    fn write(
        schema: &JsonSchema,
        defaults: &Defaults,
        json: &[u8],
        form: JsonForm,
        out: &mut Vec<u8>,
    ) -> Result<(), FormatError> {
        let start = out.len();
        let check = |out: &[u8]| check(schema, out.get(start..).unwrap_or_default());
        if form != JsonForm::Confluent {
            return compact(json, out).and_then(|()| check(out));
        }
        // Confluent's validator for the later drafts leaves a record as it is.
        if schema.is_modern() {
            return normalize(json, out).and_then(|()| check(out));
        }
        let mut normalized = Vec::new();
        normalize(json, &mut normalized)?;
        let record = Raw::parse(&normalized)?;
        let is_filled = defaults.fill(record, out)?;
        match check(out) {
            // A default may break its own schema. A record that is valid without defaults is stored so.
            Err(error) if is_filled => {
                out.truncate(start);
                defaults::reorder(record, out)?;
                check(out).map_err(|_| error)
            }
            outcome => outcome,
        }
    }
}

fn check(schema: &JsonSchema, json: &[u8]) -> Result<(), FormatError> {
    let text = std::str::from_utf8(json).map_err(|error| not_utf8(&error))?;
    schema.check(&tree(&mut StrictScanner::new(text), 0)?).map_err(FormatError::data)
}

/// The validator's input. serde_json's own parser would reject `1e999` and half of a surrogate pair.
fn tree(scanner: &mut StrictScanner<'_>, depth: usize) -> Result<serde_json::Value, FormatError> {
    Ok(match scanner.peek()? {
        Token::Null => scanner.null().map(|()| serde_json::Value::Null)?,
        Token::Boolean => scanner.boolean()?.into(),
        Token::Number => Json::Number(scanner.number()?.to_owned()).to_serde(),
        Token::String => scanner.string()?.into(),
        Token::Array => {
            let (mut items, mut more) = (Vec::new(), scanner.open(b']', depth)?);
            while more {
                items.push(tree(scanner, depth + 1)?);
                more = scanner.more(b']')?;
            }
            items.shrink_to_fit();
            serde_json::Value::Array(items)
        }
        Token::Object => {
            let (mut members, mut more) = (serde_json::Map::new(), scanner.open(b'}', depth)?);
            while more {
                members.insert(scanner.key()?.into_owned(), tree(scanner, depth + 1)?);
                more = scanner.more(b'}')?;
            }
            serde_json::Value::Object(members)
        }
    })
}

/// The schema calls a decimal a number, so we write one. Confluent's converter reads both forms.
fn json_codec(schema: &Schema) -> JsonCodec {
    let options = JsonOptions {
        decimal_format: DecimalFormat::Numeric,
        replace_null_with_default: false,
        fills_missing: true,
        fills_snapshot_mark: false,
    };
    JsonCodec::with_dialect(Some(schema), options, Dialect::JsonSchema)
}

fn other_format() -> FormatError {
    FormatError::schema("the schema is not a JSON Schema")
}
