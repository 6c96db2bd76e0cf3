//! Writes a tree in the layout of Confluent's registry.
//!
//! The registry finds a known schema by this text. A change of one byte gives every schema that
//! Confluent's registry stored a second id.

use super::tree::{
    Enum, Extend, FIELD_NUMBER_MAX, Field, File, ImportKind, Kind, Literal, Message, Oneof,
    Service, Setting, Span,
};

pub(super) fn print(file: &File) -> String {
    let mut printer = Printer::default();
    printer.file(file);
    printer.out
}

#[derive(Default)]
struct Printer {
    out: String,
    level: usize,
}

impl Printer {
    /// Appends text, and indents it if it begins a line. Empty lines are indented too.
    fn put(&mut self, parts: &[&str]) {
        for line in parts.iter().flat_map(|part| part.split_inclusive('\n')) {
            if self.out.ends_with('\n') {
                self.out.extend(std::iter::repeat_n("  ", self.level));
            }
            self.out += line;
        }
    }

    /// Writes a line break and then the items, if there are any.
    fn section<T>(&mut self, items: impl IntoIterator<Item = T>, write: impl Fn(&mut Self, T)) {
        for (index, item) in items.into_iter().enumerate() {
            if index == 0 {
                self.gap();
            }
            write(self, item);
        }
    }

    /// Ends the line of the opening brace, or leaves a line with the indent of that brace.
    fn gap(&mut self) {
        let level = self.level;
        self.level = level.saturating_sub(1);
        self.put(&["\n"]);
        self.level = level;
    }

    fn block(&mut self, open: &str, close: &str, body: impl FnOnce(&mut Self)) {
        self.put(&[open]);
        self.level += 1;
        body(self);
        self.level -= 1;
        self.put(&[close]);
    }

    /// Writes one item a line, with commas between them.
    fn lines<T>(&mut self, open: &str, close: &str, items: &[T], write: impl Fn(&mut Self, &T)) {
        self.block(open, close, |this| {
            for (index, item) in items.iter().enumerate() {
                write(this, item);
                this.put(&[if index + 1 < items.len() { ",\n" } else { "\n" }]);
            }
        });
    }

    /// Writes a list in brackets. A single item stays on the line.
    fn short_list<T>(&mut self, items: &[T], write: impl Fn(&mut Self, &T)) {
        if let [only] = items {
            self.put(&["["]);
            write(self, only);
            self.put(&["]"]);
        } else {
            self.lines("[\n", "]", items, write);
        }
    }

    fn file(&mut self, file: &File) {
        if let Some(syntax) = file.syntax {
            self.put(&["syntax = \"", syntax, "\";\n"]);
        }
        if !file.package.is_empty() {
            self.put(&["package ", &file.package, ";\n"]);
        }
        let mut imports: Vec<_> = file.imports.iter().collect();
        imports.sort_by_key(|(kind, _)| *kind);
        self.section(imports, |this, (kind, name)| {
            let kind = match kind {
                ImportKind::Plain => "",
                ImportKind::Public => "public ",
                ImportKind::Weak => "weak ",
            };
            this.put(&["import ", kind, &quote(name.as_bytes()), ";\n"]);
        });
        self.section(&file.top.options, Self::option_statement);
        self.types(&file.top);
        self.section(&file.top.extends, Self::extend);
        self.section(&file.services, Self::service);
    }

    fn types(&mut self, parent: &Message) {
        if !parent.messages.is_empty() || !parent.enums.is_empty() {
            self.gap();
        }
        for message in &parent.messages {
            self.put(&["message ", &message.name]);
            self.message_body(message);
        }
        parent.enums.iter().for_each(|it| self.enumeration(it));
    }

    fn message_body(&mut self, message: &Message) {
        self.block(" {", "}\n", |this| {
            this.section(&message.reserved, |this, spans| {
                this.spans("reserved ", spans, FIELD_NUMBER_MAX, &[]);
            });
            this.section(&message.options, Self::option_statement);
            this.section(message.fields.iter().filter(|it| !it.is_group()), Self::field);
            this.section(&message.oneofs, Self::oneof);
            this.section(message.fields.iter().filter(|it| it.is_group()), Self::field);
            this.section(&message.extensions, |this, (spans, options)| {
                this.spans("extensions ", spans, FIELD_NUMBER_MAX, options);
            });
            this.section(&message.extends, Self::extend);
            this.types(message);
        });
    }

