//! Types and lists of columns.

use super::{Distinct, Parsed, Parser};
use crate::bounds::NAMED_TYPES_BYTES_MAX;
use crate::lexer::Kind;
use crate::{Column, DECIMAL_DIGITS_MAX, DEPTH_MAX, Name, Role, SourceKind, SqlError, SqlType};

const SIMPLE: [(&str, SqlType); 11] = [
    ("BOOLEAN", SqlType::Boolean),
    ("INT", SqlType::Integer),
    ("INTEGER", SqlType::Integer),
    ("BIGINT", SqlType::BigInt),
    ("DOUBLE", SqlType::Double),
    ("STRING", SqlType::String),
    ("VARCHAR", SqlType::String),
    ("BYTES", SqlType::Bytes),
    ("TIME", SqlType::Time),
    ("DATE", SqlType::Date),
    ("TIMESTAMP", SqlType::Timestamp),
];

/// PostgreSQL's names. A type from `CREATE TYPE` hides them.
const ALIASES: [(&str, SqlType); 10] = [
    ("BOOL", SqlType::Boolean),
    ("SMALLINT", SqlType::Integer),
    ("INT4", SqlType::Integer),
    ("INT8", SqlType::BigInt),
    ("REAL", SqlType::Double),
    ("FLOAT", SqlType::Double),
    ("FLOAT8", SqlType::Double),
    ("TEXT", SqlType::String),
    ("BYTEA", SqlType::Bytes),
    ("TIMESTAMPTZ", SqlType::Timestamp),
];

/// `NUMERIC` without a precision.
const NUMERIC: SqlType = SqlType::Decimal { precision: 58, scale: 20 };

/// The names of the types that the language has.
pub(super) fn built_in<'a>() -> impl Iterator<Item = &'a str> {
    SIMPLE.into_iter().map(|(word, _)| word).chain(["DECIMAL", "ARRAY", "MAP", "STRUCT"])
}

impl Parser<'_> {
    /// Columns with commas between them. `kind` decides how a key is spelled.
    pub(super) fn columns(&mut self, kind: Option<SourceKind>) -> Parsed<Vec<Column>> {
        let mut names = Distinct::default();
        self.list(&mut |parser| {
            let name = names.add(parser.name("the name of a column")?)?.text;
            Ok(Column { name, ty: parser.ty()?, role: parser.role(kind)? })
        })
    }

    fn role(&mut self, kind: Option<SourceKind>) -> Parsed<Role> {
        let token = self.peek();
        match kind {
            Some(SourceKind::Stream) if token.is("PRIMARY") => {
                return Err(token.error(
                    "A stream has no PRIMARY KEY, because its keys may repeat. Write KEY.",
                ));
            }
            Some(SourceKind::Table) if token.is("KEY") => {
                return Err(token.error("The key of a table identifies a row. Write PRIMARY KEY."));
            }
            _ => {}
        }
        if (kind != Some(SourceKind::Table) && self.eat("KEY"))
            || (kind != Some(SourceKind::Stream) && self.eat_phrase("PRIMARY KEY")?)
        {
            Ok(Role::Key)
        } else if self.eat("HEADERS") {
            Ok(Role::Headers)
        } else if let Some(name) = self.after("HEADER (", Self::text)? {
            self.expect(")")?;
            Ok(Role::Header(name))
        } else {
            Ok(Role::Value)
        }
    }

    pub(super) fn ty(&mut self) -> Parsed<SqlType> {
        self.type_within(DEPTH_MAX - self.nesting)
    }

    fn type_within(&mut self, levels: usize) -> Parsed<SqlType> {
        let name = self.any_name("a type")?;
        let below = levels.checked_sub(1).ok_or_else(|| too_deep(&name))?;
        let ty = match name.text.as_str() {
            "ARRAY" => {
                self.expect("<")?;
                SqlType::array(self.type_within(below)?)
            }
            "MAP" => {
                self.expect("<")?;
                let key = self.type_within(below)?;
                self.expect(",")?;
                SqlType::map(key, self.type_within(below)?)
            }
            "STRUCT" => return self.fields(below).map(SqlType::Struct),
            "DECIMAL" => return self.decimal(&name),
            "NUMERIC" if !self.types.contains_key(&name.text) => {
                return if self.peek().is("(") { self.decimal(&name) } else { Ok(NUMERIC) };
            }
            "DOUBLE" if self.eat_quietly("PRECISION") => return Ok(SqlType::Double),
            _ => return self.plain_type(&name, levels),
        };
        self.expect(">")?;
        Ok(ty)
    }

    fn fields(&mut self, levels: usize) -> Parsed<Vec<(String, SqlType)>> {
        if self.eat_quietly("<>") {
            return Ok(Vec::new());
        }
        self.expect("<")?;
        let mut names = Distinct::default();
        self.list_until(">", &mut |parser| {
            Ok((
                names.add(parser.any_name("the name of a field")?)?.text,
                parser.type_within(levels)?,
            ))
        })
    }

    fn decimal(&mut self, name: &Name) -> Parsed<SqlType> {
        if !self.eat("(") {
            return Err(
                name.error("A DECIMAL needs a precision and a scale, as in DECIMAL(10, 2).")
            );
        }
        let precision = self.count()?;
        self.expect(",")?;
        let scale = self.count()?;
        self.expect(")")?;
        if !(1..=DECIMAL_DIGITS_MAX).contains(&precision) {
            return Err(name.error(format!(
                "The precision of a DECIMAL must be from 1 to {DECIMAL_DIGITS_MAX}."
            )));
        }
        if scale > precision {
            return Err(name.error("The scale of a DECIMAL may not be greater than its precision."));
        }
        Ok(SqlType::Decimal { precision, scale })
    }

    fn plain_type(&mut self, name: &Name, levels: usize) -> Parsed<SqlType> {
        if let Some((_, ty)) = SIMPLE.into_iter().find(|(word, _)| *word == name.text) {
            // ksqlDB once printed `VARCHAR(STRING)`, and it ignores a length.
            let parameter = self.ahead(1);
            if ty == SqlType::String
                && (parameter.is("STRING") || parameter.kind == Kind::Number)
                && self.eat_quietly("(")
            {
                self.advance();
                self.expect(")")?;
            }
            return Ok(ty);
        }
        let Some(ty) = self.types.get(&name.text) else {
            if let Some((_, ty)) = ALIASES.into_iter().find(|(word, _)| *word == name.text) {
                return Ok(ty);
            }
            let known = built_in().chain(self.types.keys().map(String::as_str));
            return Err(name
                .error(format!("The type {name} does not exist."))
                .suggest(&name.text, known));
        };
        if self::levels(ty) > levels {
            return Err(too_deep(name));
        }
        self.named_types_bytes += ty.to_string().len();
        if self.named_types_bytes > NAMED_TYPES_BYTES_MAX {
            return Err(name.error(format!(
                "Written out, the named types of a statement may have at most {NAMED_TYPES_BYTES_MAX} bytes."
            )));
        }
        Ok(ty.clone())
    }
}

/// The levels of a type that the parser has made.
pub(super) fn levels(ty: &SqlType) -> usize {
    1 + match ty {
        SqlType::Array(element) => levels(element),
        SqlType::Map(key, value) => levels(key).max(levels(value)),
        SqlType::Struct(fields) => fields.iter().map(|(_, field)| levels(field)).max().unwrap_or(0),
        _ => 0,
    }
}

fn too_deep(name: &Name) -> SqlError {
    name.error(format!(
        "A type may have at most {DEPTH_MAX} levels, with those of the expression around it."
    ))
}
