//! The calls of Confluent's API, one method each. Only the lists of an id's subjects use a cache.

use crate::client::RegistryClient;
use crate::error::{RegistryError, found, understood};
use crate::limits::{LISTED_MAX, PAGE_SCHEMAS, PAGE_SUBJECTS_MIN};
use crate::model::{Config, Definition, Deleted, Deletion, Mode, Registered, Verdict, Version};
use headwater_schemas::SchemaType;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::{Map, Value, json};
use std::collections::BTreeSet;

type Outcome<T> = Result<T, RegistryError>;

const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');

#[derive(Deserialize)]
struct Id {
    id: i32,
}

#[derive(Deserialize)]
struct Holder {
    subject: String,
}

impl RegistryClient {
    /// The names of the contexts. The default context is `.`.
    pub async fn contexts(&self) -> Outcome<Vec<String>> {
        match self.get("/contexts").await {
            // Karapace and older registries lack the call.
            Err(RegistryError::Refused { status: 404, .. }) => Ok(vec![".".to_owned()]),
            outcome => outcome,
        }
    }

    /// The subjects that begin with `prefix`. The prefix `:.NAME:` chooses a context.
    pub async fn subjects(&self, prefix: &str, deleted: Deleted) -> Outcome<Vec<String>> {
        let mut path = format!("/subjects{}", query(deleted));
        if !prefix.is_empty() {
            path = format!("{path}&subjectPrefix={}", encoded(prefix));
        }
        let mut subjects = Vec::from_iter(self.pages::<String>(&path, PAGE_SUBJECTS_MIN).await?);
        // Some registries ignore the prefix.
        subjects.retain(|subject| prefix.starts_with(':') || subject.starts_with(prefix));
        Ok(subjects)
    }

    /// The subjects that are aliases of others. A registry that cannot list them gives none.
    pub(crate) async fn aliases(&self) -> Outcome<BTreeSet<String>> {
        #[derive(Deserialize, PartialEq, Eq, PartialOrd, Ord)]
        struct Listed {
            subject: String,
            version: i32,
            aliases: Option<Vec<String>>,
        }
        let path = format!(
            "/schemas?subjectPrefix=%3A%2A%3A&aliases=true&deleted=true&latestOnly=true&limit={PAGE_SCHEMAS}"
        );
        let listed = understood(self.pages::<Listed>(&path, PAGE_SCHEMAS).await)?;
        Ok(listed.into_iter().flatten().filter_map(|it| it.aliases).flatten().collect())
    }

    /// The items of a list. A page with `full` items or more may have a successor.
    async fn pages<T: DeserializeOwned + Ord>(
        &self,
        path: &str,
        full: usize,
    ) -> Outcome<BTreeSet<T>> {
        let (mut all, mut next, mut offset) = (BTreeSet::new(), path.to_owned(), 0);
        loop {
            let (page, before): (Vec<T>, _) = (self.get(&next).await?, all.len());
            let count = page.len();
            all.extend(page);
            // Some registries ignore the offset.
            if count < full || all.len() == before {
                return Ok(all);
            }
            offset += count;
            if offset > LISTED_MAX {
                let reason = format!("a list has more than {LISTED_MAX} items");
                return Err(RegistryError::Answer { url: self.urls().join(","), reason });
            }
            next = format!("{path}&offset={offset}");
        }
    }

    /// The list at a path that only some registries have, such as `exporters`. Other registries give `None`.
    pub async fn list_at(&self, segments: &[&str]) -> Outcome<Option<Vec<Value>>> {
        let path: String = segments.iter().map(|it| format!("/{}", encoded(it))).collect();
        match self.get(&path).await {
            Err(error) if error.is_not_found() => Ok(Some(Vec::new())),
            outcome => understood(outcome),
        }
    }

