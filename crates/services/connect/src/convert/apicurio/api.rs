//! Versions 2 and 3 of Apicurio Registry's own REST API.

use crate::convert::ConvertError;
use bytes::Bytes;
use headwater_client::internal::http::{Call, ServiceClient};
use headwater_connector::{Json, json};
use headwater_registry_client::{Import, ParsedSchema, SchemaType};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use std::collections::BTreeSet;

const ANSWER_BYTES_MAX: usize = 16 << 20;
/// The schemas that one schema may refer to, directly or not.
const REFERENCES_MAX: usize = 256;
const REFERENCE_DEPTH_MAX: usize = 32;
/// The part of an error's text that is passed on.
const MESSAGE_CHARS_MAX: usize = 500;

/// Apicurio numbers both the versions of all artifacts and their distinct contents.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum IdKind {
    Global,
    Content,
}

impl IdKind {
    pub fn name(self) -> &'static str {
        match self {
            Self::Global => "globalId",
            Self::Content => "contentId",
        }
    }
}

pub(super) struct Artifact {
    pub group: String,
    pub id: String,
}

impl Artifact {
    fn path(&self) -> String {
        format!("/groups/{}/artifacts/{}", escaped(&self.group), escaped(&self.id))
    }
}

pub(super) struct Api {
    /// Its URL ends with the API's version.
    pub client: ServiceClient,
    pub is_v2: bool,
    /// The kind of the ids that the calls return.
    pub ids: IdKind,
}

impl Api {
    /// Finds the version with this schema, or adds one.
    pub async fn register(&self, artifact: &Artifact, schema: &str) -> Result<i64, ConvertError> {
        let artifacts = format!("/groups/{}/artifacts", escaped(&artifact.group));
        let answer = if self.is_v2 {
            let headers = vec![
                ("x-registry-artifactid", artifact.id.clone()),
                ("x-registry-artifacttype", "AVRO".to_owned()),
            ];
            let path = format!("{artifacts}?ifExists=RETURN_OR_UPDATE");
            self.call(&path, Some(schema), headers).await?
        } else {
            let content = json!({"content": schema, "contentType": "application/json"});
            let body = json!({
                "artifactId": artifact.id, "artifactType": "AVRO", "firstVersion": {"content": content},
            });
            let path = format!("{artifacts}?ifExists=FIND_OR_CREATE_VERSION");
            self.call(&path, Some(&body.to_string()), Vec::new()).await?
        };
        self.id_in(&answer, if self.is_v2 { "" } else { "/version" }, artifact)
    }

    /// Finds the version with this schema. With v3 it is the newest one that is not disabled.
    pub async fn look_up(&self, artifact: &Artifact, schema: &str) -> Result<i64, ConvertError> {
        if self.is_v2 {
            let path = format!("{}/meta?canonical=true", artifact.path());
            return self.id_in(&self.call(&path, Some(schema), Vec::new()).await?, "", artifact);
        }
        let (group, id) = (escaped(&artifact.group), escaped(&artifact.id));
        let path = format!(
            "/search/versions?canonical=true&artifactType=AVRO&order=desc&groupId={group}&artifactId={id}"
        );
        let answer = self.call(&path, Some(schema), Vec::new()).await?;
        let found = self.json(&answer)?;
        let versions = found.get("versions").and_then(Json::as_array).into_iter().flatten();
        let is_disabled = |it: &&Json| it.get("state").is_some_and(|it| it == "DISABLED");
        let index = versions.take_while(is_disabled).count();
        self.id_in(&answer, &format!("/versions/{index}"), artifact)
    }

    /// The id of this version, or of the latest one.
    pub async fn version(&self, of: &Artifact, version: Option<&str>) -> Result<i64, ConvertError> {
        let path = match (version.map(escaped), self.is_v2) {
            (None, true) => "meta".to_owned(),
            (None, false) => "versions/branch=latest".to_owned(),
            (Some(version), true) => format!("versions/{version}/meta"),
            (Some(version), false) => format!("versions/{version}"),
        };
        self.id_in(&self.get(&format!("{}/{path}", of.path())).await?, "", of)
    }

    /// The schema, with all that it refers to.
    pub async fn schema(&self, kind: IdKind, id: i64) -> Result<ParsedSchema, ConvertError> {
        let path = format!("/ids/{}s/{id}", kind.name());
        let text = self.get(&path).await?;
        let mut imports = Vec::new();
        self.add_references(&path, 0, &mut BTreeSet::new(), &mut imports).await?;
        ParsedSchema::parse(SchemaType::Avro, &String::from_utf8_lossy(&text), &imports)
            .map_err(ConvertError::record)
    }

