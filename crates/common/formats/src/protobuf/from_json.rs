//! Writes a body from Protobuf's JSON mapping, straight from the text.
//!
//! Like Java's parser, it takes a scalar with or without quotes. Numbers come from their text, so none passes through
//! a double. Fields are written by number and the entries of a map by their bytes, so equal records have equal bytes.

use super::well_known::{
    ANY_BYTES, ANY_TYPE, WellKnown, content_type, deeper, is_null_value, lacks_required,
    not_googles,
};
use super::wire::{
    FIXED32, FIXED64, GROUP_END, GROUP_START, VARINT, put_bytes, put_delimited, put_key, put_number,
};
use crate::FormatError;
use crate::json::raw::{Member, Raw, nearest_field, repeated};
use crate::json::scan::Token;
use crate::json::{decode_base64, number};
use headwater_schemas::{constant_number, declared_name};
use prost::Message;
use prost_reflect::{
    DynamicMessage, ExtensionDescriptor, FieldDescriptor, Kind, MessageDescriptor, OneofDescriptor,
};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::str::FromStr;

/// The digits after the second that a `Timestamp` or a `Duration` holds.
const NANOS_DIGITS: usize = 9;

type Outcome = Result<(), FormatError>;

pub(super) fn from_json(kind: &MessageDescriptor, json: &[u8], out: &mut Vec<u8>) -> Outcome {
    message(kind, Raw::parse(json)?, 0, out)
}

/// A field or an extension.
struct Field {
    number: u32,
    kind: Kind,
    shape: Shape,
    is_group: bool,
    oneof: Option<OneofDescriptor>,
}

#[derive(Clone, Copy, PartialEq)]
enum Shape {
    /// The writer leaves out a zero.
    Implicit,
    Explicit,
    List,
    Packed,
    Map,
}

impl Field {
    fn new(field: &FieldDescriptor) -> Self {
        let kind = field.kind();
        let absent_is_zero = kind.as_enum().is_none() || !super::has_enum_default(field);
        let shape = match (field.is_map(), field.is_list()) {
            (true, _) => Shape::Map,
            (_, true) if field.is_packed() => Shape::Packed,
            (_, true) => Shape::List,
            _ if !field.supports_presence() && absent_is_zero => Shape::Implicit,
            _ => Shape::Explicit,
        };
        let oneof = field.containing_oneof().filter(|oneof| !oneof.is_synthetic());
        Self { number: field.number(), kind, shape, is_group: field.is_group(), oneof }
    }

    fn extension(field: &ExtensionDescriptor) -> Self {
        let shape = match field.is_list() {
            true if field.is_packed() => Shape::Packed,
            true => Shape::List,
            false => Shape::Explicit,
        };
        let (number, kind) = (field.number(), field.kind());
        Self { number, kind, shape, is_group: field.is_group(), oneof: None }
    }

    fn numbered(kind: &MessageDescriptor, number: u32) -> Result<Self, FormatError> {
        kind.get_field(number).map(|field| Self::new(&field)).ok_or_else(|| not_googles(kind))
    }

    fn named(kind: &MessageDescriptor, name: &str) -> Result<Self, FormatError> {
        let field = kind.get_field_by_json_name(name).or_else(|| kind.get_field_by_name(name));
        let extension = || kind.get_extension_by_json_name(name).map(|it| Self::extension(&it));
        let renamed = || kind.fields().find(|field| declared_name(field.name()) == name);
        let found = field.map(|field| Self::new(&field)).or_else(extension);
        found.or_else(|| renamed().map(|field| Self::new(&field))).ok_or_else(|| {
            let fields: Vec<_> = kind.fields().collect();
            let names = fields.iter().flat_map(|it| [declared_name(it.name()), it.json_name()]);
            no_field(name).suggest(nearest_field(name, names))
        })
    }

