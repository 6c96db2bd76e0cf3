//! Reads JSON straight into a row, without a tree. A row does not refer to the record.
//!
//! A key fills the field of the same name, or else the field with its name in upper case.
//! If several keys match one field, the last one with the exact name wins, or else the last one.

use super::{Dialect, time};
use crate::Watch;
use crate::convert::{Conversion, variable_decimal, without_repeated_keys};
use crate::logical::has_submillis;
use crate::scalar::{self, Outcome, mismatch};
use crate::watch::{Bits, Presence, WATCHED_MAX};
use bytes::Bytes;
use headwater_formats::json::scan::{Scanner, Token, not_utf8};
use headwater_formats::json::{JsonCodec, JsonOptions, compact};
use headwater_formats::limits::{JSON_FILLED_BASE_MAX, JSON_FILLED_PER_BYTE_MAX};
use headwater_formats::{FormatError, Schema, Value};
use headwater_sql_syntax::{Column, SqlType, nearest};
use std::borrow::Cow;
use std::sync::{Arc, LazyLock};

/// The reader of one object with columns, or of one bare value.
#[derive(Clone)]
pub(crate) struct JsonReader {
    pub(super) root: Root,
    dialect: Dialect,
    pub has_strict_booleans: bool,
}

#[derive(Clone)]
pub(super) enum Root {
    Columns(Fields),
    Bare(Node),
}

#[derive(Clone)]
pub(super) enum Node {
    Scalar(SqlType),
    /// A text that no one reads. It becomes null.
    Skipped,
    /// A time or a decimal that only its schema explains.
    Logical(Arc<(JsonCodec, Conversion)>),
    Array(Box<Node>),
    /// The type of the keys, and the fields `KEY` and `VALUE` of an entry.
    Map(SqlType, Fields),
    Struct(Fields),
}

#[derive(Clone)]
pub(super) struct Fields {
    pub list: Vec<(String, Node)>,
    /// The positions in `list`, sorted by name.
    by_name: Vec<usize>,
    /// Whether a name has a lower-case letter. Only then can two fields match one key.
    has_lower_case: bool,
    /// By field: its bit in a [`Presence`], or 0.
    bits: Vec<Bits>,
    /// The bits of all fields.
    pub all_bits: Bits,
}

impl JsonReader {
    pub fn of_columns(columns: &[Column], dialect: Dialect) -> Self {
        let fields =
            Fields::new(columns.iter().map(|column| (&*column.name, &column.ty)).collect());
        Self { root: Root::Columns(fields), dialect, has_strict_booleans: false }
    }

    pub fn of_value(ty: &SqlType, dialect: Dialect) -> Self {
        Self { root: Root::Bare(Node::new(ty)), dialect, has_strict_booleans: false }
    }

    /// Leaves the texts of these columns null. Any JSON fits a text, so the same records pass.
    pub fn skip_texts(&mut self, is_unused: &dyn Fn(usize) -> bool) {
        let Root::Columns(fields) = &mut self.root else { return };
        for (index, (_, node)) in fields.list.iter_mut().enumerate() {
            if matches!(node, Node::Scalar(SqlType::String)) && is_unused(index) {
                *node = Node::Skipped;
            }
        }
    }

    /// The fields of the root, if it is an object.
    #[inline]
    pub(super) fn fields(&self) -> Option<&Fields> {
        match &self.root {
            Root::Columns(fields) | Root::Bare(Node::Struct(fields)) => Some(fields),
            Root::Bare(_) => None,
        }
    }

    /// The reader for records of this schema, which tells the units of times and the scales of decimals.
    pub fn for_schema(&self, schema: &Schema) -> Self {
        let mut reader = self.clone();
        match &mut reader.root {
            Root::Columns(fields) => fields.follow(schema),
            Root::Bare(node) => node.follow(schema),
        }
        reader
    }

    /// Gives the used columns and their fields their bits.
    pub fn watch(&mut self, watch: &mut Watch) {
        let mut paths = Vec::new();
        match &mut self.root {
            Root::Columns(fields) => {
                fields.number(&|index, _| watch.name(index).map(str::to_owned), &mut paths);
            }
            Root::Bare(Node::Struct(fields)) => {
                fields.number(&|_, name| Some(format!("{}->{name}", watch.name(0)?)), &mut paths);
            }
            Root::Bare(_) => {}
        }
        watch.paths = paths;
    }

