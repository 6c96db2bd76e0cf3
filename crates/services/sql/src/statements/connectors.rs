//! The statements about connectors, which go to the REST API of Kafka Connect. No answer shows a connector's settings.
//!
//! Each request names the caller, so that Connect decides and stores the creator. Apache Kafka's worker ignores that
//! name and gives a connector all of its own permissions, so there the caller needs a permission on the cluster.

use super::Script;
use super::cluster::Entity;
use crate::config::{
    CONNECT_LOGIN_FILE as LOGIN_FILE, CONNECT_LOGIN_SOURCE, CONNECT_URL as URL, ConfigError, plain,
};
use crate::limits::{ANSWER_BYTES_MAX, SERVICE_TIME_MAX};
use crate::refusal::{Outcome, Refusal};
use headwater_client::internal::http::{Authorization, Call, ServiceClient};
use headwater_http::{ON_BEHALF_OF, Operation, Resource, WHOAMI, on_behalf_of};
use headwater_settings::{Settings, below, full_name};
use headwater_sql_syntax::{ConnectorKind, Describe, Listing, Name, Property, Statement};
use serde_json::{Map, Value as Json, json};

/// The way to Connect. Without a login of its own, the server passes on that of its caller.
#[derive(Clone)]
pub(crate) struct ConnectApi(ServiceClient);

impl ConnectApi {
    pub fn from_settings(own: &Settings) -> Result<Option<Self>, ConfigError> {
        let Some(url) = own.get(URL) else { return Ok(None) };
        let mut ssl = below(own.given(), "ksql.connect.");
        ssl.retain(|name, _| name.starts_with("ssl."));
        if url.contains('@') {
            return Err(ConfigError(format!("{URL} must have no login; set {LOGIN_FILE}")));
        }
        // The worker that confirms the caller must be the one that gets the request.
        let (url, others) = url.split_once(',').unwrap_or((url, ""));
        if !others.is_empty() {
            tracing::warn!("{URL} names several workers, and only the first one is used");
        }
        if !ssl.is_empty() {
            ssl.insert("security.protocol".to_owned(), "SSL".to_owned());
        }
        let client = ServiceClient::from_settings(url, ssl)
            .map_err(|error| ConfigError(format!("{URL}: {error}")))?;
        let login = || {
            let wrong = || ConfigError(format!("{LOGIN_FILE} must have a username and a password"));
            let path = own.get(LOGIN_FILE).ok_or_else(wrong)?;
            let entries = headwater_http::read_service_file(path.as_ref()).map_err(plain)?;
            let get =
                |name| entries.iter().rfind(|it| it.0 == name).map(|it| &it.1).ok_or_else(wrong);
            Ok(Authorization::basic(format!("{}:{}", get("username")?, get("password")?)))
        };
        let has_login = !own.text(CONNECT_LOGIN_SOURCE).eq_ignore_ascii_case("none");
        let login: Result<_, ConfigError> = has_login.then(login).transpose();
        Ok(Some(Self(client.with_login(login?))))
    }
}

