//! Debezium's built-in custom converters, which give chosen columns another type.

use crate::column::{Column, Kind};
use headwater_connector::{Finding, Setting, Settings};
use headwater_debezium::filter::Patterns;
use headwater_formats::{Type, Value};

pub(crate) const CONVERTERS: Setting = Setting::list(
    "converters",
    "Names for Debezium's `TinyIntOneToBooleanConverter` and `JdbcSinkDataTypesConverter`. `NAME.type` is the class, and `NAME.` starts its settings.",
);
const PACKAGES: [&str; 2] =
    ["io.debezium.connector.binlog.converters", "io.debezium.connector.mysql.converters"];

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Conversion {
    Boolean,
    /// 1 for a positive number, and 0 for any other.
    Bit,
    Float32,
    Float64,
}

struct Rule {
    conversion: Conversion,
    /// Without patterns, the rule takes all columns of its type.
    columns: Patterns,
    checks_length: bool,
}

pub(crate) struct Converters(Vec<Rule>);

impl Converters {
    pub(crate) fn new(settings: &Settings) -> Result<Self, Finding> {
        let mut rules = Vec::new();
        for name in settings.list(CONVERTERS) {
            let full = |key: &str| format!("{name}.{key}");
            let get = |key: &str| settings.given().get(&full(key)).map_or("", |it| it.trim());
            let is_on = |key| get(key).is_empty() || get(key).eq_ignore_ascii_case("true");
            let rule = |conversion, key| {
                let columns = Patterns::parse(&full(key), get(key))?;
                Ok(Rule { conversion, columns, checks_length: is_on("length.checker") })
            };
            let class = get("type").rsplit_once('.').filter(|it| PACKAGES.contains(&it.0));
            match class.map(|it| it.1) {
                Some("TinyIntOneToBooleanConverter") => {
                    rules.push(rule(Conversion::Boolean, "selector")?)
                }
                Some("JdbcSinkDataTypesConverter") if get("selector.string").is_empty() => {
                    let is_double = is_on("treat.real.as.double");
                    let real = if is_double { Conversion::Float64 } else { Conversion::Float32 };
                    let both =
                        [rule(Conversion::Bit, "selector.boolean")?, rule(real, "selector.real")?];
                    rules.extend(both.into_iter().filter(|it| !it.columns.is_empty()));
                }
                Some("JdbcSinkDataTypesConverter") => {
                    let reason =
                        "it is not supported: the connector adds no source types to schemas";
                    return Err(Finding::new(full("selector.string"), reason));
                }
                _ => {
                    let reason = format!(
                        "the worker runs no Java classes: use TinyIntOneToBooleanConverter or JdbcSinkDataTypesConverter of {}",
                        PACKAGES[0]
                    );
                    return Err(Finding::new(full("type"), reason));
                }
            }
        }
        Ok(Self(rules))
    }

    /// The first conversion that takes the column with this full name.
    pub(crate) fn find(&self, name: &str, column: &Column) -> Option<Conversion> {
        let fits = |rule: &&Rule| match (rule.conversion, &column.kind) {
            (Conversion::Boolean, Kind::Int { bytes: 1, .. }) => {
                column.is_boolean || !rule.checks_length
            }
            (Conversion::Bit, kind) => matches!(kind, Kind::Int { bytes: ..8, .. } | Kind::Bit(1)),
            (Conversion::Boolean, _) => false,
            (_, kind) => matches!(kind, Kind::Float { .. } | Kind::Double),
        };
        let rule =
            self.0.iter().filter(fits).find(|it| it.columns.is_empty() || it.columns.matches(name));
        rule.map(|it| it.conversion)
    }
}

impl Conversion {
    pub(crate) fn kind(self) -> Type {
        match self {
            Self::Boolean => Type::Boolean,
            Self::Bit => Type::Int16,
            Self::Float32 => Type::Float32,
            Self::Float64 => Type::Float64,
        }
    }

    pub(crate) fn apply(self, value: Value) -> Value {
        let number = match value {
            Value::Boolean(it) => it.into(),
            Value::Int8(it) => it.into(),
            Value::Int16(it) => it.into(),
            Value::Int32(it) => it.into(),
            Value::Int64(it) => it as f64,
            Value::Float32(it) => it.into(),
            Value::Float64(it) => it,
            other => return other,
        };
        match self {
            Self::Boolean => (number != 0.0).into(),
            Self::Bit => i16::from(number > 0.0).into(),
            Self::Float32 => (number as f32).into(),
            Self::Float64 => number.into(),
        }
    }
}
