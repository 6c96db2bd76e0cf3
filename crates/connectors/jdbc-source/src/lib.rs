//! A connector that polls tables and queries of PostgreSQL, MySQL and MariaDB.
