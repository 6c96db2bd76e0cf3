//! One write, and its bytes within a command. A record's data never becomes an operator.

use crate::documents::remove_nulls;
use mongodb::bson::{Bson, Document, RawDocumentBuf, doc};

/// The server's limit for a document. A command has 16 KB more for its own fields.
const STATEMENT_BYTES_MAX: usize = 16 << 20;

/// The first document of a variant is a filter of fields that must be equal.
pub(crate) enum Statement {
    Insert {
        document: Document,
        /// No other record has this `_id`.
        is_unique: bool,
    },
    Replace(Document, Document, Missing),
    Update(Document, Document, Missing),
    Delete(Document),
}

/// The effect of a write whose filter matches no document.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Missing {
    Insert,
    Skip,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Command {
    Insert,
    Update,
    Delete,
}

pub(crate) struct Encoded {
    pub command: Command,
    pub bytes: RawDocumentBuf,
    /// It is an insert with an `_id` that no other record has.
    pub is_unique: bool,
}

impl Statement {
    /// It is `None` if nothing is left to write.
    pub fn without_nulls(mut self) -> Option<Self> {
        let is_empty = match &mut self {
            Self::Replace(_, document, _) => {
                remove_nulls(document);
                document.is_empty()
            }
            Self::Update(_, update, _) => {
                update.get_document_mut("$set").into_iter().for_each(remove_nulls);
                update.values().all(|it| it.as_document().is_some_and(Document::is_empty))
            }
            _ => false,
        };
        (!is_empty).then_some(self)
    }

    pub fn encode(self) -> Result<Encoded, String> {
        let is_unique = matches!(self, Self::Insert { is_unique: true, .. });
        let (command, statement) = match self {
            Self::Insert { document, .. } => (Command::Insert, document),
            Self::Replace(_, document, _) if has_operator(&document) => {
                return Err("the name of a top field starts with $".to_owned());
            }
            Self::Replace(filter, change, missing) | Self::Update(filter, change, missing) => {
                let upsert = missing == Missing::Insert;
                (Command::Update, doc! {"q": query(filter)?, "u": change, "upsert": upsert})
            }
            Self::Delete(filter) => (Command::Delete, doc! {"q": query(filter)?, "limit": 1}),
        };
        let bytes = RawDocumentBuf::try_from(&statement)
            .map_err(|_| "the name of a field has a zero byte")?;
        match bytes.as_bytes().len() <= STATEMENT_BYTES_MAX {
            true => Ok(Encoded { command, bytes, is_unique }),
            false => Err("the document is larger than 16 MB".to_owned()),
        }
    }
}

fn has_operator(document: &Document) -> bool {
    document.keys().any(|name| name.starts_with('$'))
}

fn query(filter: Document) -> Result<Document, String> {
    if filter.is_empty() || has_operator(&filter) {
        return Err("the key has no fields, or a name in it starts with $".to_owned());
    }
    let equal = |value: Bson| match &value {
        Bson::RegularExpression(_) => doc! {"$eq": value}.into(),
        Bson::Document(inner) if has_operator(inner) => doc! {"$eq": value}.into(),
        _ => value,
    };
    Ok(filter.into_iter().map(|(name, value)| (name, equal(value))).collect())
}
