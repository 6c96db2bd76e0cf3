//! Converters between the bytes of Kafka and the values of connectors, under Java's class names.
//!
//! A converter does its work by name once for each schema, and then only by position.

mod access;
mod any_key;
mod apicurio;
mod body;
mod by_schema;
mod header;
mod infer;
mod json;
mod mapping;
mod plain;
mod preview;
mod registry;
#[cfg(test)]
mod tests;
mod text;
mod window;
mod writer;

pub(crate) use any_key::KeyDecoder;
pub(crate) use header::HeaderConverter;
pub(crate) use headwater_registry_client::Part;
pub(crate) use json::DEFAULTS as REPLACES_NULL;
pub(crate) use plain::lossy_text;
pub(crate) use registry::for_reading;
pub(crate) use text::write_display;

use crate::task::Guard;
use apicurio::ApicurioConverter;
use body::Trailing;
use bytes::Bytes;
use headwater_connector::{ByteString, Data, Finding, Properties, Setting, Settings};
use headwater_formats::{FormatError, Type};
use headwater_registry_client::{RegistryClient, SchemaType};
use json::JsonConverter;
use plain::Plain;
use registry::RegistryConverter;
use std::fmt::Display;

/// The entries of each cache of a converter. A full cache starts again.
const CACHED_MAX: usize = 1_000;

#[derive(Clone, Copy, PartialEq)]
enum Class {
    Plain(Type),
    Json,
    Registry(SchemaType),
    Apicurio,
    SimpleHeader,
}

const CLASSES: [(&str, Class); 14] = [
    ("io.confluent.connect.avro.AvroConverter", Class::Registry(SchemaType::Avro)),
    ("io.confluent.connect.json.JsonSchemaConverter", Class::Registry(SchemaType::Json)),
    ("io.confluent.connect.protobuf.ProtobufConverter", Class::Registry(SchemaType::Protobuf)),
    // It follows Confluent's class, which the short name `AvroConverter` means.
    ("io.apicurio.registry.utils.converter.AvroConverter", Class::Apicurio),
    ("org.apache.kafka.connect.converters.BooleanConverter", Class::Plain(Type::Boolean)),
    ("org.apache.kafka.connect.converters.ByteArrayConverter", Class::Plain(Type::Bytes)),
    ("org.apache.kafka.connect.converters.DoubleConverter", Class::Plain(Type::Float64)),
    ("org.apache.kafka.connect.converters.FloatConverter", Class::Plain(Type::Float32)),
    ("org.apache.kafka.connect.converters.IntegerConverter", Class::Plain(Type::Int32)),
    ("org.apache.kafka.connect.converters.LongConverter", Class::Plain(Type::Int64)),
    ("org.apache.kafka.connect.converters.ShortConverter", Class::Plain(Type::Int16)),
    ("org.apache.kafka.connect.json.JsonConverter", Class::Json),
    ("org.apache.kafka.connect.storage.SimpleHeaderConverter", Class::SimpleHeader),
    ("org.apache.kafka.connect.storage.StringConverter", Class::Plain(Type::String)),
];

impl Class {
    /// Finds a class by its full name, by its last part, or by that part without `Converter`.
    fn find(given: &str, is_header: bool) -> Result<Self, Vec<Finding>> {
        let given = given.trim();
        let short = |name: &'static str| name.rsplit('.').next().unwrap_or(name);
        let mut classes = CLASSES.into_iter().filter(|(_, class)| class.serves(is_header));
        let shown = |(name, class)| if class == Self::Apicurio { name } else { short(name) };
        let names: Vec<_> = classes.clone().map(shown).collect();
        let found = classes.find(|(name, _)| {
            let rest = short(name).strip_prefix(given);
            *name == given || matches!(rest, Some("" | "Converter" | "HeaderConverter"))
        });
        found.map(|(_, class)| class).ok_or_else(|| {
            let names = names.join(", ");
            vec![Finding::new("", format_args!("'{given}' is none of the converters {names}"))]
        })
    }

    fn serves(self, is_header: bool) -> bool {
        match self {
            Self::Registry(_) | Self::Apicurio => !is_header,
            Self::SimpleHeader => is_header,
            Self::Plain(_) | Self::Json => true,
        }
    }

