//! Checks that a value fits a schema, by the rules of Connect's `ConnectSchema.validateValue`.

use super::{Logical, Schema, Type};
use crate::limits::VALUE_DEPTH_MAX;
use crate::{ErrorKind, FormatError, Value};

impl Schema {
    /// Checks the type of `value` and of all its parts.
    ///
    /// A field may be null if it is optional or has a default. A decimal may have any scale here:
    /// a writer refuses it if it has digits beyond the schema's scale.
    ///
    /// # Errors
    ///
    /// The error names the first field that does not fit.
    pub fn check(&self, value: &Value) -> Result<(), FormatError> {
        self.check_at(value, 0)
    }

    fn check_at(&self, value: &Value, depth: usize) -> Result<(), FormatError> {
        let fits = match (self.logical(), self.kind(), value) {
            (_, _, Value::Null) => self.is_optional(),
            (Some(Logical::Decimal { .. }), _, Value::Decimal(_))
            | (Some(Logical::Date), _, Value::Date(_))
            | (Some(Logical::Time), _, Value::Time(_))
            | (Some(Logical::Timestamp), _, Value::Timestamp(_))
            | (None, Type::Boolean, Value::Boolean(_))
            | (None, Type::Int8, Value::Int8(_))
            | (None, Type::Int16, Value::Int16(_))
            | (None, Type::Int32, Value::Int32(_))
            | (None, Type::Int64, Value::Int64(_))
            | (None, Type::Float32, Value::Float32(_))
            | (None, Type::Float64, Value::Float64(_))
            | (None, Type::String, Value::String(_))
            | (None, Type::Bytes, Value::Bytes(_)) => true,
            (_, Type::Array, Value::Array(_))
            | (_, Type::Map, Value::Map(_))
            | (_, Type::Struct, Value::Struct(_)) => return self.check_parts(value, depth + 1),
            _ => false,
        };
        if fits { Ok(()) } else { Err(FormatError::mismatch(self, value)) }
    }

    fn check_parts(&self, value: &Value, depth: usize) -> Result<(), FormatError> {
        if depth > VALUE_DEPTH_MAX {
            return Err(FormatError::too_deep(ErrorKind::Value));
        }
        match (value, self.key_schema(), self.value_schema()) {
            (Value::Array(items), _, Some(schema)) => {
                for (index, item) in items.iter().enumerate() {
                    schema.check_at(item, depth).map_err(|error| error.at_index(index))?;
                }
            }
            (Value::Map(entries), Some(keys), Some(values)) => {
                for (index, (key, value)) in entries.iter().enumerate() {
                    let checked = keys.check_at(key, depth).and(values.check_at(value, depth));
                    checked.map_err(|error| error.at_index(index))?;
                }
            }
            (Value::Struct(values), ..) => {
                let (expected, found) = (self.fields().len(), values.len());
                if expected != found {
                    let reason = format!("expected {expected} fields, found {found}");
                    return Err(FormatError::value(reason));
                }
                for (field, value) in self.fields().zip(values) {
                    let schema = field.schema();
                    if !(value.is_null() && schema.default_value().is_some()) {
                        schema.check_at(value, depth).map_err(|it| it.in_field(field.name()))?;
                    }
                }
            }
            _ => {}
        }
        Ok(())
    }
}