    /// Whether `null` is a value of the field. For other fields it means that they are not set.
    fn holds_null(&self) -> bool {
        let is_value = self.kind.as_message().and_then(WellKnown::of) == Some(WellKnown::Value);
        self.shape == Shape::Explicit && is_value
            || matches!(self.shape, Shape::Explicit | Shape::Implicit) && is_null_value(&self.kind)
    }
}

fn message(kind: &MessageDescriptor, json: Raw<'_>, depth: usize, out: &mut Vec<u8>) -> Outcome {
    let depth = deeper(depth)?;
    let number = match WellKnown::of(kind) {
        None | Some(WellKnown::Empty) => return fields(kind, members(json)?, depth, out),
        Some(WellKnown::Any) => return any(kind, members(json)?, depth, out),
        Some(WellKnown::Text) => return text_message(kind, json, out),
        Some(WellKnown::OneField) => 1,
        Some(WellKnown::Value) => match json.token() {
            Token::Null => 1,
            Token::Number => 2,
            Token::String => 3,
            Token::Boolean => 4,
            Token::Object => 5,
            Token::Array => 6,
        },
    };
    put_field(&Field::numbered(kind, number)?, json, depth, out)
}

fn fields(
    kind: &MessageDescriptor,
    members: Vec<Member<'_>>,
    depth: usize,
    out: &mut Vec<u8>,
) -> Outcome {
    let mut given = BTreeMap::<u32, (Field, Cow<'_, str>, Raw<'_>)>::new();
    let mut oneofs = BTreeSet::new();
    for (name, json) in members {
        let field = Field::named(kind, &name)?;
        if json.token() == Token::Null && !field.holds_null() {
            continue;
        }
        // A field has two spellings.
        match given.get(&field.number) {
            Some((_, _, earlier)) if *earlier == json => continue,
            Some(_) => return Err(repeated().in_field(&name)),
            None => {}
        }
        if let Some(oneof) = &field.oneof
            && !oneofs.insert(oneof.name().to_owned())
        {
            let reason = format!("the oneof {} can hold only one value", oneof.name());
            return Err(FormatError::data(reason).in_field(&name));
        }
        given.insert(field.number, (field, name, json));
    }
    if let Some(field) =
        kind.fields().find(|field| field.is_required() && !given.contains_key(&field.number()))
    {
        return Err(lacks_required(declared_name(field.name())));
    }
    given.into_values().try_for_each(|(field, name, json)| {
        put_field(&field, json, depth, out).map_err(|error| error.in_field(&name))
    })
}

fn any(
    kind: &MessageDescriptor,
    mut members: Vec<Member<'_>>,
    depth: usize,
    out: &mut Vec<u8>,
) -> Outcome {
    if members.is_empty() {
        return Ok(());
    }
    let position = members.iter().position(|(name, _)| name == ANY_TYPE);
    let lacks_type = || FormatError::data(format_args!("an Any needs the member {ANY_TYPE}"));
    let url = scalar(members.remove(position.ok_or_else(lacks_type)?).1)?;
    let mut content = Vec::new();
    match (content_type(kind, &url), members.as_slice()) {
        (_, [(name, json)]) if name == ANY_BYTES => content = bytes(*json)?,
        (None, _) => {
            return Err(FormatError::data(format_args!(
                "the schema does not import the type {url:.200}; \
                 import it, or give its bytes in Base64 as {ANY_BYTES}"
            )));
        }
        (Some(inner), given) if WellKnown::of(&inner).is_some() => {
            for (name, json) in given {
                if name != "value" {
                    return Err(no_field(name));
                }
                message(&inner, *json, depth, &mut content)?;
            }
        }
        (Some(inner), given) => fields(&inner, given.to_vec(), deeper(depth)?, &mut content)?,
    }
    for (number, bytes) in [(1, url.as_bytes()), (2, content.as_slice())] {
        if !bytes.is_empty() {
            put_bytes(number, bytes, out);
        }
    }
    Ok(())
}

