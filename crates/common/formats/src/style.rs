//! The choices for the JSON of a record. The REST proxy needs other ones than the tools for people.

/// The spelling of values and names.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum JsonForm {
    /// For people, as [`Codec::to_json`](crate::Codec::to_json) writes it.
    #[default]
    Readable,
    /// Avro has the JSON encoding of its specification. The other formats are as in `Readable`.
    Standard,
    /// As in Confluent's REST proxy. It differs from `Standard` in three ways:
    ///
    /// - An Avro union at the top is printed without its wrapper.
    /// - Protobuf fields are printed under their JSON names, and unset proto2 fields with their defaults.
    /// - A record of a JSON Schema is stored with its defaults, in Java's order and spelling.
    Confluent,
}
