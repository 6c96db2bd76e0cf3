//! The options of PostgreSQL's JDBC driver.

use crate::url::{Address, Options};
use headwater_postgres::{SslMode, Target};
use std::time::Duration;

pub(crate) fn target(address: Address<'_>, given: &Options) -> Result<Target, String> {
    let database = address.database.unwrap_or_else(|| address.user.clone());
    let mut target =
        Target::new(address.host, address.port.unwrap_or(5432), database, address.user);
    let has_mode = given.contains_key("sslmode");
    target.is_ssl_mode_given = has_mode;
    for (name, value) in given.clone() {
        match (name.as_str(), value.as_str()) {
            ("password", _) => target.password = Some(value),
            ("ssl", _) if !has_mode && !value.eq_ignore_ascii_case("false") => {
                (target.ssl_mode, target.is_ssl_mode_given) = (SslMode::VerifyFull, true);
            }
            ("sslmode", _) => {
                target.ssl_mode = value.parse().map_err(|error| format!("{error}"))?
            }
            ("sslrootcert", _) => target.ssl_root_cert = Some(value),
            ("sslcert", _) => target.ssl_cert = Some(value),
            ("sslkey", _) => target.ssl_key = Some(value),
            ("sslpassword", _) => target.ssl_password = Some(value),
            ("ApplicationName", _) => target.application_name = value,
            ("options", _) => target.options = Some(value),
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
            // A connector sets `currentSchema` for each transaction, because poolers reject it at the login. The
            // others tune the Java driver.
            _ => {}
        }
    }
    Ok(target)
}
