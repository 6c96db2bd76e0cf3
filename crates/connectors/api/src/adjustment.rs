//! Names of schemas and fields that Avro accepts, by Debezium's rules.

use std::fmt::Write;

/// The treatment of characters that Avro does not allow in a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(clippy::exhaustive_enums, reason = "it is internal")]
pub enum Adjustment {
    /// They stay.
    None,
    /// Each becomes `_`.
    Underscore,
    /// Each becomes `_u` and its code.
    Unicode,
}

impl Adjustment {
    /// Reads the value of a setting such as `field.name.adjustment.mode`.
    pub fn new(mode: &str) -> Self {
        match mode {
            "avro" => Self::Underscore,
            "avro_unicode" => Self::Unicode,
            _ => Self::None,
        }
    }

    /// Adjusts a schema's name, and keeps its dots.
    pub fn schema(self, name: &str) -> String {
        self.adjust(name, true)
    }

    /// Adjusts a field's name.
    pub fn field(self, name: &str) -> String {
        self.adjust(name, false)
    }

    fn adjust(self, name: &str, allows_dots: bool) -> String {
        if self == Self::None {
            return name.to_owned();
        }
        let mut out = String::new();
        for (index, unit) in name.encode_utf16().enumerate() {
            match (u8::try_from(unit).map_or('\0', char::from), self) {
                (it @ ('a'..='z' | 'A'..='Z'), _) => out.push(it),
                (it @ '0'..='9', _) if index > 0 => out.push(it),
                ('.', _) if index > 0 && allows_dots => out.push('.'),
                (it @ '0'..='9', Self::Underscore) => out.extend(['_', it]),
                (_, Self::Underscore) => out.push('_'),
                _ => drop(write!(out, "_u{unit:04x}")),
            }
        }
        out
    }
}
