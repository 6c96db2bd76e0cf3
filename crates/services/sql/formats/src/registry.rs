//! The schema registry, as far as SQL needs it, and a registry in memory.

use crate::Error;
use headwater_formats::framing::SchemaId;
use headwater_schemas::ParsedSchema;
use parking_lot::Mutex;
use std::collections::BTreeMap;

/// A check that a writer runs before each row.
pub type WriteCheck = Box<dyn Fn() -> Result<(), Error> + Send + Sync>;

/// A schema registry. A call may block.
///
/// Each method returns [`Error::Registry`] if the registry gives no answer or refuses the caller.
/// A schema comes back parsed, with all schemas that it refers to.
pub trait Registry: Send + Sync {
    /// The schema with this id. `None` means that the registry answered and has no such schema.
    ///
    /// # Errors
    ///
    /// The registry gave no answer.
    fn schema(&self, id: SchemaId) -> Result<Option<ParsedSchema>, Error>;

    /// As [`schema`](Self::schema), in the context of `subject`. Each context counts its ids from 1.
    ///
    /// # Errors
    ///
    /// The registry gave no answer, or the schema's records are encrypted ([`Error::Statement`]).
    fn schema_in(&self, subject: &str, id: SchemaId) -> Result<Option<ParsedSchema>, Error> {
        let _ = subject;
        self.schema(id)
    }

    /// Checks that plain records with this id may be written for `subject`.
    ///
    /// # Errors
    ///
    /// The registry gave no answer, or a rule requires encryption ([`Error::Statement`]).
    fn check_writable(&self, subject: &str, id: i32) -> Result<(), Error> {
        let _ = (subject, id);
        Ok(())
    }

    /// Repeats [`check_writable`](Self::check_writable) from time to time, for a writer that has just
    /// passed it. The check fails only if a rule requires encryption.
    fn write_check(&self, subject: &str, id: i32) -> Option<WriteCheck> {
        let _ = (subject, id);
        None
    }

    /// The id and the schema of the subject's latest version, if the subject has one.
    ///
    /// # Errors
    ///
    /// The registry gave no answer.
    fn latest(&self, subject: &str) -> Result<Option<(i32, ParsedSchema)>, Error>;

    /// Adds `schema` to the subject, unless it is there, and returns its id. The schemas of this
    /// crate have no references.
    ///
    /// # Errors
    ///
    /// The registry gave no answer, or it refused the schema ([`Error::Statement`]).
    fn register(&self, subject: &str, schema: &ParsedSchema) -> Result<i32, Error>;

    /// The reasons for which [`register`](Self::register) would refuse `schema`. A subject that
    /// does not exist has none. The call changes nothing.
    ///
    /// # Errors
    ///
    /// The registry gave no answer, or a rule requires encryption ([`Error::Statement`]).
    fn conflicts(&self, subject: &str, schema: &ParsedSchema) -> Result<Vec<String>, Error>;
}

/// A registry in memory, for tests. It takes every schema, as the level NONE does.
#[derive(Debug, Default)]
pub struct MemoryRegistry(Mutex<Content>);

#[derive(Debug, Default)]
struct Content {
    schemas: BTreeMap<i32, ParsedSchema>,
    /// The ids of each subject's versions, from the oldest.
    subjects: BTreeMap<String, Vec<i32>>,
}

impl MemoryRegistry {
    /// Adds `schema` to the subject and returns its id. Without `id`, an equal schema keeps its id,
    /// and a new schema gets the lowest free id from 1 on.
    pub fn insert(&self, subject: &str, schema: &ParsedSchema, id: Option<i32>) -> i32 {
        let Content { schemas, subjects } = &mut *self.0.lock();
        let is_same = |known: &ParsedSchema| {
            known.schema_type() == schema.schema_type() && known.canonical() == schema.canonical()
        };
        let id = id
            .or_else(|| schemas.iter().find(|(_, known)| is_same(known)).map(|(id, _)| *id))
            .or_else(|| (1..i32::MAX).find(|id| !schemas.contains_key(id)))
            .unwrap_or(i32::MAX);
        schemas.insert(id, schema.clone());
        let versions = subjects.entry(subject.to_owned()).or_default();
        if !versions.contains(&id) {
            versions.push(id);
        }
        id
    }

    /// Deletes a subject. Its schemas keep their ids.
    pub fn remove(&self, subject: &str) {
        self.0.lock().subjects.remove(subject);
    }
}

impl Registry for MemoryRegistry {
    fn schema(&self, id: SchemaId) -> Result<Option<ParsedSchema>, Error> {
        let SchemaId::Id(id) = id else { return Ok(None) };
        Ok(self.0.lock().schemas.get(&id).cloned())
    }

    fn latest(&self, subject: &str) -> Result<Option<(i32, ParsedSchema)>, Error> {
        let content = self.0.lock();
        let id = content.subjects.get(subject).and_then(|versions| versions.last());
        Ok(id.and_then(|id| Some((*id, content.schemas.get(id)?.clone()))))
    }

    fn register(&self, subject: &str, schema: &ParsedSchema) -> Result<i32, Error> {
        Ok(self.insert(subject, schema, None))
    }

    fn conflicts(&self, _: &str, _: &ParsedSchema) -> Result<Vec<String>, Error> {
        Ok(Vec::new())
    }
}
