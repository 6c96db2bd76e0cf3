//! The definition of one config, and the validation of a value against it.
//!
//! The messages of [`ConfigProblem`] match those of Apache Kafka 4.3.1, because scripts and client test suites compare
//! them. Start reading at [`ConfigSpec::parse`].

use super::{ConfigProblem, ShareStart};
use headwater_types::java::double_text;
use std::collections::BTreeSet;

/// The type of a config's value, as DescribeConfigs reports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConfigType {
    /// `true` or `false`.
    Boolean,
    /// Any text.
    String,
    /// A 32-bit integer.
    Int,
    /// A 16-bit integer.
    Short,
    /// A 64-bit integer.
    Long,
    /// A floating-point number.
    Double,
    /// A comma-separated list of strings.
    List,
    /// The name of a Java class; kept as text, never loaded.
    Class,
    /// A sensitive string, which is hidden from DescribeConfigs and logs.
    Password,
}

impl ConfigType {
    /// This config type's code in DescribeConfigs responses.
    pub const fn code(self) -> i8 {
        match self {
            ConfigType::Boolean => 1,
            ConfigType::String => 2,
            ConfigType::Int => 3,
            ConfigType::Short => 4,
            ConfigType::Long => 5,
            ConfigType::Double => 6,
            ConfigType::List => 7,
            ConfigType::Class => 8,
            ConfigType::Password => 9,
        }
    }

    /// Kafka's name of the type, e.g. `LONG`.
    pub const fn name(self) -> &'static str {
        match self {
            ConfigType::Boolean => "BOOLEAN",
            ConfigType::String => "STRING",
            ConfigType::Int => "INT",
            ConfigType::Short => "SHORT",
            ConfigType::Long => "LONG",
            ConfigType::Double => "DOUBLE",
            ConfigType::List => "LIST",
            ConfigType::Class => "CLASS",
            ConfigType::Password => "PASSWORD",
        }
    }
}

/// A config's default.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DefaultValue {
    /// No default. Kafka requires the config to be set, but Headwater does not: see the config's description.
    Required,
    /// No default.
    Null,
    /// The default value, as text.
    Text(&'static str),
}

/// A constraint on a value, in addition to its type.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Check {
    /// No constraint.
    Any,
    /// An inclusive minimum.
    AtLeast(i64),
    /// An inclusive range.
    Between(i64, i64),
    /// 1 to 9, or -1 for the codec's own default.
    GzipLevel,
    /// An inclusive range of floating-point numbers.
    Ratio(f64, f64),
    /// One of these strings, case-sensitive.
    OneOf(&'static [&'static str]),
    /// One of these strings, ignoring case.
    OneOfAnyCase(&'static [&'static str]),
    /// A possibly empty list whose elements must be among these values.
    SomeOf(&'static [&'static str]),
    /// A non-empty list whose elements must be among these values.
    AtLeastOneOf(&'static [&'static str]),
    /// A list with at least one element.
    NonEmptyList,
    /// A non-empty string.
    NonEmpty,
    /// `partition:broker` pairs, or `*`.
    ThrottledReplicas,
    /// `latest`, `earliest` or `by_duration:` with an ISO 8601 duration.
    ShareOffsetReset,
}

/// A config's importance level, as in Kafka's documentation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Importance {
    /// Should be reviewed before running in production.
    High,
    /// May need tuning in some deployments.
    Medium,
    /// Rarely needs to be changed.
    Low,
}

/// Whether a broker config can change while brokers run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UpdateMode {
    /// Cannot change. It is set at startup from the file, the environment or the command line.
    ReadOnly,
    /// Can be updated at runtime for a single broker.
    PerBroker,
    /// Can be updated dynamically, either for one broker or as a cluster-wide default.
    ClusterWide,
}

/// Whether a config has an effect in Headwater.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    /// The config is implemented and takes effect.
    Works,
    /// The config is accepted, validated, stored and described, but has no effect until its feature is implemented.
    Later,
    /// The config is accepted, validated and described, but has no effect, because Headwater lacks its feature.
    Inapplicable,
}

