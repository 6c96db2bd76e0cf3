//! A schema of any type. This module checks the bounds and hands each call to the type's module.

// A build without any schema type has nothing to hand the arguments to.
#![cfg_attr(
    not(any(feature = "avro", feature = "json-schema", feature = "protobuf")),
    allow(unused_variables, unreachable_code)
)]

use std::fmt;
use std::sync::Arc;

use crate::limits::{IMPORTS_BYTES_MAX, IMPORTS_MAX, TEXT_BYTES_MAX};
use crate::{Difference, InvalidSchema, SchemaType};

/// A schema that another schema refers to by name.
///
/// A list of imports holds the direct and the indirect ones, each after those that it needs.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Import {
    name: String,
    text: String,
}

impl Import {
    /// The name is an Avro type's full name, a Protobuf file's path, or the URL in a `$ref`.
    pub fn new(name: impl Into<String>, text: impl Into<String>) -> Self {
        Self { name: name.into(), text: text.into() }
    }

    /// The name by which the importing schema refers to this one.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The imported schema.
    pub fn text(&self) -> &str {
        &self.text
    }
}

/// A parsed schema with its imports. A clone is cheap.
#[derive(Clone)]
pub struct ParsedSchema {
    schema_type: SchemaType,
    inner: Arc<Inner>,
    /// The estimated memory of the parsed text and imports.
    tree_bytes: usize,
}

#[allow(clippy::large_enum_variant, reason = "an Arc holds the only instance")]
enum Inner {
    #[cfg(feature = "avro")]
    Avro(crate::avro::AvroSchema),
    #[cfg(feature = "json-schema")]
    Json(crate::json_schema::JsonSchema),
    #[cfg(feature = "protobuf")]
    Protobuf(crate::protobuf::ProtobufSchema),
}

/// Evaluates the expression with the schema of whichever type `$parsed` has.
macro_rules! dispatch {
    ($parsed:expr, $schema:ident => $call:expr) => {
        match *$parsed.inner {
            #[cfg(feature = "avro")]
            Inner::Avro(ref $schema) => $call,
            #[cfg(feature = "json-schema")]
            Inner::Json(ref $schema) => $call,
            #[cfg(feature = "protobuf")]
            Inner::Protobuf(ref $schema) => $call,
        }
    };
}

impl ParsedSchema {
    /// Parses a schema as leniently as a registry parses a stored one. A new schema must also pass
    /// [`validate`](Self::validate).
    ///
    /// # Errors
    /// The text is not a schema of this type, it needs an import that is missing, it exceeds one
    /// of the [`limits`](crate::limits), or this build lacks the type's feature.
    pub fn parse(
        schema_type: SchemaType,
        text: &str,
        imports: &[Import],
    ) -> Result<Self, InvalidSchema> {
        check_sizes(text, imports)?;
        let inner = match schema_type {
            #[cfg(feature = "avro")]
            SchemaType::Avro => Inner::Avro(crate::avro::AvroSchema::parse(text, imports)?),
            #[cfg(feature = "json-schema")]
            SchemaType::Json => Inner::Json(crate::json_schema::JsonSchema::parse(text, imports)?),
            #[cfg(feature = "protobuf")]
            SchemaType::Protobuf => {
                Inner::Protobuf(crate::protobuf::ProtobufSchema::parse(text, imports)?)
            }
            #[allow(unreachable_patterns, reason = "a build may have every type")]
            _ => {
                let reason = format!("this build does not support the schema type {schema_type}");
                return Err(InvalidSchema::new(reason));
            }
        };
        let texts = imports.iter().map(Import::text).chain([text]);
        let tree_bytes = texts.map(tree_bytes).fold(0, usize::saturating_add);
        Ok(Self { schema_type, inner: Arc::new(inner), tree_bytes })
    }

    /// The estimated memory of the schema with its imports, and with the patterns that a check of a record compiles.
    pub fn estimated_bytes(&self) -> usize {
        #[cfg(feature = "json-schema")]
        if let Some(schema) = self.as_json_schema() {
            return self.tree_bytes.saturating_add(schema.patterns_bytes());
        }
        self.tree_bytes
    }

    /// Makes the further checks that a registry makes of a new schema.
    ///
    /// # Errors
    /// The error names the field that the author must mend.
    pub fn validate(&self) -> Result<(), InvalidSchema> {
        dispatch!(self, schema => schema.validate())
    }

    /// The language of the schema.
    pub fn schema_type(&self) -> SchemaType {
        self.schema_type
    }

    /// The text that Confluent's registry stores and returns for this schema.
    pub fn canonical(&self) -> &str {
        dispatch!(self, schema => schema.canonical())
    }