    fn settings(self) -> &'static [Setting] {
        match self {
            Self::Plain(Type::String) => plain::STRING_SETTINGS,
            Self::Plain(_) => &[],
            Self::SimpleHeader => &[json::DEFAULTS],
            Self::Json => json::SETTINGS,
            Self::Registry(format) => registry::settings(format),
            Self::Apicurio => apicurio::settings(),
        }
    }
}

/// The full name of a converter's class. It is empty for an unknown one.
pub(crate) fn full_name(given: &str) -> &'static str {
    let class = Class::find(given, false).ok();
    CLASSES.iter().find(|it| Some(it.1) == class).map_or("", |it| it.0)
}

/// Each class, whether this entry is for headers, and its settings. Most classes have two entries.
pub(crate) fn plugins() -> &'static [(&'static str, bool, &'static [Setting])] {
    static PLUGINS: std::sync::LazyLock<Vec<(&str, bool, &[Setting])>> =
        std::sync::LazyLock::new(|| {
            let entries = |is_header| {
                let classes = CLASSES.into_iter().filter(move |(_, it)| it.serves(is_header));
                classes.map(move |(name, class)| (name, is_header, class.settings()))
            };
            entries(false).chain(entries(true)).collect()
        });
    &PLUGINS
}

/// The table of the converter with this class or alias.
pub(crate) fn settings(class: &str) -> Option<&'static [Setting]> {
    Class::find(class, false).or_else(|_| Class::find(class, true)).ok().map(Class::settings)
}

/// A warning for each of the `properties` that the converter `class` does not read.
pub(crate) fn warnings(class: &str, properties: &Properties) -> Vec<Finding> {
    let Ok(class) = Class::find(class, false).or_else(|_| Class::find(class, true)) else {
        return Vec::new();
    };
    let is_of_client =
        |name: &&str| matches!(class, Class::Registry(_)) && RegistryClient::reads(name);
    let names = properties.keys().map(String::as_str).filter(|name| !is_of_client(name));
    let mut findings = Settings::unknown(class.settings(), names);
    for finding in &mut findings {
        finding.is_ineffective = !is_habit(&finding.name);
    }
    findings.extend(Settings::ineffective(class.settings(), properties));
    findings
}

/// Whether a setting would change the converter `class` that has these `properties`.
pub(crate) fn would_change(class: &str, properties: &Properties, name: &str, value: &str) -> bool {
    let Ok(class) = Class::find(class, false).or_else(|_| Class::find(class, true)) else {
        return false;
    };
    let default = match class.settings().iter().find(|it| it.has_name(name)) {
        Some(setting) if setting.is_ignored => return false,
        Some(setting) => setting.default,
        None if matches!(class, Class::Registry(_)) && RegistryClient::reads(name) => None,
        None => return !is_habit(name),
    };
    let current = properties.get(name).map(String::as_str).or(default);
    current.is_none_or(|it| !it.trim().eq_ignore_ascii_case(value.trim()))
}

/// Published configs give these settings to every converter. They change nothing in a format that lacks them.
fn is_habit(name: &str) -> bool {
    ["schemas.enable", "schema.registry.url", "enhanced.avro.schema.support"].contains(&name)
        || RegistryClient::reads(name)
}

/// A key, a value or a header cannot be converted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub(crate) struct ConvertError {
    message: String,
    is_transient: bool,
}

impl ConvertError {
    fn record(message: impl Display) -> Self {
        Self { message: message.to_string(), is_transient: false }
    }

    /// Whether the registry is at fault. The record must then not become a dead letter.
    pub(crate) fn is_transient(&self) -> bool {
        self.is_transient
    }
}

impl From<FormatError> for ConvertError {
    fn from(error: FormatError) -> Self {
        Self::record(error)
    }
}

/// Converts the keys or the values of one task.
pub(crate) struct Converter(Format);

enum Format {
    Local(Local),
    Registry(Box<RegistryConverter>),
    Apicurio(Box<ApicurioConverter>),
}

