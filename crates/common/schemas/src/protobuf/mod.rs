//! Protobuf schemas, as `.proto` text or as a `FileDescriptorProto` in base64.
//!
//! Both forms become one tree (`tree.rs`), which gives the stored text, the normalized text and
//! the differences. protox and prost-reflect compile the tree only when a caller needs
//! descriptors (`link.rs`). Imports come from the caller or are built in; no file is opened.

mod built_in;
mod check;
mod compare;
mod from_descriptor;
mod link;
mod normalize;
mod parse;
mod print;
pub(crate) mod relax;
mod scanner;
mod symbols;
mod tree;
mod walk;

use std::collections::BTreeSet;
use std::sync::OnceLock;

use base64::Engine;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use prost_reflect::FileDescriptor;

pub use self::built_in::is_built_in;
use self::compare::Both;
use self::symbols::Symbols;
use self::tree::{File, Literal};
use crate::{Difference, Import, InvalidSchema};

const BASE64: GeneralPurpose = GeneralPurpose::new(
    &base64::alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// A parsed Protobuf schema with its imports.
#[derive(Debug)]
pub struct ProtobufSchema {
    file: File,
    imports: Vec<(String, File)>,
    canonical: String,
    descriptor: OnceLock<Result<FileDescriptor, InvalidSchema>>,
    /// For a schema that only Java's rules accept.
    relaxed: OnceLock<Result<FileDescriptor, InvalidSchema>>,
}

impl ProtobufSchema {
    /// Parses `.proto` text or a `FileDescriptorProto` in base64. Imports may have either form.
    ///
    /// # Errors
    /// The text or an import breaks the grammar or a bound. The error names line and column.
    pub fn parse(text: &str, imports: &[Import]) -> Result<Self, InvalidSchema> {
        let file = parse_either(text)?;
        let imports = imports.iter().map(|import| match parse_either(import.text()) {
            Ok(file) => Ok((import.name().to_owned(), file)),
            Err(error) => Err(InvalidSchema::new(format!("import {}: {error}", import.name()))),
        });
        let imports = imports.collect::<Result<_, _>>()?;
        let (descriptor, relaxed) = Default::default();
        Ok(Self { canonical: print::print(&file), file, imports, descriptor, relaxed })
    }

    /// The text that Java's serializer registers for a compiled file. Imports are not included.
    ///
    /// # Errors
    /// The descriptor is nested too deeply.
    pub fn text_of(descriptor: &FileDescriptor) -> Result<String, InvalidSchema> {
        Ok(print::print(&from_descriptor::from_linked(descriptor)?))
    }

    /// Checks what a new schema must satisfy beyond the grammar.
    ///
    /// # Errors
    /// A type is not declared, or a message uses a name or a number twice.
    pub fn validate(&self) -> Result<(), InvalidSchema> {
        check::check(self.file.clone(), &self.symbols())
    }

    /// Checks that the schema imports each reference whose types it uses, as `protoc` requires.
    ///
    /// # Errors
    /// An `import` is missing, or a type is not declared.
    pub fn check_imports(&self) -> Result<(), InvalidSchema> {
        check::check_imports(&self.file, &self.imports, &self.symbols())
    }

    /// The text that the registry stores and returns.
    pub fn canonical(&self) -> &str {
        &self.canonical
    }

    /// The text with sorted declarations and full type names. As in Confluent's registry, its own
    /// canonical text may differ from it: that puts a field's `default` and `json_name` last.
    pub fn normalized(&self) -> String {
        print::print(&normalize::normalize(self.file.clone(), &self.symbols()))
    }

    /// The schema in the format "serialized" or "ignore_extensions". `None` for another format,
    /// and for "serialized" if the schema does not compile.
    pub fn formatted(&self, format: &str) -> Option<String> {
        if format.eq_ignore_ascii_case("ignore_extensions") {
            return Some(print::print(&normalize::without_extensions(self.file.clone())));
        }
        if !format.eq_ignore_ascii_case("serialized") {
            return None;
        }
        let mut json_names = BTreeSet::new();
        walk::options(&mut self.file.clone(), |_, _, options| {
            for option in options.drain(..).filter(|option| option.is("json_name")) {
                if let Literal::Text(name) = option.value {
                    json_names.insert(name);
                }
            }
        });
        Some(BASE64.encode(from_descriptor::encode(&self.strict_descriptor().ok()?, &json_names)?))
    }

    /// The full name of the first message or, without one, of the first enum.
    pub fn name(&self) -> Option<String> {
        let top = &self.file.top;
        let name = top.messages.first().map(|it| &it.name).or(top.enums.first().map(|it| &it.name));
        Some(tree::join(&self.file.package, name?))
    }

    /// The names of the fields of all top-level messages.
    pub fn field_names(&self) -> Vec<String> {
        let fields = self.file.top.messages.iter().flat_map(|message| message.all_fields());
        fields.map(|field| field.name.clone()).collect()
    }

    /// The differences that matter when this schema reads the records of `writer`.
    pub fn differences(&self, writer: &Self) -> Vec<Difference> {
        compare::compare(
            Both { writer: &writer.file, reader: &self.file },
            Both { writer: &writer.symbols(), reader: &self.symbols() },
        )
    }

    /// The compiled file. A record's message indexes are positions in its lists of messages.
    /// The names of its fields and constants must go through `internal::declared_name`.
    ///
    /// # Errors
    /// Neither `protoc` nor Confluent's clients would accept the schema.
    pub fn descriptor(&self) -> Result<FileDescriptor, InvalidSchema> {
        self.strict_descriptor().or_else(|_| {
            let link = || link::link_with(&self.file, &self.imports, relax::relax);
            self.relaxed.get_or_init(link).clone()
        })
    }

    fn strict_descriptor(&self) -> Result<FileDescriptor, InvalidSchema> {
        self.descriptor.get_or_init(|| link::link(&self.file, &self.imports)).clone()
    }

    fn symbols(&self) -> Symbols<'_> {
        Symbols::new(&self.imports, Some(&self.file))
    }
}

fn parse_either(text: &str) -> Result<File, InvalidSchema> {
    parse::parse(text).or_else(|error| {
        let bytes = BASE64.decode(text.trim()).ok();
        let file = bytes.and_then(|bytes| from_descriptor::from_bytes(&bytes));
        let file = file.filter(|file| *file != File::default()).ok_or(error)?;
        // The parser holds the bounds, and proves that the stored text can be read again.
        parse::parse(&print::print(&file))
            .map_err(|error| InvalidSchema::new(format!("the descriptor as text, {error}")))
    })
}
