//! Connections to MySQL and MariaDB for connectors: TLS, quoting and errors.
