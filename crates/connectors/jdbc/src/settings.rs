//! The settings of the connection. Each connector's table begins with them.

use headwater_connector::{Finding, Kind, Setting, Settings};
use std::fmt::Display;

/// The settings that the source and the sink share.
pub const CONNECTION: &[Setting] = &[
    URL,
    USER,
    PASSWORD,
    SSL_PASSWORD,
    DRIVER_OPTIONS,
    DIALECT,
    // The worker retries a task after a transient error.
    Setting::ignored("connection.attempts"),
    Setting::ignored("connection.backoff.ms"),
];

/// `connection.url`
pub const URL: Setting = Setting::text(
    "connection.url",
    "The database, as `jdbc:postgresql://host:5432/database`, `jdbc:mysql://host:3306/database` or `jdbc:mariadb://host:3306/database`. The driver's options follow a `?`.",
)
.required();
/// `connection.user`
pub const USER: Setting =
    Setting::text("connection.user", "The user that logs in.").also(&["connection.username"]);
/// `connection.password`
pub(crate) const PASSWORD: Setting =
    Setting::new("connection.password", Kind::Password, "Its password.");
/// The driver's options that are passwords.
pub(crate) const SSL_PASSWORD: Setting = Setting::new(
    "connection.sslpassword",
    Kind::Password,
    "The password of the client's key, or of a key store or trust store.",
)
.also(&["connection.*StorePassword"]);
/// The driver's options for TLS. All other `connection.*` settings reach the driver too.
pub(crate) const DRIVER_OPTIONS: Setting = Setting::text(
    "connection.ssl*",
    "The same as the URL's options for TLS: `sslmode`, `sslrootcert`, `sslMode` and so on.",
)
.also(&["connection.*StoreUrl", "connection.*Store", "connection.serverSslCert"]);
/// `dialect.name`
pub(crate) const DIALECT: Setting =
    Setting::text("dialect.name", "The URL chooses the dialect. This setting must agree with it.")
        .one_of(&[POSTGRES_DIALECT, MYSQL_DIALECT]);

pub(crate) const POSTGRES_DIALECT: &str = "PostgreSqlDatabaseDialect";
pub(crate) const MYSQL_DIALECT: &str = "MySqlDatabaseDialect";

/// A finding under the name that the config uses for the setting.
pub fn finding(settings: &Settings, of: Setting, message: impl Display) -> Finding {
    let used = settings.given().keys().find(|name| of.has_name(name));
    Finding::new(used.map_or(of.name, String::as_str), message)
}
