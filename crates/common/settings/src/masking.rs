//! Finds the secrets in a config of a connector, a mirror or a service, and puts a placeholder in their place.
//!
//! In doubt it hides too much. A reference such as `${env:CONNECTOR_PASSWORD}` is no secret, so it stays readable.
//! `placeholders` has the way back.

use crate::{Kind, Properties, Secrets, Setting};
use std::collections::BTreeSet;
use std::ops::Range;

/// The placeholder of a secret.
pub const HIDDEN: &str = "[hidden]";

/// A setting whose name holds one of these is a secret, whatever its plugin says.
#[rustfmt::skip]
pub const SECRET_WORDS: &[&str] = &[
    "password", "passwd", "pwd", "passphrase", "secret", "token", "credential", "jaas", "user.info", "private",
    "authorization", "keystore.key", "key.pem", "access.key", "account.key", "accountkey", "api.key", "api_key",
    "apikey", "access_key", "accesskey", "customer.key", "keyfile", "oauthbearer.config",
];
/// A setting with such an end only says where a secret comes from.
const PLAIN_ENDS: &[&str] = &[".source", ".class", ".provider", ".location", ".endpoint.url"];
/// These show even if the connector's class has no table.
const PLAIN_NAMES: &[&str] = &["name", "task.class", "tasks.max", "topics", "topics.regex"];

pub(crate) const CLASS: &str = "connector.class";
const CONVERTERS: [&str; 3] = ["key.converter", "value.converter", "header.converter"];
/// The beginnings of the settings for a connector's Kafka clients.
const CLIENTS: [&str; 5] = [
    "producer.override.",
    "consumer.override.",
    "admin.override.",
    "signal.consumer.",
    "signal.kafka.",
];

/// The pieces of one value that error texts also lose when they quote them alone.
const PIECES_MAX: usize = 8;
/// Error texts keep a shorter piece, because its removal would garble them.
const PIECE_BYTES_MIN: usize = 4;

/// The declaration of a setting in its plugin's table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Declared {
    /// It is a password.
    Password,
    /// It has another type.
    Plain,
    /// The table lacks it.
    Missing,
    /// The plugin's table is unknown, so any setting may be a password.
    NoTable,
}

impl Declared {
    /// Looks a setting up.
    pub fn in_table(table: &[Setting], name: &str) -> Self {
        let mut rows = table.iter().filter(|it| it.has_name(name));
        if rows.clone().any(|it| it.kind == Kind::Password) {
            Self::Password
        } else if rows.any(|it| !it.is_ignored && !it.name.contains('*')) {
            Self::Plain
        } else {
            Self::Missing
        }
    }

    /// The same for a setting's type in Connect's REST API.
    pub fn of_type(name: Option<&str>) -> Self {
        match name {
            Some("PASSWORD") => Self::Password,
            Some(_) => Self::Plain,
            None => Self::Missing,
        }
    }
}

/// A config as a caller may see it.
pub struct Masked {
    /// The settings, with [`HIDDEN`] in the place of each secret.
    pub config: Properties,
    /// The texts that were hidden.
    pub secrets: Secrets,
}

impl Masked {
    /// Finds the secrets by names and values alone.
    pub fn without_plugins(config: &Properties) -> Self {
        Self::new(config, |_, _| Declared::Missing)
    }

    /// Also asks the tables of the connector, its converters and its transforms. `declared` gets one of
    /// [`plugin_classes`], and a setting's name without the plugin's prefix.
    pub fn new(config: &Properties, declared: impl Fn(&str, &str) -> Declared) -> Self {
        let mut secrets = Secrets::default();
        let mask = |(name, value): (&String, &String)| {
            let (part, own_name) = Part::of(name);
            let ask = |class: Option<&String>, name: &str| {
                class.map_or(Declared::Missing, |class| declared(class, name))
            };
            let rows = [ask(config.get(CLASS), name), ask(part.class(config), own_name)];
            (name.clone(), secrets.mask(name, value, &rows))
        };
        let config = config.iter().map(mask).collect();
        Self { config, secrets }
    }
}

