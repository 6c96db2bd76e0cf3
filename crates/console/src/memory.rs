//! Estimates the memory of a call before its input is parsed.

use headwater_http::internal::{Shape, Tier};

const PRODUCE_PATH: &str = "/api/records/produce";
/// The defaults of a schema can make a record much larger than its JSON.
const DEFAULTS_WEIGHT: usize = 64 << 10;
const DEFAULTS_BYTES_MAX: usize = headwater_formats::limits::AVRO_OUTPUT_BYTES_MAX;

/// Any string may be a schema, a script or a condition, apart from those of a record without a schema.
pub(crate) fn estimate(path: &str, body: &[u8]) -> (Tier, usize) {
    let shape = Shape::of(body);
    if !path.ends_with(PRODUCE_PATH) {
        return (Tier::High, shape.tree_with_strings());
    }
    // An escape may hide a letter of the format's name.
    let text = str::from_utf8(body).unwrap_or_default();
    let may_have_schema = [r#""schema""#, r"\u006", r"\u007"].iter().any(|it| text.contains(it));
    let defaults = shape.tokens.saturating_mul(DEFAULTS_WEIGHT).min(DEFAULTS_BYTES_MAX);
    // Producing calls only the registry.
    (
        Tier::Middle,
        if may_have_schema { shape.tree_with_strings().max(defaults) } else { shape.tree() },
    )
}
