//! Tests of the crate through its public interface.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing, clippy::panic)]

use std::path::Path;

#[cfg(feature = "avro")]
mod avro;
mod facade;
mod json;
#[cfg(feature = "json-schema")]
mod json_schema;
#[cfg(feature = "protobuf")]
mod protobuf;

/// The cases in one of Confluent's example files, such as `protobuf/diff-schema-examples.json`.
/// Their licence keeps them outside the project.
#[allow(dead_code, reason = "a build may lack the schema types that have such cases")]
fn shared_cases(file: &str) -> Vec<headwater_schemas::json::Json> {
    let folder = std::env::var("HEADWATER_CASES").unwrap_or("../../../../shared/cases".to_owned());
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join(folder).join("schemas");
    assert!(folder.is_dir(), "{} is missing: see docs/contributing/gate.md", folder.display());
    let text = std::fs::read_to_string(folder.join(file)).unwrap();
    let document = headwater_schemas::json::Json::parse(&text).unwrap();
    document.get("tests").unwrap().as_array().unwrap().to_vec()
}
