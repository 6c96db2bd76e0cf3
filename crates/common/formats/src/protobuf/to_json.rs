//! Prints a body in Protobuf's JSON mapping. The entries of a map are sorted, so equal records have equal text.
//!
//! prost-reflect's own printer fails on an `Any` of an unknown type, and cannot show the defaults of proto2.

use super::well_known::{
    ANY_BYTES, ANY_TYPE, WellKnown, content_type, deeper, is_null_value, lacks_required,
    not_googles,
};
use crate::FormatError;
use crate::json::print;
use crate::limits::{PROTOBUF_SLOTS_BASE, PROTOBUF_SLOTS_PER_BYTE};
use crate::style::JsonForm;
use bytes::Bytes;
use headwater_schemas::declared_name;
use prost_reflect::{
    DynamicMessage, Kind, MapKey, MessageDescriptor, ReflectMessage, SerializeOptions, Value,
};
use std::borrow::Cow;

/// The text that an absent field may take on average, within the bound on absent fields.
const SLOT_BYTES: usize = 32;

type Outcome = Result<(), FormatError>;

pub(super) fn to_json(
    kind: &MessageDescriptor,
    body: &Bytes,
    form: JsonForm,
    out: &mut Vec<u8>,
) -> Outcome {
    let message = DynamicMessage::decode(kind.clone(), body.clone()).map_err(FormatError::data)?;
    let slots =
        body.len().saturating_mul(PROTOBUF_SLOTS_PER_BYTE).saturating_add(PROTOBUF_SLOTS_BASE);
    let length_max = slots.saturating_mul(SLOT_BYTES).saturating_add(out.len());
    Printer { is_confluent: form == JsonForm::Confluent, length_max, out }.message(&message, 0)
}

struct Printer<'a> {
    is_confluent: bool,
    /// The bound on the length of `out`.
    length_max: usize,
    out: &'a mut Vec<u8>,
}

