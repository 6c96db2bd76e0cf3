//! Debezium's transforms, which take change events apart.

mod bson;
mod change;
pub(crate) mod document;
pub(crate) mod logical;
pub(crate) mod mongo_outbox;
pub(crate) mod outbox;
pub(crate) mod row;
mod shape;

use headwater_connector::Setting;
use headwater_connector::formats::Schema;

const NAME_ADJUSTMENT: Setting = Setting::refused(
    "field.name.adjustment.mode",
    "fields keep the names that the JSON gives them",
)
.or("none");

/// The name of a change event's schema without its last part. Other records have none.
fn event_name(schema: &Schema) -> Option<&str> {
    schema.name()?.strip_suffix(".Envelope")
}