    /// The text that Confluent's registry stores when a request says `normalize=true`.
    pub fn normalized(&self) -> String {
        dispatch!(self, schema => schema.normalized())
    }

    /// The text for a request's `format`: `resolved` for Avro, `serialized` or `ignore_extensions`
    /// for Protobuf. `None` means that the schema's type has no such format.
    pub fn formatted(&self, format: &str) -> Option<String> {
        dispatch!(self, schema => schema.formatted(format))
    }

    /// The record's full name, from which some strategies derive the subject.
    pub fn name(&self) -> Option<String> {
        dispatch!(self, schema => schema.name())
    }

    /// The names of the top-level fields.
    pub fn field_names(&self) -> Vec<String> {
        dispatch!(self, schema => schema.field_names())
    }

    /// Compares this schema, as the reader's, with the writer's. If every difference is
    /// compatible, this schema is backward compatible with `writer`.
    pub fn differences(&self, writer: &ParsedSchema) -> Vec<Difference> {
        match (&*self.inner, &*writer.inner) {
            #[cfg(feature = "avro")]
            (Inner::Avro(reader), Inner::Avro(writer)) => reader.differences(writer),
            #[cfg(feature = "json-schema")]
            (Inner::Json(reader), Inner::Json(writer)) => reader.differences(writer),
            #[cfg(feature = "protobuf")]
            (Inner::Protobuf(reader), Inner::Protobuf(writer)) => reader.differences(writer),
            #[allow(unreachable_patterns, reason = "a build may have only one type")]
            _ => vec![Difference {
                rule: "SCHEMA_TYPE_CHANGED",
                path: String::new(),
                message: format!(
                    "the reader's schema has the type {}, and the writer's has the type {}",
                    self.schema_type, writer.schema_type
                ),
                compatible: false,
            }],
        }
    }

    /// As [`differences`](Self::differences), with the verdicts of `compatibilityPolicy=LENIENT`.
    /// Only JSON Schema has other verdicts there.
    pub fn lenient_differences(&self, writer: &ParsedSchema) -> Vec<Difference> {
        #[cfg(feature = "json-schema")]
        if let (Some(reader), Some(writer)) = (self.as_json_schema(), writer.as_json_schema()) {
            return reader.lenient_differences(writer);
        }
        self.differences(writer)
    }

    /// The Avro view, if the schema has that type.
    #[cfg(feature = "avro")]
    pub fn as_avro(&self) -> Option<&crate::avro::AvroSchema> {
        match &*self.inner {
            Inner::Avro(schema) => Some(schema),
            #[allow(unreachable_patterns, reason = "a build may have only one type")]
            _ => None,
        }
    }

    /// The JSON Schema view, if the schema has that type.
    #[cfg(feature = "json-schema")]
    pub fn as_json_schema(&self) -> Option<&crate::json_schema::JsonSchema> {
        match &*self.inner {
            Inner::Json(schema) => Some(schema),
            #[allow(unreachable_patterns, reason = "a build may have only one type")]
            _ => None,
        }
    }

    /// The Protobuf view, if the schema has that type.
    #[cfg(feature = "protobuf")]
    pub fn as_protobuf(&self) -> Option<&crate::protobuf::ProtobufSchema> {
        match &*self.inner {
            Inner::Protobuf(schema) => Some(schema),
            #[allow(unreachable_patterns, reason = "a build may have only one type")]
            _ => None,
        }
    }
}

impl fmt::Debug for ParsedSchema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ParsedSchema").field(&self.schema_type).field(&self.canonical()).finish()
    }
}

fn tree_bytes(text: &str) -> usize {
    /// The most that a parser builds for one punctuation mark.
    const MARK_BYTES: usize = 150;
    text.bytes().filter(u8::is_ascii_punctuation).count() * MARK_BYTES + 2 * text.len()
}

fn check_sizes(text: &str, imports: &[Import]) -> Result<(), InvalidSchema> {
    let at_most = |limit: usize, found: usize, subject: &str, unit: &str| {
        if found <= limit {
            return Ok(());
        }
        Err(InvalidSchema::new(format!("{subject} {found} {unit}, and the limit is {limit}")))
    };
    let lengths = || imports.iter().map(|import| import.text.len());
    at_most(TEXT_BYTES_MAX, text.len(), "the schema has", "bytes")?;
    at_most(IMPORTS_MAX, imports.len(), "the schema has", "imports")?;
    at_most(TEXT_BYTES_MAX, lengths().max().unwrap_or(0), "an import has", "bytes")?;
    at_most(IMPORTS_BYTES_MAX, lengths().sum(), "the imports have", "bytes")
}
