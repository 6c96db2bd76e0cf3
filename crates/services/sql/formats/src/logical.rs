//! The logical types of Debezium and Avro that hold a time in an integer or a text.

use crate::json::parse_time;
use crate::scalar::{self, Outcome, mismatch};
use headwater_formats::Logical::{self, Date, Time, Timestamp};
use headwater_formats::{Schema, SchemaBuilder, Type, Value};
use headwater_sql_syntax::SqlType;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

const MILLISECOND_NANOS: i64 = 1_000_000;
const DAY_NANOS: i64 = scalar::DAY_MS as i64 * MILLISECOND_NANOS;

/// The names of Debezium's schemas start with this. The other names are Avro's.
const DEBEZIUM: &str = "io.debezium.time.";

/// The name, the meaning, and the nanoseconds in a unit. A text has no unit.
const ENCODINGS: [(&str, Logical, Option<i64>); 18] = [
    ("io.debezium.time.Date", Date, Some(DAY_NANOS)),
    ("io.debezium.time.IsoDate", Date, None),
    ("io.debezium.time.Time", Time, Some(MILLISECOND_NANOS)),
    ("io.debezium.time.MicroTime", Time, Some(1_000)),
    ("io.debezium.time.NanoTime", Time, Some(1)),
    ("io.debezium.time.IsoTime", Time, None),
    ("io.debezium.time.ZonedTime", Time, None),
    ("io.debezium.time.Timestamp", Timestamp, Some(MILLISECOND_NANOS)),
    ("io.debezium.time.MicroTimestamp", Timestamp, Some(1_000)),
    ("io.debezium.time.NanoTimestamp", Timestamp, Some(1)),
    ("io.debezium.time.IsoTimestamp", Timestamp, None),
    ("io.debezium.time.ZonedTimestamp", Timestamp, None),
    ("time-micros", Time, Some(1_000)),
    ("timestamp-micros", Timestamp, Some(1_000)),
    ("timestamp-nanos", Timestamp, Some(1)),
    ("local-timestamp-millis", Timestamp, Some(MILLISECOND_NANOS)),
    ("local-timestamp-micros", Timestamp, Some(1_000)),
    ("local-timestamp-nanos", Timestamp, Some(1)),
];

/// The times within a value that SQL sees as integers or texts. An array has those of its items.
///
/// The catalog stores it.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Times {
    /// The name of the value's logical type.
    Named(String),
    /// The fields of a struct.
    Fields(TimesByName),
}

/// The columns or fields that hold [`Times`].
pub type TimesByName = BTreeMap<String, Times>;

impl Times {
    /// `ty` is the type that was inferred from `schema`, so the recursion ends.
    pub(crate) fn of(schema: &Schema, ty: &SqlType) -> Option<Self> {
        match ty {
            SqlType::Array(item) => Self::of(&*schema.value_schema()?, item),
            SqlType::Struct(types) => {
                let fields = schema.fields().zip(types).filter_map(|(field, (name, ty))| {
                    Some((name.clone(), Self::of(&field.schema(), ty)?))
                });
                Some(TimesByName::from_iter(fields)).filter(|it| !it.is_empty()).map(Self::Fields)
            }
            _ => Encoding::foreign(schema).map(|(name, _)| Self::Named(name.to_owned())),
        }
    }

    /// The times in a field of a struct.
    pub fn field(&self, name: &str) -> Option<&Self> {
        if let Self::Fields(fields) = self { fields.get(name) } else { None }
    }

    /// The type of the time, and the count of its units in a millisecond. A date and a text have 1.
    pub fn meaning(&self) -> Option<(SqlType, i64)> {
        let Self::Named(name) = self else { return None };
        let (_, encoding) = Encoding::named(name)?;
        Some((encoding.ty(), encoding.unit_nanos.map_or(1, |it| (MILLISECOND_NANOS / it).max(1))))
    }

    /// The nanoseconds in a unit of each, if both are numbers and their times compare.
    pub fn units_with(&self, other: &Self) -> Option<[i64; 2]> {
        let (Self::Named(one), Self::Named(other)) = (self, other) else { return None };
        let (one, other) = (Encoding::named(one)?.1, Encoding::named(other)?.1);
        ((one.kind == Time) == (other.kind == Time)).then_some([one.unit_nanos?, other.unit_nanos?])
    }

