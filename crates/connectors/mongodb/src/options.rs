//! Rewrites the options of a connection string for the Java driver into those of the Rust driver.
//!
//! An option that only tunes the driver may be dropped. An option about security is passed on or rejected.

/// Options without a counterpart. The Rust driver would reject or ignore them.
const TUNING: &str = "compressors fsync maxLifeTimeMS safe slaveOk socketTimeoutMS streamType \
    timeoutMS uuidRepresentation waitQueueMultiple waitQueueTimeoutMS zlibCompressionLevel";
const BOOLEANS: &str = "directconnection journal loadbalanced retryreads retrywrites ssl \
    sslinvalidhostnameallowed tls tlsallowinvalidhostnames tlsinsecure";

/// The options for the Rust driver, and the names of those that were dropped.
pub(crate) fn translate(query: &str) -> Result<(String, Vec<&'static str>), &'static str> {
    // Java also takes a semicolon between options.
    let has_semicolons = |part: &str| part.split(';').all(|it| it.is_empty() || it.contains('='));
    let parts = query.split('&').flat_map(|part| match has_semicolons(part) {
        true => part.split(';').collect(),
        false => vec![part],
    });
    let (mut kept, mut dropped) = (Vec::<(String, &str)>::new(), Vec::new());
    for part in parts.filter(|it| !it.is_empty()) {
        let (name, value) = part.split_once('=').ok_or("write each option as name=value")?;
        let name = match name.to_lowercase() {
            name if name == "j" => "journal".to_owned(),
            name if name == "wtimeout" => "wtimeoutms".to_owned(),
            name => name,
        };
        let value = match (BOOLEANS.split(' ').any(|it| it == name), &*value.to_lowercase()) {
            (true, "true" | "yes" | "1") => "true",
            (true, "false" | "no" | "0") => "false",
            _ => value,
        };
        if let Some(tuning) = TUNING.split(' ').find(|it| it.eq_ignore_ascii_case(&name)) {
            dropped.push(tuning);
            continue;
        }
        match (name.as_str(), value) {
            ("tlsallowinvalidhostnames" | "sslinvalidhostnameallowed", "false") => {}
            ("tlsallowinvalidhostnames" | "sslinvalidhostnameallowed", _) => {
                return Err("the client always checks the server's name: remove the option that \
                            allows invalid host names, and connect to a name in the certificate");
            }
            _ if name.starts_with("proxy") => {
                return Err("the client cannot use a SOCKS proxy: remove the proxy options");
            }
            // In Java it means no limit.
            ("maxpoolsize", "0") => dropped.push("maxPoolSize"),
            ("readpreferencetags", _) => kept.push((name, value)),
            // As in Java, the last value counts, unless that would turn TLS off.
            _ => {
                kept.retain(|(it, _)| *it != name || it.starts_with("tls") || it == "ssl");
                kept.push((name, value));
            }
        }
    }
    let kept: Vec<_> = kept.iter().map(|(name, value)| format!("{name}={value}")).collect();
    Ok((kept.join("&"), dropped))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_of_the_java_driver_are_translated_or_dropped() {
        let query = "w=1;J=yes&socketTimeoutMS=3&w=2&&appName=a;b&wtimeout=5&ssl=TRUE&compressors=zstd\
                     &tlsAllowInvalidHostnames=false&maxPoolSize=0";
        let kept = "journal=true&w=2&appname=a;b&wtimeoutms=5&ssl=true".to_owned();
        let dropped = vec!["socketTimeoutMS", "compressors", "maxPoolSize"];
        assert_eq!(translate(query), Ok((kept, dropped)));
    }

    #[test]
    fn an_option_about_security_is_never_dropped() {
        for query in ["sslInvalidHostNameAllowed=1", "tlsAllowInvalidHostnames=x", "proxyHost=a"] {
            assert!(translate(query).is_err(), "{query}");
        }
        assert_eq!(translate("tls=true&tls=false").unwrap().0, "tls=true&tls=false");
    }
}