    /// Appends the values, unless the JSON is `null`. After an error the caller must cut `row`.
    pub fn read(&self, json: &[u8], row: &mut Vec<Value>) -> Outcome<Option<Presence>> {
        let text = str::from_utf8(json).map_err(|error| not_utf8(&error))?;
        let mut reading = Reading::new(text, self.dialect, self.has_strict_booleans);
        let token = reading.scanner.peek()?;
        match (&self.root, token) {
            (_, Token::Null) => reading.scanner.null()?,
            (Root::Columns(fields), Token::Object) => reading.fields(fields, row, 0)?,
            (Root::Columns(_), _) => return Err(mismatch("a JSON object", token.name())),
            (Root::Bare(node), _) => row.push(reading.value(node, 0)?),
        }
        reading.scanner.end()?;
        Ok((token != Token::Null).then_some(reading.presence))
    }
}

impl Node {
    fn new(ty: &SqlType) -> Self {
        match ty {
            SqlType::Array(item) => Self::Array(Box::new(Self::new(item))),
            SqlType::Map(key, value) => {
                Self::Map((**key).clone(), Fields::new(vec![("KEY", key), ("VALUE", value)]))
            }
            SqlType::Struct(fields) => {
                Self::Struct(Fields::new(fields.iter().map(|(name, ty)| (&**name, ty)).collect()))
            }
            _ => Self::Scalar(ty.clone()),
        }
    }

    fn follow(&mut self, schema: &Schema) {
        match (&mut *self, schema.value_schema()) {
            (Self::Scalar(ty), _) => {
                if let Some(conversion) = Conversion::of_logical(schema, ty) {
                    let codec = JsonCodec::new(schema, JsonOptions::default());
                    *self = Self::Logical(Arc::new((codec, conversion)));
                }
            }
            (Self::Struct(fields), _) => fields.follow(schema),
            (Self::Array(item), Some(items)) => item.follow(&items),
            (Self::Map(_, entry), Some(values)) => {
                entry.list.iter_mut().skip(1).for_each(|(_, value)| value.follow(&values));
            }
            _ => {}
        }
    }
}

impl Fields {
    fn new(fields: Vec<(&str, &SqlType)>) -> Self {
        let mut by_name: Vec<usize> = (0..fields.len()).collect();
        by_name.sort_by_key(|index| fields.get(*index).map(|(name, _)| *name));
        let has_lower_case = fields.iter().any(|(name, _)| name.chars().any(char::is_lowercase));
        let list = fields.into_iter().map(|(name, ty)| (name.to_owned(), Node::new(ty))).collect();
        Self { list, by_name, has_lower_case, bits: Vec::new(), all_bits: 0 }
    }

    fn follow(&mut self, schema: &Schema) {
        for field in schema.fields() {
            if let Some((_, node)) = self.find(field.name(), 0).and_then(|at| self.list.get_mut(at))
            {
                node.follow(&field.schema());
            }
        }
    }

    /// The bits of the fields that a schema has, also within structs.
    pub fn bits_in(&self, schema: &Schema) -> Bits {
        let bits = schema.fields().filter_map(|field| {
            let at = self.find(field.name(), 0)?;
            let within = match &self.list.get(at)?.1 {
                Node::Struct(fields) => fields.bits_in(&field.schema()),
                _ => 0,
            };
            Some(*self.bits.get(at)? | within)
        });
        bits.fold(0, |all, bits| all | bits)
    }

    /// Gives the next bit to each field that has a path, and to the fields within it.
    fn number(&mut self, path: &dyn Fn(usize, &str) -> Option<String>, paths: &mut Vec<String>) {
        for (index, (name, node)) in self.list.iter_mut().enumerate() {
            let path = path(index, name).filter(|_| paths.len() < WATCHED_MAX);
            let bit: Bits = if path.is_some() { 1 << paths.len() } else { 0 };
            self.bits.push(bit);
            self.all_bits |= bit;
            paths.extend(path.clone());
            if let (Some(path), Node::Struct(fields)) = (path, node) {
                fields.number(&|_, name| Some(format!("{path}->{name}")), paths);
            }
        }
    }

