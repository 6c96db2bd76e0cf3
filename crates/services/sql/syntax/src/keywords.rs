//! The words of the language.
//!
//! Never add a reserved word: a stored statement may use it as a name.

/// A name needs quotes to be one of these.
#[rustfmt::skip]
const RESERVED: &[&str] = &[
    "AND", "AS", "BETWEEN", "BY", "CASE", "CAST", "CREATE", "DISTINCT", "ELSE", "END", "FALSE",
    "FROM", "FULL", "GROUP", "HAVING", "IN", "INNER", "IS", "JOIN", "LEFT", "LIKE", "LIMIT", "NOT",
    "NULL", "ON", "OR", "ORDER", "OUTER", "RIGHT", "SELECT", "THEN", "TRUE", "WHEN", "WHERE",
    "WINDOW", "WITH", "WITHIN",
];

/// These are names in most places, but keywords in some places where a name could stand.
#[rustfmt::skip]
const AMBIGUOUS: &[&str] = &[
    "ALL", "ARRAY", "COLUMN", "CONNECTOR", "DAY", "DAYS", "FUNCTION", "HOUR", "HOURS", "MAP",
    "MILLISECOND", "MILLISECONDS", "MINUTE", "MINUTES", "SECOND", "SECONDS", "STREAMS", "STRUCT",
    "TABLES",
];

/// These are keywords only where no name could stand.
const OTHER: &str = "ADD ADVANCE ALTER ASC ASSERT BEGINNING BIGINT BOOLEAN BYTES CHANGES CONNECTORS DATE DECIMAL \
    DEFINE DELETE DESC DESCRIBE DOUBLE DROP EMIT ESCAPE EXISTS EXPLAIN EXTENDED FINAL FUNCTIONS GRACE HEADER \
    HEADERS HOPPING IF INSERT INT INTEGER INTERVAL INTO KEY LIST PARTITION PAUSE PERIOD PLUGINS PRIMARY PRINT \
    PROPERTIES QUERIES QUERY REPLACE RESET RESUME RETENTION RUN SAMPLE SCHEMA SCRIPT SESSION SET SHOW SINK SIZE \
    SOURCE STREAM STRING SUBJECT TABLE TERMINATE TIME TIMEOUT TIMESTAMP TOPIC TOPICS TUMBLING TYPE TYPES UNDEFINE \
    UNSET VALUES VARCHAR VARIABLES CROSS EXCEPT INTERSECT MATERIALIZED NATURAL NULLS OFFSET UNION USING VIEW FORCE";

/// All keywords, in upper case.
pub fn keywords() -> impl Iterator<Item = &'static str> {
    RESERVED.iter().chain(AMBIGUOUS).copied().chain(OTHER.split_ascii_whitespace())
}

pub(crate) fn is_reserved(word: &str) -> bool {
    RESERVED.iter().any(|keyword| keyword.eq_ignore_ascii_case(word))
}

pub(crate) fn is_ambiguous(word: &str) -> bool {
    AMBIGUOUS.iter().any(|keyword| keyword.eq_ignore_ascii_case(word))
}
