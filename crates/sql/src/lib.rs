//! A server for streaming SQL that speaks the language and the REST API of ksqlDB.
