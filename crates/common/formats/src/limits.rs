//! The bounds on records and schemas. Input beyond a bound gets an error.

/// The most arrays, maps and structs that a value may nest. Readers and writers recurse once a
/// level, and this many levels fit a stack of 2 MB in a debug build.
pub const VALUE_DEPTH_MAX: usize = 128;

/// The most arrays, maps and structs that a [`Schema`](crate::Schema) may nest. A reference to a
/// definition counts as one level.
pub const SCHEMA_DEPTH_MAX: usize = 128;

/// The most digits of a decimal. PostgreSQL's declared precision ends at 1,000, but a column
/// without one holds more. The time to print a decimal grows with the square of its digits.
pub const DECIMAL_DIGITS_MAX: usize = 20_000;

/// The largest scale of a decimal, positive or negative.
pub const DECIMAL_SCALE_MAX: i32 = 20_000;

/// The most message indexes before a Protobuf record: one for each level of nested messages.
pub const MESSAGE_INDEXES_MAX: usize = 128;

/// The most bytes of a schema's text that this crate writes. A text repeats a shared type at each
/// use, so a small schema can have a huge text.
pub const SCHEMA_TEXT_BYTES_MAX: usize = 8 << 20;

/// The most values that the JSON reader fills in for missing fields, for each byte of a record.
/// Without it, a long array of `{}` under a wide schema would take gigabytes.
pub const JSON_FILLED_PER_BYTE_MAX: usize = 16;

/// The values that the JSON reader may fill in however short the record is.
pub const JSON_FILLED_BASE_MAX: usize = 100_000;

/// The same for the text of a default, of which one schema can hold thousands.
pub const JSON_DEFAULT_FILLED_BASE_MAX: usize = 1_000;

/// The most bytes of schema text that an [`EnvelopeReader`](crate::json::EnvelopeReader) remembers.
/// It always remembers the last schema.
pub const ENVELOPE_CACHE_BYTES_MAX: usize = 1 << 20;

/// The most subschemas and references that the walk over a JSON Schema follows inside each other.
/// A part below them is held as JSON text.
pub const JSON_SCHEMA_WALK_DEPTH_MAX: usize = 100;

/// The most steps of that walk. The parts that it does not reach are held as JSON text.
pub const JSON_SCHEMA_WALK_STEPS_MAX: usize = 500_000;

/// The most bytes that the defaults of a JSON Schema may add to one record. By default no larger
/// record fits into a topic.
pub const JSON_SCHEMA_DEFAULTS_BYTES_MAX: usize = 1 << 20;

/// The fields that the structs of one Protobuf record may have in all, present or absent, beside
/// [`PROTOBUF_SLOTS_PER_BYTE`]. An absent field takes memory in a value and no byte in a record.
pub const PROTOBUF_SLOTS_BASE: usize = 1 << 20;

/// The further fields that each byte of a Protobuf record allows.
pub const PROTOBUF_SLOTS_PER_BYTE: usize = 8;

/// The most messages that a Protobuf record may nest when it becomes JSON or comes from JSON. A
/// message in a list takes two levels of JSON, and many parsers read no more than 127.
pub const PROTOBUF_JSON_DEPTH_MAX: usize = 63;

/// The most constants in all enum fields of a Protobuf schema. Each field repeats them as parameters.
pub const PROTOBUF_ENUM_PARAMETERS_MAX: usize = 500_000;

/// The values that an Avro record may hold however short it is. Nulls and empty records take no
/// bytes, so only this bound and the next keep a few bytes from filling the memory.
pub const AVRO_VALUES_BASE_MAX: usize = 100_000;

/// The further values that an Avro record may hold for each of its bytes.
pub const AVRO_VALUES_PER_BYTE_MAX: usize = 8;

/// The most bytes that one Avro record may grow to as JSON, or with the defaults of a reader.
pub const AVRO_OUTPUT_BYTES_MAX: usize = 128 << 20;

/// The steps that a JSON text or a schema's defaults may take on their way to Avro, however short
/// they are. A step is one value, or one trial of a union's branch.
pub const AVRO_JSON_STEPS_BASE_MAX: usize = 500_000;

/// The further steps for each byte of the JSON text or of the schema.
pub const AVRO_JSON_STEPS_PER_BYTE_MAX: usize = 8;

/// A longer name of a member is not compared with those of the schema, because that takes quadratic time.
pub const COMPARED_NAME_BYTES_MAX: usize = 64;

/// The most pairs of names that the search for misspelt members compares in one record of a JSON Schema.
pub const JSON_SCHEMA_COMPARISONS_MAX: usize = 10_000;