    /// Gives the schema of an integer or a text its logical type.
    pub(crate) fn mark(&self, builder: SchemaBuilder) -> SchemaBuilder {
        match self {
            Self::Named(name) if name.starts_with(DEBEZIUM) => builder.name(name).version(1),
            Self::Named(name) => builder.parameter(Logical::AVRO_TIME, name),
            Self::Fields(_) => builder,
        }
    }
}

/// Whether the text of a time has digits that SQL's milliseconds lack.
pub(crate) fn has_submillis(text: &str) -> bool {
    let fraction = text.split_once('.').map_or("", |it| it.1);
    fraction.bytes().take_while(u8::is_ascii_digit).skip(3).any(|it| it != b'0')
}

/// The way in which a value holds a time.
#[derive(Clone, Copy, PartialEq)]
pub(crate) struct Encoding {
    kind: Logical,
    unit_nanos: Option<i64>,
}

impl Encoding {
    fn named(name: &str) -> Option<(&'static str, Self)> {
        let found = ENCODINGS.iter().find(|(known, ..)| *known == name);
        found.map(|&(name, kind, unit_nanos)| (name, Self { kind, unit_nanos }))
    }

    /// The name and the encoding of a logical type that Connect itself lacks.
    pub fn foreign(schema: &Schema) -> Option<(&'static str, Self)> {
        let names = [schema.parameter(Logical::AVRO_TIME), schema.name()];
        let (name, encoding) = names.into_iter().flatten().find_map(Self::named)?;
        let fits = match encoding.unit_nanos {
            Some(_) => matches!(schema.kind(), Type::Int32 | Type::Int64),
            None => schema.kind() == Type::String,
        };
        (fits && schema.logical().is_none()).then_some((name, encoding))
    }

    fn of(schema: &Schema) -> Option<Self> {
        match schema.logical() {
            Some(kind @ (Date | Time | Timestamp)) => Some(Self::of_sql(kind)),
            _ => Self::foreign(schema).map(|(_, encoding)| encoding),
        }
    }

    fn of_sql(kind: Logical) -> Self {
        Self { kind, unit_nanos: Some(if kind == Date { DAY_NANOS } else { MILLISECOND_NANOS }) }
    }

    /// The encodings of two schemas, if a time must change on its way from the first to the second.
    pub fn pair(from: &Schema, to: &Schema) -> Option<[Self; 2]> {
        let (old, new) = (Self::of(from)?, Self::of(to)?);
        let only_scales = old.kind == new.kind && old.unit_nanos.and(new.unit_nanos).is_some();
        (old != new && (to.logical().is_some() || only_scales)).then_some([old, new])
    }

    /// Whether its numbers are finer than SQL's milliseconds.
    pub fn has_other_unit(self) -> bool {
        self.unit_nanos.is_some() && self != Self::of_sql(self.kind)
    }

    /// Whether its numbers or texts can have digits that SQL's milliseconds lack.
    pub fn is_finer(self) -> bool {
        self.kind != Date && self.unit_nanos.is_none_or(|it| it < MILLISECOND_NANOS)
    }

    pub fn ty(self) -> SqlType {
        match self.kind {
            Date => SqlType::Date,
            Time => SqlType::Time,
            _ => SqlType::Timestamp,
        }
    }

    /// Whether a time is too precise for the encoding `to`.
    pub fn rounds(self, value: &Value, to: Self) -> bool {
        if let Some(text) = value.as_str() {
            return has_submillis(text);
        }
        let [from, to] = [self, to].map(|it| i128::from(it.unit_nanos.unwrap_or(1)));
        scalar::integer_of(value).is_some_and(|count| i128::from(count) * from % to != 0)
    }

    /// The same time as a value of `ty` in the encoding `to`. It is rounded down.
    pub fn convert(self, value: &Value, to: Self, ty: &SqlType) -> Outcome<Value> {
        if let Some(text) = value.as_str() {
            let time = parse_time(text, &self.ty()).ok_or_else(|| mismatch(ty, "other text"))?;
            return Self::of_sql(self.kind).convert(&time, to, ty);
        }
        let count = scalar::integer_of(value).ok_or_else(|| mismatch(ty, value.type_name()))?;
        let mut nanos = i128::from(count) * i128::from(self.unit_nanos.unwrap_or(1));
        if to.kind == Time && self.kind != Time {
            nanos = nanos.rem_euclid(DAY_NANOS.into());
        }
        let count = nanos.div_euclid(to.unit_nanos.unwrap_or(1).into());
        scalar::whole(count.try_into().map_err(|_| scalar::out_of_range(ty))?, ty)
    }
}
