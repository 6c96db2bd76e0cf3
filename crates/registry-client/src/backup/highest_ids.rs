//! Carries each context's highest id over, because records may still name a permanently deleted schema.
//!
//! The API has no call that sets this id. So the import registers a placeholder with it, and deletes that again.

use super::{Backup, GLOBAL, Saved};
use crate::client::RegistryClient;
use crate::error::{RegistryError, found};
use crate::model::{Definition, Deletion, Mode, Registered, context_of, name_of};
use headwater_schemas::SchemaType;
use std::collections::{BTreeMap, BTreeSet};

/// The subject of the placeholder in each context.
pub(super) const PLACEHOLDER: &str = "_headwater-import-highest-id";

const DEFAULT_CONTEXT: &str = ".";

impl RegistryClient {
    /// A registry tells a context's highest id only together with one of its schemas.
    pub(super) async fn highest_ids(
        &self,
        scopes: &[String],
        versions: &[Saved],
        notes: &mut Vec<String>,
    ) -> Result<BTreeMap<String, i32>, RegistryError> {
        let listed = scopes.iter().filter(|it| name_of(it).is_empty() && *it != GLOBAL);
        let subjects = versions.iter().map(|saved| &saved.registered.subject);
        let contexts: BTreeSet<&str> = listed.chain(subjects).map(|it| context_name(it)).collect();
        let mut ids = BTreeMap::new();
        for context in contexts {
            if let Some(id) = self.highest_id_in(context, versions).await? {
                ids.insert(context.to_owned(), id);
            } else {
                notes.push(format!(
                    "the registry does not tell the highest id of the context '{context}', so a new registry may \
                     reuse the ids of permanently deleted schemas. Start Headwater's with schema.id.min above them"
                ));
            }
        }
        Ok(ids)
    }

    async fn highest_id_in(
        &self,
        context: &str,
        versions: &[Saved],
    ) -> Result<Option<i32>, RegistryError> {
        let Some(saved) = versions_in(context, versions).min_by_key(|saved| saved.deleted) else {
            return Ok(None);
        };
        self.highest_id(&saved.registered).await
    }

    /// Raises the context's highest id to `id`. It also removes the placeholder of an interrupted import.
    ///
    /// The registry must have the backup's versions. `existing` has its subjects from before the import.
    pub(super) async fn reserve_id(
        &self,
        backup: &Backup,
        existing: &BTreeSet<String>,
        context: &str,
        id: i32,
    ) -> Result<(), RegistryError> {
        let subject = match context {
            DEFAULT_CONTEXT => PLACEHOLDER.to_owned(),
            _ => format!(":{context}:{PLACEHOLDER}"),
        };
        let is_imported = versions_in(context, &backup.versions).any(|it| it.registered.id >= id);
        let is_taken =
            is_imported || self.highest_id_in(context, &backup.versions).await? >= Some(id);
        if is_taken
            && !existing.contains(&subject)
            && self.mode(Some(&subject)).await? != Some(Mode::Import)
        {
            return Ok(());
        }
        if !is_taken {
            // No record decodes with an enum without symbols, in case a registry still serves it.
            let text = format!(r#"{{"type":"enum","name":"DeletedSchema{id}","symbols":[]}}"#);
            let definition = Definition::new(SchemaType::Avro, text);
            let placeholder =
                Registered { subject: subject.clone(), version: id, id, guid: None, definition };
            self.set_mode(Some(&subject), Mode::Import).await?;
            self.register_exactly(&placeholder).await?;
        }
        for deletion in [Deletion::Soft, Deletion::Permanent] {
            // A soft deletion drops the subject's mode, and the registry's own may be READONLY.
            self.set_mode(Some(&subject), Mode::Import).await?;
            found(self.delete_subject(&subject, deletion).await)?;
        }
        found(self.delete_mode(&subject).await).map(drop)
    }
}

fn versions_in<'a>(context: &'a str, versions: &'a [Saved]) -> impl Iterator<Item = &'a Saved> {
    versions.iter().filter(move |saved| context_name(&saved.registered.subject) == context)
}

/// The context of a subject, as `/contexts` names it.
fn context_name(subject: &str) -> &str {
    match context_of(subject) {
        "" => DEFAULT_CONTEXT,
        prefix => prefix.trim_matches(':'),
    }
}
