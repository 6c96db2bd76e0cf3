//! The format KAFKA: one value, as the serializers of Kafka's Java client write it.

use crate::scalar::{self, Outcome, mismatch};
use bytes::Bytes;

use headwater_formats::{FormatError, Value, lossy_utf8};
use headwater_sql_syntax::SqlType;

pub(crate) fn holds(ty: &SqlType) -> bool {
    use SqlType::{BigInt, Bytes, Date, Double, Integer, String, Time, Timestamp};
    matches!(ty, Integer | BigInt | Double | String | Bytes | Date | Time | Timestamp)
}

pub(crate) fn read(bytes: &[u8], ty: &SqlType) -> Outcome<Value> {
    match ty {
        SqlType::String => Ok(Value::from(&*lossy_utf8(bytes))),
        SqlType::Bytes => Ok(Value::Bytes(Bytes::copy_from_slice(bytes))),
        SqlType::Double => Ok(Value::Float64(f64::from_be_bytes(exactly(bytes, ty)?))),
        SqlType::BigInt | SqlType::Timestamp => {
            scalar::whole(i64::from_be_bytes(exactly(bytes, ty)?), ty)
        }
        _ => scalar::whole(i32::from_be_bytes(exactly(bytes, ty)?).into(), ty),
    }
}

fn exactly<const N: usize>(bytes: &[u8], ty: &SqlType) -> Outcome<[u8; N]> {
    bytes.try_into().map_err(|_| {
        let found = bytes.len();
        FormatError::data(format_args!("{ty} has {N} bytes in the format KAFKA, not {found}"))
    })
}

pub(crate) fn write(value: &Value, ty: &SqlType, out: &mut Vec<u8>) -> Outcome {
    match (ty, value, scalar::integer_of(value)) {
        (SqlType::String, Value::String(text), _) => out.extend_from_slice(text.as_bytes()),
        (SqlType::Bytes, Value::Bytes(bytes), _) => out.extend_from_slice(bytes),
        (SqlType::Double, Value::Float64(number), _) => {
            out.extend(scalar::canonical(*number).to_be_bytes());
        }
        (SqlType::BigInt | SqlType::Timestamp, _, Some(number)) => out.extend(number.to_be_bytes()),
        (SqlType::Integer | SqlType::Date | SqlType::Time, _, Some(number)) => {
            out.extend(i32::try_from(number).map_err(|_| scalar::out_of_range(ty))?.to_be_bytes());
        }
        _ => return Err(mismatch(ty, value.type_name())),
    }
    Ok(())
}
