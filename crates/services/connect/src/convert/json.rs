//! Kafka's `JsonConverter`, with and without schemas.

use super::ConvertError;
use super::by_schema::BySchema;
use bytes::Bytes;
use headwater_connector::internal::Template;
use headwater_connector::{Data, Finding, Kind, Setting, Settings};
use headwater_formats::json::{DecimalFormat, EnvelopeReader, JsonCodec, JsonOptions};
use headwater_formats::{JsonTemplate, Schema};
use std::sync::Arc;

const SCHEMAS: Setting =
    Setting::new("schemas.enable", Kind::Boolean, "Each record holds its schema and its payload.")
        .or("true");
const CONTENT: Setting =
    Setting::text("schema.content", "The schema of all records that a sink reads. They hold none.");
const DECIMALS: Setting =
    Setting::text("decimal.format", "The form in which decimals are written.")
        .or("BASE64")
        .one_of(&["BASE64", "NUMERIC"]);
pub(crate) const DEFAULTS: Setting = Setting::flag(
    "replace.null.with.default",
    "An optional field's default replaces its null. For keys the default is `true`.",
);
pub(super) const SETTINGS: &[Setting] =
    &[SCHEMAS, CONTENT, DECIMALS, DEFAULTS, Setting::ignored("schemas.cache.size")];

pub(crate) struct JsonConverter {
    options: JsonOptions,
    pub has_envelope: bool,
    schemaless: JsonCodec,
    writers: BySchema<JsonCodec>,
    envelopes: EnvelopeReader,
    /// The reader for `schema.content`.
    fixed: Option<JsonCodec>,
    /// The last template, and the schema under which `text` holds it.
    template: Option<(Arc<Template>, Schema)>,
    text: JsonTemplate,
}

impl JsonConverter {
    pub(super) fn new(settings: &Settings) -> Result<Self, Finding> {
        let mut options = JsonOptions::default();
        options.replace_null_with_default = settings.flag(DEFAULTS);
        // An explicit `false` turns all defaults off, as in Java.
        options.fills_missing = !settings.given().contains_key(DEFAULTS.name);
        options.fills_snapshot_mark = options.fills_missing;
        if settings.text(DECIMALS) == "NUMERIC" {
            options.decimal_format = DecimalFormat::Numeric;
        }
        let (has_envelope, mut envelopes) = (settings.flag(SCHEMAS), EnvelopeReader::new(options));
        let mut fixed = None;
        if let Some(content) = settings.get(CONTENT).filter(|_| has_envelope) {
            // An empty array is a payload that fits whatever the schema of the items is.
            let text = format!(r#"{{"schema":{{"type":"array","items":{content}}},"payload":[]}}"#);
            let (array, _) =
                envelopes.decode(&text.into()).map_err(|it| Finding::new(CONTENT.name, it))?;
            fixed = array.and_then(|it| Some(JsonCodec::new(&*it.value_schema()?, options)));
        }
        let (schemaless, writers) = (JsonCodec::schemaless(), BySchema::default());
        let (template, text) = (None, JsonTemplate::default());
        Ok(Self { options, has_envelope, schemaless, writers, envelopes, fixed, template, text })
    }

    /// As in Java, a null that has a schema is JSON's `null` and no tombstone.
    pub(super) fn encode(&mut self, data: &Data, out: &mut Vec<u8>) -> Result<bool, ConvertError> {
        let encode = if self.has_envelope { JsonCodec::encode_envelope } else { JsonCodec::encode };
        match &data.schema {
            None if data.value.is_null() => return Ok(false),
            None => encode(&self.schemaless, &data.value, out)?,
            Some(schema) => match self.writers.get(schema) {
                Some(codec) => encode(codec, &data.value, out)?,
                None => {
                    let codec = JsonCodec::new(schema, self.options);
                    let outcome = encode(&codec, &data.value, out);
                    self.writers.insert(schema, codec);
                    outcome?;
                }
            },
        }
        Ok(true)
    }

    /// Appends the value of a record that has a template. It gives `None` for a new schema, a tombstone or an error,
    /// and `out` may then hold a part of the value.
    pub(crate) fn encode_template(
        &mut self,
        template: &Arc<Template>,
        data: &Data,
        out: &mut Vec<u8>,
    ) -> Option<()> {
        let schema = data.schema.as_ref()?;
        let codec: &JsonCodec = self.writers.get(schema)?;
        let is_prepared = self.template.as_ref().is_some_and(|(last, known)| {
            Arc::ptr_eq(last, template) && known.shape_id() == schema.shape_id()
        });
        if !is_prepared {
            self.template = None;
            self.text.prepare(codec, template.place, &template.block)?;
            self.template = Some((Arc::clone(template), schema.clone()));
        }
        self.text.encode(codec, self.has_envelope, &data.value, out)
    }

    pub(super) fn decode(&mut self, bytes: Option<&Bytes>) -> Result<Data, ConvertError> {
        let Some(bytes) = bytes else { return Ok(Data::NULL) };
        let mut data = Data::NULL;
        if let Some(codec) = &self.fixed {
            (data.schema, data.value) = (codec.schema().cloned(), codec.decode(bytes)?);
        } else if self.has_envelope {
            (data.schema, data.value) =
                self.envelopes.decode(bytes).map_err(|it| hint(bytes, it))?;
        } else if !bytes.trim_ascii().is_empty() {
            data.value = self.schemaless.decode(bytes).map_err(|it| hint(bytes, it))?;
        }
        Ok(data)
    }
}

fn hint(bytes: &[u8], error: headwater_formats::FormatError) -> ConvertError {
    match bytes {
        [0, _, _, _, _, ..] => ConvertError::record(
            "the record is not JSON, and seems to name a schema of a registry: \
             use AvroConverter, ProtobufConverter or JsonSchemaConverter",
        ),
        _ => error.into(),
    }
}