    /// The numbers of a subject's versions, from the oldest on.
    pub async fn versions(&self, subject: &str, deleted: Deleted) -> Outcome<Vec<i32>> {
        let path = format!("/subjects/{}/versions{}", encoded(subject), query(deleted));
        let mut versions: Vec<i32> = self.get(&path).await?;
        versions.sort_unstable();
        Ok(versions)
    }

    /// One version of a subject.
    pub async fn version(
        &self,
        subject: &str,
        version: Version,
        deleted: Deleted,
    ) -> Outcome<Registered> {
        self.get(&format!("/subjects/{}/versions/{version}{}", encoded(subject), query(deleted)))
            .await
    }

    /// The schema with this id. A URL that ends with `/contexts/.NAME` chooses another context.
    pub async fn by_id(&self, id: i32) -> Outcome<Definition> {
        self.by_id_in("", id).await
    }

    /// The schema with this id in the context of `subject`, which may also be a context `:.NAME:`.
    ///
    /// For a subject without a context, the registry takes the context in which a subject of that name has the id. If
    /// there is none, it takes the default context.
    pub async fn by_id_in(&self, subject: &str, id: i32) -> Outcome<Definition> {
        self.get(&id_path(subject, id)).await
    }

    /// The highest id that the context of `version` has given out, if the registry tells it.
    pub(crate) async fn highest_id(&self, version: &Registered) -> Outcome<Option<i32>> {
        #[derive(Deserialize)]
        #[serde(rename_all = "camelCase")]
        struct Answer {
            max_id: Option<i32>,
        }
        let Registered { id, subject, .. } = version;
        let path = format!("/schemas/ids/{id}?fetchMaxId=true&subject={}", encoded(subject));
        Ok(understood(self.get::<Answer>(&path).await)?.and_then(|it| it.max_id))
    }

    /// The schema with this GUID.
    pub async fn by_guid(&self, guid: &str) -> Outcome<Definition> {
        self.get(&format!("/schemas/guids/{}", encoded(guid))).await
    }

    /// The subjects that have a version with this id, in alphabetical order. `subject` chooses the context, as in
    /// [`by_id_in`](Self::by_id_in). If the client has cached the schema, the context of that schema counts.
    pub async fn subjects_of(
        &self,
        subject: &str,
        id: i32,
        deleted: Deleted,
    ) -> Outcome<Vec<String>> {
        self.get(&holders_path(&self.origin_of(subject, id), id, deleted)).await.map(names_of)
    }

    /// As [`subjects_of`](Self::subjects_of) with deleted versions. While the registry is down, its last answer counts.
    pub async fn last_subjects_of(&self, subject: &str, id: i32) -> Outcome<Vec<String>> {
        let path = holders_path(&self.origin_of(subject, id), id, Deleted::Included);
        let answer = self.get_or_last(&path).await?;
        Vec::<Holder>::deserialize(&*answer).map(names_of).map_err(|error| self.unexpected(&error))
    }

    /// The first of `subjects` that has a version with this GUID. The API lists no subjects for a GUID.
    pub async fn subject_with_guid(
        &self,
        guid: &str,
        subjects: Vec<String>,
    ) -> Outcome<Option<String>> {
        for subject in subjects {
            for number in self.versions(&subject, Deleted::Included).await?.into_iter().rev() {
                let found =
                    self.version(&subject, Version::Number(number), Deleted::Included).await?;
                if found.guid.as_deref() == Some(guid) {
                    return Ok(Some(subject));
                }
            }
        }
        Ok(None)
    }

    /// Makes the schema the subject's next version, unless the subject has it. Returns its id.
    pub async fn register(&self, subject: &str, schema: &Definition) -> Outcome<i32> {
        self.post_version(subject, schema).await.map(|Id { id }| id)
    }

    pub(crate) async fn post_version<T: DeserializeOwned>(
        &self,
        subject: &str,
        schema: &Definition,
    ) -> Outcome<T> {
        let path = format!("/subjects/{}/versions?{}", encoded(subject), self.normalize());
        self.call("POST", &path, Some(body(schema))).await
    }

