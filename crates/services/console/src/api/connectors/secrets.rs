//! Keeps the secrets of connectors away from pages, and puts them back when a page returns their masks.
//!
//! A reference such as `${env:PASSWORD}` is no secret, so it stays readable.

use super::Config;
use super::form::definitions;
use crate::failure::Failure;
use crate::services::Link;
use std::collections::BTreeSet;
use std::ops::Range;

pub(in crate::api) const MASK: &str = "[hidden]";
/// The plugins of one connector whose tables are read. All settings of further plugins count as secrets.
const PLUGINS_MAX: usize = 32;
/// Error texts keep a shorter secret, because its removal would garble them.
const SCRUBBED_BYTES_MIN: usize = 4;
/// The pieces of one hidden text that error texts also lose when they quote them alone.
const PIECES_MAX: usize = 8;

/// A setting whose name holds one of these is a secret, whatever its plugin says.
#[rustfmt::skip]
pub(super) const SECRET_WORDS: &[&str] = &[
    "password", "passwd", "pwd", "passphrase", "secret", "token", "credential", "jaas", "user.info", "private",
    "authorization", "keystore.key", "key.pem", "access.key", "account.key", "accountkey", "api.key", "api_key",
    "apikey", "access_key", "accesskey", "customer.key", "keyfile",
];
/// A setting with such an end only says where a secret comes from.
const PLAIN_ENDS: &[&str] = &[".source", ".class", ".provider", ".location"];
/// These show even if the worker has no table for the connector's class.
const PLAIN_NAMES: &[&str] =
    &["name", "connector.class", "task.class", "tasks.max", "topics", "topics.regex"];
/// A word of a setting's name begins with one of these if the setting decides where secrets go, or how safely.
#[rustfmt::skip]
const ADDRESS_WORDS: &[&str] = &[
    "url", "uri", "host", "port", "endpoint", "server", "bootstrap", "address", "proxy", "connection", "region",
    "socket", "node", "contact", "domain", "instance", "ssl", "tls", "security", "sasl", "driver",
];

pub(super) struct Secrets {
    /// The settings as a page may see them.
    pub masked: Config,
    hidden: BTreeSet<String>,
}

impl Secrets {
    /// Finds the secrets by their names, and by the tables of the connector, its converters and its transforms.
    pub async fn of(connect: &Link, config: &Config) -> Secrets {
        let (mut passwords, mut without_table) = (BTreeSet::new(), Vec::new());
        let plugins: Vec<_> =
            config.iter().filter_map(|it| Some((prefix_of(it.0)?, it.1))).collect();
        for (count, (prefix, class)) in plugins.into_iter().enumerate() {
            let table =
                if count < PLUGINS_MAX { definitions(connect, class).await.ok() } else { None };
            let Some(table) = table else {
                without_table.push(prefix);
                continue;
            };
            let own = table.iter().filter(|it| it.kind == "PASSWORD");
            passwords.extend(own.map(|it| format!("{prefix}{}", it.name)));
        }
        let mut secrets = Secrets { masked: Config::new(), hidden: BTreeSet::new() };
        for (name, value) in config {
            let is_unknown = without_table.iter().any(|prefix| name.starts_with(prefix))
                && !PLAIN_NAMES.contains(&name.as_str())
                && prefix_of(name).is_none();
            let mut shown = value.clone();
            if passwords.contains(name) || is_secret(name) {
                // An error may quote only the password of a secret URL.
                secrets.hide_within(&mut value.clone());
                secrets.hide(&mut shown, 0..value.len());
            } else {
                secrets.hide_within(&mut shown);
                if (is_unknown || labels_secret(value)) && !is_plain(value) {
                    secrets.hidden.insert(value.clone());
                    MASK.clone_into(&mut shown);
                }
            }
            secrets.masked.insert(name.clone(), shown);
        }
        secrets
    }

    /// A text of the worker without these secrets.
    pub fn scrub(&self, text: &str) -> String {
        let mut hidden: Vec<_> =
            self.hidden.iter().filter(|it| it.len() >= SCRUBBED_BYTES_MIN).collect();
        hidden.sort_by_key(|secret| std::cmp::Reverse(secret.len()));
        hidden.into_iter().fold(text.to_owned(), |text, secret| text.replace(secret, MASK))
    }

    pub fn scrubbed(&self, failure: Failure) -> Failure {
        Failure { message: self.scrub(&failure.message), ..failure }
    }

    /// Hides the logins in a URL or a connection string. In doubt it hides too much.
    fn hide_within(&mut self, value: &mut String) {
        // A password can hold the marks of the other form. So both searches read the whole value, before any mask.
        let login = login_in(value);
        let mut parts: Vec<_> = parameters_in(value).chain(login.clone()).collect();
        parts.retain(|part| value.get(part.clone()).is_some_and(|it| !is_plain(it)));
        parts.sort_by_key(|part| part.start);
        let login = login.and_then(|it| value.get(it)).unwrap_or_default();
        // Each `@` may be the one that ends the password.
        let shorter = login.match_indices('@').filter_map(|(end, _)| login.get(..end));
        let whole = parts.iter().filter_map(|part| value.get(part.clone()));
        let pieces = shorter.take(PIECES_MAX).chain(whole.take(PIECES_MAX));
        self.hidden.extend(pieces.filter(|it| !is_plain(it)).map(str::to_owned));
        parts.dedup_by(|next, joined| {
            let overlaps = next.start <= joined.end;
            if overlaps {
                joined.end = joined.end.max(next.end);
            }
            overlaps
        });
        parts.into_iter().rev().for_each(|part| self.hide(value, part));
    }

