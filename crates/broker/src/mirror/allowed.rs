//! Limits which of the broker's secrets and files a mirror may use, because the user who creates the mirror chooses
//! where they are sent.

use headwater_security::jaas;
use std::collections::BTreeMap;
use std::path::{Component, Path};

pub(super) const REFERENCES: &str = "mirror.allowed.references";
pub(super) const PATHS: &str = "mirror.allowed.paths";

const JAAS: &str = "sasl.jaas.config";
const TOKEN_URL: &str = "sasl.oauthbearer.token.endpoint.url";
const EMPTY_JAAS: &str =
    "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;";

type Settings = BTreeMap<String, String>;

fn entries(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|entry| !entry.is_empty())
}

/// Rejects `${…}` config references that `allowed` does not list. The error does not quote the reference, because it
/// may be part of a password.
pub(super) fn check_references(given: &Settings, allowed: &str) -> Result<(), String> {
    for (name, text) in given {
        let heads = text.split_inclusive('}').filter_map(|part| part.strip_suffix('}'));
        let mut references = heads.filter_map(|head| Some(head.split_once("${")?.1));
        if references.any(|it| it.contains(':') && !entries(allowed).any(|entry| entry == it)) {
            return Err(format!(
                "{name} has a reference that the broker's {REFERENCES} does not list: add it \
                 there without ${{ and }}, on every broker"
            ));
        }
    }
    Ok(())
}

/// Checks that the resolved settings name only allowed files. Reads no file.
pub(super) fn check_files(settings: &Settings, allowed: &str) -> Result<(), String> {
    for (name, text) in settings {
        let text = text.trim();
        let are_allowed = match name.as_str() {
            JAAS if !text.is_empty() => {
                let modules = jaas::parse_line(text).map_err(|error| format!("{JAAS}: {error}"))?;
                let mut options = modules.iter().flat_map(jaas::Module::options);
                options.all(|(option, value)| may_read(option, value, allowed))
            }
            _ => may_read(name, text, allowed),
        };
        if !are_allowed {
            return Err(format!("{name} names a file outside the broker's {PATHS}"));
        }
    }
    Ok(())
}

/// Whether the mirror may use this setting: either it refers to no file, or the file is under a path in `allowed`.
fn may_read(name: &str, text: &str, allowed: &str) -> bool {
    let path = match (name, text) {
        // The special value `probe` selects the system's CA certificates, so it is not a path.
        (_, "") | ("ssl.ca.location" | "https.ca.location", "probe") => None,
        (TOKEN_URL, _) => text.strip_prefix("file:").map(|it| it.strip_prefix("//").unwrap_or(it)),
        _ => name.ends_with(".location").then_some(text),
    };
    path.map(Path::new).is_none_or(|path| {
        !path.components().any(|part| part == Component::ParentDir)
            && entries(allowed).any(|entry| path.starts_with(entry))
    })
}

/// Ensures that a mirror that uses SASL has credentials of its own. Sets an empty `sasl.jaas.config` if there is none,
/// because the client would otherwise take the broker's credentials from the JAAS file of `KAFKA_OPTS`.
pub(super) fn require_own_credentials(settings: &mut Settings) -> Result<(), String> {
    let has = |name: &str| settings.get(name).is_some_and(|text| !text.trim().is_empty());
    let protocol = settings.get("security.protocol");
    if has(JAAS) || !protocol.is_some_and(|it| it.to_ascii_uppercase().contains("SASL")) {
        return Ok(());
    }
    if !has("sasl.username") && !has(TOKEN_URL) {
        return Err(format!("SASL needs sasl.username and sasl.password, {JAAS} or {TOKEN_URL}"));
    }
    settings.insert(JAAS.to_owned(), EMPTY_JAAS.to_owned());
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn one(name: &str, text: &str) -> Settings {
        Settings::from([(name.to_owned(), text.to_owned())])
    }

    #[test]
    fn only_listed_references_pass() {
        let check = |text, allowed| check_references(&one("sasl.password", text), allowed);
        assert_eq!(check("a${b}:${c:d", ""), Ok(()));
        assert_eq!(check("${env:A}-${dir:/s:b}", "env:A, dir:/s:b"), Ok(()));
        assert!(check("${env:A}", "").unwrap_err().contains(REFERENCES));
        for text in ["${env:AB}", "${env:A}${env:B}", "${x${env:B}"] {
            assert!(check(text, "env:A").is_err(), "{text}");
        }
    }

    #[test]
    fn only_files_in_listed_paths_pass() {
        for (name, form) in [
            ("ssl.keystore.location", " PATH"),
            ("https.ca.location", "PATH"),
            (TOKEN_URL, "file:PATH"),
            (TOKEN_URL, "file://PATH"),
            (JAAS, "Module required ssl.keystore.location=\"PATH\";"),
        ] {
            let check =
                |path: &str, list: &str| check_files(&one(name, &form.replace("PATH", path)), list);
            assert_eq!(check("/m/a", "/other, /m"), Ok(()));
            for (path, list) in [("/m/a", ""), ("/more/a", "/m,"), ("/m/../a", "/m")] {
                assert!(check(path, list).unwrap_err().contains(PATHS), "{name} {path}");
            }
        }
        assert_eq!(check_files(&one("ssl.ca.location", "probe"), ""), Ok(()));
        assert_eq!(check_files(&one(TOKEN_URL, "https://127.0.0.1/token"), ""), Ok(()));
    }

    #[test]
    fn sasl_never_falls_back_to_the_brokers_jaas_file() {
        let mut settings = one("security.protocol", "sasl_ssl");
        assert!(require_own_credentials(&mut settings).unwrap_err().contains("sasl.username"));
        settings.extend(one(TOKEN_URL, "https://127.0.0.1/token"));
        require_own_credentials(&mut settings).unwrap();
        assert_eq!(jaas::parse_line(&settings[JAAS]).unwrap()[0].options().count(), 0);
    }
}
