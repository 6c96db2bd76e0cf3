//! The signature of a function, and the reader of its text.

use std::fmt;

use headwater_sql_syntax::SqlType;

/// The types that a function takes and gives, such as `(text STRING, [length INT]) -> STRING`.
///
/// | Text | Meaning |
/// |---|---|
/// | `name INT` | A parameter. Its name is in lower case, and may be left out. |
/// | `INT`, `ARRAY<STRING>`, `STRUCT<A DATE>` | A type of SQL. A narrower number widens to it. |
/// | `DECIMAL` | Any decimal. As the result, it is the type of the first decimal argument. |
/// | `T`, or another capital letter | Any type. All its uses widen to one type. |
/// | `ANY` | Any type. As the result, it needs [`Call::returns`](crate::Call::returns). |
/// | `UNIT` | A unit of time, which arrives as its milliseconds. |
/// | `INT?` | The body also gets NULL. Without `?`, NULL gives NULL, or an aggregate skips the row. |
/// | `INT...` | Any number of arguments. One parameter may have this. |
/// | `[INT]` | An optional parameter, at the end. |
/// | `const count INT` | The argument must be a constant. |
///
/// A call takes the signature that needs the least widening, and of those the first.
#[derive(Clone, Debug)]
pub struct Signature {
    pub(super) parameters: Vec<Parameter>,
    pub(super) result: Pattern,
}

#[derive(Clone, Debug)]
pub(crate) struct Parameter {
    name: String,
    pub(super) pattern: Pattern,
    pub(super) count: Count,
    pub(super) nullable: bool,
    pub(super) constant: bool,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Count {
    One,
    Optional,
    Many,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Pattern {
    Exact(SqlType),
    Decimal,
    Any,
    Unit,
    Generic(char),
    Array(Box<Pattern>),
    Map(Box<Pattern>, Box<Pattern>),
    Struct(Vec<(String, Pattern)>),
    Lambda(Vec<Pattern>, Box<Pattern>),
}

impl Signature {
    /// The name and the type of each parameter, and whether it repeats. A name may be empty.
    pub fn parameters(&self) -> impl Iterator<Item = (&str, String, bool)> {
        self.parameters.iter().map(|p| (&*p.name, p.pattern.to_string(), p.count == Count::Many))
    }

    /// The type of the result.
    pub fn result(&self) -> String {
        self.result.to_string()
    }

    /// Reads a signature. The error names the thing that the text lacks.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let mut reader = Reader(text);
        reader.expect("(")?;
        let parameters = reader.list(")", Reader::parameter)?;
        reader.expect("->")?;
        let result = reader.pattern()?;
        let mut counts = parameters.iter().map(|p| p.count).skip_while(|c| *c == Count::One);
        let ordered = match counts.next() {
            Some(Count::Many) => counts.all(|count| count == Count::One),
            _ => counts.all(|count| count == Count::Optional),
        };
        if !ordered {
            return Err("either one repeated parameter, or optional ones at the end".to_owned());
        }
        if !reader.0.trim().is_empty() {
            return Err("an end after the type of the result".to_owned());
        }
        Ok(Self { parameters, result })
    }
}

struct Reader<'a>(&'a str);

impl<'a> Reader<'a> {
    fn eat(&mut self, token: &str) -> bool {
        self.0.trim_start().strip_prefix(token).map(|rest| self.0 = rest).is_some()
    }

    fn expect(&mut self, token: &str) -> Result<(), String> {
        if self.eat(token) { Ok(()) } else { Err(format!("{token} before \"{}\"", self.0)) }
    }