/// The value of a setting without a table, as a caller may see it.
pub fn mask_setting(name: &str, value: &str) -> String {
    Secrets::default().mask(name, value, &[])
}

impl Secrets {
    /// Adds the secrets of one setting, and gives its value without them.
    pub(crate) fn mask(&mut self, name: &str, value: &str, rows: &[Declared]) -> String {
        if is_plain(value) || names_plugin(name) {
            return value.to_owned();
        }
        // An error may quote only the password of a secret URL.
        let shown = self.mask_within(value);
        let is_flag = matches!(value, "true" | "false");
        // A declared list such as `public.tokens:id` only looks like a header.
        let may_be_header = !rows.contains(&Declared::Plain) || name.contains("header");
        let is_whole = rows.contains(&Declared::Password)
            || (rows.contains(&Declared::NoTable) && !PLAIN_NAMES.contains(&name))
            || (is_secret(Part::of(name).1) && !is_flag)
            || (may_be_header && labels_secret(value));
        if is_whole {
            self.add(value);
            return HIDDEN.to_owned();
        }
        shown
    }

    /// Hides the logins in a URL or a connection string.
    fn mask_within(&mut self, value: &str) -> String {
        // A password can hold the marks of the other form. So both searches read the whole value.
        let login = login_in(value);
        let mut parts = parameters_in(value);
        parts.extend(login.clone());
        parts.retain(|part| value.get(part.clone()).is_some_and(|it| !is_plain(it)));
        parts.sort_by_key(|part| part.start);

        let login = login.and_then(|it| value.get(it)).unwrap_or_default();
        // Each `@` may be the one that ends the password.
        let shorter = login.match_indices('@').filter_map(|(end, _)| login.get(..end));
        let whole = parts.iter().filter_map(|part| value.get(part.clone())).take(PIECES_MAX);
        // A JAAS line has its password in quotes, and a connection string in front of a semicolon.
        let words =
            whole.clone().filter_map(|it| it.split(['"', '\'', ';']).find(|it| !it.is_empty()));
        for piece in shorter.take(PIECES_MAX).chain(whole).chain(words) {
            self.add_piece(piece);
        }

        parts.dedup_by(|next, joined| {
            let overlaps = next.start <= joined.end;
            if overlaps {
                joined.end = joined.end.max(next.end);
            }
            overlaps
        });
        for joined in parts.iter().take(PIECES_MAX) {
            self.add_piece(value.get(joined.clone()).unwrap_or_default());
        }

        let (mut shown, mut end) = (String::new(), 0);
        for part in parts {
            shown.extend([value.get(end..part.start).unwrap_or_default(), HIDDEN]);
            end = part.end;
        }
        shown + value.get(end..).unwrap_or_default()
    }

    fn add_piece(&mut self, piece: &str) {
        if piece.len() >= PIECE_BYTES_MIN && !is_plain(piece) {
            self.add(piece);
        }
    }
}

/// The part of a connector that reads a setting. All settings of another config belong to `Main`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Part<'a> {
    Main,
    Clients,
    /// It has the setting that names the converter.
    Converter(&'a str),
    /// It has the list, which is `transforms` or `predicates`, and the alias.
    Step(&'a str, &'a str),
}

impl<'a> Part<'a> {
    /// Also gives the setting's name without a plugin's prefix.
    pub(crate) fn of(name: &'a str) -> (Self, &'a str) {
        for converter in CONVERTERS {
            match name.strip_prefix(converter) {
                Some("") => return (Self::Converter(converter), ""),
                Some(rest) if rest.starts_with('.') => {
                    return (Self::Converter(converter), rest.trim_start_matches('.'));
                }
                _ => {}
            }
        }
        let mut words = name.splitn(3, '.');
        match (words.next(), words.next(), words.next()) {
            (Some(list @ ("transforms" | "predicates")), Some(alias), Some(rest)) => {
                (Self::Step(list, alias), rest)
            }
            _ if CLIENTS.iter().any(|it| name.starts_with(it)) => (Self::Clients, name),
            _ => (Self::Main, name),
        }
    }

