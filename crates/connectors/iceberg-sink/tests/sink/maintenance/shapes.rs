//! Draws nested schemas, changes that Iceberg allows, and values.

use headwater_formats::{Decimal, Schema, SchemaBuilder, Type, Value};
use headwater_types::SplitMix64;
use serde_json::{Value as Json, json};

pub struct Shape {
    is_optional: bool,
    kind: Kind,
}

enum Kind {
    Plain(Type),
    Decimal { digits: u32 },
    List(Box<Shape>),
    Map(Box<Shape>),
    Struct(Vec<Shape>),
}

pub fn below(random: &mut SplitMix64, bound: usize) -> usize {
    random.draw() as usize % bound
}

impl Shape {
    /// The first field is an int, which can partition the table.
    pub fn row(random: &mut SplitMix64) -> Self {
        let first = Self { is_optional: true, kind: Kind::Plain(Type::Int32) };
        let fields = vec![first, Self::new(random, 3), Self::new(random, 1)];
        Self { is_optional: false, kind: Kind::Struct(fields) }
    }

    fn new(random: &mut SplitMix64, depth: usize) -> Self {
        let kind = match below(random, 6 + 6 * depth) {
            plain @ 0..4 => {
                Kind::Plain([Type::Boolean, Type::Int32, Type::Float32, Type::String][plain])
            }
            4 | 5 => Kind::Decimal { digits: [4, 12, 20][below(random, 3)] },
            it if it % 4 == 0 => Kind::List(Self::new(random, depth - 1).into()),
            it if it % 4 == 1 => Kind::Map(Self::new(random, depth - 1).into()),
            _ => Kind::Struct(vec![Self::new(random, depth - 1)]),
        };
        Self { is_optional: below(random, 2) == 0, kind }
    }

    pub fn change(&mut self, random: &mut SplitMix64) {
        match &mut self.kind {
            Kind::Plain(it @ Type::Int32) => *it = Type::Int64,
            Kind::Plain(it @ Type::Float32) => *it = Type::Float64,
            Kind::Plain(_) => {}
            Kind::Decimal { digits } => *digits = (*digits + 8).min(36),
            Kind::List(it) | Kind::Map(it) => it.change(random),
            Kind::Struct(fields) => {
                for field in &mut *fields {
                    field.is_optional |= below(random, 4) == 0;
                    if below(random, 2) == 0 {
                        field.change(random);
                    }
                }
                if below(random, fields.len()) == 0 {
                    fields.push(Self::new(random, 1));
                }
            }
        }
    }

    pub fn schema(&self) -> Schema {
        let builder = match &self.kind {
            Kind::Plain(it) => SchemaBuilder::new(*it),
            Kind::Decimal { digits } => {
                SchemaBuilder::decimal(2).parameter("connect.decimal.precision", digits.to_string())
            }
            Kind::List(it) => SchemaBuilder::array(it.schema()),
            Kind::Map(it) => {
                SchemaBuilder::map(SchemaBuilder::new(Type::String).build().unwrap(), it.schema())
            }
            Kind::Struct(fields) => fields
                .iter()
                .enumerate()
                .fold(SchemaBuilder::new(Type::Struct), |all, (index, it)| {
                    all.field(format!("f{index}"), it.schema())
                }),
        };
        if self.is_optional { builder.optional() } else { builder }.build().unwrap()
    }

    /// A value, and the form in which the reader must give it.
    pub fn value(&self, random: &mut SplitMix64) -> (Value, Json) {
        if self.is_optional && below(random, 5) == 0 {
            return (Value::Null, Json::Null);
        }
        let (number, length) = (below(random, 9) as i32 - 4, below(random, 4));
        let real = f64::from(number) / 4.0;
        match &self.kind {
            Kind::Plain(Type::Boolean) => (Value::Boolean(number > 0), json!(number > 0)),
            Kind::Plain(Type::Int32) => (Value::Int32(number), json!(number)),
            Kind::Plain(Type::Int64) => (Value::Int64(number.into()), json!(number)),
            Kind::Plain(Type::Float32) => (Value::Float32(real as f32), json!(real)),
            Kind::Plain(Type::Float64) => (Value::Float64(real), json!(real)),
            Kind::Plain(_) => ("ab".repeat(length).into(), json!("ab".repeat(length))),
            Kind::Decimal { digits } => {
                let unscaled = i128::from(number) * 10_i128.pow(digits - 1) + 1;
                (Value::Decimal(Decimal::new(unscaled, 2).unwrap()), json!(unscaled.to_string()))
            }
            Kind::List(it) => {
                let (values, expected) = (0..length).map(|_| it.value(random)).unzip();
                (Value::Array(values), Json::Array(expected))
            }
            Kind::Map(it) => {
                let entries = (0..length).map(|key| {
                    let (value, expected) = it.value(random);
                    ((key.to_string().into(), value), json!([key.to_string(), expected]))
                });
                let (values, expected) = entries.unzip();
                (Value::Map(values), Json::Array(expected))
            }
            Kind::Struct(fields) => {
                let (values, expected): (_, Vec<_>) =
                    fields.iter().map(|it| it.value(random)).unzip();
                let named =
                    expected.into_iter().enumerate().map(|(index, it)| (format!("f{index}"), it));
                (Value::Struct(values), named.filter(|it| !it.1.is_null()).collect())
            }
        }
    }
}
