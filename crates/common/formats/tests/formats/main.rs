//! The formats, through the crate's public interface.

#![cfg(test)]

#[cfg(feature = "avro")]
mod avro;
#[cfg(all(feature = "avro", feature = "json-schema", feature = "protobuf"))]
mod conversions;
#[cfg(all(feature = "avro", feature = "json-schema", feature = "protobuf"))]
mod garbage;
mod json;
#[cfg(feature = "json-schema")]
mod json_schema;
#[cfg(all(feature = "avro", feature = "json-schema", feature = "protobuf"))]
mod mutations;
#[cfg(feature = "protobuf")]
mod protobuf;
#[cfg(all(feature = "avro", feature = "json-schema", feature = "protobuf"))]
mod round_trips;
mod values;
