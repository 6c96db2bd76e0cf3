//! From an id, or from a schema with references, to a parsed schema.
//!
//! The client follows references only within its registry. A reference without a context is in that of its referrer.

use crate::calls::id_path;
use crate::client::RegistryClient;
use crate::dynamic::Frame;
use crate::error::{RegistryError, offered};
use crate::limits::{REFERENCES_BYTES_MAX, REFERENCES_MAX};
use crate::model::{Definition, Deleted, Version, context_of, name_of};
use crate::settings::SubjectStrategy;
use bytes::Bytes;
use headwater_client::internal::BoxFuture;
use headwater_client::typed::Part;
use headwater_formats::framing::SchemaId;
use headwater_schemas::{Import, ParsedSchema};
use serde::Deserialize;
use std::collections::BTreeSet;
use std::sync::Arc;

const DEFAULT_CONTEXT: &str = ":.:";

/// The schema that an id stands for under one subject.
pub(crate) struct Resolved {
    /// The subject of the lookup, in the context where the registry has found the id.
    pub subject: String,
    /// A `subject` for other calls that always finds this schema: its context, if the registry has named that.
    pub origin: String,
    pub definition: Definition,
    pub schema: ParsedSchema,
}

impl RegistryClient {
    /// Fetches all schemas that `schema` refers to, and parses it. `subject` gives the context, and may be empty.
    pub async fn parse(
        &self,
        subject: &str,
        schema: &Definition,
    ) -> Result<ParsedSchema, RegistryError> {
        let imports = self.imports(subject, schema).await?;
        ParsedSchema::parse(schema.schema_type, &schema.schema, &imports)
            .map_err(RegistryError::schema)
    }

    /// The parsed schema with this id in the URL's context. The client asks the registry once, and then its cache.
    ///
    /// For the id of a record use [`schema_in`](Self::schema_in), which also finds other contexts.
    pub async fn schema(&self, id: SchemaId) -> Result<ParsedSchema, RegistryError> {
        Ok(self.for_record("", id).await?.schema.clone())
    }

    /// The parsed schema that a record of `subject` names. The client asks the registry once, and then its cache.
    ///
    /// # Errors
    /// The schema does not exist ([`RegistryError::is_bad_record`]), its readers must run a rule
    /// ([`RegistryError::Rule`]), or the registry has failed.
    pub async fn schema_in(
        &self,
        subject: &str,
        id: SchemaId,
    ) -> Result<ParsedSchema, RegistryError> {
        Ok(self.readable(subject, id).await?.schema.clone())
    }

    pub(crate) async fn readable(
        &self,
        subject: &str,
        id: SchemaId,
    ) -> Result<Arc<Resolved>, RegistryError> {
        let resolved = self.for_record(subject, id).await?;
        self.check_readable(id, &resolved).await?;
        Ok(resolved)
    }

    /// The `subject` for a permission check of the schema that this client uses for the id.
    ///
    /// A caller can register the subject in another context, until it has the id there. The registry then answers
    /// about her schema, while the cache still has the first one.
    pub fn origin_of(&self, subject: &str, id: i32) -> String {
        let cached = self.0.schemas.get(subject, &SchemaId::Id(id));
        cached.map_or_else(|| subject.to_owned(), |it| it.origin.clone())
    }

    /// The subject for an id in `topic`, by the client's strategy. `rest` has the bytes after the id, or none.
    pub async fn subject_for(
        &self,
        topic: &str,
        part: Part,
        id: SchemaId,
        rest: Bytes,
    ) -> Result<String, RegistryError> {
        let frame = Frame::of(id, rest);
        self.subject_by(self.0.settings.subjects(part), topic, part, &frame).await
    }

    /// A strategy with record names needs the schema for the subject, so it begins with the id in the URL's context.
    pub(crate) async fn subject_by(
        &self,
        strategy: SubjectStrategy,
        topic: &str,
        part: Part,
        frame: &Frame,
    ) -> Result<String, RegistryError> {
        let name = match strategy {
            SubjectStrategy::TopicName => None,
            _ => frame.record_name(&self.schema(frame.id).await?),
        };
        Ok(strategy.subject(topic, part, name.as_deref()).unwrap_or_default())
    }

    async fn for_record(
        &self,
        subject: &str,
        id: SchemaId,
    ) -> Result<Arc<Resolved>, RegistryError> {
        if let SchemaId::Id(..0) = id {
            return Err(RegistryError::Record(format!("the schema id {id} is negative")));
        }
        self.resolve(subject, id).await.map_err(|error| error.for_record(id))
    }

    pub(crate) async fn resolve(
        &self,
        subject: &str,
        id: SchemaId,
    ) -> Result<Arc<Resolved>, RegistryError> {
        match self.0.schemas.get(subject, &id) {
            Some(resolved) => Ok(resolved),
            None => self.fetch(subject, id).await,
        }
    }