    /// Notes a member of an object: the field at this position, or none.
    #[inline]
    pub fn note(&self, found: Option<usize>, presence: &mut Presence) {
        match found {
            _ if self.all_bits == 0 => {}
            Some(at) => {
                presence.found |= self.bits.get(at).copied().unwrap_or(0);
                presence.declared_count += 1;
            }
            None => presence.spare_count += 1,
        }
    }

    fn name(&self, index: usize) -> &str {
        self.list.get(index).map_or("", |(name, _)| name)
    }

    /// The position of the field for `key`. Most records keep the order, so `likely` comes first.
    #[inline]
    pub fn find(&self, key: &str, likely: usize) -> Option<usize> {
        if let Some((name, _)) = self.list.get(likely)
            && if self.has_lower_case { name == key } else { name.eq_ignore_ascii_case(key) }
        {
            return Some(likely);
        }
        let exact = |key: &str| self.by_name.binary_search_by(|it| self.name(*it).cmp(key));
        let upper = |_| {
            if !key.is_ascii() {
                return exact(&key.to_uppercase());
            }
            let key = || key.bytes().map(|byte| byte.to_ascii_uppercase());
            self.by_name.binary_search_by(|it| self.name(*it).bytes().cmp(key()))
        };
        let found = if self.has_lower_case { exact(key) } else { Err(0) };
        self.by_name.get(found.or_else(upper).ok()?).copied()
    }

    /// A name in backticks or double quotes must match exactly. Within it, the quote is doubled.
    fn find_quoted(&self, key: &str) -> Option<usize> {
        let name = ["`", "\""].into_iter().find_map(|quote| {
            Some(key.strip_prefix(quote)?.strip_suffix(quote)?.replace(&quote.repeat(2), quote))
        })?;
        self.find(&name, 0).filter(|at| self.name(*at) == name)
    }

    /// Whether a key of `object` is the exact name of a field. The first call fills `known` for all fields.
    #[cold]
    fn has_exact_key(
        &self,
        field: usize,
        object: &Scanner<'_>,
        depth: usize,
        known: &mut Vec<bool>,
    ) -> Outcome<bool> {
        if known.is_empty() {
            known.resize(self.list.len(), false);
            let mut scanner = object.clone();
            let mut more = scanner.open(b'}', depth)?;
            while more {
                let key = scanner.key()?;
                let found = self.find(&key, 0).filter(|at| self.name(*at) == key);
                if let Some(is_exact) = found.and_then(|at| known.get_mut(at)) {
                    *is_exact = true;
                }
                scanner.skip(depth + 1)?;
                more = scanner.more(b'}')?;
            }
        }
        Ok(known.get(field) == Some(&true))
    }

    #[cold]
    fn unknown(&self, key: &str, depth: usize) -> FormatError {
        let near = nearest(key, self.list.iter().map(|(name, _)| name));
        let hint = near.map(|name| format!("; the nearest name is {name}")).unwrap_or_default();
        let kind = if depth == 0 { "column" } else { "field" };
        FormatError::data(format_args!("there is no {kind} {key:.100}{hint}"))
    }
}

pub(super) struct Reading<'a> {
    pub scanner: Scanner<'a>,
    dialect: Dialect,
    has_strict_booleans: bool,
    /// The fields that structs may still take. A missing field takes memory and no byte.
    slots_left: usize,
    pub presence: Presence,
}

impl<'a> Reading<'a> {
    #[inline]
    pub fn new(text: &'a str, dialect: Dialect, has_strict_booleans: bool) -> Self {
        let slots_left = JSON_FILLED_BASE_MAX
            .saturating_add(text.len().saturating_mul(JSON_FILLED_PER_BYTE_MAX));
        let (scanner, presence) = (Scanner::new(text), Presence::default());
        Self { scanner, dialect, has_strict_booleans, slots_left, presence }
    }

    #[inline]
    pub fn take_slots(&mut self, count: usize) -> Outcome {
        let too_many = || FormatError::data("the record has too many structs for its size");
        self.slots_left = self.slots_left.checked_sub(count).ok_or_else(too_many)?;
        Ok(())
    }

