//! The form for a connector's settings: the plugins, their tables, the check, and the change.
//!
//! A check lets the plugin log in at the address in its settings, so only a user's click starts one.

use super::secrets::{masked, restore, scrubbed};
use super::{Config, Info, ask, change, path};
use crate::api::changes::outdated;
use crate::calls::{Calls, Named, Nothing};
use crate::failure::{Failure, Outcome};
use crate::request::Request;
use crate::services::{Kind, Link, segment};
use crate::session::Session;
use headwater_client::acl::Operation;
use headwater_settings::{SECRET_WORDS, is_address, is_secret};
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::collections::BTreeMap;
use std::sync::Arc;
use ts_rs::TS;

pub(super) fn add(calls: &mut Calls) {
    calls.read("connectors.plugins", plugins);
    calls.read("connectors.form", form);
    calls.change("connectors.check", check);
    calls.change("connectors.save", save);
}

#[derive(Deserialize, Serialize, TS)]
struct ConnectorPlugin {
    class: String,
    #[serde(alias = "type")]
    kind: String,
}

async fn plugins(session: Arc<Session>, _: Nothing) -> Outcome<Vec<ConnectorPlugin>> {
    let connect = session.service(Kind::Connect, Operation::Describe).await?;
    connect.call("GET", "/connector-plugins", None).await
}

/// A row of a plugin's table.
#[derive(Default, Deserialize, Serialize, TS)]
#[serde(default)]
pub(super) struct ConnectorSetting {
    pub name: String,
    #[serde(alias = "type")]
    pub kind: String,
    required: bool,
    /// `HIGH`, `MEDIUM` or `LOW`.
    importance: Option<String>,
    default_value: Option<String>,
    documentation: Option<String>,
    group: Option<String>,
    recommended: Vec<String>,
}

pub(super) async fn definitions(connect: &Link, class: &str) -> Outcome<Vec<ConnectorSetting>> {
    connect
        .call("GET", &format!("/connector-plugins/{}/config", segment(class.trim())?), None)
        .await
}

#[derive(Serialize, TS)]
struct ConnectorForm {
    settings: Vec<ConnectorSetting>,
    /// With these words the page keeps secrets out of the command that it shows.
    secret_words: Vec<&'static str>,
}

async fn form(session: Arc<Session>, Named { name: class }: Named) -> Outcome<ConnectorForm> {
    let connect = session.service(Kind::Connect, Operation::Alter).await?;
    let mut settings = definitions(connect, &class).await?;
    // Only a check gives the recommended values. It is harmless for a plugin that has no address and no login.
    let connects = |it: &ConnectorSetting| {
        it.kind == "PASSWORD" || is_address(&it.name) || is_secret(&it.name)
    };
    if !settings.iter().any(connects) {
        let config = Config::from([("connector.class".to_owned(), class)]);
        settings = validate(connect, &config).await.map_or(settings, |it| it.settings);
    }
    Ok(ConnectorForm { settings, secret_words: SECRET_WORDS.into() })
}

#[derive(Deserialize, TS)]
struct ConnectorDraft {
    /// The connector that the draft replaces. `None` makes a new one.
    replaces: Option<String>,
    /// Its settings when the form was opened, with their masks.
    #[serde(default)]
    was: Config,
    config: Config,
}

#[derive(Default, Serialize, TS)]
struct ConnectorCheck {
    /// The table for these values. It also has the settings of the transforms.
    settings: Vec<ConnectorSetting>,
    /// The errors, by setting.
    errors: BTreeMap<String, String>,
    warnings: Vec<String>,
}

async fn check(session: Arc<Session>, mut draft: ConnectorDraft) -> Outcome<ConnectorCheck> {
    complete(session.service(Kind::Connect, Operation::Alter).await?, &mut draft).await
}

/// Stores the draft, unless its check has errors.
async fn save(request: Arc<Request>, mut draft: ConnectorDraft) -> Outcome<ConnectorCheck> {
    let connect = request.session().service(Kind::Connect, Operation::Alter).await?;
    let checked = complete(connect, &mut draft).await?;
    if !checked.errors.is_empty() {
        request.note_rejection("failed: the settings have errors");
        return Ok(checked);
    }
    // A check may take long, and Connect has no conditional change.
    replaced(connect, &draft).await?;
    let ConnectorDraft { replaces, config, .. } = draft;
    let (method, path, body) = match replaces {
        Some(name) => ("PUT", format!("{}/config", path(&name)?), json!(config)),
        None => (
            "POST",
            "/connectors".to_owned(),
            json!({"name": config.get("name"), "config": config}),
        ),
    };
    match change(connect, method, &path, Some(&body)).await {
        Ok(()) => Ok(checked),
        Err(failure) => Err(scrubbed(&masked(connect, &config).await.secrets, failure)),
    }
}

/// The stored settings that the draft replaces, unless they have changed since the form was opened.
///
/// The comparison leaves secrets out, so a page learns nothing of them. A mask in the draft keeps the newest secret.
async fn replaced(connect: &Link, draft: &ConnectorDraft) -> Outcome<Config> {
    let Some(name) = &draft.replaces else { return Ok(Config::new()) };
    let stored = ask::<Info>(connect, "GET", &path(name)?, None).await?.settings();
    if masked(connect, &stored).await.config != draft.was {
        return Err(outdated(format!("connector {name}")));
    }
    Ok(stored)
}

/// Puts the stored secrets into the draft, and checks it.
async fn complete(connect: &Link, draft: &mut ConnectorDraft) -> Outcome<ConnectorCheck> {
    let stored = replaced(connect, draft).await?;
    if let Some(name) = &draft.replaces {
        draft.config.insert("name".to_owned(), name.clone());
    }
    match restore(connect, &draft.config, &stored).await {
        Ok(whole) => draft.config = whole,
        Err(refused) => {
            let errors = refused.into_iter().map(|it| (it.name, it.message)).collect();
            return Ok(ConnectorCheck { errors, ..ConnectorCheck::default() });
        }
    }
    let secrets = masked(connect, &draft.config).await.secrets;
    let mut checked =
        validate(connect, &draft.config).await.map_err(|it| scrubbed(&secrets, it))?;
    for text in checked.errors.values_mut().chain(&mut checked.warnings) {
        *text = secrets.hide(text);
    }
    Ok(checked)
}

async fn validate(connect: &Link, config: &Config) -> Outcome<ConnectorCheck> {
    #[derive(Default, Deserialize)]
    #[serde(default)]
    struct Verdict {
        name: String,
        recommended_values: Vec<String>,
        errors: Vec<String>,
    }
    #[derive(Deserialize)]
    struct Entry {
        definition: Option<ConnectorSetting>,
        value: Option<Verdict>,
    }
    #[derive(Deserialize)]
    struct Answer {
        configs: Vec<Entry>,
        #[serde(default)]
        warnings: Vec<String>,
    }
    let class =
        config.get("connector.class").ok_or_else(|| Failure::bad("connector.class is missing"))?;
    let path = format!("/connector-plugins/{}/config/validate", segment(class.trim())?);
    let Answer { configs, warnings } = connect.call("PUT", &path, Some(&json!(config))).await?;
    let mut checked = ConnectorCheck { warnings, ..ConnectorCheck::default() };
    for Entry { definition, value } in configs {
        let Verdict { name, recommended_values: recommended, errors } = value.unwrap_or_default();
        checked.settings.extend(definition.map(|it| ConnectorSetting { recommended, ..it }));
        if !errors.is_empty() {
            checked.errors.insert(name, errors.join("; "));
        }
    }
    Ok(checked)
}
