//! Parses a `.proto` text into a tree.
//!
//! The parser checks the grammar and the bounds. Like Confluent's, it resolves no name and knows
//! no option, so a stored schema parses even if `protoc` would refuse it.

use std::collections::BTreeMap;

use super::scanner::{Parsed, Scanner};
use super::tree::{
    Constant, Enum, Extend, FIELD_NUMBER_MAX, Field, File, ImportKind, Kind, Literal, Message,
    Method, Oneof, Service, Setting, Span,
};
use crate::InvalidSchema;
use crate::limits::{PROTOBUF_DEPTH_MAX, PROTOBUF_NAME_BYTES_MAX};

pub(super) fn parse(text: &str) -> Parsed<File> {
    let file = Parser { input: Scanner::new(text), proto3: false, depth: 0 }.file()?;
    check_full_names(&file.top, file.package.len())?;
    Ok(file)
}

/// Every type repeats the names around it in its full name, so their sum needs a bound.
fn check_full_names(message: &Message, scope_bytes: usize) -> Parsed<()> {
    if scope_bytes > PROTOBUF_NAME_BYTES_MAX {
        return Err(InvalidSchema::new(format!(
            "the full name of message {:.40} is longer than {PROTOBUF_NAME_BYTES_MAX} bytes",
            message.name
        )));
    }
    message.children().try_for_each(|it| check_full_names(it, scope_bytes + 1 + it.name.len()))
}

struct Parser<'a> {
    input: Scanner<'a>,
    proto3: bool,
    /// The number of open messages and option values.
    depth: usize,
}

