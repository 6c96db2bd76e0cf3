//! The write model strategies: the statement for a record that is not a change event.

use crate::documents::{ID, Parts};
use crate::ids::{Ids, Position};
use crate::settings::*;
use crate::statement::{Missing, Statement};
use headwater_connector::{Finding, Settings};
use mongodb::bson::{Bson, DateTime, Document, doc};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Strategy {
    Insert,
    Replace(Match),
    Update(Match),
    /// It adds `_insertedTS` and `_modifiedTS`.
    UpdateWithTimes(Match),
    Delete(Match),
}

/// The way in which a write finds its document.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Match {
    /// By the value's `_id`.
    Id,
    /// By the fields within the value's `_id`. The document gets an `_id` from the server.
    BusinessKey,
    /// By the key if it has an `_id`, or else with the key as `_id`.
    Key,
    /// By the `_id` that the id strategy takes from the key.
    IdOfKey,
    /// By the fields that the id strategy takes from the key.
    FieldsOfKey,
}

impl Strategy {
    /// The strategies for values and for tombstones.
    pub fn both(settings: &Settings, ids: &Ids) -> Result<(Self, Option<Self>), Finding> {
        let write = match class_name(settings, STRATEGY) {
            "DefaultWriteModelStrategy" if settings.get(TIME_FIELD).is_some() => Self::Insert,
            "InsertOneDefaultStrategy" => Self::Insert,
            "UpdateOneDefaultStrategy" => Self::Update(Match::Id),
            "UpdateOneTimestampsStrategy" => Self::UpdateWithTimes(Match::Id),
            "ReplaceOneBusinessKeyStrategy" => Self::Replace(Match::BusinessKey),
            "UpdateOneBusinessKeyTimestampStrategy" => Self::UpdateWithTimes(Match::BusinessKey),
            "DeleteOneDefaultStrategy" => Self::Delete(Match::Key),
            "DeleteOneBusinessKeyStrategy" => Self::Delete(Match::BusinessKey),
            "DeleteOneTombstoneBusinessKeyStrategy" => Self::Delete(Match::FieldsOfKey),
            _ => Self::Replace(Match::Id),
        };
        let delete = settings.flag(DELETES).then(|| match class_name(settings, DELETE_STRATEGY) {
            "DeleteOneDefaultStrategy" => Self::Delete(Match::IdOfKey),
            _ => Self::Delete(Match::FieldsOfKey),
        });
        let has = |it| write == Self::Delete(it) || delete == Some(Self::Delete(it));
        let has_business_key = matches!(
            write,
            Self::Replace(Match::BusinessKey) | Self::UpdateWithTimes(Match::BusinessKey)
        );
        let (setting, rule) = if has(Match::IdOfKey) && !ids.is_from_key() {
            (DELETES, "it needs a document.id.strategy that takes _id from the key")
        } else if has(Match::IdOfKey) && has_business_key {
            (
                DELETE_STRATEGY,
                "a business key is not the document's _id: use DeleteOneTombstoneBusinessKeyStrategy",
            )
        } else if has(Match::FieldsOfKey) && !matches!(ids, Ids::PartialKey(_)) {
            (ID_STRATEGY, "DeleteOneTombstoneBusinessKeyStrategy needs PartialKeyStrategy")
        } else {
            return Ok((write, delete));
        };
        Err(Finding::new(setting.name, rule))
    }

    pub fn actions(self) -> &'static [&'static str] {
        match self {
            Self::Insert => &["insert"],
            Self::Delete(_) => &["remove"],
            _ => &["insert", "update"],
        }
    }

    pub fn apply(
        self,
        mut parts: Parts<'_>,
        ids: &Ids,
        position: &Position<'_>,
        now: DateTime,
    ) -> Result<Statement, String> {
        let filter = match self {
            Self::Insert => Document::new(),
            Self::Replace(it) | Self::Update(it) | Self::UpdateWithTimes(it) | Self::Delete(it) => {
                it.filter(&mut parts, ids, position)?
            }
        };
        let mut document = parts.value.unwrap_or_default();
        Ok(match self {
            Self::Insert => {
                let is_unique = !document.contains_key(ID);
                document.entry(ID).or_insert_with(|| position.object_id().into());
                Statement::Insert { document, is_unique }
            }
            Self::Replace(_) => Statement::Replace(filter, document, Missing::Insert),
            Self::Update(_) => Statement::Update(filter, doc! {"$set": document}, Missing::Insert),
            Self::UpdateWithTimes(_) => {
                document.insert("_modifiedTS", now);
                let update = doc! {"$set": document, "$setOnInsert": {"_insertedTS": now}};
                Statement::Update(filter, update, Missing::Insert)
            }
            Self::Delete(_) => Statement::Delete(filter),
        })
    }
}

impl Match {
    /// It takes `_id` out of the value. An upsert copies it from the filter.
    fn filter(
        self,
        parts: &mut Parts<'_>,
        ids: &Ids,
        position: &Position<'_>,
    ) -> Result<Document, String> {
        let id = match self {
            Self::Id | Self::BusinessKey => parts
                .value()?
                .remove(ID)
                .ok_or("the value has no _id: keep it in the projection")?,
            Self::Key if parts.key()?.contains_key(ID) => return Ok(parts.key()?.clone()),
            Self::Key => parts.key()?.clone().into(),
            Self::IdOfKey | Self::FieldsOfKey => ids.generate(parts, position)?,
        };
        match (self, id) {
            // All such records would overwrite one document.
            (_, Bson::Document(fields)) if fields.is_empty() => {
                Err("_id has no fields: check the id strategy and the projections".to_owned())
            }
            (Self::Id | Self::Key | Self::IdOfKey, id) => Ok(doc! {ID: id}),
            (_, Bson::Document(fields)) if ids.is_partial() => Ok(flatten(fields)),
            (_, Bson::Document(fields)) => Ok(fields),
            _ => Err(format!(
                "_id is not a document with the business key: use an id strategy that gives one, and set {}=true",
                OVERWRITE_ID.name
            )),
        }
    }
}

/// Turns `{a: {b: 1}}` into `{"a.b": 1}`.
fn flatten(document: Document) -> Document {
    let mut flat = Document::new();
    for (name, value) in document {
        match value {
            Bson::Document(inner) => {
                flat.extend(
                    flatten(inner).into_iter().map(|(path, it)| (format!("{name}.{path}"), it)),
                );
            }
            value => drop(flat.insert(name, value)),
        }
    }
    flat
}