    #[inline(never)]
    fn fetch<'a>(
        &'a self,
        subject: &'a str,
        id: SchemaId,
    ) -> BoxFuture<'a, Result<Arc<Resolved>, RegistryError>> {
        Box::pin(async move {
            let (holder, definition) = match id {
                SchemaId::Id(number) => self.fetch_id(subject, number).await?,
                guid => self.fetch_guid(subject, &guid.to_string()).await?,
            };
            let origin = match holder.as_deref().filter(|_| !subject.is_empty()).map(context_of) {
                Some("") => context_of(subject).to_owned(),
                Some(context) => context.to_owned(),
                None => subject.to_owned(),
            };
            let full_name = match holder {
                Some(holder) if name_of(subject).is_empty() => holder,
                Some(holder) => format!("{}{}", context_of(&holder), name_of(subject)),
                None => subject.to_owned(),
            };
            let schema = self.parse(&full_name, &definition).await?;
            let weight = schema.estimated_bytes();
            let resolved = Resolved { subject: full_name, origin, definition, schema };
            Ok(self.0.schemas.keep_weighing(subject, id, resolved.into(), weight))
        })
    }

    /// Also gives a subject that has the schema, if the registry tells one. The references count in its context.
    async fn fetch_id(
        &self,
        subject: &str,
        id: i32,
    ) -> Result<(Option<String>, Definition), RegistryError> {
        #[derive(Deserialize)]
        struct Answer {
            subject: Option<String>,
            #[serde(flatten)]
            definition: Definition,
        }
        let Answer { subject: mut holder, definition } = self.get(&id_path(subject, id)).await?;
        let may_be_elsewhere = !subject.is_empty() && context_of(subject).is_empty();
        if holder.is_none() && may_be_elsewhere && !definition.references.is_empty() {
            holder = self.holders(subject, id).await?.pop();
        }
        Ok((holder, definition))
    }

    /// Also gives the context of the references. One GUID may refer to other schemas in each context.
    async fn fetch_guid(
        &self,
        subject: &str,
        guid: &str,
    ) -> Result<(Option<String>, Definition), RegistryError> {
        #[derive(Deserialize)]
        struct Place {
            context: String,
            id: i32,
        }
        let definition = match self.by_guid(guid).await {
            // A registry without GUIDs lacks this call. A proxy without its registry would fail the second call too.
            Err(RegistryError::Refused { code: 404, .. }) => {
                self.get::<Vec<String>>("/schemas/types").await?;
                return Err(RegistryError::Record(format!(
                    "the registry has no schema {guid}, because it has no GUIDs"
                )));
            }
            outcome => outcome?,
        };
        if definition.references.is_empty() {
            return Ok((None, definition));
        }
        let places = self.get::<Vec<Place>>(&format!("/schemas/guids/{guid}/ids")).await;
        let places = offered(places)?.unwrap_or_default();
        for place in &places {
            let context = format!(":{}:", place.context);
            let own = format!("{context}{}", name_of(subject));
            let own = own.strip_prefix(DEFAULT_CONTEXT).unwrap_or(&own);
            if places.len() == 1
                || self.holders(subject, place.id).await?.iter().any(|it| it == own)
            {
                return Ok((Some(context), definition));
            }
        }
        Ok((None, definition))
    }

    /// The subjects with this id that the registry shows to the caller.
    pub(crate) async fn holders(
        &self,
        subject: &str,
        id: i32,
    ) -> Result<Vec<String>, RegistryError> {
        offered(self.subjects_of(subject, id, Deleted::Included).await)
            .map(Option::unwrap_or_default)
    }

    /// Each import comes after its own imports. Each name is fetched once, so a cycle ends.
    #[inline(never)]
    pub fn imports<'a>(
        &'a self,
        subject: &'a str,
        schema: &'a Definition,
    ) -> BoxFuture<'a, Result<Vec<Import>, RegistryError>> {
        Box::pin(async move {
            let (mut imports, mut seen, mut bytes) = (Vec::new(), BTreeSet::new(), 0);
            let mut path = vec![(None, subject.to_owned(), schema.references.clone().into_iter())];
            while let Some((import, referrer, references)) = path.last_mut() {
                let Some(reference) = references.find(|one| seen.insert(one.name.clone())) else {
                    imports.extend(import.take());
                    path.pop();
                    continue;
                };
                if seen.len() > REFERENCES_MAX || bytes > REFERENCES_BYTES_MAX {
                    return Err(RegistryError::Schema(format!(
                        "the schema refers to more than {REFERENCES_MAX} schemas or {REFERENCES_BYTES_MAX} bytes"
                    )));
                }
                // The default context stays in the name, because the URL may choose another one.
                let subject = match context_of(&reference.subject) {
                    "" => format!("{}{}", context_of(referrer), reference.subject),
                    _ => reference.subject,
                };
                let version = if reference.version == -1 {
                    Version::Latest
                } else {
                    Version::Number(reference.version)
                };
                let found = self.version(&subject, version, Deleted::Included).await?;
                bytes += found.definition.schema.len();
                path.push((
                    Some(Import::new(reference.name, found.definition.schema)),
                    if subject.starts_with(DEFAULT_CONTEXT) { subject } else { found.subject },
                    found.definition.references.into_iter(),
                ));
            }
            Ok(imports)
        })
    }
}
