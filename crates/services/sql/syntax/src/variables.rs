//! The variables of `DEFINE`, and their substitution.
//!
//! A value must never change the shape of a statement, because a program may pass its user's input in a
//! variable. Within quotes, the value's quotes are doubled. Outside, the value must be one name or constant.

use std::borrow::Cow;
use std::collections::BTreeMap;

use crate::keywords::is_reserved;
use crate::lexer::{FIRST, Kind, Lexer, Token, variable_name};
use crate::{Position, STATEMENT_BYTES_MAX, SqlError};

/// The variables of a session. The case of a name does not count.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Variables {
    /// The name as written and the value, by the name in upper case.
    values: BTreeMap<String, (String, String)>,
}

impl Variables {
    /// Sets a variable.
    pub fn define(&mut self, name: &str, value: &str) {
        self.values.insert(name.to_ascii_uppercase(), (name.to_owned(), value.to_owned()));
    }

    /// Removes a variable, if it exists.
    pub fn undefine(&mut self, name: &str) {
        self.values.remove(&name.to_ascii_uppercase());
    }

    /// The names and values, ordered by name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.values.values().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    fn get(&self, name: &str) -> Option<&str> {
        self.values.get(&name.to_ascii_uppercase()).map(|(_, value)| value.as_str())
    }

    pub(crate) fn substitute<'a>(
        &self,
        text: &'a str,
        start: Position,
    ) -> Result<Cow<'a, str>, SqlError> {
        check_size(text, start)?;
        if !text.contains("${") {
            return Ok(Cow::Borrowed(text));
        }
        let mut lexer = Lexer::new(text, start);
        let (mut out, mut copied) = (String::new(), 0);
        while let Some(token) = lexer.next()? {
            out.push_str(text.get(copied..token.offset).unwrap_or_default());
            copied = token.end_offset();
            match token.kind {
                Kind::Variable => self.replace_bare(token, &mut out)?,
                Kind::Text | Kind::QuotedName => self.replace_quoted(token, &mut out)?,
                _ => out.push_str(token.text),
            }
            check_size(&out, start)?;
        }
        Ok(Cow::Owned(out))
    }

    fn replace_bare(&self, token: Token<'_>, out: &mut String) -> Result<(), SqlError> {
        let name = variable_name(token.text).unwrap_or_default();
        let Some(value) = self.get(name) else {
            let error = token.error(format!("The variable {name} is not defined."));
            return Err(error.suggest(name, self.iter().map(|(name, _)| name)));
        };
        if !is_name_or_constant(value) {
            return Err(token.error(format!(
                "Outside quotes, the variable {name} must hold one name or constant."
            )));
        }
        // Two minus signs would start a comment.
        if value.starts_with('-') {
            out.push(' ');
        }
        out.push_str(value);
        Ok(())
    }

    /// An unknown variable stays, because a text may hold `${..}` for another reader. `$${name}` gives
    /// `${name}`.
    fn replace_quoted(&self, token: Token<'_>, out: &mut String) -> Result<(), SqlError> {
        let quote = token.text.get(..1).unwrap_or_default();
        let mut rest = token.text;
        while let Some((before, after)) = rest.find("${").and_then(|at| rest.split_at_checked(at)) {
            out.push_str(before);
            let known = variable_name(after).and_then(|name| Some((name.len(), self.get(name)?)));
            let used_bytes = match known {
                Some((name_bytes, value)) if !before.ends_with('$') => {
                    out.push_str(&value.replace(quote, &quote.repeat(2)));
                    name_bytes + "${}".len()
                }
                Some(_) => "$".len(),
                None => {
                    out.push('$');
                    "$".len()
                }
            };
            rest = after.get(used_bytes..).unwrap_or_default();
            check_size(out, token.position)?;
        }
        out.push_str(rest);
        Ok(())
    }
}

fn is_name_or_constant(value: &str) -> bool {
    let unsigned = value.strip_prefix('-').unwrap_or(value);
    let Ok(Some(token)) = Lexer::new(unsigned, FIRST).next() else { return false };
    match token.kind {
        Kind::Number => token.text == unsigned,
        Kind::Text | Kind::QuotedName => token.text == value,
        Kind::Word => {
            token.text == value
                && (!is_reserved(value)
                    || ["TRUE", "FALSE", "NULL"].iter().any(|word| token.is(word)))
        }
        Kind::Variable | Kind::Symbol | Kind::End => false,
    }
}

fn check_size(text: &str, position: Position) -> Result<(), SqlError> {
    if text.len() > STATEMENT_BYTES_MAX {
        return Err(SqlError::at(
            position,
            format!("A statement may have at most {STATEMENT_BYTES_MAX} bytes."),
        ));
    }
    Ok(())
}