    /// Reads an object, and appends one value for each field.
    fn fields(&mut self, fields: &Fields, values: &mut Vec<Value>, depth: usize) -> Outcome {
        self.take_slots(fields.list.len())?;
        let (start, mut likely) = (values.len(), 0);
        values.resize_with(start + fields.list.len(), Value::default);
        let (object, mut known) = (self.scanner.clone(), Vec::new());
        // The fields that got null under their exact name. A bit that two fields share only costs a second scan.
        let (mut exact_nulls, bit) = (0_u64, |at: usize| 1_u64 << (at % 64));
        self.presence.expected |= fields.all_bits;
        let mut more = self.scanner.open(b'}', depth)?;
        while more {
            let key = self.scanner.key()?;
            let mut found = fields.find(&key, likely);
            if self.dialect == Dialect::Rest {
                let at = found.or_else(|| fields.find_quoted(&key));
                let at = at.ok_or_else(|| fields.unknown(&key, depth))?;
                if values.get(start + at).is_some_and(|earlier| !earlier.is_null()) {
                    return Err(FormatError::data("it is given twice").in_field(fields.name(at)));
                }
                found = Some(at);
            }
            fields.note(found, &mut self.presence);
            match found.and_then(|at| Some((at, fields.list.get(at)?, values.get_mut(start + at)?)))
            {
                // The exact name wins over another spelling.
                Some((at, (name, node), slot))
                    if (slot.is_null() && (exact_nulls & bit(at)) == 0)
                        || *name == key
                        || self.dialect == Dialect::Rest
                        || !fields.has_exact_key(at, &object, depth, &mut known)? =>
                {
                    *slot = self.value(node, depth + 1).map_err(|error| error.in_field(name))?;
                    if slot.is_null() && *name == key {
                        exact_nulls |= bit(at);
                    }
                    likely = at + 1;
                }
                _ => _ = self.scanner.skip(depth + 1)?,
            }
            more = self.scanner.more(b'}')?;
        }
        Ok(())
    }

    #[inline]
    pub fn value(&mut self, node: &Node, depth: usize) -> Outcome<Value> {
        match (node, self.scanner.peek()?) {
            (_, Token::Null) => self.scanner.null().map(|()| Value::Null),
            (Node::Scalar(ty), token) => self.scalar(ty, token, depth),
            (Node::Skipped, _) => self.scanner.skip(depth).map(|_| Value::Null),
            (_, token) => self.nested(node, token, depth),
        }
    }

    fn nested(&mut self, node: &Node, token: Token, depth: usize) -> Outcome<Value> {
        let (mut items, mut entries) = (Vec::new(), Vec::new());
        let close = match (node, token) {
            (Node::Struct(fields), Token::Object) => {
                return self.fields(fields, &mut items, depth).map(|()| Value::Struct(items));
            }
            (Node::Logical(logical), _) => {
                let (codec, conversion) = &**logical;
                let json = Bytes::copy_from_slice(self.scanner.skip(depth)?.as_bytes());
                let value = codec.decode(&json)?;
                self.presence.is_rounded |= conversion.rounds(&value);
                return conversion.apply(value);
            }
            (Node::Array(_) | Node::Map(..), Token::Array) => b']',
            (Node::Map(..), Token::Object) => b'}',
            (Node::Array(_), _) => return Err(mismatch("ARRAY", token.name())),
            (Node::Map(..), _) => return Err(mismatch("MAP", token.name())),
            _ => return Err(mismatch("STRUCT", token.name())),
        };
        let mut more = self.scanner.open(close, depth)?;
        while more {
            let index = items.len() + entries.len();
            let read = match node {
                Node::Array(item) => self.value(item, depth + 1).map(|item| items.push(item)),
                Node::Map(key, entry) if token == Token::Object => {
                    self.member(key, entry, depth + 1).map(|entry| entries.push(entry))
                }
                Node::Map(_, entry) => self.entry(entry, depth + 1).map(|it| entries.push(it)),
                Node::Scalar(_) | Node::Skipped | Node::Logical(_) | Node::Struct(_) => Ok(()),
            };
            read.map_err(|error| error.at_index(index))?;
            more = self.scanner.more(close)?;
        }
        if matches!(node, Node::Array(_)) {
            return Ok(Value::Array(items));
        }
        let (count, entries) = (entries.len(), without_repeated_keys(entries));
        if entries.len() < count && self.dialect == Dialect::Rest {
            return Err(FormatError::data("the map has a key twice"));
        }
        Ok(Value::Map(entries))
    }

