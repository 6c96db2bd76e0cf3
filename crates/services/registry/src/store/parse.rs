//! Parses a schema together with all that it refers to, and tells whether two texts are one schema.

use super::{Reference, Registered, Schema, Store, Subject};
use headwater_http::text_cost;
use headwater_schemas::limits::{IMPORTS_BYTES_MAX, IMPORTS_MAX};
use headwater_schemas::{Import, InvalidSchema, ParsedSchema};
use sha2::{Digest, Sha256};
use std::collections::BTreeSet;

/// Whether soft-deleted versions count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Deleted {
    Hidden,
    Included,
}

/// The hash of one spelling of a schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Fingerprint([u8; 32]);

impl Fingerprint {
    pub(crate) fn of(text: &str) -> Self {
        Self(Sha256::digest(text).into())
    }

    /// Karapace stores JSON with sorted keys. This is the fingerprint of `text` in that order.
    pub(crate) fn sorted(text: &str) -> Option<Self> {
        let mut json: serde_json::Value = serde_json::from_str(text).ok()?;
        json.sort_all_objects();
        Some(Self::of(&json.to_string()))
    }
}

impl Store {
    pub(crate) fn parse(
        &self,
        context: &str,
        schema: &Schema,
        deleted: Deleted,
    ) -> Result<ParsedSchema, InvalidSchema> {
        let imports = self.imports(context, &schema.references, deleted)?;
        ParsedSchema::parse(schema.schema_type, &schema.text, &imports)
    }

    /// The estimated memory of [`Store::parse`]. That reports a bad reference itself.
    pub(crate) fn cost(&self, context: &str, schema: &Schema) -> usize {
        let imports =
            self.imports(context, &schema.references, Deleted::Included).unwrap_or_default();
        let costs = imports.iter().map(|import| text_cost(import.text()));
        costs.fold(text_cost(&schema.text), usize::saturating_add)
    }

    /// Each import stands after those that it needs. Of two with one name the first counts.
    fn imports(
        &self,
        context: &str,
        references: &[Reference],
        deleted: Deleted,
    ) -> Result<Vec<Import>, InvalidSchema> {
        let (mut imports, mut seen, mut bytes) = (Vec::new(), BTreeSet::new(), 0);
        let mut path = vec![(None, Subject::new(context, ""), references.iter())];
        while let Some((_, parent, rest)) = path.last_mut() {
            let Some(Reference { name, subject, version }) = rest.next() else {
                imports.extend(path.pop().and_then(|(import, ..)| import));
                continue;
            };
            let subject = Subject::within(parent.context(), subject);
            let found = self.version(&subject, *version);
            let Some(found) = found.filter(|it| !it.deleted || deleted == Deleted::Included) else {
                return Err(InvalidSchema::new(format!(
                    "the reference '{name}' names version {version} of '{subject}', which does not exist"
                )));
            };
            if !seen.insert(name) {
                continue;
            }
            let schema = &found.registered.schema;
            bytes += schema.text.len();
            if seen.len() > IMPORTS_MAX || bytes > IMPORTS_BYTES_MAX {
                return Err(InvalidSchema::new(format!(
                    "it refers to more than {IMPORTS_MAX} schemas or {IMPORTS_BYTES_MAX} bytes"
                )));
            }
            path.push((
                Some(Import::new(name.as_str(), &*schema.text)),
                subject,
                schema.references.iter(),
            ));
        }
        Ok(imports)
    }

    /// The fingerprints of a stored text: in our spelling, and with its references written out. Another registry, or
    /// another release of this one, may have stored it in another spelling.
    pub(crate) fn fingerprints<'a>(
        &self,
        context: &str,
        registered: &'a Registered,
    ) -> &'a [Fingerprint] {
        if let Some(known) = registered.fingerprints.get() {
            return known;
        }
        // A failure is not kept, because a missing reference may be imported later.
        let Ok(parsed) = self.parse(context, &registered.schema, Deleted::Included) else {
            return &[];
        };
        let mut all = vec![Fingerprint::of(parsed.canonical())];
        if !registered.schema.references.is_empty() {
            all.extend(parsed.formatted("resolved").as_deref().map(Fingerprint::of));
        }
        registered.fingerprints.get_or_init(|| all.into())
    }

    /// Whether records of the one are records of the other.
    pub(crate) fn mean_the_same(&self, context: &str, one: &Schema, other: &Schema) -> bool {
        let normalized =
            |schema| self.parse(context, schema, Deleted::Included).ok().map(|it| it.normalized());
        one.schema_type == other.schema_type
            && (one.text == other.text
                || normalized(one).is_some_and(|one| Some(one) == normalized(other)))
    }
}
