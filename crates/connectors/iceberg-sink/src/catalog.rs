//! The calls of Iceberg's REST catalog, and the meaning of their answers.

use crate::login::{Reply, Session, encode};
use crate::metadata::Metadata;
use crate::settings::WAREHOUSE;
use headwater_connector::{Error, Json, Properties, Settings, json};
use serde::Deserialize;
use serde::de::DeserializeOwned;

/// The parts of a key for S3. They come from one source together.
const KEY_PARTS: [&str; 3] = ["s3.access-key-id", "s3.secret-access-key", "s3.session-token"];

pub(crate) struct Catalog {
    session: Session,
    /// The settings below `iceberg.catalog.`, between the catalog's defaults and its overrides.
    properties: Properties,
}

/// The catalog's answer to a change. After an error instead, the outcome is unknown.
pub(crate) enum Answer {
    Applied(Box<Metadata>),
    /// The table has changed since it was loaded.
    Conflict,
    Invalid(Error),
}

#[derive(Deserialize)]
struct Configuration {
    defaults: Option<Properties>,
    overrides: Option<Properties>,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Loaded {
    metadata: Metadata,
    config: Option<Properties>,
    storage_credentials: Option<Vec<Vended>>,
}

#[derive(Deserialize)]
struct Vended {
    prefix: String,
    config: Properties,
}

impl Catalog {
    pub async fn connect(settings: &Settings) -> Result<Self, Error> {
        let own = settings.given().iter().filter(|it| !it.1.trim().is_empty()).filter_map(
            |(name, value)| {
                Some((name.strip_prefix("iceberg.catalog.")?.to_owned(), value.trim().to_owned()))
            },
        );
        let own: Properties = own.collect();
        let session = Session::new(settings, &own)?;
        let query = settings.get(WAREHOUSE).map(|it| format!("?warehouse={}", encode(it)));
        let reply = session.send(&format!("v1/config{}", query.unwrap_or_default()), None).await?;
        let given: Configuration = parse(&reply, "give its configuration")?;
        let mut properties = given.defaults.unwrap_or_default();
        overlay(&mut properties, own);
        overlay(&mut properties, given.overrides.unwrap_or_default());
        Ok(Self { session, properties })
    }

    /// Gives the table with the properties for its files, if it exists.
    pub async fn load(&self, table: &str) -> Result<Option<(Metadata, Properties)>, Error> {
        let reply = self.session.send(&self.table_path(table), None).await?;
        if reply.status == 404 {
            return Ok(None);
        }
        let Loaded { metadata, config, storage_credentials } =
            parse(&reply, &format!("load {table}"))?;
        let (mut properties, folder) = (self.properties.clone(), format!("{}/", metadata.location));
        let vended =
            storage_credentials.into_iter().flatten().filter(|it| folder.starts_with(&it.prefix));
        let vended = vended.max_by_key(|it| it.prefix.len()).map(|it| it.config);
        for mut more in config.into_iter().chain(vended) {
            if more.contains_key("s3.access-key-id") {
                // A vended key is meant for the files, and not for assuming a role.
                properties.remove("client.assume-role.arn");
            }
            // The catalog may reach the store under another address than the worker does.
            more.retain(|name, _| name != "s3.endpoint" || !self.properties.contains_key(name));
            overlay(&mut properties, more);
        }
        Ok(Some((metadata, properties)))
    }

    /// Creates the table and its namespace. It is no error if another task was faster.
    pub async fn create(
        &self,
        table: &str,
        schema: Json,
        spec: Json,
        properties: Properties,
    ) -> Result<(), Error> {
        let (namespace, name) = table.rsplit_once('.').unwrap_or_default();
        let path = format!("{}/tables", self.namespace_path(namespace));
        let body = json!({"name": name, "schema": schema, "partition-spec": spec, "properties": properties, "stage-create": false});
        let levels = Vec::from_iter(namespace.split('.'));
        for count in 1..=levels.len() {
            let body = json!({"namespace": levels.get(..count), "properties": {}});
            // It may exist, or the login may lack the permission. The next answer tells whether that matters.
            self.session.send(&self.root(), Some(&body)).await?;
        }
        let reply = self.session.send(&path, Some(&body)).await?;
        match reply.status {
            200..300 | 409 => Ok(()),
            _ => Err(failure(&reply, &format!("create {table}"))),
        }
    }

    pub async fn update(&self, table: &str, body: &Json) -> Result<Answer, Error> {
        let reply = self.session.send(&self.table_path(table), Some(body)).await?;
        let action = format!("change {table}");
        Ok(match reply.status {
            404 | 409 => Answer::Conflict,
            400 | 422 => Answer::Invalid(failure(&reply, &action)),
            _ => Answer::Applied(Box::new(parse::<Loaded>(&reply, &action)?.metadata)),
        })
    }

    fn root(&self) -> String {
        match self.properties.get("prefix").map(|it| it.trim_matches('/')) {
            None | Some("") => "v1/namespaces".to_owned(),
            Some(prefix) => format!("v1/{prefix}/namespaces"),
        }
    }

    fn namespace_path(&self, namespace: &str) -> String {
        let separator = self.properties.get("namespace-separator").map_or("%1F", String::as_str);
        format!(
            "{}/{}",
            self.root(),
            Vec::from_iter(namespace.split('.').map(encode)).join(separator)
        )
    }

    fn table_path(&self, table: &str) -> String {
        let (namespace, name) = table.rsplit_once('.').unwrap_or_default();
        format!("{}/tables/{}", self.namespace_path(namespace), encode(name))
    }
}

fn overlay(properties: &mut Properties, more: Properties) {
    if more.contains_key("s3.access-key-id") {
        properties.retain(|name, _| !KEY_PARTS.contains(&name.as_str()));
    }
    properties.extend(more);
}

fn parse<T: DeserializeOwned>(reply: &Reply, action: &str) -> Result<T, Error> {
    if reply.status != 200 {
        return Err(failure(reply, action));
    }
    // The parser's own text may quote a key.
    serde_json::from_slice(&reply.body).map_err(|it| {
        Error::transient(format_args!(
            "the catalog does not {action}: its answer is invalid at column {}; check iceberg.catalog.uri",
            it.column()
        ))
    })
}

fn failure(reply: &Reply, action: &str) -> Error {
    let answer: Json = serde_json::from_slice(&reply.body).unwrap_or_default();
    // Amazon's answer to a wrong signature repeats the request with its token, so only Iceberg's form is shown.
    let message = answer.pointer("/error/message").and_then(Json::as_str).unwrap_or_default();
    let reason = format!("{} {message:.500}", reply.status);
    let text = format!("the catalog does not {action} ({})", reason.trim_end());
    match reply.status {
        408 | 429 | 500.. => Error::transient(text),
        401 | 419 => Error::fatal(format_args!(
            "{text}: check iceberg.catalog.token, .credential or the keys that sign"
        )),
        403 => {
            Error::fatal(format_args!("{text}: check the connector's login and its permissions"))
        }
        404 => Error::fatal(format_args!(
            "{text}: check iceberg.catalog.uri, .warehouse and the namespace"
        )),
        _ => Error::fatal(text),
    }
}