fn text_message(kind: &MessageDescriptor, json: Raw<'_>, out: &mut Vec<u8>) -> Outcome {
    let text = scalar(json)?;
    // prost-reflect would cut the further digits, and turn a leap second into the second before.
    let fraction = text.split_once('.').unwrap_or_default().1.bytes();
    let is_finer = fraction.take_while(u8::is_ascii_digit).skip(NANOS_DIGITS).any(|it| it != b'0');
    if is_finer || text.contains(":60") {
        let reason = format!("a {} holds nanoseconds, and no leap second", kind.name());
        return Err(FormatError::data(reason));
    }
    let mut input = serde_json::Deserializer::from_str(json.text());
    let message =
        DynamicMessage::deserialize(kind.clone(), &mut input).map_err(FormatError::data)?;
    message.encode(out).map_err(FormatError::data)
}

fn put_field(field: &Field, json: Raw<'_>, depth: usize, out: &mut Vec<u8>) -> Outcome {
    let mut items = json.items().enumerate().peekable();
    match (field.shape, &field.kind) {
        (Shape::Map, Kind::Message(entry)) => put_map(field.number, entry, json, depth, out),
        (Shape::List | Shape::Packed, _) if json.token() != Token::Array => {
            Err(mismatch("an array", json))
        }
        (Shape::Packed, kind) if items.peek().is_some() => {
            put_delimited(field.number, out, |out| {
                for (index, item) in items {
                    let (bits, wire_type) = bits(kind, item).map_err(|it| it.at_index(index))?;
                    put_number(bits, wire_type, out);
                }
                Ok(())
            })
        }
        (Shape::List | Shape::Packed, _) => items.try_for_each(|(index, item)| {
            put_item(field, item, depth, out).map_err(|error| error.at_index(index))
        }),
        _ => put_item(field, json, depth, out),
    }
}

fn put_map(
    number: u32,
    entry: &MessageDescriptor,
    json: Raw<'_>,
    depth: usize,
    out: &mut Vec<u8>,
) -> Outcome {
    if json.token() != Token::Object {
        return Err(mismatch("an object", json));
    }
    let (key_field, value_field) = (Field::numbered(entry, 1)?, Field::numbered(entry, 2)?);
    // By the bytes of the key, because `"1"` and `"01"` are one integer.
    let mut entries = BTreeMap::<Vec<u8>, Vec<u8>>::new();
    for (key, value) in json.entries() {
        let name = key.string()?;
        let (mut key_bytes, mut whole) = (Vec::new(), Vec::new());
        put_item(&key_field, key, depth, &mut key_bytes).map_err(|it| it.in_field(&name))?;
        let written = put_delimited(number, &mut whole, |out| {
            out.extend_from_slice(&key_bytes);
            put_item(&value_field, value, depth, out)
        });
        written.map_err(|error| error.in_field(&name))?;
        if entries.get(&key_bytes).is_some_and(|earlier| *earlier != whole) {
            return Err(repeated().in_field(&name));
        }
        entries.insert(key_bytes, whole);
    }
    let mut entries: Vec<_> = entries.into_values().collect();
    entries.sort_unstable();
    entries.iter().for_each(|entry| out.extend_from_slice(entry));
    Ok(())
}

fn put_item(field: &Field, json: Raw<'_>, depth: usize, out: &mut Vec<u8>) -> Outcome {
    let keeps_zero = field.shape != Shape::Implicit;
    let put = |bytes: &[u8], out: &mut Vec<u8>| {
        if keeps_zero || !bytes.is_empty() {
            put_bytes(field.number, bytes, out);
        }
    };
    match &field.kind {
        Kind::Message(kind) if field.is_group => {
            put_key(field.number, GROUP_START, out);
            message(kind, json, depth, out)?;
            put_key(field.number, GROUP_END, out);
        }
        Kind::Message(kind) => {
            put_delimited(field.number, out, |out| message(kind, json, depth, out))?;
        }
        Kind::String => put(scalar(json)?.as_bytes(), out),
        Kind::Bytes => put(&bytes(json)?, out),
        kind => {
            let (bits, wire_type) = bits(kind, json)?;
            if keeps_zero || bits != 0 {
                put_key(field.number, wire_type, out);
                put_number(bits, wire_type, out);
            }
        }
    }
    Ok(())
}