    fn hide(&mut self, value: &mut String, part: Range<usize>) {
        if let Some(secret) = value.get(part.clone()).filter(|it| !is_plain(it)) {
            self.hidden.insert(secret.to_owned());
            value.replace_range(part, MASK);
        }
    }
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
fn parameters_in(value: &str) -> impl Iterator<Item = Range<usize>> {
    value.match_indices('=').filter_map(|(at, _)| {
        let start = at + 1;
        let (before, after) = value.split_at_checked(start)?;
        let before = before.strip_suffix('=')?.trim_end();
        let lead = before.trim_end_matches(is_of_name);
        let name = before.get(lead.len()..)?;
        let length = after.find('&').filter(|_| lead.ends_with(['?', '&'])).unwrap_or(after.len());
        (is_secret(name) || name == "sig").then_some(start..start + length)
    })
}

/// Whether a value has the form of a header or of JSON, and names a secret: `Authorization: Bearer ..`.
fn labels_secret(value: &str) -> bool {
    let labels = value.split_inclusive(':').filter_map(|it| it.strip_suffix(':'));
    labels.map(|it| it.trim_end_matches(['"', '\'', '\\', ' '])).any(|label| {
        let mut words = label.rsplit(|c| !is_of_name(c));
        words.next().is_some_and(|name| is_secret(&name.replace('-', ".")))
    })
}

/// Whether a value is empty, or one reference to a config provider.
fn is_plain(value: &str) -> bool {
    let reference = value.strip_prefix("${").and_then(|it| it.strip_suffix('}'));
    value.is_empty() || reference.is_some_and(|it| it.contains(':') && !it.contains('}'))
}

/// If a setting names a plugin, this is the beginning of that plugin's settings.
fn prefix_of(name: &str) -> Option<String> {
    match *name.split('.').collect::<Vec<_>>() {
        ["connector", "class"] => Some(String::new()),
        ["key" | "value" | "header", "converter"] => Some(format!("{name}.")),
        [list @ ("transforms" | "predicates"), alias, "type"] => Some(format!("{list}.{alias}.")),
        _ => None,
    }
}

/// Whether a setting may show without a look at its plugin's table.
pub(in crate::api) fn is_surely_plain(name: &str, value: &str) -> bool {
    PLAIN_NAMES.contains(&name) || prefix_of(name).is_some() || is_plain(value)
}

pub(in crate::api) fn is_secret(name: &str) -> bool {
    let name = name.to_lowercase();
    SECRET_WORDS.iter().any(|word| name.contains(word))
        && !PLAIN_ENDS.iter().any(|end| name.ends_with(end))
}

pub(super) fn is_address(name: &str) -> bool {
    let is_one = |word: &str| ADDRESS_WORDS.iter().any(|it| word.starts_with(it));
    name.to_lowercase().split(['.', '_', '-']).any(is_one) || name.ends_with("Url")
}

/// Replaces each mask in `draft` with the stored value. Gives the settings for which it refuses that, with the reasons.
pub(super) async fn restore(
    connect: &Link,
    draft: &mut Config,
    stored: &Config,
) -> Vec<(String, String)> {
    let masks: Config = draft
        .iter()
        .filter(|it| it.1.contains(MASK))
        .map(|it| (it.0.clone(), it.1.clone()))
        .collect();
    if masks.is_empty() {
        return Vec::new();
    }
    let shown = Secrets::of(connect, stored).await.masked;
    let is_moved = |name: &&String| {
        let values = [draft.get(*name), shown.get(*name)];
        let has_url = values.iter().flatten().any(|value| value.contains("://"));
        values.first() != values.last()
            && (is_address(name) || has_url || *name == "connector.class")
    };
    let moved = draft.keys().chain(shown.keys()).find(is_moved).cloned();
    let mut whole = draft.clone();
    whole.extend(masks.keys().filter_map(|name| Some((name.clone(), stored.get(name)?.clone()))));
    // Another transform could take the same setting for a plain one, and then a page would get it.
    let shown_afterwards = Secrets::of(connect, &whole).await.masked;
    let refusal = |(name, mask): (String, String)| {
        let is_kept = [&shown, &shown_afterwards].iter().all(|it| it.get(&name) == Some(&mask));
        let reason = match &moved {
            _ if !is_kept => format!("Type the secret instead of {MASK}."),
            Some(moved) => format!("Type the secret again, because {moved} has changed."),
            None => return None,
        };
        Some((name, reason))
    };
    let refusals: Vec<_> = masks.into_iter().filter_map(refusal).collect();
    if refusals.is_empty() {
        *draft = whole;
    }
    refusals
}