impl Parser<'_> {
    fn file(&mut self) -> Parsed<File> {
        let mut file = File::default();
        if self.input.take_word("syntax") {
            self.input.require('=')?;
            file.syntax = Some(match &self.input.string()?[..] {
                b"proto2" => "proto2",
                b"proto3" => "proto3",
                _ => return Err(self.input.error("the syntax must be \"proto2\" or \"proto3\"")),
            });
            self.proto3 = file.syntax == Some("proto3");
            self.input.require(';')?;
        }
        while self.input.peek().is_some() {
            if file.package.is_empty() && self.input.take_word("package") {
                file.package = self.package()?;
            } else if self.input.take_word("import") {
                file.imports.push(self.import()?);
            } else if self.input.take_word("service") {
                file.services.push(self.service()?);
            } else if self.input.peek_word() == "edition" {
                return Err(self.input.error("editions are not supported; use proto2 or proto3"));
            } else if !self.input.take(';') && !self.declaration(&mut file.top)? {
                return Err(self.input.expected("a message, enum, service, import or option"));
            }
        }
        Ok(file)
    }

    fn package(&mut self) -> Parsed<String> {
        let package = self.input.dotted_name()?;
        if package.starts_with('.') || package.split('.').count() > PROTOBUF_DEPTH_MAX {
            let reason = format!("a package is 1 to {PROTOBUF_DEPTH_MAX} names with dots between");
            return Err(self.input.error(reason));
        }
        self.input.require(';')?;
        Ok(package)
    }

    fn import(&mut self) -> Parsed<(ImportKind, String)> {
        let kind = if self.input.take_word("public") {
            ImportKind::Public
        } else if self.input.take_word("weak") {
            ImportKind::Weak
        } else {
            ImportKind::Plain
        };
        let name = String::from_utf8(self.input.string()?)
            .map_err(|_| self.input.error("the name of an import is not UTF-8"))?;
        self.input.require(';')?;
        Ok((kind, name))
    }

    /// Reads a statement that both a file and a message can hold. False if another one follows.
    fn declaration(&mut self, parent: &mut Message) -> Parsed<bool> {
        if self.input.take_word("message") {
            let name = self.input.name()?;
            parent.messages.push(self.message(name)?);
        } else if self.input.take_word("enum") {
            parent.enums.push(self.enumeration()?);
        } else if self.input.take_word("extend") {
            let mut extend = Extend { target: self.input.dotted_name()?, fields: Vec::new() };
            self.input.require('{')?;
            while self.in_block() {
                extend.fields.push(self.field()?);
            }
            parent.extends.push(extend);
        } else {
            return self.option_statement(&mut parent.options);
        }
        Ok(true)
    }

    /// Skips empty statements. False after the closing brace.
    fn in_block(&mut self) -> bool {
        while self.input.take(';') {}
        !self.input.take('}')
    }

    fn descend(&mut self) -> Parsed<()> {
        self.depth += 1;
        if self.depth > PROTOBUF_DEPTH_MAX {
            let reason = format!("the schema is nested deeper than {PROTOBUF_DEPTH_MAX} levels");
            return Err(self.input.error(reason));
        }
        Ok(())
    }

    fn message(&mut self, name: String) -> Parsed<Message> {
        self.descend()?;
        let mut message = Message { name, ..Message::default() };
        self.input.require('{')?;
        while self.in_block() {
            if self.input.take_word("reserved") {
                message.reserved.push(self.spans(FIELD_NUMBER_MAX)?);
                self.input.require(';')?;
            } else if self.input.take_word("extensions") {
                message.extensions.push((self.spans(FIELD_NUMBER_MAX)?, self.option_list()?));
                self.input.require(';')?;
            } else if self.input.take_word("oneof") {
                message.oneofs.push(self.oneof()?);
            } else if !self.declaration(&mut message)? {
                message.fields.push(self.field()?);
            }
        }
        self.depth -= 1;
        Ok(message)
    }

    fn oneof(&mut self) -> Parsed<Oneof> {
        let mut oneof = Oneof { name: self.input.name()?, ..Oneof::default() };
        self.input.require('{')?;
        while self.in_block() {
            if !self.option_statement(&mut oneof.options)? {
                oneof.fields.push(self.field_after(None)?);
            }
        }
        Ok(oneof)
    }

    fn field(&mut self) -> Parsed<Field> {
        let word = self.input.peek_word();
        let label = ["optional", "required", "repeated"].into_iter().find(|label| *label == word);
        match label {
            Some("required") if self.proto3 => {
                return Err(self.input.error("proto3 has no required fields"));
            }
            None if !self.proto3 && word != "map" => {
                return Err(self.input.expected("'optional', 'required' or 'repeated' (proto2)"));
            }
            Some(label) => _ = self.input.take_word(label),
            None => {}
        }
        self.field_after(label)
    }

    fn field_after(&mut self, label: Option<&'static str>) -> Parsed<Field> {
        let type_name = self.input.dotted_name()?;
        let mut kind = if type_name == "map" && self.input.take('<') {
            if label.is_some() {
                return Err(self.input.error("a map field takes no label"));
            }
            let key = self.input.dotted_name()?;
            self.input.require(',')?;
            let value = self.input.dotted_name()?;
            self.input.require('>')?;
            Kind::Map(key, value)
        } else {
            Kind::Named(type_name)
        };
        let name = self.input.name()?;
        self.input.require('=')?;
        let number = self.input.number()?;
        let mut options = self.option_list()?;
        options.sort_by_key(|option| (option.is("json_name"), option.is("default")));
        if matches!(&kind, Kind::Named(name) if name == "group") && self.input.peek() == Some('{') {
            kind = Kind::Group(Box::new(self.message(name.clone())?));
        } else {
            self.input.require(';')?;
        }
        Ok(Field { label, kind, name, number, options })
    }

    fn spans(&mut self, max: i32) -> Parsed<Vec<Span>> {
        let mut spans = Vec::new();
        while spans.is_empty() || self.input.take(',') {
            if self.input.at_string() {
                spans.push(Span::Name(self.input.string()?));
                continue;
            }
            let start = self.input.number()?;
            spans.push(if !self.input.take_word("to") {
                Span::Number(start)
            } else if self.input.take_word("max") {
                Span::Range(start, max)
            } else {
                Span::Range(start, self.input.number()?.min(max))
            });
        }
        Ok(spans)
    }

    fn enumeration(&mut self) -> Parsed<Enum> {
        let mut result = Enum { name: self.input.name()?, ..Enum::default() };
        self.input.require('{')?;
        while self.in_block() {
            if self.option_statement(&mut result.options)? {
                continue;
            }
            if self.input.take_word("reserved") {
                result.reserved.push(self.spans(i32::MAX)?);
            } else {
                let name = self.input.name()?;
                self.input.require('=')?;
                let number = self.input.number()?;
                result.constants.push(Constant { name, number, options: self.option_list()? });
            }
            self.input.require(';')?;
        }
        Ok(result)
    }

    fn service(&mut self) -> Parsed<Service> {
        let mut service = Service { name: self.input.name()?, ..Service::default() };
        self.input.require('{')?;
        while self.in_block() {
            if self.input.take_word("rpc") {
                service.methods.push(self.method()?);
            } else if !self.option_statement(&mut service.options)? {
                return Err(self.input.expected("'rpc' or 'option'"));
            }
        }
        Ok(service)
    }

    fn method(&mut self) -> Parsed<Method> {
        let name = self.input.name()?;
        let request = self.method_end()?;
        if !self.input.take_word("returns") {
            return Err(self.input.expected("'returns'"));
        }
        let mut method = Method { name, ends: [request, self.method_end()?], options: Vec::new() };
        if !self.input.take(';') {
            self.input.require('{')?;
            while self.in_block() {
                if !self.option_statement(&mut method.options)? {
                    return Err(self.input.expected("'option'"));
                }
            }
        }
        Ok(method)
    }

    fn method_end(&mut self) -> Parsed<(bool, String)> {
        self.input.require('(')?;
        let end = (self.input.take_word("stream"), self.input.dotted_name()?);
        self.input.require(')')?;
        Ok(end)
    }

    fn option_statement(&mut self, options: &mut Vec<Setting>) -> Parsed<bool> {
        let found = self.input.take_word("option");
        if found {
            options.push(self.option()?);
            self.input.require(';')?;
        }
        Ok(found)
    }

    fn option_list(&mut self) -> Parsed<Vec<Setting>> {
        let mut options = Vec::new();
        if self.input.take('[') {
            while options.is_empty() || self.input.take(',') {
                options.push(self.option()?);
            }
            self.input.require(']')?;
        }
        Ok(options)
    }

    fn option(&mut self) -> Parsed<Setting> {
        let custom = self.input.take('(');
        let name = self.input.dotted_name()?;
        if custom {
            self.input.require(')')?;
        }
        // Normalizing turns each step of the path into a level of the value.
        let (depth, mut path) = (self.depth, Vec::new());
        while self.input.take('.') {
            self.descend()?;
            if self.input.take('(') {
                path.push(format!("({})", self.input.dotted_name()?));
                self.input.require(')')?;
            } else {
                path.push(self.input.name()?);
            }
        }
        self.input.require('=')?;
        let value = self.literal()?;
        self.depth = depth;
        Ok(Setting { name, custom, path, value })
    }

    fn literal(&mut self) -> Parsed<Literal> {
        if self.input.at_string() {
            return self.input.string().map(Literal::Text);
        }
        let brackets = [('{', '}'), ('<', '>'), ('[', ']')];
        let Some((_, close)) = brackets.into_iter().find(|(open, _)| self.input.take(*open)) else {
            return self.input.word().map(Literal::Word);
        };
        self.descend()?;
        let literal = if close == ']' { self.list() } else { self.aggregate(close) };
        self.depth -= 1;
        literal
    }

    fn list(&mut self) -> Parsed<Literal> {
        let mut items = Vec::new();
        while !self.input.take(']') {
            items.push(self.literal()?);
            if !self.input.take(',') && self.input.peek() != Some(']') {
                return Err(self.input.expected("',' or ']'"));
            }
        }
        Ok(Literal::List(items))
    }

    /// Reads a message in the text format. The values of a repeated key become one list.
    fn aggregate(&mut self, close: char) -> Parsed<Literal> {
        let mut entries: Vec<(String, Literal)> = Vec::new();
        let mut positions = BTreeMap::new();
        while !self.input.take(close) {
            let key = self.key()?;
            if !matches!(self.input.peek(), Some('{' | '<' | '[')) {
                self.input.require(':')?;
            }
            let value = self.literal()?;
            let position = *positions.entry(key.clone()).or_insert(entries.len());
            match entries.get_mut(position) {
                Some((_, earlier)) => earlier.append(value),
                None => entries.push((key, value)),
            }
            _ = self.input.take(',') || self.input.take(';');
        }
        Ok(Literal::Map(entries))
    }

    /// A field's name, or in brackets an extension's name or the type URL of an `Any`.
    fn key(&mut self) -> Parsed<String> {
        if !self.input.take('[') {
            return self.input.dotted_name();
        }
        let mut name = self.input.dotted_name()?;
        if self.input.take('/') {
            name = format!("{name}/{}", self.input.dotted_name()?);
        }
        self.input.require(']')?;
        Ok(format!("[{name}]"))
    }
}
