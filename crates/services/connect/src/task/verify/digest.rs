//! Turns a key into canonical JSON, and a value into digests of its fields. No value leaves this module.
//!
//! The canonical form does not depend on the order of fields, the width of numbers or the scale of decimals.

use super::entry::{NULL, State, UNAVAILABLE};
use super::spelling::canonical;
use base64::prelude::{BASE64_STANDARD, Engine};
use headwater_connector::{Data, Json, json};
use headwater_formats::{Schema, Value};
use md5::{Digest, Md5};
use serde_json::value::RawValue;
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::hash::{BuildHasher, RandomState};

/// The digester remembers so many names of fields. Documents may have any number.
const NAMES_MAX: usize = 20_000;
/// A report shows so many characters of a key or a name.
const SHOWN_CHARS_MAX: usize = 200;
/// The field in which a transform marks a delete.
pub(super) const DELETED: &str = "__deleted";

/// The meaning of a record's value.
#[derive(Debug, Default)]
pub(super) struct Event {
    pub state: State,
    pub is_truncation: bool,
    /// A digest of the table's name, or 0 without an envelope.
    pub table: u64,
    /// The time at which the connector created the envelope, in nanoseconds.
    pub time: Option<u64>,
}

#[derive(Default)]
pub(super) struct Digester {
    /// Its keys are random, so no chosen values can collide.
    pub hasher: RandomState,
    /// The fields that a transform has copied from the envelope.
    pub ignored: BTreeSet<String>,
    /// The canonical forms of the placeholder.
    placeholders: BTreeSet<String>,
    names: BTreeMap<u64, String>,
    buffer: String,
}

impl Digester {
    /// Adds the forms that a placeholder has in fields of texts, bytes, arrays and maps.
    pub fn add_placeholder(&mut self, text: &str) {
        let mut hash: [u8; 16] = Md5::digest(text).into();
        (hash[6], hash[8]) = (hash[6] & 0x0f | 0x30, hash[8] & 0x3f | 0x80);
        let mut uuid = format!("{:032x}", u128::from_be_bytes(hash));
        [20, 16, 12, 8].into_iter().for_each(|at| uuid.insert(at, '-'));
        let (bytes, map) = (BASE64_STANDARD.encode(text), json!({text: text}));
        for item in [json!(text), json!(bytes), json!(map.to_string()), map] {
            self.placeholders.extend([item.to_string(), json!([item]).to_string()]);
        }
        // An array of numbers has one for each byte: as a number, a text, or a decimal with its own scale.
        let numbers = |form: fn(u8) -> Json| Json::from_iter(text.bytes().map(form));
        let arrays = [
            json!([uuid]),
            numbers(Json::from),
            numbers(|it| it.to_string().into()),
            numbers(|it| json!({"scale": 0, "value": BASE64_STANDARD.encode([it])})),
        ];
        self.placeholders.extend(arrays.iter().map(Json::to_string));
    }

    pub fn name(&self, digest: u64) -> &str {
        self.names.get(&digest).map_or("?", String::as_str)
    }

    pub fn event(&mut self, data: &Data) -> Event {
        let node = Node::of(data);
        let Some(members) = node.members() else {
            let state = if data.value.is_null() { State::Absent } else { State::Unreadable };
            return Event { state, ..Event::default() };
        };
        let source = member(&members, "source").and_then(Node::members).unwrap_or_default();
        let operation = text(&members, "op").filter(|_| text(&source, "connector").is_some());
        let Some(operation) = operation else {
            let is_deleted = member(&members, DELETED).map(|it| it.value).is_some_and(|it| {
                *it == Value::Boolean(true) || it.as_str() == Some("true") || it.as_i64() == Some(1)
            });
            let state = if is_deleted { State::Absent } else { self.row(&members, true) };
            return Event { state, ..Event::default() };
        };
        let after = member(&members, "after");
        let state = match (operation, after.and_then(Node::members), text(&members, "after")) {
            ("d" | "t", ..) => State::Absent,
            (_, Some(columns), _) => self.row(&columns, false),
            (_, _, Some(document)) => self.document(document),
            _ => State::Unreadable,
        };
        let time = [("ts_ns", 1), ("ts_ms", 1_000_000)].into_iter().find_map(|(name, factor)| {
            let time = member(&members, name)?.value.as_i64().filter(|it| *it > 0)?;
            Some(time.unsigned_abs().saturating_mul(factor))
        });
        let table = self.hasher.hash_one(["db", "schema", "table"].map(|it| text(&source, it)));
        Event { state, is_truncation: operation == "t", table, time }
    }

