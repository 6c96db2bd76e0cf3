//! The declaration of a column: its type, its default and its attributes.

use super::parser::Parser;
use super::tokens::Token;
use headwater_mysql::quote_name;
use std::fmt::{self, Display};

/// The name that the catalog has for each type, and its other spellings.
const TYPES: &[(&str, &[&str])] = &[
    ("tinyint", &["int1"]),
    ("smallint", &["int2"]),
    ("mediumint", &["int3", "middleint"]),
    ("int", &["int4", "integer"]),
    ("bigint", &["int8"]),
    ("float", &["float4"]),
    ("double", &["double precision", "float8"]),
    ("decimal", &["dec", "numeric", "fixed"]),
    ("bit", &[]),
    ("year", &["sql_tsi_year"]),
    ("date", &[]),
    ("time", &[]),
    ("datetime", &[]),
    ("timestamp", &[]),
    ("varchar", &["char varying", "character varying", "varcharacter"]),
    ("char", &["character"]),
    ("binary", &[]),
    ("varbinary", &[]),
    ("tinyblob", &[]),
    ("blob", &[]),
    ("mediumblob", &["long varbinary"]),
    ("longblob", &[]),
    ("tinytext", &[]),
    ("text", &[]),
    ("mediumtext", &["long varchar", "long char varying", "long"]),
    ("longtext", &[]),
    ("enum", &[]),
    ("set", &[]),
    ("json", &[]),
    ("point", &[]),
    ("geometry", &["linestring", "polygon", "multipoint", "multilinestring", "multipolygon"]),
    ("geometrycollection", &["geomcollection"]),
    ("vector", &[]),
    ("uuid", &[]),
    ("inet4", &[]),
    ("inet6", &[]),
    ("bool", &["boolean"]),
    ("serial", &[]),
    ("real", &[]),
    ("nvarchar", &["nchar varchar", "nchar varying"]),
    ("nchar", &[]),
    ("unknown", &[]),
];

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Type {
    /// The catalog's name, such as `varchar`.
    pub name: &'static str,
    /// The numbers in parentheses.
    pub sizes: Vec<u32>,
    pub labels: Vec<String>,
    pub is_unsigned: bool,
    pub charset: Option<String>,
}

/// A default that a schema can show.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Literal {
    Number(String),
    Text(String),
    Bytes(Vec<u8>),
    Now,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Declared {
    pub name: String,
    pub kind: Type,
    pub is_optional: bool,
    pub default: Option<Literal>,
    pub comment: Option<String>,
    /// In a system-versioned table, this column tells when a row was changed or deleted.
    pub is_row_end: bool,
}

/// The things that a column's attributes say about its table.
#[derive(Default)]
pub(super) struct Implied {
    pub is_primary: bool,
    pub is_unique: bool,
    pub is_versioned: bool,
    pub is_generated: bool,
    pub has_default_expression: bool,
}

impl Type {
    /// It stands for a type of the catalog that the parser does not know.
    pub(crate) const UNKNOWN: Self = Self {
        name: "unknown",
        sizes: Vec::new(),
        labels: Vec::new(),
        is_unsigned: false,
        charset: None,
    };

    pub(crate) fn is_text(&self) -> bool {
        matches!(self.name, "char" | "varchar" | "enum" | "set") || self.name.ends_with("text")
    }

    pub(crate) fn is_large(&self) -> bool {
        self.name.ends_with("text") || self.name.ends_with("blob")
    }

    pub(crate) fn size(&self, index: usize) -> Option<u32> {
        self.sizes.get(index).copied()
    }
}