    /// The class of a converter, a transform or a predicate.
    fn class(self, config: &Properties) -> Option<&String> {
        match self {
            Self::Main | Self::Clients => None,
            Self::Converter(setting) => config.get(setting),
            Self::Step(list, alias) => config.get(&format!("{list}.{alias}.type")),
        }
    }
}

pub(crate) fn names_plugin(name: &str) -> bool {
    name == CLASS || matches!(Part::of(name), (Part::Converter(_), "") | (Part::Step(..), "type"))
}

/// The classes of the connector, its converters, its transforms and its predicates.
pub fn plugin_classes(config: &Properties) -> BTreeSet<&str> {
    config.iter().filter(|(name, _)| names_plugin(name)).map(|(_, class)| class.as_str()).collect()
}

/// Whether a connector's setting may show without a look at its plugin's table.
pub fn is_surely_plain(name: &str, value: &str) -> bool {
    PLAIN_NAMES.contains(&name) || names_plugin(name) || is_plain(value)
}

/// Whether a name shows that its value is a secret.
pub fn is_secret(name: &str) -> bool {
    let name = name.to_lowercase().replace('-', ".");
    SECRET_WORDS.iter().any(|word| name.contains(word))
        && !PLAIN_ENDS.iter().any(|end| name.ends_with(end))
}

/// Whether a value is empty, or one reference to a config provider.
fn is_plain(value: &str) -> bool {
    let reference = value.strip_prefix("${").and_then(|it| it.strip_suffix('}'));
    let is_one = |inner: &str| {
        inner.starts_with(|it: char| it.is_ascii_alphabetic())
            && inner.contains(':')
            && !inner.contains(['{', '}'])
    };
    value.is_empty() || reference.is_some_and(is_one)
}

/// The place of the password in `[scheme://]user:password@host`, or in Oracle's `jdbc:..:user/password@host`.
///
/// It reaches from the earliest possible start to the last `@`.
fn login_in(value: &str) -> Option<Range<usize>> {
    let (before, _) = value.rsplit_once('@')?;
    // A login without a colon is a token.
    let in_url = before.split_once("://").map(|(_, login)| {
        login.split_once(':').filter(|it| !it.0.contains('@')).map_or(login, |it| it.1)
    });
    let without_scheme = match before.strip_prefix("jdbc:") {
        Some(rest) => rest.split_once('/').filter(|it| !it.0.ends_with(':')),
        None => before.split_once(':').filter(|(user, _)| {
            user.chars().all(is_of_name)
                && value.split('@').next().is_some_and(|it| !it.contains("://"))
        }),
    };
    let length = in_url.into_iter().chain(without_scheme.map(|it| it.1)).map(str::len).max()?;
    Some(before.len() - length..before.len())
}

fn is_of_name(letter: char) -> bool {
    letter.is_alphanumeric() || "._-".contains(letter)
}

/// The places of the secrets in the form `name=secret`. Only a URL's query says where a secret ends.
fn parameters_in(value: &str) -> Vec<Range<usize>> {
    let (mut parts, mut rest) = (Vec::new(), value);
    while let Some((before, after)) = rest.split_once('=') {
        let before = before.trim_end();
        let lead = before.trim_end_matches(is_of_name);
        let name = before.get(lead.len()..).unwrap_or_default();
        rest = after;
        if is_secret(name) || name == "sig" {
            let end = if lead.ends_with(['?', '&']) { after.find('&') } else { None };
            rest = end.and_then(|end| after.get(end..)).unwrap_or_default();
            parts.push(value.len() - after.len()..value.len() - rest.len());
        }
    }
    parts
}