    /// Gives a converted row the nulls that it had before, because a converter may write a default or zero for them.
    pub fn restore_nulls(&self, original: &Data, converted: &mut State) {
        let node = Node::of(original);
        let (State::Present { fields, is_document: false }, Some(members)) =
            (converted, node.members())
        else {
            return;
        };
        let is_envelope = text(&members, "op").is_some() && member(&members, "source").is_some();
        let after = member(&members, "after").filter(|_| is_envelope).and_then(Node::members);
        for (name, column) in after.as_ref().unwrap_or(&members) {
            // The null of a required field stands for its default.
            if column.value.is_null() && column.schema.as_deref().is_none_or(Schema::is_optional) {
                let name = self.hasher.hash_one(*name);
                fields.iter_mut().filter(|field| field.0 == name).for_each(|field| field.1 = NULL);
            }
        }
    }

    fn row(&mut self, columns: &Members<'_>, is_unwrapped: bool) -> State {
        let mut fields = Vec::with_capacity(columns.len());
        for (name, node) in columns {
            if is_unwrapped && (*name == DELETED || self.ignored.contains(*name)) {
                continue;
            }
            self.buffer.clear();
            match node.value {
                Value::String(text) => quote(&canonical(text), &mut self.buffer),
                _ => node.write(&mut self.buffer),
            }
            let digest = match self.buffer.as_str() {
                "null" => NULL,
                text if self.placeholders.contains(text) => UNAVAILABLE,
                text => self.hasher.hash_one(text).max(NULL + 1),
            };
            fields.push((self.remember(name), digest));
        }
        fields.sort_unstable();
        State::Present { fields, is_document: false }
    }

    /// MongoDB's documents are JSON in a text.
    fn document(&mut self, text: &str) -> State {
        let Ok(members) = serde_json::from_str::<BTreeMap<String, &RawValue>>(text) else {
            // Debezium prints NaN and the infinities as bare words, which JSON does not allow.
            let whole = (self.remember("(document)"), self.hasher.hash_one(text).max(NULL + 1));
            return State::Present { fields: vec![whole], is_document: true };
        };
        let mut fields = Vec::with_capacity(members.len());
        for (name, value) in members {
            // Printers differ in the spaces between tokens.
            let value = serde_json::from_str::<Json>(value.get())
                .map_or_else(|_| value.get().to_owned(), |json| json.to_string());
            fields.push((self.remember(&name), self.hasher.hash_one(value).max(NULL + 1)));
        }
        fields.sort_unstable();
        State::Present { fields, is_document: true }
    }

    fn remember(&mut self, name: &str) -> u64 {
        let digest = self.hasher.hash_one(name);
        if self.names.len() < NAMES_MAX {
            self.names.entry(digest).or_insert_with(|| shown(name));
        }
        digest
    }
}

/// A record without a key has `None`.
pub(super) fn key(data: &Data) -> Option<Vec<u8>> {
    let mut text = String::new();
    Node::of(data).write(&mut text);
    (!data.value.is_null()).then(|| text.into_bytes())
}

pub(super) fn shown(text: &str) -> String {
    match text.char_indices().nth(SHOWN_CHARS_MAX).and_then(|(end, _)| text.get(..end)) {
        Some(start) => format!("{start}..."),
        None => text.to_owned(),
    }
}

/// A value with its schema, if it has one.
struct Node<'a> {
    schema: Option<Cow<'a, Schema>>,
    value: &'a Value,
}

type Members<'a> = [(&'a str, Node<'a>)];

fn member<'a, 'b>(members: &'a Members<'b>, name: &str) -> Option<&'a Node<'b>> {
    members.iter().find(|(own, _)| *own == name).map(|(_, node)| node)
}

fn text<'a>(members: &Members<'a>, name: &str) -> Option<&'a str> {
    member(members, name)?.value.as_str()
}

impl<'a> Node<'a> {
    fn of(data: &'a Data) -> Self {
        Self { schema: data.schema.as_ref().map(Cow::Borrowed), value: &data.value }
    }

    fn item<'b>(&'b self, value: &'b Value) -> Node<'b> {
        Node { schema: self.schema.as_deref().and_then(Schema::value_schema), value }
    }

    /// The fields of a struct, or the entries of a map whose keys are texts.
    fn members(&self) -> Option<Vec<(&str, Node<'_>)>> {
        match (self.value, self.schema.as_deref()) {
            (Value::Struct(values), Some(schema)) => {
                let fields = schema.fields().zip(values);
                let node = |schema, value| Node { schema: Some(schema), value };
                Some(fields.map(|(it, value)| (it.name(), node(it.schema(), value))).collect())
            }
            (Value::Map(entries), _) => {
                entries.iter().map(|(key, value)| Some((key.as_str()?, self.item(value)))).collect()
            }
            _ => None,
        }
    }