impl Parser<'_> {
    /// Reads a declaration up to its end, or up to `FIRST` or `AFTER`.
    pub(super) fn column(&mut self) -> Option<(Declared, Implied)> {
        let (name, is_serial) = (self.column_name()?, self.is_at("serial"));
        let mut column =
            Declared { name, kind: self.kind()?, is_optional: !is_serial, ..Declared::default() };
        let mut implied = Implied { is_unique: is_serial, ..Implied::default() };
        while !self.is_at_item_end() && !self.is_at("first after") {
            self.attribute(&mut column, &mut implied)?;
        }
        Some((column, implied))
    }

    pub(crate) fn kind(&mut self) -> Option<Type> {
        let is_national = self.eat("national");
        let &(name, _) = TYPES
            .iter()
            .find(|(name, others)| others.iter().any(|it| self.eat_phrase(it)) || self.eat(name))?;
        let mut kind = Type { name, ..Type::default() };
        if matches!(name, "enum" | "set") {
            let label = |it: &mut Self| match it.rest.pop_front()? {
                Token::Text(text) => Some(text.trim_end_matches(' ').to_owned()),
                _ => None,
            };
            kind.labels = self.list(label)?;
        } else if self.has_sign(0, '(') {
            kind.sizes = self.list(Self::number)?;
        }
        let utf8 = || Some("utf8mb3".to_owned());
        match (name, kind.sizes.as_slice()) {
            ("bool", _) => (kind.name, kind.sizes) = ("tinyint", vec![1]),
            ("serial", _) => (kind.name, kind.is_unsigned) = ("bigint", true),
            ("real", _) if self.dialect.is_real_float() => kind.name = "float",
            ("real", _) => kind.name = "double",
            ("float", [..=24]) => kind.sizes.clear(),
            ("float", [_]) => (kind.name, kind.sizes) = ("double", Vec::new()),
            ("nchar", _) => (kind.name, kind.charset) = ("char", utf8()),
            ("nvarchar", _) => (kind.name, kind.charset) = ("varchar", utf8()),
            ("json", _) if self.dialect.is_mariadb => {
                (kind.name, kind.charset) = ("longtext", Some("utf8mb4".to_owned()));
            }
            _ if is_national => kind.charset = utf8(),
            _ => {}
        }
        loop {
            if self.eat("unsigned zerofill") {
                kind.is_unsigned = true;
            } else if !self.eat("signed") {
                return Some(kind);
            }
        }
    }

    fn attribute(&mut self, column: &mut Declared, implied: &mut Implied) -> Option<()> {
        const SHORT_CHARSETS: [(&str, &str); 3] =
            [("ascii", "latin1"), ("unicode", "ucs2"), ("byte", "binary")];
        if self.eat_phrase("not null") || self.eat("auto_increment") {
            column.is_optional = false;
        } else if self.eat("null") {
            column.is_optional = true;
        } else if self.eat("default") {
            let is_null = self.is_at("null");
            column.default = self.default()?;
            implied.has_default_expression = column.default.is_none() && !is_null;
        } else if self.eat_phrase("on update") {
            self.default()?;
        } else if self.eat_phrase("serial default value") {
            (column.is_optional, implied.is_unique) = (false, true);
        } else if self.eat("unique") {
            implied.is_unique = true;
            self.eat("key");
        } else if self.eat_phrase("primary key") || self.eat("key") {
            implied.is_primary = true;
        } else if self.eat("comment") {
            column.comment = Some(self.word()?).filter(|it| !it.is_empty());
        } else if let Some(charset) = self.charset() {
            column.kind.charset = column.kind.charset.take().or(charset);
        } else if let Some((_, name)) = SHORT_CHARSETS.iter().find(|it| self.eat(it.0)) {
            column.kind.charset = Some((*name).to_owned());
        } else if self.eat_phrase("as row") {
            (column.is_optional, column.is_row_end) = (false, self.is_at("end"));
            self.expect("start end")?;
        } else if self.eat("as") {
            implied.is_generated = true;
            self.skip()?;
        } else if self.eat("check") {
            self.skip()?;
        } else if self.eat("constraint") {
            self.skip_name_before("check")?;
        } else if self.eat("references") {
            self.reference()?;
        } else if self.eat_phrase("with system versioning") {
            implied.is_versioned = true;
        } else if self.has_sign(1, '=') {
            // An option of the storage engine.
            self.rest.drain(..2);
            self.word()?;
        } else if self.eat("column_format storage srid engine_attribute secondary_engine_attribute")
        {
            self.word()?;
        } else if !self.eat_phrase("without system versioning") {
            self.expect(
                "binary generated always virtual stored persistent visible invisible not enforced secondary compressed",
            )?;
        }
        Some(())
    }

    fn skip_name_before(&mut self, words: &str) -> Option<()> {
        if self.is_at(words) { Some(()) } else { self.skip() }
    }

    fn reference(&mut self) -> Option<()> {
        self.name()?;
        self.skip_parentheses()?;
        if self.eat("match") {
            self.skip()?;
        }
        while self.eat_phrase("on delete") || self.eat_phrase("on update") {
            self.eat("set no");
            self.skip()?;
        }
        Some(())
    }

    /// The inner `None` stands for `NULL` and for an expression.
    pub(crate) fn default(&mut self) -> Option<Option<Literal>> {
        let has_text = matches!(self.rest.get(1), Some(Token::Text(_)));
        let (word, is_sign, is_text) = match self.rest.front()? {
            Token::Word(word) => (*word, false, false),
            other => ("", matches!(other, Token::Sign(_)), matches!(other, Token::Text(_))),
        };
        Some(if self.has_sign(0, '(') {
            self.skip().map(|()| None)?
        } else if word.starts_with("0x") || word.starts_with("0b") {
            self.skip()?;
            bytes(word.get(1..2)?, word.get(2..)?)
        } else if is_sign || word.starts_with(|it: char| it.is_ascii_digit()) {
            Some(Literal::Number(self.signed_number()?))
        } else if has_text && self.eat("x b") {
            bytes(word, &self.word()?)
        } else if self.eat("true false") {
            Some(Literal::Number(u8::from(word.eq_ignore_ascii_case("true")).to_string()))
        } else if self.eat("current_timestamp now localtime localtimestamp") {
            self.skip_parentheses().map(|()| Some(Literal::Now))?
        } else if is_text || has_text {
            // A character set or the type of a time may come first.
            if !is_text {
                self.skip()?;
            }
            Some(Literal::Text(self.texts()))
        } else {
            // MariaDB also takes a column, a function or a sequence.
            self.eat_phrase("next value for");
            self.name()?;
            self.skip_parentheses().map(|()| None)?
        })
    }

    /// Adjacent texts are one.
    fn texts(&mut self) -> String {
        let mut all = String::new();
        while let Some(Token::Text(text)) = self.rest.front() {
            all += text;
            self.rest.pop_front();
        }
        all
    }

    /// Joins the tokens of `-1.5e-3`.
    fn signed_number(&mut self) -> Option<String> {
        let mut number = String::from(if self.eat_sign('-') { "-" } else { "" });
        self.eat_sign('+');
        loop {
            let is_open = !number.ends_with(|it: char| it.is_ascii_alphanumeric());
            match self.rest.front() {
                Some(Token::Word(word))
                    if is_open && word.starts_with(|it: char| it.is_ascii_digit()) =>
                {
                    number += word;
                }
                Some(Token::Sign('.')) => number.push('.'),
                Some(Token::Sign(sign @ ('-' | '+'))) if number.ends_with(['e', 'E']) => {
                    number.push(*sign);
                }
                _ => return number.parse::<f64>().ok().map(|_| number),
            }
            self.rest.pop_front();
        }
    }
}

