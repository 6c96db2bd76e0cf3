//! Names of schemas and fields that Avro accepts, by Debezium's rules.

use std::fmt::Write;

/// The treatment of characters that Avro does not allow in a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Adjustment {
    None,
    Underscore,
    Unicode,
}

impl Adjustment {
    pub fn new(mode: &str) -> Self {
        match mode {
            "avro" => Self::Underscore,
            "avro_unicode" => Self::Unicode,
            _ => Self::None,
        }
    }

    pub fn schema(self, name: &str) -> String {
        self.adjust(name, true)
    }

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
