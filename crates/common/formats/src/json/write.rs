//! Writes values as JSON, along a plan.

use super::plan::{Dialect, Kind, Node, Part, Plan};
use super::{DecimalFormat, compact, print};
use crate::limits::{JSON_FILLED_BASE_MAX, VALUE_DEPTH_MAX};
use crate::{Decimal, ErrorKind, FormatError, Value};

pub(super) fn document(plan: &Plan, value: &Value, out: &mut Vec<u8>) -> Result<(), FormatError> {
    Writer::new(plan, out).value(&plan.root, value, 0)
}

pub(super) struct Writer<'a> {
    plan: &'a Plan,
    pub out: &'a mut Vec<u8>,
    /// Inside a default: the values that the defaults of its null parts may still add.
    fills_left: Option<usize>,
}

impl<'a> Writer<'a> {
    pub fn new(plan: &'a Plan, out: &'a mut Vec<u8>) -> Self {
        Self { plan, out, fills_left: None }
    }

    pub fn value(&mut self, node: &Node, value: &Value, depth: usize) -> Result<(), FormatError> {
        let out = &mut *self.out;
        match (value, node.kind) {
            (Value::Null, _) => return self.null(node, depth),
            (Value::Boolean(value), Kind::Boolean | Kind::Any) => print::boolean(*value, out),
            (Value::Int8(number), Kind::Int8 | Kind::Any) => print::integer((*number).into(), out),
            (Value::Int16(number), Kind::Int16 | Kind::Any) => {
                print::integer((*number).into(), out)
            }
            (Value::Int32(number), Kind::Int32 | Kind::Any)
            | (Value::Date(number), Kind::Date | Kind::Any)
            | (Value::Time(number), Kind::Time | Kind::Any) => {
                print::integer((*number).into(), out)
            }
            (Value::Int64(number), Kind::Int64 | Kind::Any)
            | (Value::Timestamp(number), Kind::Timestamp | Kind::Any) => {
                print::integer(*number, out)
            }
            (Value::Float32(number), Kind::Float32 | Kind::Any) => print::float32(*number, out),
            (Value::Float64(number), Kind::Float64 | Kind::Any) => print::float64(*number, out),
            (Value::String(text), Kind::String | Kind::Any) => print::string(text, out),
            (Value::String(text), Kind::Inline) => {
                return compact(text.as_bytes(), out).map_err(FormatError::value);
            }
            // In a JSON Schema, a struct without fields looks like any object.
            (Value::Struct(fields), Kind::Inline) if fields.is_empty() => out.extend(b"{}"),
            (Value::Bytes(bytes), Kind::Bytes | Kind::Any) => print::base64(bytes, out),
            (Value::Decimal(number), Kind::Any) => print::decimal(number, out),
            (Value::Decimal(number), Kind::Decimal(scale)) => return self.decimal(number, scale),
            (Value::Array(_) | Value::Map(_) | Value::Struct(_), _) if depth >= VALUE_DEPTH_MAX => {
                return Err(FormatError::too_deep(ErrorKind::Value));
            }
            (Value::Array(items), Kind::Array | Kind::Any) => {
                return self.array(node, items, depth);
            }
            (Value::Map(entries), Kind::Object | Kind::Entries | Kind::Any) => {
                return self.map(node, entries, depth);
            }
            (Value::Struct(values), Kind::Struct | Kind::Union) => {
                return self.fields(node, values, depth);
            }
            _ => return Err(FormatError::mismatch(node.type_name, value)),
        }
        Ok(())
    }

    fn null(&mut self, node: &Node, depth: usize) -> Result<(), FormatError> {
        let Some(default) = self.plan.replacement(node) else {
            self.out.extend_from_slice(b"null");
            let refuse = || FormatError::mismatch(node.type_name, &Value::Null);
            return node.optional.then_some(()).ok_or_else(refuse);
        };
        let outer = self.fills_left;
        let left = outer.map_or(Some(JSON_FILLED_BASE_MAX), |left| left.checked_sub(default.count));
        self.fills_left = Some(left.ok_or_else(|| FormatError::value("the default is too large"))?);
        self.value(node, &default.value, depth)?;
        self.fills_left = outer.and(self.fills_left);
        Ok(())
    }

