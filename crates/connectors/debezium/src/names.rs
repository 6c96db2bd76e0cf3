//! The names of topics, schemas and fields.

pub use headwater_connector::internal::Adjustment;

/// Replaces each character that a topic's name may not have.
pub fn topic(name: &str) -> String {
    let legal = |unit: u16| {
        let byte = u8::try_from(unit).ok();
        byte.filter(|it| it.is_ascii_alphanumeric() || b"._-".contains(it)).map_or('_', char::from)
    };
    name.encode_utf16().map(legal).collect()
}