fn bytes(radix: &str, digits: &str) -> Option<Literal> {
    Some(Literal::Bytes(match radix {
        "x" | "X" => hex::decode(format!("{}{digits}", "0".repeat(digits.len() % 2))).ok()?,
        _ => {
            let all = u64::from_str_radix(digits, 2).ok()?.to_be_bytes();
            all.into_iter().skip(8_usize.saturating_sub(digits.len().div_ceil(8))).collect()
        }
    }))
}

fn quote_text(text: &str) -> String {
    format!("'{}'", text.replace('\\', "\\\\").replace('\'', "''"))
}

/// The form that [`Parser::column`] reads back.
impl Display for Declared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Type { name, sizes, labels, is_unsigned, charset } = &self.kind;
        write!(f, "{} {name}", quote_name(&self.name))?;
        let sizes = sizes.iter().map(u32::to_string);
        let arguments: Vec<_> = sizes.chain(labels.iter().map(|it| quote_text(it))).collect();
        if !arguments.is_empty() {
            write!(f, "({})", arguments.join(","))?;
        }
        f.write_str(if *is_unsigned { " unsigned" } else { "" })?;
        if let Some(charset) = charset {
            write!(f, " charset {}", quote_name(charset))?;
        }
        f.write_str(if self.is_row_end { " as row end" } else { "" })?;
        f.write_str(if self.is_optional { " null" } else { " not null" })?;
        match &self.default {
            Some(Literal::Number(number)) => write!(f, " default {number}")?,
            Some(Literal::Text(text)) => write!(f, " default {}", quote_text(text))?,
            Some(Literal::Bytes(bytes)) => write!(f, " default x'{}'", hex::encode(bytes))?,
            Some(Literal::Now) => f.write_str(" default now()")?,
            None => {}
        }
        self.comment.iter().try_for_each(|it| write!(f, " comment {}", quote_text(it)))
    }
}