    fn decimal(&mut self, number: &Decimal, scale: i32) -> Result<(), FormatError> {
        match self.plan.options.decimal_format {
            DecimalFormat::Numeric => print::decimal(number, self.out),
            DecimalFormat::Base64 => {
                number.rescale(scale)?.with_be_bytes(|bytes| print::base64(bytes, self.out));
            }
        }
        Ok(())
    }

    /// Ends a list in which a comma follows each item.
    pub fn close(&mut self, bracket: u8) {
        self.out.pop_if(|last| *last == b',');
        self.out.push(bracket);
    }

    fn array(&mut self, node: &Node, items: &[Value], depth: usize) -> Result<(), FormatError> {
        let item_node = self.plan.part(node, 0);
        self.out.push(b'[');
        for (index, item) in items.iter().enumerate() {
            self.value(item_node, item, depth + 1).map_err(|error| error.at_index(index))?;
            self.out.push(b',');
        }
        self.close(b']');
        Ok(())
    }

    fn map(
        &mut self,
        node: &Node,
        entries: &[(Value, Value)],
        depth: usize,
    ) -> Result<(), FormatError> {
        let (keys, values) = (self.plan.part(node, 0), self.plan.part(node, 1));
        let object = match node.kind {
            Kind::Any => entries.iter().all(|(key, _)| key.as_str().is_some()),
            kind => kind == Kind::Object,
        };
        let [before, between, after] = match self.plan.dialect {
            _ if object => ["", ":", ","],
            Dialect::Connect => ["[", ",", "],"],
            Dialect::JsonSchema => ["{\"key\":", ",\"value\":", "},"],
        };
        self.out.push(if object { b'{' } else { b'[' });
        for (index, (key, value)) in entries.iter().enumerate() {
            self.out.extend_from_slice(before.as_bytes());
            if object && key.is_null() && keys.optional && self.plan.replacement(keys).is_none() {
                // An object has no null key. Java writes the word.
                print::string("null", self.out);
            } else {
                self.value(keys, key, depth + 1).map_err(|error| error.at_index(index))?;
            }
            self.out.extend_from_slice(between.as_bytes());
            self.value(values, value, depth + 1).map_err(|error| error.at_index(index))?;
            self.out.extend_from_slice(after.as_bytes());
        }
        self.close(if object { b'}' } else { b']' });
        Ok(())
    }

    fn fields(&mut self, node: &Node, values: &[Value], depth: usize) -> Result<(), FormatError> {
        let parts = &self.plan.shape(node).parts;
        let (expected, found) = (parts.len(), values.len());
        if expected != found {
            return Err(FormatError::value(format_args!(
                "expected {expected} fields, found {found}"
            )));
        }
        if node.kind == Kind::Union {
            let mut set = parts.iter().zip(values).filter(|(_, value)| !value.is_null());
            return match (set.next(), set.next()) {
                (None, _) => self.null(node, depth + 1),
                (Some((branch, value)), None) => self.value(&branch.node, value, depth + 1),
                _ => Err(FormatError::value("more than one branch of the union has a value")),
            };
        }
        self.out.push(b'{');
        self.members(parts, values, depth)?;
        self.close(b'}');
        Ok(())
    }

    /// Writes fields of a struct, each with a comma after it.
    pub fn members(
        &mut self,
        parts: &[Part],
        values: &[Value],
        depth: usize,
    ) -> Result<(), FormatError> {
        for (part, value) in parts.iter().zip(values) {
            if !(part.node.absent_if_null && value.is_null()) {
                self.out.extend_from_slice(&part.key);
                self.value(&part.node, value, depth + 1).map_err(|it| it.in_field(&part.name))?;
                self.out.push(b',');
            }
        }
        Ok(())
    }
}
