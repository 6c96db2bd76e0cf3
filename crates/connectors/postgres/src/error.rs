//! Tells the errors that may pass from those that need a person, and adds the cure.

use crate::guard::ClearPassword;
use headwater_connector::Error;
use std::error::Error as _;
use std::io;

/// The error of a connector for an error of the driver.
pub fn classify(error: &tokio_postgres::Error) -> Error {
    if let Some(of_server) = error.as_db_error() {
        return classify_state(of_server.code().code(), of_server.message());
    }
    if let Some(cause) = error.source().and_then(|it| it.downcast_ref()) {
        return classify_io(cause);
    }
    match error.source() {
        Some(cause) if cause.to_string() == "password missing" => Error::fatal(
            "PostgreSQL asks for a password: set the password in the connector's config",
        ),
        Some(cause) => Error::fatal(format_args!("PostgreSQL: {error}: {cause}")),
        None if error.is_closed() => Error::transient("the connection to PostgreSQL was closed"),
        None => Error::fatal(format_args!("PostgreSQL: {error}")),
    }
}

/// The error of a connector for an error of a [`Stream`](crate::Stream).
pub fn classify_io(error: &io::Error) -> Error {
    match error.get_ref() {
        Some(cause) if cause.is::<ClearPassword>() => Error::fatal(cause),
        _ => Error::transient(format_args!("the connection to PostgreSQL failed: {error}")),
    }
}

/// The error of a connector for the server's SQLSTATE and message.
pub fn classify_state(state: &str, message: &str) -> Error {
    let cure = match state {
        "28P01" => ": correct the user or the password in the connector's config",
        "28000" => ": check that the role may log in, and that pg_hba.conf allows this connection",
        "3D000" => ": create the database, or correct its name in the connector's config",
        "3F000" => ": create the schema, or correct its name in the connector's config",
        "42501" => ": grant this permission to the connector's user",
        "53300" => ": close other connections, or raise the server's limit",
        _ => "",
    };
    let may_pass = match state {
        // A breach of the protocol would happen again.
        "08P01" => false,
        // A standby after a failover, a timeout, an object in use, a lock that was not free.
        "25006" | "25P03" | "25P04" | "55006" | "55P03" => true,
        // Connections, deadlocks, resources, an operator's shutdown, the server's own I/O.
        _ => matches!(state.get(..2), Some("08" | "40" | "53" | "57" | "58")),
    };
    let text = format!("PostgreSQL says: {message} (SQLSTATE {state}){cure}");
    if may_pass { Error::transient(text) } else { Error::fatal(text) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_causes_that_may_pass_are_transient() {
        for state in ["08006", "40001", "40P01", "53100", "57P01", "57P03", "55006", "25006"] {
            assert!(classify_state(state, "").is_transient(), "{state}");
        }
        for state in ["08P01", "28P01", "3D000", "42501", "23505", "55000", ""] {
            assert!(!classify_state(state, "").is_transient(), "{state}");
        }
    }
}
