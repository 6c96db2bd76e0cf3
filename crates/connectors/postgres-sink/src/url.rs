//! Reads the URL of PostgreSQL's JDBC driver. No error repeats the URL, because it may hold a password.

use headwater_postgres::{SslMode, Target};
use percent_encoding::percent_decode_str;
use std::collections::BTreeMap;
use std::time::Duration;

const FORM: &str = "write it as jdbc:postgresql://host:5432/database";

/// The target of `url`. The URL's parameters stand before the `given` ones, as in the driver.
pub(crate) fn parse(url: &str, mut given: BTreeMap<String, String>) -> Result<Target, String> {
    let rest = url.strip_prefix("jdbc:postgresql:");
    let rest = rest.ok_or_else(|| format!("this connector writes only to PostgreSQL: {FORM}"))?;
    let (place, query) = rest.split_once('?').unwrap_or((rest, ""));
    for pair in query.split('&').filter(|pair| !pair.is_empty()) {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        given.insert(name.to_owned(), decode(value)?);
    }
    let (address, database) = match place.strip_prefix("//") {
        Some(rest) => rest.split_once('/').ok_or_else(|| format!("it has no database: {FORM}"))?,
        None => ("", place),
    };
    if address.contains('@') {
        return Err("it has a login before the host: use the settings for user and password".into());
    }
    if address.contains(',') {
        return Err("it has several hosts: give one name that leads to the primary".into());
    }
    let (host, port) = match address.rsplit_once(':').filter(|_| !address.ends_with(']')) {
        Some((host, port)) => (host, port.parse().map_err(|_| format!("bad port: {FORM}"))?),
        None => (address, 5432),
    };
    let host = if host.is_empty() { "localhost" } else { host.trim_matches(['[', ']']) };
    let user = given.remove("user").ok_or("no user is given: set connection.user")?;
    let database = if database.is_empty() { user.clone() } else { decode(database)? };
    let mut target = Target::new(host, port, database, user);
    apply(given, &mut target)?;
    Ok(target)
}

fn apply(given: BTreeMap<String, String>, target: &mut Target) -> Result<(), String> {
    let has_mode = given.contains_key("sslmode");
    let mut options = Vec::new();
    for (name, value) in given {
        match (name.as_str(), value.as_str()) {
            ("password", _) => target.password = Some(value),
            ("ssl", _) if !has_mode && !value.eq_ignore_ascii_case("false") => {
                target.ssl_mode = SslMode::VerifyFull;
            }
            ("sslmode", _) => {
                target.ssl_mode = value.parse().map_err(|error| format!("{error}"))?
            }
            ("sslrootcert", _) => target.ssl_root_cert = Some(value),
            ("sslcert", _) => target.ssl_cert = Some(value),
            ("sslkey", _) => target.ssl_key = Some(value),
            ("sslpassword", _) => target.ssl_password = Some(value),
            ("ApplicationName", _) => target.application_name = value,
            ("options", _) => options.push(value),
            ("currentSchema", _) => {
                let path = value.replace('\\', "\\\\").replace(' ', "\\ ");
                options.push(format!("-c search_path={path}"));
            }
            ("connectTimeout" | "loginTimeout", _) => match value.parse::<u16>() {
                Ok(0) => {}
                Ok(seconds) => target.connect_timeout = Duration::from_secs(seconds.into()),
                Err(_) => return Err(format!("{name} takes a number of seconds")),
            },
            ("sslfactory", "org.postgresql.ssl.LibPQFactory")
            | ("channelBinding" | "gssEncMode", "disable" | "allow" | "prefer") => {}
            (
                "sslfactory"
                | "sslhostnameverifier"
                | "sslpasswordcallback"
                | "socketFactory"
                | "authenticationPluginClassName"
                | "channelBinding"
                | "gssEncMode"
                | "requireAuth",
                _,
            ) => return Err(format!("{name} cannot be honoured: use sslmode and its files")),
            // The others tune the Java driver.
            _ => {}
        }
    }
    target.options = (!options.is_empty()).then(|| options.join(" "));
    Ok(())
}

fn decode(text: &str) -> Result<String, String> {
    let text = text.replace('+', " ");
    let decoded = percent_decode_str(&text).decode_utf8();
    decoded.map(Into::into).map_err(|_| "it has an escape that is not UTF-8".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(url: &str) -> Result<Target, String> {
        parse(url, [("user".to_owned(), "ann".to_owned())].into())
    }

    #[test]
    fn the_drivers_forms_are_read() {
        for (url, expected) in [
            ("jdbc:postgresql://db:6/shop?user=bob&ssl", "bob@db:6/shop (VerifyFull)"),
            (
                "jdbc:postgresql://[::1]/a%20b?ssl=true&sslmode=require",
                "ann@::1:5432/a b (Require)",
            ),
            ("jdbc:postgresql://[::1]:7/?stringtype=unspecified", "ann@::1:7/ann (Prefer)"),
            ("jdbc:postgresql:shop", "ann@localhost:5432/shop (Prefer)"),
        ] {
            assert_eq!(format!("{:?}", read(url).unwrap()), expected);
        }
    }

    #[test]
    fn an_error_does_not_repeat_the_password() {
        for url in [
            "jdbc:mysql://db/shop?password=hunter2",
            "jdbc:postgresql://ann:hunter2@db/shop",
            "jdbc:postgresql://db:hunter2/shop",
            "jdbc:postgresql://a,b/shop?password=hunter2",
            "jdbc:postgresql://db/shop?password=hunter2&channelBinding=require",
        ] {
            assert!(!read(url).unwrap_err().contains("hunter2"), "{url}");
        }
    }
}