impl Converter {
    /// It asks no registry yet. The names in `properties` and in the findings have no prefix, and a
    /// finding about the class has an empty name.
    pub(crate) fn new(
        class: &str,
        properties: &Properties,
        part: Part,
    ) -> Result<Self, Vec<Finding>> {
        let class = Class::find(class, false)?;
        let mut properties = properties.clone();
        if part == Part::Key {
            // A key with a null in place of the default has other bytes, so its row would move to another partition.
            for (setting, value) in [(REPLACES_NULL, "true"), (registry::KEEPS_NULLS, "false")] {
                properties.entry(setting.name.to_owned()).or_insert_with(|| value.to_owned());
            }
        }
        let settings = Settings::parse(class.settings(), &properties)?;
        Ok(Self(match class {
            Class::Registry(format) => {
                Format::Registry(RegistryConverter::new(format, &settings, part)?.into())
            }
            Class::Apicurio => Format::Apicurio(
                ApicurioConverter::new(&settings, part).map_err(|it| vec![it])?.into(),
            ),
            _ => Format::Local(Local::new(class, &settings)?),
        }))
    }

    pub(crate) fn set_guard(&mut self, guard: &Guard) {
        if let Format::Registry(registry) = &mut self.0 {
            registry.guard = guard.clone();
        }
    }

    /// Allows bytes after an Avro key, for a sink that uses no key.
    pub(crate) fn ignore_trailing_bytes(&mut self) {
        match &mut self.0 {
            Format::Local(_) => {}
            Format::Registry(registry) => registry.trailing = Trailing::Ignored,
            Format::Apicurio(apicurio) => apicurio.trailing = Trailing::Ignored,
        }
    }

    /// Appends the bytes of `data`, or gives `false` for null. A failure leaves `out` as it was.
    pub(crate) async fn encode(
        &mut self,
        topic: &str,
        data: &Data,
        out: &mut Vec<u8>,
    ) -> Result<bool, ConvertError> {
        match &mut self.0 {
            Format::Local(local) => local.encode(data, out),
            Format::Registry(registry) => registry.encode(topic, data, out).await,
            Format::Apicurio(apicurio) => apicurio.encode(topic, data, out).await,
        }
    }

    /// As [`encode`](Self::encode). It gives `None` for an error, and if the converter needs a registry.
    pub(crate) fn encode_local(&mut self, data: &Data, out: &mut Vec<u8>) -> Option<bool> {
        let Format::Local(local) = &mut self.0 else { return None };
        local.encode(data, out).ok()
    }

    pub(crate) fn as_json(&mut self) -> Option<&mut JsonConverter> {
        let Format::Local(Local::Json(json)) = &mut self.0 else { return None };
        Some(json.as_mut())
    }

    /// Adds the headers that belong to the last [`encode`](Self::encode).
    pub(crate) fn add_headers(&self, headers: &mut Vec<(ByteString, Option<Vec<u8>>)>) {
        if let Format::Apicurio(apicurio) = &self.0 {
            apicurio.add_headers(headers);
        }
    }

    /// Reads the headers of the record for the next [`decode`](Self::decode).
    pub(crate) fn read_headers<'a>(
        &mut self,
        headers: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)>,
    ) {
        if let Format::Apicurio(apicurio) = &mut self.0 {
            apicurio.read_headers(headers);
        }
    }

    /// Reads bytes. Texts and bytes in the value may share their buffer.
    pub(crate) async fn decode(
        &mut self,
        topic: &str,
        bytes: Option<&Bytes>,
    ) -> Result<Data, ConvertError> {
        match (&mut self.0, bytes) {
            (Format::Local(local), _) => local.decode(bytes),
            (Format::Registry(registry), Some(bytes)) => registry.decode(topic, bytes).await,
            (Format::Apicurio(apicurio), Some(bytes)) => apicurio.decode(bytes).await,
            (_, None) => Ok(Data::NULL),
        }
    }
}

/// A converter that needs no registry. It serves headers too.
enum Local {
    Plain(Plain),
    Json(Box<JsonConverter>),
}

impl Local {
    fn new(class: Class, settings: &Settings) -> Result<Self, Vec<Finding>> {
        let made = match class {
            Class::Plain(kind) => Plain::new(kind).map(Self::Plain),
            _ => JsonConverter::new(settings).map(|json| Self::Json(json.into())),
        };
        made.map_err(|finding| vec![finding])
    }

    fn encode(&mut self, data: &Data, out: &mut Vec<u8>) -> Result<bool, ConvertError> {
        match self {
            Self::Plain(plain) => plain.encode(data, out),
            Self::Json(json) => json.encode(data, out),
        }
    }

    fn decode(&mut self, bytes: Option<&Bytes>) -> Result<Data, ConvertError> {
        match self {
            Self::Plain(plain) => plain.decode(bytes),
            Self::Json(json) => json.decode(bytes),
        }
    }
}
