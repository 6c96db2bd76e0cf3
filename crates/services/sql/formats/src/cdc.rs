//! The SQL types that keep the meaning of a database's columns in Debezium's records.

use crate::convert::VARIABLE_DECIMAL;
use crate::infer::scalar_type;
use crate::json::parse_schema;
use crate::logical::{Encoding, Times};
use crate::scalar::Outcome;
use headwater_formats::{Logical, Schema, Type, Value};
use headwater_sql_syntax::SqlType;

/// Debezium's numbers for `infinity` and `-infinity`. A timestamp has them in every unit.
const INFINITE_MS: [i64; 2] = [9_223_372_036_825_200_000, -9_223_372_036_832_400_000];
const INFINITE_DAYS: [i32; 2] = [2_146_033_979, -2_147_472_691];

/// A field of a key or a row.
pub struct CdcField {
    /// The name. It is empty for a value that is no struct.
    pub name: String,
    /// The type, or the reason why SQL has none.
    pub ty: Result<SqlType, String>,
    /// JSON without a schema does not tell its unit or its scale.
    pub needs_schema: bool,
    /// The type that keeps all digits, if `ty` rounds a time.
    pub exact: Option<(SqlType, Times)>,
}

/// The fields of a schema in Connect's JSON. A decimal without a fixed scale gets the type `numeric`.
pub fn cdc_fields(schema: &str, numeric: &SqlType) -> Option<Vec<CdcField>> {
    let field = |name: &str, schema: &Schema| {
        let mut needs_schema = false;
        let ty = sql_type(schema, numeric, &mut needs_schema).map_err(|it| it.to_string());
        CdcField { name: name.to_owned(), ty, needs_schema, exact: exact_type(schema) }
    };
    let schema = parse_schema(schema)?;
    if schema.kind() != Type::Struct || schema.name() == Some(VARIABLE_DECIMAL) {
        return Some(vec![field("", &schema)]);
    }
    Some(schema.fields().map(|it| field(it.name(), &it.schema())).collect())
}

fn exact_type(schema: &Schema) -> Option<(SqlType, Times)> {
    if schema.kind() == Type::Array {
        let (item, times) = exact_type(&*schema.value_schema()?)?;
        return Some((SqlType::array(item), times));
    }
    let (name, _) = Encoding::foreign(schema).filter(|it| it.1.is_finer())?;
    Some((scalar_type(schema)?.ok()?, Times::Named(name.to_owned())))
}

/// Connect's JSON has no recursive schemas, and its reader limits their depth.
fn sql_type(schema: &Schema, numeric: &SqlType, needs_schema: &mut bool) -> Outcome<SqlType> {
    if let Some((_, encoding)) = Encoding::foreign(schema) {
        *needs_schema |= encoding.has_other_unit();
        return Ok(encoding.ty());
    }
    *needs_schema |= matches!(schema.logical(), Some(Logical::Decimal { .. }));
    let mut part = |schema: &Schema| sql_type(schema, numeric, needs_schema);
    Ok(match (scalar_type(schema), schema.key_schema(), schema.value_schema()) {
        (Some(ty), ..) => ty?,
        _ if schema.name() == Some(VARIABLE_DECIMAL) => numeric.clone(),
        (_, Some(key), Some(value)) => SqlType::map(part(&key)?, part(&value)?),
        (_, None, Some(item)) => SqlType::array(part(&item)?),
        _ => {
            let fields =
                schema.fields().map(|it| Ok((it.name().to_uppercase(), part(&it.schema())?)));
            SqlType::Struct(fields.collect::<Outcome<_>>()?)
        }
    })
}

pub(crate) fn parse_infinity(text: &str, ty: &SqlType) -> Option<Value> {
    let sign = ["infinity", "-infinity"].iter().position(|it| *it == text)?;
    match ty {
        SqlType::Timestamp => INFINITE_MS.get(sign).copied().map(Value::Timestamp),
        SqlType::Date => INFINITE_DAYS.get(sign).copied().map(Value::Date),
        _ => None,
    }
}

/// Debezium's milliseconds for a timestamp that is infinite, also if it was read from microseconds.
pub fn infinity(millis: i64) -> Option<i64> {
    let mut forms = INFINITE_MS.into_iter().zip([i64::MAX, i64::MIN]);
    let is_form = |(own, limit): &(i64, i64)| {
        [*own, own.div_euclid(1000), limit.div_euclid(1000)].contains(&millis)
    };
    forms.find(is_form).map(|it| it.0)
}