    /// Each import follows those that it needs.
    async fn add_references(
        &self,
        path: &str,
        depth: usize,
        names: &mut BTreeSet<String>,
        imports: &mut Vec<Import>,
    ) -> Result<(), ConvertError> {
        let references = match self.request(&format!("{path}/references"), None, Vec::new()).await?
        {
            // A registry before 2.2 has no references.
            (404, _) if self.is_v2 => return Ok(()),
            answer => self.json(&self.accepted(answer)?)?,
        };
        for reference in references.as_array().into_iter().flatten() {
            let text = |name| reference.get(name).and_then(Json::as_str);
            let [name, id, version] =
                ["name", "artifactId", "version"].map(|it| text(it).unwrap_or_default());
            if !names.insert(name.to_owned()) {
                continue;
            } else if names.len() > REFERENCES_MAX || depth >= REFERENCE_DEPTH_MAX {
                return Err(ConvertError::record("the schema has too many references"));
            }
            let group = text("groupId").unwrap_or("default").to_owned();
            let artifact = Artifact { group, id: id.to_owned() };
            let path = format!("{}/versions/{}", artifact.path(), escaped(version));
            Box::pin(self.add_references(&path, depth + 1, names, imports)).await?;
            let text =
                self.get(&format!("{path}{}", if self.is_v2 { "" } else { "/content" })).await?;
            imports.push(Import::new(name, String::from_utf8_lossy(&text)));
        }
        Ok(())
    }

    fn id_in(&self, answer: &[u8], place: &str, artifact: &Artifact) -> Result<i64, ConvertError> {
        let id = self
            .json(answer)?
            .pointer(&format!("{place}/{}", self.ids.name()))
            .and_then(Json::as_i64);
        id.ok_or_else(|| {
            ConvertError::record(format_args!("the artifact {} lacks this schema", artifact.id))
        })
    }

    fn json(&self, answer: &[u8]) -> Result<Json, ConvertError> {
        serde_json::from_slice(answer).map_err(|_| self.failure("the answer is not JSON"))
    }

    async fn get(&self, path: &str) -> Result<Bytes, ConvertError> {
        self.call(path, None, Vec::new()).await
    }

    async fn call(
        &self,
        path: &str,
        body: Option<&str>,
        headers: Vec<(&'static str, String)>,
    ) -> Result<Bytes, ConvertError> {
        self.accepted(self.request(path, body, headers).await?)
    }

    async fn request(
        &self,
        path: &str,
        body: Option<&str>,
        mut headers: Vec<(&'static str, String)>,
    ) -> Result<(u16, Bytes), ConvertError> {
        headers.extend(body.map(|_| ("content-type", "application/json".to_owned())));
        let call = Call {
            headers,
            body: body.unwrap_or_default().into(),
            bytes_max: ANSWER_BYTES_MAX,
            // Each `POST` searches, or adds only what is missing.
            is_repeatable: true,
            ..if body.is_some() { Call::post(path) } else { Call::get(path) }
        };
        let answer = self.client.send(call).await.map_err(|error| self.failure(error))?;
        Ok((answer.status, answer.body))
    }

    /// Only the registry's own answer about a schema blames the record. A wrong URL or password does not.
    fn accepted(&self, (status, body): (u16, Bytes)) -> Result<Bytes, ConvertError> {
        if (200..300).contains(&status) {
            return Ok(body);
        }
        let error = self.json(&body).unwrap_or_default();
        let text = |name| error.get(name).and_then(Json::as_str);
        let message = text("message").or_else(|| text("title")).unwrap_or_default();
        let message: String = message.chars().take(MESSAGE_CHARS_MAX).collect();
        let is_of_schema = text("name").is_some_and(|name| name != "NotFoundException");
        let is_transient = !(is_of_schema && matches!(status, 400 | 404 | 409 | 422));
        let fix = match text("name") {
            Some("RuleViolationException") => {
                "; if the schema is incompatible, set the artifact's rule COMPATIBILITY to NONE, and restart the task"
            }
            _ => "",
        };
        Err(ConvertError {
            is_transient,
            ..self.failure(format_args!("status {status} {message}{fix}"))
        })
    }

    fn failure(&self, reason: impl std::fmt::Display) -> ConvertError {
        let message = format!("the registry {}: {reason}", self.client.url());
        ConvertError { message, is_transient: true }
    }
}

fn escaped(text: &str) -> String {
    utf8_percent_encode(text, NON_ALPHANUMERIC).to_string()
}