    fn write(&self, out: &mut String) {
        if let Some(mut members) = self.members() {
            members.sort_by_key(|(name, _)| *name);
            return list(out, ['{', '}'], &members, |out, (name, node)| {
                quote(name, out);
                out.push(':');
                node.write(out);
            });
        }
        // Writing to a string cannot fail.
        let _ = match self.value {
            Value::Null => write!(out, "null"),
            Value::Boolean(it) => write!(out, "{it}"),
            Value::Int8(it) => write!(out, "{it}"),
            Value::Int16(it) => write!(out, "{it}"),
            Value::Int32(it) | Value::Date(it) | Value::Time(it) => write!(out, "{it}"),
            Value::Int64(it) | Value::Timestamp(it) => write!(out, "{it}"),
            Value::Float32(it) => write!(out, "{it}"),
            Value::Float64(it) => write!(out, "{it}"),
            Value::Decimal(it) => match it.to_string() {
                text if text.contains('.') => {
                    write!(out, "{}", text.trim_end_matches('0').trim_end_matches('.'))
                }
                text => write!(out, "{text}"),
            },
            Value::String(it) => return quote(it, out),
            Value::Bytes(it) => write!(out, "\"{}\"", BASE64_STANDARD.encode(it)),
            Value::Array(items) | Value::Struct(items) => {
                return list(out, ['[', ']'], items, |out, item| self.item(item).write(out));
            }
            Value::Map(entries) => {
                let keys = self.schema.as_deref().and_then(Schema::key_schema);
                let pair = |(key, value): &(Value, Value)| {
                    let mut text = String::new();
                    let pair = [Node { schema: keys.clone(), value: key }, self.item(value)];
                    list(&mut text, ['[', ']'], &pair, |out, node| node.write(out));
                    text
                };
                let mut pairs = Vec::from_iter(entries.iter().map(pair));
                pairs.sort_unstable();
                write!(out, "[{}]", pairs.join(","))
            }
            other => write!(out, "{other:?}"),
        };
    }
}

fn quote(text: &str, out: &mut String) {
    out.push_str(&serde_json::to_string(text).unwrap_or_default());
}

fn list<T>(
    out: &mut String,
    [open, close]: [char; 2],
    items: &[T],
    write: impl Fn(&mut String, &T),
) {
    out.push(open);
    for (index, item) in items.iter().enumerate() {
        if index > 0 {
            out.push(',');
        }
        write(out, item);
    }
    out.push(close);
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_formats::json::JsonCodec;

    fn data(json: &Json) -> Data {
        Data::schemaless(JsonCodec::schemaless().decode(&json.to_string().into()).unwrap())
    }

    fn state(digester: &mut Digester, after: Json) -> State {
        let envelope = json!({"op": "u", "after": after, "source": {"connector": "c"}});
        digester.event(&data(&envelope)).state
    }

    #[test]
    fn a_key_does_not_depend_on_its_representation() {
        let entries = |id: Value| [("b".into(), id), ("a".into(), "\"".into())];
        let decimal = Value::Decimal("70.00".parse().unwrap());
        for id in [Value::Int8(70), Value::Int64(70), Value::Float64(70.0), decimal] {
            let key = key(&Data::schemaless(Value::Map(entries(id).into())));
            assert_eq!(key.unwrap(), br#"{"a":"\"","b":70}"#);
        }
    }

    #[test]
    fn each_form_of_the_placeholder_is_known() {
        let mut digester = Digester::default();
        digester.add_placeholder("ab");
        let uuid = "187ef443-6122-31cc-af40-dc2b92f0eba0";
        let after = json!({
            "a": "ab", "b": "YWI=", "c": [97, 98], "d": [uuid], "e": {"ab": "ab"}, "f": "{\"ab\":\"ab\"}",
            "g": [{"ab": "ab"}], "h": ["97", "98"], "i": [{"value": "YQ==", "scale": 0}, {"value": "Yg==", "scale": 0}],
        });
        let State::Present { fields, .. } = state(&mut digester, after) else { panic!() };
        assert_eq!(Vec::from_iter(fields.iter().map(|it| it.1)), [UNAVAILABLE; 9]);
    }

    #[test]
    fn a_document_is_compared_by_its_members() {
        let mut digester = Digester::default();
        let mut of = |text: &str| state(&mut digester, text.into());
        assert_eq!(of(r#"{"a": {"x": 1}, "b": 2}"#), of(r#"{"b":2,"a":{"x":1}}"#));
        assert_ne!(of(r#"{"a": 1}"#), of(r#"{"a": 1.0}"#));
        assert_ne!(of(r#"{"a": NaN, "b": 1}"#), of(r#"{"a": NaN, "b": 2}"#));
        assert_eq!(state(&mut digester, Json::Null), State::Unreadable);
    }
}
