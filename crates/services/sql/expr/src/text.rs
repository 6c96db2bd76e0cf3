//! Values as text, in the forms that `CAST(.. AS STRING)` has in ksqlDB.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use headwater_formats::Value;
use headwater_formats::java::double_text;
use headwater_sql_syntax::SqlType;

use crate::clock::{self, DAY_MS};

/// The text of `CAST(value AS STRING)`. NULL gives `null`, and bytes give Base64.
pub fn to_text(value: &Value, ty: &SqlType) -> String {
    let list = |items: &mut dyn Iterator<Item = String>, between| {
        items.collect::<Vec<_>>().join::<&str>(between)
    };
    match (value, ty) {
        (Value::String(text), _) => text.to_string(),
        (Value::Boolean(flag), _) => flag.to_string(),
        (Value::Float64(number), _) => double_text(*number),
        (Value::Decimal(number), _) => number.to_string(),
        (Value::Bytes(bytes), _) => STANDARD.encode(bytes),
        (Value::Date(days), _) => clock::format(i64::from(*days) * DAY_MS, "%Y-%m-%d"),
        (Value::Time(ms), _) if ms % 1000 == 0 => clock::format((*ms).into(), "%H:%M:%S"),
        (Value::Time(ms), _) => clock::format((*ms).into(), "%H:%M:%S%.3f"),
        (Value::Timestamp(ms), _) => clock::format(*ms, "%Y-%m-%dT%H:%M:%S%.3f"),
        (Value::Array(items), SqlType::Array(ty)) => {
            format!("[{}]", list(&mut items.iter().map(|item| to_text(item, ty)), ", "))
        }
        (Value::Map(entries), SqlType::Map(keys, values)) => {
            let entry = |(k, v): &(_, _)| format!("{}={}", to_text(k, keys), to_text(v, values));
            format!("{{{}}}", list(&mut entries.iter().map(entry), ", "))
        }
        (Value::Struct(values), SqlType::Struct(fields)) => {
            let present = fields.iter().zip(values).filter(|(_, value)| !value.is_null());
            let mut fields = present.map(|((name, ty), v)| format!("{name}={}", to_text(v, ty)));
            format!("Struct{{{}}}", list(&mut fields, ","))
        }
        (other, _) => other.as_i64().map_or_else(|| "null".to_owned(), |whole| whole.to_string()),
    }
}
