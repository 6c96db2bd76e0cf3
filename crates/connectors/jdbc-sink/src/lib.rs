//! A connector that writes records to tables of PostgreSQL, MySQL and MariaDB.
