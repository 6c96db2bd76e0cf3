//! The formats of keys and values, with their names in both versions.

use base64::alphabet::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use headwater_registry_client::SchemaType;
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize};

/// As in Java, the padding of an input is optional.
pub(crate) const BASE64: GeneralPurpose = GeneralPurpose::new(
    &STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "UPPERCASE")]
pub(crate) enum Format {
    Binary,
    Json,
    String,
    Avro,
    JsonSchema,
    Protobuf,
}

impl Format {
    const ALL: [Self; 6] =
        [Self::Binary, Self::Json, Self::String, Self::Avro, Self::JsonSchema, Self::Protobuf];

    /// The content type of version 2.
    pub fn media_type(self) -> &'static str {
        match self {
            Self::Binary => "application/vnd.kafka.binary.v2+json",
            Self::Json => "application/vnd.kafka.json.v2+json",
            Self::String => "application/vnd.kafka.string.v2+json",
            Self::Avro => "application/vnd.kafka.avro.v2+json",
            Self::JsonSchema => "application/vnd.kafka.jsonschema.v2+json",
            Self::Protobuf => "application/vnd.kafka.protobuf.v2+json",
        }
    }

    pub fn name(self) -> &'static str {
        self.media_type().split('.').nth(2).unwrap_or_default()
    }

    pub fn of_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|format| format.name().eq_ignore_ascii_case(name))
    }

    pub fn of_media_type(media_type: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|format| format.media_type().eq_ignore_ascii_case(media_type))
    }

    pub fn schema_type(self) -> Option<SchemaType> {
        match self {
            Self::Binary | Self::Json | Self::String => None,
            Self::Avro => Some(SchemaType::Avro),
            Self::JsonSchema => Some(SchemaType::Json),
            Self::Protobuf => Some(SchemaType::Protobuf),
        }
    }

    pub fn of_schema(schema_type: SchemaType) -> Self {
        let fits = |format: &Self| format.schema_type() == Some(schema_type);
        Self::ALL.into_iter().find(fits).unwrap_or(Self::Binary)
    }
}

impl<'de> Deserialize<'de> for Format {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::of_name(&String::deserialize(deserializer)?).ok_or_else(|| {
            Error::custom("the formats are binary, json, string, avro, jsonschema and protobuf")
        })
    }
}