    fn field(&mut self, field: &Field) {
        if let Some(label) = field.label {
            self.put(&[label, " "]);
        }
        match &field.kind {
            Kind::Named(name) => self.put(&[name]),
            Kind::Map(key, value) => self.put(&["map<", key, ", ", value, ">"]),
            Kind::Group(_) => self.put(&["group"]),
        }
        self.put(&[" ", &field.name, " = ", &field.number.to_string()]);
        self.option_list(&field.options);
        match &field.kind {
            Kind::Group(body) => self.message_body(body),
            _ => self.put(&[";\n"]),
        }
    }

    fn oneof(&mut self, oneof: &Oneof) {
        self.put(&["oneof ", &oneof.name]);
        self.block(" {", "}\n", |this| {
            this.section(&oneof.options, Self::option_statement);
            this.section(oneof.fields.iter().filter(|it| !it.is_group()), Self::field);
            this.section(oneof.fields.iter().filter(|it| it.is_group()), Self::field);
        });
    }

    fn extend(&mut self, extend: &Extend) {
        self.put(&["extend ", &extend.target]);
        self.block(" {", "}\n", |this| this.section(&extend.fields, Self::field));
    }

    fn spans(&mut self, keyword: &str, spans: &[Span], max: i32, options: &[Setting]) {
        let texts = spans.iter().map(|span| match span {
            Span::Number(number) => number.to_string(),
            Span::Range(start, end) if *end >= max => format!("{start} to max"),
            Span::Range(start, end) => format!("{start} to {end}"),
            Span::Name(name) => quote(name),
        });
        self.put(&[keyword, &texts.collect::<Vec<_>>().join(", ")]);
        self.option_list(options);
        self.put(&[";\n"]);
    }

    fn enumeration(&mut self, it: &Enum) {
        self.put(&["enum ", &it.name]);
        self.block(" {", "}\n", |this| {
            if it.reserved.len() + it.options.len() + it.constants.len() > 0 {
                this.gap();
            }
            it.reserved.iter().for_each(|spans| this.spans("reserved ", spans, i32::MAX, &[]));
            it.options.iter().for_each(|option| this.option_statement(option));
            for constant in &it.constants {
                this.put(&[&constant.name, " = ", &constant.number.to_string()]);
                this.option_list(&constant.options);
                this.put(&[";\n"]);
            }
        });
    }

    fn service(&mut self, service: &Service) {
        self.put(&["service ", &service.name]);
        self.block(" {", "}\n", |this| {
            this.section(&service.options, Self::option_statement);
            this.section(&service.methods, |this, method| {
                this.put(&["rpc ", &method.name]);
                for (before, (stream, name)) in [" (", " returns ("].into_iter().zip(&method.ends) {
                    this.put(&[before, if *stream { "stream " } else { "" }, name, ")"]);
                }
                if !method.options.is_empty() {
                    this.block(" {", "}", |it| it.section(&method.options, Self::option_statement));
                }
                this.put(&[";\n"]);
            });
        });
    }

    fn option_statement(&mut self, option: &Setting) {
        self.put(&["option "]);
        self.option(option);
        self.put(&[";\n"]);
    }

    fn option_list(&mut self, options: &[Setting]) {
        if !options.is_empty() {
            self.put(&[" "]);
            self.short_list(options, Self::option);
        }
    }

    fn option(&mut self, option: &Setting) {
        let (open, close) = if option.custom { ("(", ")") } else { ("", "") };
        self.put(&[open, &option.name, close]);
        option.path.iter().for_each(|step| self.put(&[".", step]));
        self.put(&[" = "]);
        match &option.value {
            Literal::List(items) => self.short_list(items, Self::literal),
            value => self.literal(value),
        }
    }

    fn literal(&mut self, literal: &Literal) {
        match literal {
            Literal::Text(bytes) => self.put(&[&quote(bytes)]),
            Literal::Word(word) => self.put(&[word]),
            Literal::List(items) => self.lines("[\n", "]", items, Self::literal),
            Literal::Map(entries) => self.lines("{\n", "}", entries, |this, (key, value)| {
                this.put(&[key, ": "]);
                this.literal(value);
            }),
        }
    }
}

fn quote(bytes: &[u8]) -> String {
    let mut out = String::from('"');
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            match "abtnvfr".chars().zip('\u{7}'..).find(|(_, control)| *control == c) {
                Some((letter, _)) => out.extend(['\\', letter]),
                None if matches!(c, '\\' | '\'' | '"') => out.extend(['\\', c]),
                None if c == '\0' => out += "\\000",
                None => out.push(c),
            }
        }
        out.extend(chunk.invalid().iter().map(|byte| format!("\\{byte:03o}")));
    }
    out + "\""
}
