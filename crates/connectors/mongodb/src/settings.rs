//! The settings with which Debezium's source and sink log in.

use crate::login::{Login, NO_STORES};
use headwater_connector::{Finding, Kind, Setting, Settings};
use mongodb::options::{Credential, Tls, TlsOptions};
use std::time::Duration;

pub const fn millis(name: &'static str, doc: &'static str) -> Setting {
    Setting::new(name, Kind::Int, doc).between(0, i32::MAX as i64)
}

pub const CONNECTION: Setting = Setting::new(
    "mongodb.connection.string",
    Kind::Password,
    "The servers, as in `mongodb://db:27017/?replicaSet=rs0`. It may hold the login and the options for TLS.",
);
const HOSTS: Setting = Setting::text(
    "mongodb.hosts",
    "The older form of the servers, as in `rs0/a:27017,b:27017`. It counts without a connection string.",
);
const USER: Setting =
    Setting::text("mongodb.user", "The user, unless the connection string has one.");
const PASSWORD: Setting = Setting::new("mongodb.password", Kind::Password, "That user's password.");
const AUTH_SOURCE: Setting =
    Setting::text("mongodb.authsource", "The database that has that user.").or("admin");
const TLS: Setting = Setting::new(
    "mongodb.ssl.enabled",
    Kind::Boolean,
    "Connects with TLS. By default, only a public address gets TLS.",
);
const CONNECT_TIMEOUT: Setting =
    millis("mongodb.connect.timeout.ms", "A connection may take so long to open.").or("10000");
const SELECTION_TIMEOUT: Setting =
    millis("mongodb.server.selection.timeout.ms", "The task waits so long for a server.")
        .or("30000");

pub const LOGIN: &[Setting] = &[
    CONNECTION,
    HOSTS,
    USER,
    PASSWORD,
    AUTH_SOURCE,
    TLS,
    CONNECT_TIMEOUT,
    SELECTION_TIMEOUT,
    Setting::refused("mongodb.ssl.keystore", NO_STORES),
    Setting::refused("mongodb.ssl.truststore", NO_STORES),
    Setting::refused("mongodb.ssl.invalid.hostname.allowed", "the client always checks the name")
        .or("false"),
    Setting::refused("mongodb.authentication.class", "the worker runs no Java classes")
        .or("io.debezium.connector.mongodb.connection.DefaultMongoDbAuthProvider"),
    Setting::ignored("mongodb.ssl.*store.password"),
    Setting::ignored("mongodb.ssl.*store.type"),
    Setting::ignored("mongodb.poll.interval.ms"),
    Setting::ignored("mongodb.socket.timeout.ms"),
    Setting::ignored("mongodb.heartbeat.frequency.ms"),
    Setting::ignored("mongodb.members.auto.discover"),
    Setting::ignored("mongodb.connection.mode"),
];

pub fn login(settings: &Settings) -> Result<Login, Finding> {
    let mut login = match (settings.get(CONNECTION), settings.get(HOSTS)) {
        (Some(text), _) => Login::parse(CONNECTION, text)?,
        (None, Some(hosts)) => {
            let hosts = hosts.replace(' ', "");
            let text = match hosts.split_once('/') {
                Some((set, hosts)) => format!("mongodb://{hosts}/?replicaSet={set}"),
                None => format!("mongodb://{hosts}"),
            };
            Login::parse(HOSTS, &text)?
        }
        (None, None) => return Err(Finding::new(CONNECTION.name, "it is required")),
    };
    if let Some(user) = settings.get(USER) {
        let credential = login.parsed.credential.get_or_insert_with(Credential::default);
        if credential.username.is_none() {
            credential.username = Some(user.to_owned());
            credential.password = settings.get(PASSWORD).map(str::to_owned);
            credential.source.get_or_insert_with(|| settings.text(AUTH_SOURCE).to_owned());
        }
    }
    login.allows_plain = settings.get(TLS) == Some("false");
    if settings.flag(TLS)
        && matches!(
            login.parsed.tls.get_or_insert(Tls::Enabled(TlsOptions::default())),
            Tls::Disabled
        )
    {
        return Err(Finding::new(
            TLS.name,
            "the connection string turns TLS off; change one of the two",
        ));
    }
    for (timeout, setting) in [
        (&mut login.parsed.connect_timeout, CONNECT_TIMEOUT),
        (&mut login.parsed.server_selection_timeout, SELECTION_TIMEOUT),
    ] {
        *timeout = timeout.or(duration(settings, setting));
    }
    Ok(login)
}

/// It is `None` for 0.
pub fn duration(settings: &Settings, setting: Setting) -> Option<Duration> {
    Some(Duration::from_millis(settings.number(setting).unsigned_abs())).filter(|it| !it.is_zero())
}