    fn word(&mut self) -> &'a str {
        let text = self.0.trim_start();
        let end = text.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(text.len());
        let (word, rest) = text.split_at(end);
        self.0 = rest;
        word
    }

    fn list<T>(
        &mut self,
        close: &str,
        item: fn(&mut Self) -> Result<T, String>,
    ) -> Result<Vec<T>, String> {
        let mut items = Vec::new();
        while !self.eat(close) {
            if !items.is_empty() {
                self.expect(",")?;
            }
            items.push(item(self)?);
        }
        Ok(items)
    }

    fn parameter(&mut self) -> Result<Parameter, String> {
        let optional = self.eat("[");
        let constant = self.eat("const ");
        let named = self.0.trim_start().starts_with(char::is_lowercase);
        let name = if named { self.word() } else { "" }.to_owned();
        let pattern = self.pattern()?;
        let nullable = self.eat("?");
        let count = match optional {
            true => self.expect("]").map(|()| Count::Optional)?,
            false if self.eat("...") => Count::Many,
            false => Count::One,
        };
        Ok(Parameter { name, pattern, count, nullable, constant })
    }

    fn pattern(&mut self) -> Result<Pattern, String> {
        use SqlType::*;
        if self.eat("(") {
            let parameters = self.list(")", Self::pattern)?;
            self.expect("=>")?;
            return Ok(Pattern::Lambda(parameters, self.pattern()?.into()));
        }
        Ok(match self.word() {
            "ANY" => Pattern::Any,
            "UNIT" => Pattern::Unit,
            "INT" => Pattern::Exact(Integer),
            "VARCHAR" => Pattern::Exact(String),
            "DECIMAL" if self.eat("(") => {
                let digits =
                    |r: &mut Self| r.word().parse::<u32>().map_err(|_| "a number".to_owned());
                match self.list(")", digits)?[..] {
                    [precision, scale] if precision >= scale.max(1) => {
                        Pattern::Exact(Decimal { precision, scale })
                    }
                    _ => return Err("a precision and a scale".to_owned()),
                }
            }
            "DECIMAL" => Pattern::Decimal,
            "STRUCT" if self.eat("<") => {
                Pattern::Struct(self.list(">", |r| Ok((r.word().to_owned(), r.pattern()?)))?)
            }
            word @ ("ARRAY" | "MAP") if self.eat("<") => {
                match (word, &self.list(">", Self::pattern)?[..]) {
                    ("ARRAY", [item]) => Pattern::Array(item.clone().into()),
                    ("MAP", [key, value]) => Pattern::Map(key.clone().into(), value.clone().into()),
                    _ => return Err("one type for ARRAY, and two for MAP".to_owned()),
                }
            }
            word => match word.as_bytes() {
                [letter @ b'A'..=b'Z'] => Pattern::Generic((*letter).into()),
                _ => [Boolean, Integer, BigInt, Double, String, Bytes, Time, Date, Timestamp]
                    .into_iter()
                    .find(|ty| ty.base_name() == word)
                    .map(Pattern::Exact)
                    .ok_or_else(|| format!("a type in place of \"{word}\""))?,
            },
        })
    }
}

fn joined(items: impl Iterator<Item = impl ToString>) -> String {
    items.map(|item| item.to_string()).collect::<Vec<_>>().join(", ")
}

impl fmt::Display for Signature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parameters = self.parameters.iter().map(|parameter| {
            let plain = format!("{} {}", parameter.name, parameter.pattern);
            match (parameter.count, plain.trim_start()) {
                (Count::One, plain) => plain.to_owned(),
                (Count::Optional, plain) => format!("[{plain}]"),
                (Count::Many, plain) => format!("{plain}..."),
            }
        });
        write!(f, "({}) -> {}", joined(parameters), self.result)
    }
}

impl fmt::Display for Pattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Exact(SqlType::Integer) => f.write_str("INT"),
            Self::Exact(ty) => write!(f, "{ty}"),
            Self::Decimal => f.write_str("DECIMAL"),
            Self::Any => f.write_str("ANY"),
            Self::Unit => f.write_str("UNIT"),
            Self::Generic(letter) => write!(f, "{letter}"),
            Self::Array(item) => write!(f, "ARRAY<{item}>"),
            Self::Map(key, value) => write!(f, "MAP<{key}, {value}>"),
            Self::Struct(fields) => {
                write!(f, "STRUCT<{}>", joined(fields.iter().map(|(n, ty)| format!("{n} {ty}"))))
            }
            Self::Lambda(from, to) => write!(f, "({}) => {to}", joined(from.iter())),
        }
    }
}
