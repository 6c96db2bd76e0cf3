//! Protobuf records.
//!
//! `resolve.rs` turns a descriptor into a plan and into Connect's schema, once. `decode.rs` and
//! `encode.rs` then work by position, without descriptors or names. Only JSON works with
//! descriptors. Fields that the schema does not declare are skipped.

mod decode;
mod encode;
mod extensions;
mod from_json;
mod logical;
mod plan;
mod resolve;
mod text;
mod to_json;
mod well_known;
mod wire;

use crate::style::JsonForm;
use crate::{FormatError, Schema, Value};
use bytes::Bytes;
use headwater_schemas::protobuf::ProtobufSchema;
use plan::{Plan, Role};
use prost_reflect::{FieldDescriptor, MessageDescriptor};

// The names under which Confluent's converter keeps Protobuf's details in Connect's schema.
const TAG: &str = "io.confluent.connect.protobuf.Tag";
const TYPE: &str = "io.confluent.connect.protobuf.Type";
const ENUM: &str = "io.confluent.connect.protobuf.Enum";
const UNION_PREFIX: &str = "io.confluent.connect.protobuf.Union.";

/// Each scalar type with its wrapper in the package `google.protobuf`.
const WRAPPERS: [(&str, &str); 9] = [
    ("double", "DoubleValue"),
    ("float", "FloatValue"),
    ("int64", "Int64Value"),
    ("uint64", "UInt64Value"),
    ("int32", "Int32Value"),
    ("uint32", "UInt32Value"),
    ("bool", "BoolValue"),
    ("string", "StringValue"),
    ("bytes", "BytesValue"),
];

/// How Protobuf carries the null of an optional number, boolean, string or bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum ProtobufNulls {
    /// A null is written as zero, and Google's wrappers are ordinary structs. This is the default
    /// of Confluent's converter.
    #[default]
    Zero,
    /// The field has the label `optional`, as with Confluent's `optional.for.nullables`.
    Optional,
    /// The field is one of Google's wrappers, as with Confluent's `wrapper.for.nullables`.
    Wrapper,
}

impl ProtobufNulls {
    /// The `.proto` text of `schema` with this form of nulls. It imports only built-in files.
    ///
    /// # Errors
    ///
    /// Protobuf cannot express the schema.
    pub fn schema_text(self, schema: &Schema) -> Result<String, FormatError> {
        text::schema_text(schema, self)
    }
}

/// The codec of one message.
pub(crate) struct ProtobufCodec {
    descriptor: MessageDescriptor,
    indexes: Vec<u32>,
    plan: Plan,
    role: Role,
    schema: Schema,
}

impl ProtobufCodec {
    pub fn with_message(schema: &ProtobufSchema, full_name: &str) -> Result<Self, FormatError> {
        let file = schema.descriptor()?;
        let message = file.parent_pool().get_message_by_name(full_name);
        let message = message.filter(|message| message.parent_file() == file).ok_or_else(|| {
            FormatError::schema(format_args!("the schema has no message {full_name}"))
        })?;
        // A path alternates between the number of a descriptor's list and a position in it.
        let indexes = message.path().iter().skip(1).step_by(2).map(|it| it.unsigned_abs());
        Self::with_indexes(schema, &indexes.collect::<Vec<_>>(), ProtobufNulls::Zero, false)
    }

    /// No indexes mean the first message.
    pub fn with_indexes(
        schema: &ProtobufSchema,
        indexes: &[u32],
        nulls: ProtobufNulls,
        is_precise: bool,
    ) -> Result<Self, FormatError> {
        let (first, rest) = indexes.split_first().unwrap_or((&0, &[]));
        let outermost = schema.descriptor()?.messages().nth(*first as usize);
        let child =
            |parent: MessageDescriptor, index: &u32| parent.child_messages().nth(*index as usize);
        let indexes = [&[*first], rest].concat();
        let descriptor =
            outermost.and_then(|it| rest.iter().try_fold(it, child)).ok_or_else(|| {
                FormatError::schema(format_args!(
                    "the schema has no message with the indexes {indexes:?}"
                ))
            })?;
        let (plan, role, schema) = resolve::resolve(&descriptor, nulls, is_precise)?;
        Ok(Self { descriptor, indexes, plan, role, schema })
    }

    pub fn keep_all_values(&mut self) {
        self.plan.keeps_all = true;
    }

    pub fn schema(&self) -> &Schema {
        &self.schema
    }

    pub fn indexes(&self) -> &[u32] {
        &self.indexes
    }

    pub fn decode(&self, body: &Bytes) -> Result<Value, FormatError> {
        decode::decode(&self.plan, self.role, body)
    }

    pub fn encode(&self, value: &Value, out: &mut Vec<u8>) -> Result<(), FormatError> {
        self.plan.put_message(0, self.role, value, 0, out)
    }

    pub fn to_json(
        &self,
        body: &Bytes,
        form: JsonForm,
        out: &mut Vec<u8>,
    ) -> Result<(), FormatError> {
        to_json::to_json(&self.descriptor, body, form, out)
    }

    #[allow(clippy::wrong_self_convention, reason = "it has the name of the method of `Codec`")]
    pub fn from_json(
        &self,
        json: &[u8],
        _: JsonForm,
        out: &mut Vec<u8>,
    ) -> Result<(), FormatError> {
        from_json::from_json(&self.descriptor, json, out)
    }
}

/// Whether the field is an enum whose absence does not mean 0. A writer must then not leave out a 0.
fn has_enum_default(field: &FieldDescriptor) -> bool {
    field.default_value().as_enum_number().is_some_and(|number| number != 0)
}
