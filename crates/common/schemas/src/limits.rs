//! The bounds on a schema. A schema beyond one of them is refused before it can cost much.

/// The longest text of one schema. A registry stores a schema in one record, and Kafka's default
/// limit for a record is 1 MiB.
pub const TEXT_BYTES_MAX: usize = 2 * 1024 * 1024;

/// The most schemas that one schema imports, directly or through others.
pub const IMPORTS_MAX: usize = 2_000;

/// The most text in all imports of one schema together.
pub const IMPORTS_BYTES_MAX: usize = 8 * TEXT_BYTES_MAX;

/// The deepest nesting of JSON arrays and objects. An optional Avro record inside a record costs
/// four levels, and a JSON Schema object inside an object costs two.
pub const JSON_DEPTH_MAX: usize = 200;

/// The longest number in a JSON text. Jackson has the same limit.
pub const JSON_NUMBER_BYTES_MAX: usize = 1_000;

/// The longest name of an Avro field or type, with its namespace. Each nested type repeats the
/// namespace, so a long one would multiply the memory of a schema.
pub const AVRO_NAME_BYTES_MAX: usize = 1_024;

/// The most steps in the comparison of two Avro schemas, or in the check of one schema's defaults.
/// A field takes 4 to 30 steps.
pub const AVRO_STEPS_MAX: usize = 2_000_000;

/// The text after which a comparison of Avro schemas reports no further findings. It counts the
/// compatible and the incompatible ones apart.
pub const AVRO_REPORT_BYTES_MAX: usize = 256 * 1024;

/// The deepest nesting of Protobuf messages and option values, and the most names in a package.
/// Only a schema with at most 31 levels of messages compiles to descriptors, as with `protoc`.
pub const PROTOBUF_DEPTH_MAX: usize = 64;

/// The longest name in a Protobuf schema, and the longest full name of a message.
pub const PROTOBUF_NAME_BYTES_MAX: usize = 1_024;

/// The most text in all ids and references of a JSON Schema, once each is an absolute URI.
pub const JSON_SCHEMA_URI_BYTES_MAX: usize = 16 * 1024 * 1024;

/// The most steps in one comparison of two JSON Schemas. One step covers about one property. A
/// comparison that needs more gives the incompatible difference `COMPARISON_TOO_LARGE`.
pub const JSON_SCHEMA_STEPS_MAX: usize = 8_000_000;

/// The most pairs of subschemas whose verdicts one such comparison stores.
pub const JSON_SCHEMA_PAIRS_MAX: usize = 200_000;

/// One such comparison lists at most this many compatible differences, and as many incompatible.
pub const JSON_SCHEMA_DIFFERENCES_MAX: usize = 1_000;

/// The most backtracking in one search for a pattern of a JSON Schema.
pub const JSON_SCHEMA_BACKTRACKS_MAX: usize = 100_000;

/// The largest compiled form of all patterns of a JSON Schema. Each gets an equal share.
pub const JSON_SCHEMA_PATTERNS_BYTES_MAX: usize = 128 * 1024 * 1024;

/// The longest chain of combinators and references in a JSON Schema that checks records. An
/// `anyOf` or a `oneOf` counts three times.
pub const JSON_SCHEMA_CHECK_NESTING_MAX: usize = 100;

/// The limit for the length of that chain times the depth of the record. It protects the stack.
pub const JSON_SCHEMA_CHECK_DEPTH_MAX: usize = 1_024;