    /// Registers a version with its own id and number. The subject must be in [`Mode::Import`].
    pub async fn register_exactly(&self, version: &Registered) -> Outcome<i32> {
        self.post_exactly(version).await.map(|Id { id }| id)
    }

    pub(crate) async fn post_exactly<T: DeserializeOwned>(
        &self,
        version: &Registered,
    ) -> Outcome<T> {
        let mut body = body(&version.definition);
        if let Some(members) = body.as_object_mut() {
            members.insert("id".to_owned(), version.id.into());
            members.insert("version".to_owned(), version.version.into());
        }
        let path = format!("/subjects/{}/versions", encoded(&version.subject));
        self.call("POST", &path, Some(body)).await
    }

    /// The version of the subject that has this schema.
    pub async fn lookup(&self, subject: &str, schema: &Definition) -> Outcome<Registered> {
        let path = format!("/subjects/{}?{}", encoded(subject), self.normalize());
        self.call("POST", &path, Some(body(schema))).await
    }

    /// Asks whether the schema is compatible with one version. Without one it asks whether `register` would succeed.
    pub async fn check(
        &self,
        subject: &str,
        schema: &Definition,
        against: Option<Version>,
    ) -> Outcome<Verdict> {
        let ask = async |version: Option<Version>| {
            let version = version.map(|version| format!("/{version}")).unwrap_or_default();
            let path = format!(
                "/compatibility/subjects/{}/versions{version}?verbose=true&{}",
                encoded(subject),
                self.normalize()
            );
            self.call("POST", &path, Some(body(schema))).await
        };
        match ask(against).await {
            // Karapace only has the call with a version. For `latest` it applies the subject's level.
            Err(RegistryError::Refused { code: 404 | 405, .. }) if against.is_none() => {
                ask(Some(Version::Latest)).await
            }
            outcome => outcome,
        }
    }

    /// The own config of a subject or of a context `:.NAME:`, if it has one. `None` asks for the registry's.
    pub async fn config(&self, subject: Option<&str>) -> Outcome<Option<Config>> {
        let config = found(self.get::<Map<String, Value>>(&scoped("config", subject)).await)?;
        let Some(mut members) = config else { return Ok(None) };
        members.retain(|_, value| !value.is_null());
        // The API reads the level under one name, and writes it under another.
        if let Some(level) = members.remove("compatibilityLevel") {
            members.insert("compatibility".to_owned(), level);
        }
        serde_json::from_value(members.into()).map_err(|error| self.unexpected(&error))
    }

    /// The compatibility level that applies to a subject or a context, even an inherited one. `None` asks for the
    /// registry's.
    pub async fn compatibility(&self, subject: Option<&str>) -> Outcome<crate::Compatibility> {
        #[derive(Deserialize)]
        struct Answer {
            #[serde(rename = "compatibilityLevel")]
            level: crate::Compatibility,
        }
        let path = format!("{}?defaultToGlobal=true", scoped("config", subject));
        self.get(&path).await.map(|Answer { level }| level)
    }

    /// Changes the settings that `config` has, and keeps the others.
    pub async fn set_config(&self, subject: Option<&str>, config: &Config) -> Outcome<()> {
        self.change("PUT", &scoped("config", subject), Some(json!(config))).await
    }

    /// Removes an own config.
    pub async fn delete_config(&self, subject: Option<&str>) -> Outcome<()> {
        self.change("DELETE", &scoped("config", subject), None).await
    }

    /// The own mode of a subject or of a context `:.NAME:`, if it has one. `None` asks for the registry's.
    pub async fn mode(&self, subject: Option<&str>) -> Outcome<Option<Mode>> {
        #[derive(Deserialize)]
        struct Answer {
            mode: Option<Mode>,
        }
        match self.get(&scoped("mode", subject)).await {
            // Some registries lack the call.
            Err(RegistryError::Refused { status: 404, .. }) => Ok(None),
            outcome => outcome.map(|Answer { mode }| mode),
        }
    }