    /// One entry of a map that is an object.
    fn member(&mut self, key: &SqlType, entry: &Fields, depth: usize) -> Outcome<(Value, Value)> {
        let text = self.scanner.key()?;
        let key = self.text_as(text, key)?;
        let value = entry.list.last().map(|(_, node)| self.value(node, depth)).transpose()?;
        Ok((key, value.unwrap_or_default()))
    }

    /// One entry of a map that is an array of `{"key": .., "value": ..}`, as Connect may write it.
    fn entry(&mut self, entry: &Fields, depth: usize) -> Outcome<(Value, Value)> {
        let (token, mut pair) = (self.scanner.peek()?, Vec::new());
        if token == Token::Object {
            self.fields(entry, &mut pair, depth)?;
        }
        match <[Value; 2]>::try_from(pair) {
            Ok([key, value]) if !key.is_null() => Ok((key, value)),
            _ => Err(mismatch("an entry of a map", token.name())),
        }
    }

    #[inline]
    fn scalar(&mut self, ty: &SqlType, token: Token, depth: usize) -> Outcome<Value> {
        match (ty, token) {
            (SqlType::Boolean, Token::String) if self.has_strict_booleans => {
                Err(mismatch(ty, token.name()))
            }
            (_, Token::String) => {
                let text = self.scanner.string()?;
                self.presence.is_rounded |=
                    matches!(ty, SqlType::Time | SqlType::Timestamp) && has_submillis(&text);
                self.text_as(text, ty)
            }
            (SqlType::Boolean, Token::Boolean) => self.scanner.boolean().map(Value::Boolean),
            (SqlType::String, Token::Array | Token::Object) => {
                let mut text = Vec::new();
                compact(self.scanner.skip(depth)?.as_bytes(), &mut text)?;
                String::from_utf8(text).map(Value::from).map_err(FormatError::data)
            }
            (SqlType::String, _) => self.scanner.skip(depth).map(Value::from),
            (SqlType::Boolean | SqlType::Bytes, _) => Err(mismatch(ty, token.name())),
            (SqlType::Double | SqlType::Decimal { .. }, Token::Number) => {
                scalar::parse(self.scanner.number()?, ty)
            }
            (SqlType::Double | SqlType::Decimal { .. }, Token::Object) => {
                self.variable_decimal(ty, depth)
            }
            (_, Token::Number) => {
                let text = self.scanner.number()?;
                scalar::whole(text.parse().or_else(|_| self.cut_fraction(text, ty))?, ty)
            }
            _ => Err(mismatch(ty, token.name())),
        }
    }

    /// Debezium writes a decimal without a fixed scale as `{"scale": 2, "value": "BOI="}`.
    #[cold]
    fn variable_decimal(&mut self, ty: &SqlType, depth: usize) -> Outcome<Value> {
        static PARTS: LazyLock<Node> = LazyLock::new(|| {
            Node::Struct(Fields::new(vec![
                ("SCALE", &SqlType::Integer),
                ("VALUE", &SqlType::Bytes),
            ]))
        });
        variable_decimal(&self.value(&PARTS, depth)?, ty)
    }

    #[inline]
    fn text_as(&self, text: Cow<'a, str>, ty: &SqlType) -> Outcome<Value> {
        match (ty, text) {
            (SqlType::String, text) => Ok(Value::from(&*text)),
            (_, text) => match (self.dialect == Dialect::Rest).then(|| time::parse(&text, ty)) {
                Some(Some(time)) => Ok(time),
                _ => scalar::parse(&text, ty),
            },
        }
    }

    /// The whole part of a number such as `12.7` or `1e3`.
    #[cold]
    fn cut_fraction(&self, text: &str, ty: &SqlType) -> Outcome<i64> {
        let number: headwater_formats::Decimal = text.parse()?;
        let beyond = || scalar::out_of_range(ty);
        let whole_digits = i64::from(number.precision()) - i64::from(number.scale());
        if whole_digits > 19 {
            return Err(beyond());
        }
        if self.dialect == Dialect::Rest && number.rescale(0).is_err() {
            return Err(mismatch(ty, "a fraction"));
        }
        // A number such as `1e-9999` is costly to write out.
        if whole_digits <= 0 {
            return Ok(0);
        }
        number.to_string().split('.').next().and_then(|it| it.parse().ok()).ok_or_else(beyond)
    }
}