/// Whether a value has the form of a header or of JSON, and names a secret: `Authorization: Bearer ..`.
fn labels_secret(value: &str) -> bool {
    value.split(':').zip(value.split(':').skip(1)).any(|(before, after)| {
        let port = after.split(['/', ',', '?', ';']).next().unwrap_or_default();
        let is_host = before.ends_with(is_of_name) && port.parse::<u16>().is_ok();
        let mut words =
            before.trim_end_matches(['"', '\'', '\\', ' ']).rsplit(|it| !is_of_name(it));
        !is_host && words.next().is_some_and(is_secret)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const TABLE: &[Setting] = &[
        Setting::new("pin", Kind::Password, "").also(&["code"]),
        Setting::text("key.columns", ""),
    ];

    fn masked(name: &str, value: &str) -> Masked {
        let config = [
            (CLASS, "Known"),
            ("value.converter", "Known"),
            ("transforms.tokens.type", "Known"),
            ("transforms.other.type", "Unknown"),
            (name, value),
        ];
        let config = config.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        Masked::new(&config, |class, name| match class {
            "Known" => Declared::in_table(TABLE, name),
            _ => Declared::NoTable,
        })
    }

    #[test]
    fn a_table_a_name_or_a_label_hides_a_whole_value() {
        for (name, value) in [
            ("pin", "hunter2"),
            ("code", "true"),
            ("value.converter.pin", "hunter2"),
            ("transforms.tokens.code", "hunter2"),
            ("transforms.other.anything", "hunter2"),
            ("undeclared.Api-Key", "hunter2"),
            ("key.converter.basic.auth.user.info", "ada:hunter2"),
            ("producer.override.sasl.jaas.config", "a.Module required password=\"hunter2\";"),
            ("password", "${env:A}hunter2"),
            ("password", "${1:hunter2}"),
            ("http.headers", "Accept: */*, X-Api-Key: hunter2"),
            ("options", r#"{"pwd":1234}"#),
        ] {
            let Masked { config, secrets } = masked(name, value);
            assert_eq!(config[name], HIDDEN, "{name}={value}");
            assert_eq!(secrets.hide(&format!("bad {value}")), "bad [hidden]");
        }
    }

    #[test]
    fn a_login_is_hidden_inside_its_value_and_in_errors() {
        for (value, expected) in [
            (
                "postgres://ada:hunter2@db/a?password=hunter2&tls=on",
                "postgres://ada:*@db/a?password=*&tls=on",
            ),
            (
                "jdbc:postgresql://db:1/a?password=hunter2@hunter2&tls=on",
                "jdbc:postgresql://db:*&tls=on",
            ),
            (
                "jdbc:sqlserver://db;user=app;password=hunter2;a=b",
                "jdbc:sqlserver://db;user=app;password=*",
            ),
            ("postgres://ada:hunter2?password=hunter2&hunter2@db", "postgres://ada:*@db"),
            ("ada:hunter2@tcp(db)/shop", "ada:*@tcp(db)/shop"),
            ("https://hunter2@db/", "https://*@db/"),
            ("https://db/?sig=hunter2&ü=1", "https://db/?sig=*&ü=1"),
            ("jdbc:oracle:thin:ada/hunter2@db", "jdbc:oracle:thin:ada/*@db"),
            ("a.Module required password=\"hunter2\";", "a.Module required password=*"),
        ] {
            let Masked { config, secrets } = masked("url", value);
            assert_eq!(config["url"], expected.replace('*', HIDDEN));
            assert!(!secrets.hide(value).contains("hunter2"), "{value}");
            assert_eq!(
                masked("url", &config["url"]).config,
                config,
                "a second mask changes {value}"
            );
        }
        let secrets = masked("sasl.jaas.config", "a.Module required password=\"hunter2\";").secrets;
        assert_eq!(secrets.hide("hunter2 is wrong"), "[hidden] is wrong");
    }

    #[test]
    fn references_and_ordinary_values_stay_readable() {
        for (name, value) in [
            ("pin", "${file:/run/secrets:password}"),
            ("pin", ""),
            ("url", "postgres://ada:${env:A}@db"),
            ("bootstrap.servers", "kafka.private.example:9092,token:1"),
            ("key.columns", "public.tokens:id"),
            ("transforms.tokens.type", "Known"),
            ("transforms.tokens.fields", "password"),
            ("token-refresh-enabled", "true"),
            ("basic.auth.credentials.source", "USER_INFO"),
        ] {
            assert_eq!(masked(name, value).config[name], value, "{name}");
        }
    }
}