/// The bits of a number, a boolean or a constant, and their wire type.
fn bits(kind: &Kind, json: Raw<'_>) -> Result<(u64, u8), FormatError> {
    if json.token() == Token::Null && is_null_value(kind) {
        return Ok((0, VARINT));
    }
    let text = scalar(json)?;
    let int32 = || integer::<i32>(&text, "int32").map(i64::from);
    let int64 = || integer::<i64>(&text, "int64");
    let uint32 = || integer::<u32>(&text, "uint32").map(u64::from);
    let uint64 = || integer::<u64>(&text, "uint64");
    let zigzag = |number: i64| ((number << 1) ^ (number >> 63)).cast_unsigned();
    Ok(match kind {
        Kind::Int32 => (int32()?.cast_unsigned(), VARINT),
        Kind::Int64 => (int64()?.cast_unsigned(), VARINT),
        Kind::Sint32 => (zigzag(int32()?), VARINT),
        Kind::Sint64 => (zigzag(int64()?), VARINT),
        Kind::Uint32 => (uint32()?, VARINT),
        Kind::Uint64 => (uint64()?, VARINT),
        Kind::Sfixed32 => (int32()?.cast_unsigned(), FIXED32),
        Kind::Sfixed64 => (int64()?.cast_unsigned(), FIXED64),
        Kind::Fixed32 => (uint32()?, FIXED32),
        Kind::Fixed64 => (uint64()?, FIXED64),
        Kind::Float => (u64::from(number::float::<f32>(&text)?.to_bits()), FIXED32),
        Kind::Double => (number::float::<f64>(&text)?.to_bits(), FIXED64),
        Kind::Bool => {
            let value: bool = text.parse().map_err(|_| mismatch("true or false", json))?;
            (u64::from(value), VARINT)
        }
        Kind::Enum(kind) => {
            let number = constant_number(kind, &text).or_else(|| number::integer(&text));
            let unknown = || FormatError::data(format_args!("the enum has no constant {text:.80}"));
            (i64::from(number.ok_or_else(unknown)?).cast_unsigned(), VARINT)
        }
        Kind::String | Kind::Bytes | Kind::Message(_) => return Err(mismatch("a number", json)),
    })
}

fn integer<T: FromStr + TryFrom<i128>>(text: &str, name: &str) -> Result<T, FormatError> {
    number::integer(text).ok_or_else(|| FormatError::data(format_args!("the value is no {name}")))
}

/// The text of a string, a number or a boolean.
fn scalar(json: Raw<'_>) -> Result<Cow<'_, str>, FormatError> {
    match json.token() {
        Token::String | Token::Number | Token::Boolean => json.string(),
        _ => Err(mismatch("a string, a number or a boolean", json)),
    }
}

/// Reads Base64 in the standard alphabet, or in that for URLs.
fn bytes(json: Raw<'_>) -> Result<Vec<u8>, FormatError> {
    if json.token() != Token::String {
        return Err(mismatch("a string in Base64", json));
    }
    let text = json.string()?;
    decode_base64(&text).or_else(|_| decode_base64(&text.replace('-', "+").replace('_', "/")))
}

fn members(json: Raw<'_>) -> Result<Vec<Member<'_>>, FormatError> {
    if json.token() == Token::Object { json.members() } else { Err(mismatch("an object", json)) }
}

fn no_field(name: &str) -> FormatError {
    FormatError::data(format_args!("the message has no field `{name:.80}`"))
}

fn mismatch(expected: &str, found: Raw<'_>) -> FormatError {
    FormatError::data(format_args!("expected {expected}, found {}", found.token().name()))
}
