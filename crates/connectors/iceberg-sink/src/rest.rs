//! The calls of Iceberg's REST catalog, and the meaning of their answers.

use crate::catalog::{Answer, NewTable};
use crate::login::{Reply, Session, encode};
use crate::metadata::Metadata;
use crate::settings::{BASE_LOCATION, WAREHOUSE, catalog_properties};
use headwater_connector::{Error, Json, Properties, Settings, json};
use serde::Deserialize;
use serde::de::DeserializeOwned;

/// The parts of a key for S3. They come from one source together.
const KEY_PARTS: [&str; 3] = ["s3.access-key-id", "s3.secret-access-key", "s3.session-token"];

pub(crate) struct Rest {
    session: Session,
    /// The settings below `iceberg.catalog.`, between the catalog's defaults and its overrides.
    properties: Properties,
    base_location: Option<String>,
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

impl Rest {
    pub async fn connect(settings: &Settings) -> Result<Self, Error> {
        let own = catalog_properties(settings);
        let session = Session::new(settings, &own)?;
        let query = settings.get(WAREHOUSE).map(|it| format!("?warehouse={}", encode(it)));
        let reply = session.send(&format!("v1/config{}", query.unwrap_or_default()), None).await?;
        let given: Configuration = parse(&reply, "give its configuration")?;
        let mut properties = given.defaults.unwrap_or_default();
        overlay(&mut properties, own);
        overlay(&mut properties, given.overrides.unwrap_or_default());
        Ok(Self {
            session,
            properties,
            base_location: settings.get(BASE_LOCATION).map(str::to_owned),
        })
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
    pub async fn create(&self, table: &str, new: NewTable) -> Result<(), Error> {
        let (namespace, name) = table.rsplit_once('.').unwrap_or_default();
        let path = format!("{}/tables", self.namespace_path(namespace));
        let NewTable { schema, spec, properties } = new;
        let mut body = json!({"name": name, "schema": schema, "partition-spec": spec, "properties": properties, "stage-create": false});
        let levels = Vec::from_iter(namespace.split('.'));
        for count in 1..=levels.len() {
            let body = json!({"namespace": levels.get(..count), "properties": {}});
            // It may exist, or the login may lack the permission. The next answer tells whether that matters.
            self.session.send(&self.root(), Some(&body)).await?;
        }
        let mut reply = self.session.send(&path, Some(&body)).await?;
        let action = format!("create {table}");
        // AWS Glue chooses no location. Other catalogs refuse one, so the first request has none.
        if reply.status == 400 {
            if let Some((parent, fields)) =
                self.location_of(namespace).await?.zip(body.as_object_mut())
            {
                fields.insert("location".to_owned(), format!("{parent}/{name}").into());
                reply = self.session.send(&path, Some(&body)).await?;
            } else if reply.message().to_lowercase().contains("location") {
                let fix = format!("give the namespace a location, or set {}", BASE_LOCATION.name);
                return Err(Error::fatal(format_args!("{}: {fix}", failure(&reply, &action))));
            }
        }
        match reply.status {
            200..300 | 409 => Ok(()),
            _ => Err(failure(&reply, &action)),
        }
    }

    /// The directory for the new tables of a namespace.
    async fn location_of(&self, namespace: &str) -> Result<Option<String>, Error> {
        let reply = self.session.send(&self.namespace_path(namespace), None).await?;
        let answer: Json = match parse(&reply, &format!("load the namespace {namespace}")) {
            Err(error) if error.is_transient() => return Err(error),
            answer => answer.unwrap_or_default(),
        };
        let own = answer.pointer("/properties/location").and_then(Json::as_str);
        let own = own.map(|it| it.trim_end_matches('/').to_owned()).filter(|it| !it.is_empty());
        let base = self.base_location.as_ref().map(|it| it.trim_end_matches('/'));
        Ok(own.or(base.map(|it| format!("{it}/{namespace}"))))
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
    let reason = format!("{} {:.500}", reply.status, reply.message());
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