    /// Sets a mode. [`Mode::Import`] is set also where schemas exist, and keeps them.
    pub async fn set_mode(&self, subject: Option<&str>, mode: Mode) -> Outcome<()> {
        // Without `force` Confluent's registry removes soft-deleted versions for good.
        let path = format!("{}?force={}", scoped("mode", subject), mode == Mode::Import);
        self.change("PUT", &path, Some(json!({ "mode": mode }))).await
    }

    /// Removes the own mode of a subject.
    pub async fn delete_mode(&self, subject: &str) -> Outcome<()> {
        self.change("DELETE", &scoped("mode", Some(subject)), None).await
    }

    /// Deletes all versions of a subject, and returns their numbers.
    pub async fn delete_subject(&self, subject: &str, deletion: Deletion) -> Outcome<Vec<i32>> {
        let path =
            format!("/subjects/{}?permanent={}", encoded(subject), deletion == Deletion::Permanent);
        self.call("DELETE", &path, None).await
    }

    /// Deletes one version. It takes a number, because a retry with `latest` would delete a second version.
    pub async fn delete_version(
        &self,
        subject: &str,
        version: i32,
        deletion: Deletion,
    ) -> Outcome<()> {
        if version < 1 {
            return Err(RegistryError::schema("the versions of a subject count from 1"));
        }
        let is_permanent = deletion == Deletion::Permanent;
        let path =
            format!("/subjects/{}/versions/{version}?permanent={is_permanent}", encoded(subject));
        self.change("DELETE", &path, None).await
    }

    async fn change(&self, method: &str, path: &str, body: Option<Value>) -> Outcome<()> {
        self.call(method, path, body).await.map(|IgnoredAny| ())
    }

    pub(crate) fn unexpected(&self, error: &serde_json::Error) -> RegistryError {
        RegistryError::Answer { url: self.urls().join(","), reason: error.to_string() }
    }

    fn normalize(&self) -> String {
        format!("normalize={}", self.0.settings.normalizes)
    }
}

/// Registries before Confluent's 5.5 refuse `schemaType`, so Avro goes without it.
fn body(schema: &Definition) -> Value {
    let mut body = json!(schema);
    if let Some(members) = body.as_object_mut().filter(|_| schema.schema_type == SchemaType::Avro) {
        members.remove("schemaType");
    }
    body
}

/// Karapace has this call, and may lack `/schemas/ids/ID/subjects`.
fn holders_path(subject: &str, id: i32, deleted: Deleted) -> String {
    let path = format!("/schemas/ids/{id}/versions{}", query(deleted));
    if subject.is_empty() { path } else { format!("{path}&subject={}", encoded(subject)) }
}

fn names_of(holders: Vec<Holder>) -> Vec<String> {
    let subjects: BTreeSet<_> = holders.into_iter().map(|holder| holder.subject).collect();
    subjects.into_iter().collect()
}

pub(crate) fn id_path(subject: &str, id: i32) -> String {
    match subject {
        "" => format!("/schemas/ids/{id}"),
        _ => format!("/schemas/ids/{id}?subject={}", encoded(subject)),
    }
}

pub(crate) fn encoded(name: &str) -> String {
    match name {
        // A proxy would take these for directories.
        "." | ".." => name.replace('.', "%2E"),
        _ => utf8_percent_encode(name, ENCODED).to_string(),
    }
}

fn query(deleted: Deleted) -> String {
    format!("?deleted={}", deleted == Deleted::Included)
}

pub(crate) fn scoped(resource: &str, subject: Option<&str>) -> String {
    subject.map_or_else(
        || format!("/{resource}"),
        |subject| format!("/{resource}/{}", encoded(subject)),
    )
}