impl Script<'_> {
    pub(super) async fn ask_connect(&self, statement: &Statement) -> Outcome<Entity> {
        self.check_caller(statement).await?;
        // ksqlDB's Java client looks for "already exists" and "not exist".
        let warning = |name: &Name, state| {
            Ok(("warning_entity", json!({"message": format!("The connector {name} {state}.")})))
        };
        match statement {
            Statement::CreateConnector { name, if_not_exists, properties, .. } => {
                match self.create(name, properties).await {
                    Err(error) if *if_not_exists && error.code == 40900 => {
                        warning(name, "already exists")
                    }
                    outcome => outcome,
                }
            }
            Statement::DropConnector { name, if_exists } => {
                match self.call("DELETE", &path(name), None).await {
                    Err(error) if *if_exists && error.code == 40400 => {
                        warning(name, "does not exist")
                    }
                    outcome => {
                        outcome.map(|_| ("drop_connector", json!({"connectorName": name.text})))
                    }
                }
            }
            Statement::Describe(Describe::Connector(name)) => self.describe_connector(name).await,
            Statement::List(Listing::Connectors(kind)) => self.list(*kind).await,
            _ => {
                let plugins = self.call("GET", "/connector-plugins", None).await?;
                let each = plugins.as_array().into_iter().flatten().map(|it| {
                    let (class, version) = (it.get("class"), it.get("version"));
                    json!({"className": class, "type": it.get("type"), "version": version})
                });
                Ok(("connector_plugins_list", json!({"connectorsPlugins": each.collect::<Json>()})))
            }
        }
    }

    /// Requires a permission on the cluster, unless Connect confirms that it applies the caller's ACLs.
    pub(super) async fn check_caller(&self, statement: &Statement) -> Outcome {
        let is_read = !matches!(
            statement,
            Statement::CreateConnector { .. } | Statement::DropConnector { .. }
        );
        let operation = if is_read { Operation::Describe } else { Operation::Alter };
        let caller = &self.session.caller;
        if caller.allows(operation, Resource::Cluster) {
            return Ok(());
        }
        let is_checked = |seen: &Json| {
            seen.get("enforced") == Some(&Json::Bool(true))
                && seen.get("principal").and_then(Json::as_str) == Some(caller.principal().as_str())
        };
        let reason = match self.call("GET", WHOAMI.path, None).await {
            Ok(seen) if is_checked(&seen) => return Ok(()),
            Err(error) if error.is_unavailable() => return Err(error),
            Err(error) if error.code != 40400 => error.message,
            _ => "Connect does not apply the caller's ACLs".to_owned(),
        };
        caller
            .need(operation, Resource::Cluster)
            .map_err(|denial| Refusal::new(denial.code, format_args!("{reason}, and {denial}")))
    }

    async fn create(&self, name: &Name, properties: &[Property]) -> Outcome<Entity> {
        let config: Map<_, _> =
            properties.iter().map(|it| (it.name.text.clone(), it.value.text().into())).collect();
        let body = json!({"name": name.text, "config": config});
        let created = self.call("POST", "/connectors", Some(body)).await?;
        let info =
            json!({"name": name.text, "config": {}, "tasks": [], "type": created.get("type")});
        Ok(("connector_info", json!({"info": info})))
    }

    async fn describe_connector(&self, name: &Name) -> Outcome<Entity> {
        let path = path(name);
        let status = self.call("GET", &format!("{path}/status"), None).await?;
        // The caller may lack DESCRIBE_CONFIGS, and Connect may not track topics.
        let info = self.call("GET", &path, None).await.unwrap_or_default();
        let topics = self.call("GET", &format!("{path}/topics"), None).await.unwrap_or_default();
        let topics = topics.get(&name.text).and_then(|it| it.get("topics")?.as_array());
        let members = json!({
            "connectorClass": info.pointer("/config/connector.class"),
            "status": status,
            "sources": [],
            "topics": topics.cloned().unwrap_or_default(),
        });
        Ok(("connector_description", members))
    }

    async fn list(&self, kind: Option<ConnectorKind>) -> Outcome<Entity> {
        let all = self.call("GET", "/connectors?expand=info&expand=status", None).await?;
        let wanted = kind.map(|kind| kind.to_string().to_lowercase());
        let listed = |(name, it): (&String, &Json)| {
            let text = |path| it.pointer(path).and_then(Json::as_str).unwrap_or("unknown");
            let tasks = it.pointer("/status/tasks").and_then(Json::as_array).into_iter().flatten();
            let count = tasks.clone().count();
            let running = tasks.filter(|task| task.get("state").is_some_and(|it| it == "RUNNING"));
            let (state, running) = (text("/status/connector/state"), running.count());
            wanted.as_ref().is_none_or(|wanted| wanted == text("/status/type")).then(|| {
                json!({
                    "name": name,
                    "type": text("/status/type"),
                    "className": text("/info/config/connector.class"),
                    "state": format!("{state} ({running}/{count} tasks RUNNING)"),
                })
            })
        };
        let each = all.as_object().into_iter().flatten().filter_map(listed);
        Ok(("connector_list", json!({"connectors": each.collect::<Json>()})))
    }

    pub(super) async fn call(&self, method: &str, path: &str, body: Option<Json>) -> Outcome<Json> {
        let missing = || {
            let setting = full_name("sql", URL.name);
            Refusal::bad_statement(format!("connectors need the setting {setting}"))
        };
        let ConnectApi(client) = self.shared.config.connect.as_ref().ok_or_else(missing)?;
        let callers = || Some(Authorization(self.authorization?.to_str().ok()?.to_owned()));
        let client = client.clone().with_login(client.login.clone().or_else(callers));
        let user = self.session.caller.checked_principal();
        let call = Call {
            method,
            headers: user
                .map(|user| (ON_BEHALF_OF, on_behalf_of(user)))
                .into_iter()
                .chain([("content-type", "application/json".into())])
                .collect(),
            body: body.map(|body| body.to_string().into()).unwrap_or_default(),
            timeout: SERVICE_TIME_MAX,
            bytes_max: ANSWER_BYTES_MAX,
            ..Call::get(path)
        };
        let answer = client.send(call).await.map_err(|error| {
            Refusal::unavailable(format_args!(
                "Connect at {} does not answer: {error}",
                client.url()
            ))
        })?;
        let body: Json = serde_json::from_slice(&answer.body).unwrap_or_default();
        let message = body.get("message").and_then(Json::as_str).unwrap_or("it names no reason");
        let code = match answer.status {
            200..300 => return Ok(body),
            401 => 40300,
            // A rebalance has this status too.
            409 if !message.contains("already exists") => 50300,
            status @ 400..600 => u32::from(status) * 100,
            _ => 50000,
        };
        Err(Refusal::new(code, format_args!("Connect refuses the statement: {message}")))
    }
}

pub(super) fn path(connector: &Name) -> String {
    let encoded = connector.text.bytes().map(|byte| match byte.is_ascii_alphanumeric() {
        true => char::from(byte).to_string(),
        false => format!("%{byte:02X}"),
    });
    format!("/connectors/{}", encoded.collect::<String>())
}
