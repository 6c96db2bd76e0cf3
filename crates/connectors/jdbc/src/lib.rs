//! JDBC URLs and connections for the JDBC source and sink.