/// The definition of one config: its name, type, default and constraints.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct ConfigSpec {
    /// Its name, e.g. `retention.ms`.
    pub name: &'static str,
    /// The type of its value.
    pub kind: ConfigType,
    /// Its default.
    pub default: DefaultValue,
    /// The constraint on its value.
    pub check: Check,
    /// The config's importance level, as in Kafka's documentation.
    pub importance: Importance,
    /// Whether the config can be updated dynamically. Topic and group configs always can.
    pub update: UpdateMode,
    /// To what extent Headwater supports this config.
    pub status: Status,
    /// Whether the config is internal. DescribeConfigs lists an internal config only if it is set.
    pub internal: bool,
    /// Whether the config is specific to Headwater, and unknown to Kafka.
    pub own: bool,
    /// A one-line description.
    pub doc: &'static str,
}

/// A value after its type was checked.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    /// A boolean.
    Bool(bool),
    /// An integer of any width.
    Int(i64),
    /// A floating-point number.
    Double(f64),
    /// The parts of a list.
    List(Vec<String>),
    /// A value of any other config type, kept as text.
    Text(String),
}

impl ConfigSpec {
    /// The default's text, where there is one.
    pub const fn default_text(&self) -> Option<&'static str> {
        match self.default {
            DefaultValue::Text(text) => Some(text),
            DefaultValue::Required | DefaultValue::Null => None,
        }
    }

    /// Whether the value is hidden from DescribeConfigs and logs.
    pub const fn sensitive(&self) -> bool {
        matches!(self.kind, ConfigType::Password)
    }

    /// Parses a config value, and checks its type and range.
    ///
    /// # Errors
    /// The value is invalid. The error has the message that Kafka would return to the client.
    pub fn parse(&self, text: &str) -> Result<Value, ConfigProblem> {
        let value = self.parse_type(text)?;
        self.check_value(&value)?;
        Ok(value)
    }

    fn parse_type(&self, text: &str) -> Result<Value, ConfigProblem> {
        let trimmed = text.trim();
        let number = |parsed: Option<i64>| match parsed {
            Some(n) => Ok(Value::Int(n)),
            None => Err(self.invalid(text, &format!("Not a number of type {}", self.kind.name()))),
        };
        match self.kind {
            ConfigType::Boolean if trimmed.eq_ignore_ascii_case("true") => Ok(Value::Bool(true)),
            ConfigType::Boolean if trimmed.eq_ignore_ascii_case("false") => Ok(Value::Bool(false)),
            ConfigType::Boolean => {
                Err(self.invalid(text, "Expected value to be either true or false"))
            }
            ConfigType::Int => number(trimmed.parse::<i32>().ok().map(i64::from)),
            ConfigType::Short => number(trimmed.parse::<i16>().ok().map(i64::from)),
            ConfigType::Long => number(trimmed.parse::<i64>().ok()),
            ConfigType::Double => match parse_double(trimmed) {
                Some(n) => Ok(Value::Double(n)),
                None => Err(self.invalid(text, "Not a number of type DOUBLE")),
            },
            ConfigType::List => Ok(Value::List(distinct(split_list(trimmed)))),
            ConfigType::String | ConfigType::Class | ConfigType::Password => {
                Ok(Value::Text(trimmed.to_owned()))
            }
        }
    }

    fn check_value(&self, value: &Value) -> Result<(), ConfigProblem> {
        match value {
            Value::Bool(_) => Ok(()),
            Value::Int(n) => self.check_int(*n),
            Value::Double(n) => self.check_double(*n),
            Value::List(parts) => self.check_list(parts),
            Value::Text(text) => self.check_text(text),
        }
    }

    fn check_int(&self, n: i64) -> Result<(), ConfigProblem> {
        match self.check {
            Check::AtLeast(least) | Check::Between(least, _) if n < least => {
                Err(self.invalid(n, &format!("Value must be at least {least}")))
            }
            Check::Between(_, most) if n > most => {
                Err(self.invalid(n, &format!("Value must be no more than {most}")))
            }
            Check::GzipLevel if n != -1 && !(1..=9).contains(&n) => {
                Err(self.invalid(n, "Value must be between 1 and 9 or equal to -1"))
            }
            _ => Ok(()),
        }
    }

    fn check_double(&self, n: f64) -> Result<(), ConfigProblem> {
        match self.check {
            Check::Ratio(least, _) if n < least => {
                Err(self.invalid(double_text(n), &format!("Value must be at least {least}")))
            }
            Check::Ratio(_, most) if n > most => {
                Err(self.invalid(double_text(n), &format!("Value must be no more than {most}")))
            }
            _ => Ok(()),
        }
    }

    fn check_list(&self, parts: &[String]) -> Result<(), ConfigProblem> {
        if self.check == Check::ThrottledReplicas {
            return self.check_throttled(parts);
        }
        let valid = match self.check {
            Check::NonEmptyList if parts.is_empty() => Some("any non-empty value".to_owned()),
            Check::AtLeastOneOf(valid) if parts.is_empty() => {
                Some(format!("[{}]", valid.join(", ")))
            }
            _ => None,
        };
        if let Some(valid) = valid {
            return Err(ConfigProblem::invalid(format!(
                "Configuration '{}' must not be empty. Valid values include: {valid}",
                self.name
            )));
        }
        for part in parts {
            match self.check {
                _ if part.is_empty() => {
                    return Err(ConfigProblem::invalid(format!(
                        "Configuration '{}' values must not be empty.",
                        self.name
                    )));
                }
                Check::SomeOf(valid) | Check::AtLeastOneOf(valid)
                    if !valid.contains(&part.as_str()) =>
                {
                    return Err(self.not_one_of(part, valid));
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn check_throttled(&self, parts: &[String]) -> Result<(), ConfigProblem> {
        let all = matches!(parts, [one] if one == "*");
        let is_number = |text: &str| !text.is_empty() && text.chars().all(|c| c.is_ascii_digit());
        let is_pair =
            |part: &String| part.split_once(':').is_some_and(|(p, b)| is_number(p) && is_number(b));
        if all || parts.iter().all(is_pair) {
            return Ok(());
        }
        let why = format!(
            "{} must be the literal '*' or a list of replicas in the following format: \
             [partitionId]:[brokerId],[partitionId]:[brokerId],...",
            self.name
        );
        Err(self.invalid(format!("[{}]", parts.join(", ")), &why))
    }

    fn check_text(&self, text: &str) -> Result<(), ConfigProblem> {
        match self.check {
            Check::OneOf(valid) if !valid.contains(&text) => Err(self.not_one_of(text, valid)),
            Check::OneOfAnyCase(valid) if !valid.iter().any(|v| v.eq_ignore_ascii_case(text)) => {
                let why = format!("String must be one of (case insensitive): {}", valid.join(", "));
                Err(self.invalid(text, &why))
            }
            Check::NonEmpty if text.is_empty() => {
                Err(self.invalid(text, "String must be non-empty"))
            }
            Check::ShareOffsetReset if ShareStart::parse(text).is_none() => {
                let why = format!(
                    "Invalid value `{text}` for configuration {}. The value must be either \
                     'earliest', 'latest' or of the format 'by_duration:<PnDTnHnMn.nS>'.",
                    self.name
                );
                Err(self.invalid(text, &why))
            }
            _ => Ok(()),
        }
    }

    fn not_one_of(&self, value: &str, valid: &[&str]) -> ConfigProblem {
        self.invalid(value, &format!("String must be one of: {}", valid.join(", ")))
    }

    fn invalid(&self, value: impl std::fmt::Display, why: &str) -> ConfigProblem {
        ConfigProblem::invalid_value(self.name, value, why)
    }
}

impl Value {
    /// The text that DescribeConfigs shows.
    pub fn to_text(&self) -> String {
        match self {
            Value::Bool(b) => b.to_string(),
            Value::Int(n) => n.to_string(),
            Value::Double(n) => double_text(*n),
            Value::List(parts) => parts.join(","),
            Value::Text(text) => text.clone(),
        }
    }
}

/// Splits a comma-separated list and trims each item, as Kafka does. A blank text gives an empty list.
pub fn split_list(text: &str) -> Vec<String> {
    let trimmed = text.trim();
    if trimmed.is_empty() {
        return Vec::new();
    }
    trimmed.split(',').map(|part| part.trim().to_owned()).collect()
}

/// Removes duplicates, keeping the first occurrence. As in Kafka, a duplicate in a list config is not an error.
fn distinct(parts: Vec<String>) -> Vec<String> {
    let mut seen = BTreeSet::new();
    parts.into_iter().filter(|part| seen.insert(part.clone())).collect()
}

/// Parses a double. As in Java, `NaN` and `Infinity` must be spelled exactly so; `nan` and `inf` are rejected.
fn parse_double(text: &str) -> Option<f64> {
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    let spelled = matches!(unsigned, "NaN" | "Infinity");
    if !spelled && unsigned.chars().any(|c| c.is_ascii_alphabetic() && !matches!(c, 'e' | 'E')) {
        return None;
    }
    text.parse().ok()
}
