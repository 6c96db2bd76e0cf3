//! The files that a schema may import without a reference.

use std::sync::LazyLock;

use prost_reflect::DescriptorPool;

use super::tree::File;
use super::{from_descriptor, parse};

pub(super) const META_FILE: &str = "confluent/meta.proto";

const META: &str = r#"syntax = "proto3"; package confluent;
    import "google/protobuf/descriptor.proto";
    message Meta { string doc = 1; map<string, string> params = 2; repeated string tags = 3;
        repeated Rule rules = 4; }
    message Rule { string name = 1; string doc = 2; string expr = 3; string sql = 4; }
    extend google.protobuf.FileOptions { Meta file_meta = 1088; }
    extend google.protobuf.MessageOptions { Meta message_meta = 1088; }
    extend google.protobuf.FieldOptions { Meta field_meta = 1088; }
    extend google.protobuf.EnumOptions { Meta enum_meta = 1088; }
    extend google.protobuf.EnumValueOptions { Meta enum_value_meta = 1088; }"#;

const DECIMAL: &str = r#"syntax = "proto3"; package confluent.type;
    message Decimal { bytes value = 1; uint32 precision = 2; int32 scale = 3; }"#;

const VARIANT: &str = r#"syntax = "proto3"; package confluent.type;
    message Variant { bytes metadata = 1; bytes value = 2; }"#;

const CONFLUENT: [(&str, &str); 3] = [
    (META_FILE, META),
    ("confluent/type/decimal.proto", DECIMAL),
    ("confluent/type/variant.proto", VARIANT),
];

/// The files `google/protobuf/NAME.proto`. prost-reflect holds their descriptors.
const WELL_KNOWN: &str =
    "any api descriptor duration empty field_mask source_context struct timestamp type wrappers";

/// The files `google/type/NAME.proto`.
const GOOGLE_TYPES: [(&str, &str); 16] = [
    (
        "calendar_period",
        "enum CalendarPeriod { CALENDAR_PERIOD_UNSPECIFIED = 0; DAY = 1; WEEK = 2; FORTNIGHT = 3;
         MONTH = 4; QUARTER = 5; HALF = 6; YEAR = 7; }",
    ),
    (
        "color",
        "import 'google/protobuf/wrappers.proto'; message Color { float red = 1; float green = 2;
         float blue = 3; google.protobuf.FloatValue alpha = 4; }",
    ),
    ("date", "message Date { int32 year = 1; int32 month = 2; int32 day = 3; }"),
    (
        "datetime",
        "import 'google/protobuf/duration.proto'; message DateTime { int32 year = 1;
         int32 month = 2; int32 day = 3; int32 hours = 4; int32 minutes = 5; int32 seconds = 6;
         int32 nanos = 7;
         oneof time_offset { google.protobuf.Duration utc_offset = 8; TimeZone time_zone = 9; } }
         message TimeZone { string id = 1; string version = 2; }",
    ),
    (
        "dayofweek",
        "enum DayOfWeek { DAY_OF_WEEK_UNSPECIFIED = 0; MONDAY = 1; TUESDAY = 2; WEDNESDAY = 3;
         THURSDAY = 4; FRIDAY = 5; SATURDAY = 6; SUNDAY = 7; }",
    ),
    ("decimal", "message Decimal { string value = 1; }"),
    (
        "expr",
        "message Expr { string expression = 1; string title = 2; string description = 3;
         string location = 4; }",
    ),
    ("fraction", "message Fraction { int64 numerator = 1; int64 denominator = 2; }"),
    (
        "interval",
        "import 'google/protobuf/timestamp.proto'; message Interval {
         google.protobuf.Timestamp start_time = 1; google.protobuf.Timestamp end_time = 2; }",
    ),
    ("latlng", "message LatLng { double latitude = 1; double longitude = 2; }"),
    ("money", "message Money { string currency_code = 1; int64 units = 2; int32 nanos = 3; }"),
    (
        "month",
        "enum Month { MONTH_UNSPECIFIED = 0; JANUARY = 1; FEBRUARY = 2; MARCH = 3; APRIL = 4;
         MAY = 5; JUNE = 6; JULY = 7; AUGUST = 8; SEPTEMBER = 9; OCTOBER = 10; NOVEMBER = 11;
         DECEMBER = 12; }",
    ),
    (
        "phone_number",
        "message PhoneNumber { message ShortCode { string region_code = 1; string number = 2; }
         oneof kind { string e164_number = 1; ShortCode short_code = 2; } string extension = 3; }",
    ),
    (
        "postal_address",
        "message PostalAddress { int32 revision = 1; string region_code = 2;
         string language_code = 3; string postal_code = 4; string sorting_code = 5;
         string administrative_area = 6; string locality = 7; string sublocality = 8;
         repeated string address_lines = 9; repeated string recipients = 10;
         string organization = 11; }",
    ),
    (
        "quaternion",
        "message Quaternion { double x = 1; double y = 2; double z = 3; double w = 4; }",
    ),
    (
        "timeofday",
        "message TimeOfDay { int32 hours = 1; int32 minutes = 2; int32 seconds = 3;
         int32 nanos = 4; }",
    ),
];

/// Every built-in file, with its name.
pub(super) static FILES: LazyLock<Vec<(String, File)>> = LazyLock::new(|| {
    let confluent = CONFLUENT.map(|(name, text)| (name.to_owned(), text.to_owned()));
    let google = GOOGLE_TYPES.map(|(name, body)| {
        let text = format!("syntax = 'proto3'; package google.type; {body}");
        (format!("google/type/{name}.proto"), text)
    });
    let texts = confluent.into_iter().chain(google);
    let parsed = texts.filter_map(|(name, text)| Some((name, parse::parse(&text).ok()?)));
    let pool = DescriptorPool::global();
    let well_known = pool.files().filter(|file| is_well_known(file.name())).filter_map(|file| {
        Some((file.name().to_owned(), from_descriptor::from_linked(&file).ok()?))
    });
    parsed.chain(well_known).collect()
});

pub(super) fn is_well_known(import_name: &str) -> bool {
    stem(import_name, "google/protobuf/").is_some_and(|it| WELL_KNOWN.split(' ').any(|n| n == it))
}

/// Whether every registry knows this import, so that a schema needs no reference for it.
pub fn is_built_in(import_name: &str) -> bool {
    let google_type = stem(import_name, "google/type/");
    CONFLUENT.iter().any(|(name, _)| *name == import_name)
        || is_well_known(import_name)
        || GOOGLE_TYPES.iter().any(|(name, _)| Some(*name) == google_type)
}

fn stem<'a>(import_name: &'a str, folder: &str) -> Option<&'a str> {
    import_name.strip_prefix(folder)?.strip_suffix(".proto")
}
