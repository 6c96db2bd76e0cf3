//! Avro schemas, accepted, printed and compared as Java's Avro 1.12 does in Confluent's registry.
//!
//! A registry finds a known schema by its text, so the order of properties matters. The
//! `apache-avro` crate loses that order, and this module therefore has its own parser.
//! Start reading at [`AvroSchema`].

mod compare;
pub mod model;
mod parse;
mod print;
mod validate;

use std::collections::BTreeSet;

use self::model::{Kind, NodeId, Types};
use self::parse::Parser;
use self::print::{Style, print};
use crate::json::Json;
use crate::limits::TEXT_BYTES_MAX;
use crate::{Difference, Import, InvalidSchema};

/// An Avro schema with the named types of its imports.
#[derive(Debug)]
pub struct AvroSchema {
    types: Types,
    root: NodeId,
    /// The top-level type of each import. The canonical text gives only their names.
    imported: BTreeSet<NodeId>,
    canonical: String,
}

impl AvroSchema {
    pub(crate) fn parse(text: &str, imports: &[Import]) -> Result<Self, InvalidSchema> {
        let mut parser = Parser::default();
        let mut imported = BTreeSet::new();
        for import in imports {
            imported.insert(parser.document(import.text()).map_err(|error| {
                InvalidSchema::new(format!("in the reference {}: {error}", import.name()))
            })?);
        }
        let root = parser.document(text)?;
        let canonical = print(&parser.types, root, &imported, Style::Canonical);
        // The canonical text defines each type at its first use, so it can be deeper and longer
        // than the given text. A registry must be able to load the text that it stores.
        if canonical.len() > TEXT_BYTES_MAX {
            let reason = format!("the schema's stored text has more than {TEXT_BYTES_MAX} bytes");
            return Err(InvalidSchema::new(reason));
        }
        if parser.has_forward_references || !imports.is_empty() {
            Json::parse(&canonical).map_err(|error| {
                InvalidSchema::new(format!("with each type defined at its first use: {error}"))
            })?;
        }
        Ok(Self { types: parser.types, root, imported, canonical })
    }

    pub(crate) fn validate(&self) -> Result<(), InvalidSchema> {
        validate::validate(&self.types)
    }

    pub(crate) fn canonical(&self) -> &str {
        &self.canonical
    }

    pub(crate) fn normalized(&self) -> String {
        print(&self.types, self.root, &self.imported, Style::Normalized)
    }

    pub(crate) fn formatted(&self, format: &str) -> Option<String> {
        let resolved = || print(&self.types, self.root, &BTreeSet::new(), Style::Canonical);
        format.eq_ignore_ascii_case("resolved").then(resolved)
    }

    pub(crate) fn name(&self) -> Option<String> {
        match self.types.kind(self.root) {
            Kind::Record { named, .. } => Some(named.name.full().to_owned()),
            _ => None,
        }
    }

    pub(crate) fn field_names(&self) -> Vec<String> {
        self.types.kind(self.root).fields().iter().map(|field| field.name.clone()).collect()
    }

    pub(crate) fn differences(&self, writer: &Self) -> Vec<Difference> {
        compare::differences(self, writer)
    }

    /// All types, for the codecs.
    pub fn types(&self) -> &Types {
        &self.types
    }

    /// The top-level type, for the codecs.
    pub fn root(&self) -> NodeId {
        self.root
    }
}