// Writing to a vector cannot fail, so the methods drop the results of serde_json.
impl Printer<'_> {
    fn message(&mut self, message: &DynamicMessage, depth: usize) -> Outcome {
        let (kind, depth) = (message.descriptor(), deeper(depth)?);
        match WellKnown::of(&kind) {
            None | Some(WellKnown::Empty) => {
                self.out.push(b'{');
                self.fields(message, depth)?;
                self.out.push(b'}');
                Ok(())
            }
            Some(WellKnown::Any) => self.any(message, depth),
            Some(WellKnown::Text) => {
                let mut serializer = serde_json::Serializer::new(&mut *self.out);
                let options = SerializeOptions::new();
                message.serialize_with_options(&mut serializer, &options).map_err(FormatError::data)
            }
            Some(WellKnown::OneField) => {
                let field = kind.get_field(1).ok_or_else(|| not_googles(&kind))?;
                self.value(&message.get_field(&field), &field.kind(), depth)
            }
            Some(WellKnown::Value) => match message.fields().next() {
                // The text "NaN" would come back as a string.
                Some((_, Value::F64(number))) if !number.is_finite() => {
                    Err(FormatError::data("a google.protobuf.Value cannot hold NaN or infinity"))
                }
                Some((field, value)) => self.value(value, &field.kind(), depth),
                None => {
                    self.out.extend_from_slice(b"null");
                    Ok(())
                }
            },
        }
    }

    fn fields(&mut self, message: &DynamicMessage, depth: usize) -> Outcome {
        let descriptor = message.descriptor();
        for field in descriptor.fields() {
            let (name, kind) = (declared_name(field.name()), field.kind());
            if field.supports_presence() && !message.has_field(&field) {
                if field.is_required() {
                    return Err(lacks_required(name));
                }
                let has_default = kind.as_message().is_none() && field.containing_oneof().is_none();
                if !(self.is_confluent && has_default) {
                    continue;
                }
            }
            self.key(if self.is_confluent { field.json_name() } else { name });
            self.value(&message.get_field(&field), &kind, depth).map_err(|it| it.in_field(name))?;
        }
        for (extension, value) in message.extensions() {
            self.key(extension.json_name());
            self.value(value, &extension.kind(), depth)?;
        }
        Ok(())
    }

    fn any(&mut self, any: &DynamicMessage, depth: usize) -> Outcome {
        let (kind, url, bytes) =
            (any.descriptor(), any.get_field_by_number(1), any.get_field_by_number(2));
        let (Some(Value::String(url)), Some(Value::Bytes(bytes))) =
            (url.as_deref(), bytes.as_deref())
        else {
            return Err(not_googles(&kind));
        };
        self.out.push(b'{');
        if !url.is_empty() || !bytes.is_empty() {
            self.key(ANY_TYPE);
            self.string(url);
            let decode = |kind| DynamicMessage::decode(kind, bytes.clone()).ok();
            match content_type(&kind, url).and_then(decode) {
                Some(content) if WellKnown::of(&content.descriptor()).is_some() => {
                    self.key("value");
                    self.message(&content, depth)?;
                }
                Some(content) => self.fields(&content, deeper(depth)?)?,
                None => {
                    self.key(ANY_BYTES);
                    print::base64(bytes, self.out);
                }
            }
        }
        self.out.push(b'}');
        Ok(())
    }

    fn value(&mut self, value: &Value, kind: &Kind, depth: usize) -> Outcome {
        if self.out.len() > self.length_max {
            return Err(FormatError::data("the record has too many absent fields for its size"));
        }
        match value {
            Value::Message(message) => return self.message(message, depth),
            Value::List(items) => {
                self.out.push(b'[');
                for (index, item) in items.iter().enumerate() {
                    self.out.extend((index > 0).then_some(b','));
                    self.value(item, kind, depth).map_err(|error| error.at_index(index))?;
                }
                self.out.push(b']');
            }
            Value::Map(entries) => {
                let field = kind.as_message().and_then(|entry| entry.get_field(2));
                let kind = field.map_or_else(|| kind.clone(), |field| field.kind());
                let mut entries: Vec<_> = entries.iter().map(|(key, it)| (text(key), it)).collect();
                entries.sort_unstable_by(|one, other| one.0.cmp(&other.0));
                self.out.push(b'{');
                for (key, item) in entries {
                    self.key(&key);
                    self.value(item, &kind, depth).map_err(|error| error.in_field(&key))?;
                }
                self.out.push(b'}');
            }
            Value::Bool(value) => print::boolean(*value, self.out),
            Value::I32(number) => print::integer((*number).into(), self.out),
            Value::U32(number) => print::integer((*number).into(), self.out),
            Value::I64(number) => self.string(&number.to_string()),
            Value::U64(number) => self.string(&number.to_string()),
            Value::F32(number) if number.is_finite() && !self.is_confluent => {
                _ = serde_json::to_writer(&mut *self.out, number);
            }
            Value::F64(number) if number.is_finite() && !self.is_confluent => {
                _ = serde_json::to_writer(&mut *self.out, number);
            }
            Value::F32(number) => print::float32(*number, self.out),
            Value::F64(number) => print::float64(*number, self.out),
            Value::String(text) => self.string(text),
            Value::Bytes(bytes) => print::base64(bytes, self.out),
            Value::EnumNumber(_) if is_null_value(kind) => self.out.extend_from_slice(b"null"),
            Value::EnumNumber(number) => {
                let constant = kind.as_enum().and_then(|kind| kind.get_value(*number));
                match constant.as_ref().map(|constant| declared_name(constant.name())) {
                    None | Some("") => print::integer((*number).into(), self.out),
                    Some(name) => self.string(name),
                }
            }
        }
        Ok(())
    }

    /// Starts a member of the open object.
    fn key(&mut self, name: &str) {
        if self.out.last() != Some(&b'{') {
            self.out.push(b',');
        }
        self.string(name);
        self.out.push(b':');
    }

    fn string(&mut self, text: &str) {
        _ = serde_json::to_writer(&mut *self.out, text);
    }
}

fn text(key: &MapKey) -> Cow<'_, str> {
    match key {
        MapKey::String(text) => text.as_str().into(),
        MapKey::Bool(value) => value.to_string().into(),
        MapKey::I32(number) => number.to_string().into(),
        MapKey::I64(number) => number.to_string().into(),
        MapKey::U32(number) => number.to_string().into(),
        MapKey::U64(number) => number.to_string().into(),
    }
}
