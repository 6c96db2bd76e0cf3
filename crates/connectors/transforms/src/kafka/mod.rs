//! The transforms and predicates of Apache Kafka.

pub(crate) mod cast;
pub(crate) mod extract;
pub(crate) mod flatten;
pub(crate) mod headers;
pub(crate) mod insert;
pub(crate) mod mask;
mod misspelt;
pub(crate) mod predicates;
pub(crate) mod replace;
pub(crate) mod route;
pub(crate) mod schema_metadata;
pub(crate) mod timestamp;

use headwater_connector::Setting;

/// Java ignores this setting outside `ExtractField` and `ValueToKey`, and then finds no nested field.
const FLAT_NAMES: Setting = Setting::refused(
    "field.syntax.version",
    "only ExtractField and ValueToKey read paths; apply Flatten first to reach a nested field",
)
.or("V1");
