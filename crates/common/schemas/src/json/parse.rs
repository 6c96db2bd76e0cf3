//! Reads a JSON text into a tree, within the limits on depth and on the length of numbers.

use std::collections::BTreeMap;

use super::Json;
use crate::InvalidSchema;
use crate::limits::{JSON_DEPTH_MAX, JSON_NUMBER_BYTES_MAX};
use crate::scan::{Dialect, Scanner, Token};

/// An object with more members than this finds repeated keys through an index.
const SCANNED_MEMBERS_MAX: usize = 16;

#[derive(Clone)]
struct SchemaText<const COMMENTS: bool>;

impl<const COMMENTS: bool> Dialect for SchemaText<COMMENTS> {
    type Error = InvalidSchema;
    const DEPTH_MAX: usize = JSON_DEPTH_MAX;
    const COMMENTS: bool = COMMENTS;

    #[cold]
    fn expected(wanted: &str, text: &str, at: usize) -> InvalidSchema {
        let rest = text.get(at..).unwrap_or_default();
        let is_open = rest.strip_prefix("/*").is_some_and(|comment| !comment.contains("*/"));
        let problem = match rest.chars().next() {
            _ if COMMENTS && is_open => "a comment has no end".to_owned(),
            Some(found) => format!("expected {wanted} but found {found:?}"),
            None => format!("expected {wanted} but the text ends"),
        };
        error(&problem, text, at)
    }

    fn too_deep(text: &str, at: usize) -> InvalidSchema {
        error(&format!("the JSON is nested deeper than {JSON_DEPTH_MAX} levels"), text, at)
    }
}

pub(super) fn document<const COMMENTS: bool>(text: &str) -> Result<Json, InvalidSchema> {
    let mut parser = Parser { text, scanner: Scanner::<SchemaText<COMMENTS>>::new(text) };
    let value = parser.value(0)?;
    parser.scanner.end().map(|()| value)
}

struct Parser<'a, D> {
    text: &'a str,
    scanner: Scanner<'a, D>,
}

impl<D: Dialect<Error = InvalidSchema>> Parser<'_, D> {
    fn value(&mut self, depth: usize) -> Result<Json, InvalidSchema> {
        match self.scanner.peek()? {
            Token::Object => self.object(depth),
            Token::Array => self.array(depth),
            token => self.scalar(token),
        }
    }

    fn scalar(&mut self, token: Token) -> Result<Json, InvalidSchema> {
        let start = self.scanner.position();
        match token {
            Token::String => self.scanner.string().map(|text| Json::String(text.into_owned())),
            Token::Number => match self.scanner.number()? {
                number if number.len() <= JSON_NUMBER_BYTES_MAX => Ok(Json::Number(number.into())),
                _ => {
                    let problem = format!("a number has over {JSON_NUMBER_BYTES_MAX} digits");
                    Err(error(&problem, self.text, start))
                }
            },
            Token::Boolean => self.scanner.boolean().map(Json::Bool),
            _ => self.scanner.null().map(|()| Json::Null),
        }
    }

    fn array(&mut self, depth: usize) -> Result<Json, InvalidSchema> {
        let mut items = Vec::new();
        let mut more = self.scanner.open(b']', depth)?;
        while more {
            items.push(self.value(depth + 1)?);
            more = self.scanner.more(b']')?;
        }
        Ok(Json::Array(items))
    }

    fn object(&mut self, depth: usize) -> Result<Json, InvalidSchema> {
        let mut members: Vec<(String, Json)> = Vec::new();
        let mut later_positions = BTreeMap::new();
        let mut more = self.scanner.open(b'}', depth)?;
        while more {
            let key = self.scanner.key()?.into_owned();
            let value = self.value(depth + 1)?;
            let first = members.iter().take(SCANNED_MEMBERS_MAX).position(|(name, _)| *name == key);
            let position = match first {
                Some(position) => position,
                None if members.len() < SCANNED_MEMBERS_MAX => members.len(),
                None => *later_positions.entry(key.clone()).or_insert(members.len()),
            };
            match members.get_mut(position) {
                Some(member) => member.1 = value,
                None => members.push((key, value)),
            }
            more = self.scanner.more(b'}')?;
        }
        Ok(Json::Object(members))
    }
}

fn error(problem: &str, text: &str, at: usize) -> InvalidSchema {
    let before = text.get(..at).unwrap_or_default();
    let line = before.matches('\n').count() + 1;
    let column = before.chars().rev().take_while(|character| *character != '\n').count() + 1;
    InvalidSchema::new(format!("{problem} at line {line}, column {column}"))
}
