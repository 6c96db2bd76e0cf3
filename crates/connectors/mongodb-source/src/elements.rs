//! Reads the fields of a BSON document.
//!
//! The library's iterator is slow, so this module reads the common types itself. The library takes over at the first
//! field that is rare or damaged, and so decides all errors.

use headwater_connector::Error;
use headwater_mongodb::server::malformed;
use mongodb::bson::oid::ObjectId;
use mongodb::bson::raw::RawElement;
use mongodb::bson::spec::ElementType;
use mongodb::bson::{DateTime, RawBsonRef, RawDocument, Timestamp};

/// Visits each field. Bytes in a string that are not UTF-8 become U+FFFD, as in Java.
pub(crate) fn each_field(
    document: &RawDocument,
    mut visit: impl FnMut(&str, RawBsonRef<'_>) -> Result<(), Error>,
) -> Result<(), Error> {
    let mut common = Common::new(document);
    for (name, value) in &mut common {
        visit(name, value)?;
    }
    common.finish(&mut |element| {
        let name = element.key().as_str();
        match element.value() {
            Ok(value) => visit(name, value),
            Err(_) => visit(name, element.value_utf8_lossy().map_err(malformed)?.as_raw_bson_ref()),
        }
    })
}

/// Visits each field whose value is valid.
pub(crate) fn each_valid_field<'a>(
    document: &'a RawDocument,
    mut visit: impl FnMut(&'a str, RawBsonRef<'a>),
) -> Result<(), Error> {
    let mut common = Common::new(document);
    for (name, value) in &mut common {
        visit(name, value);
    }
    common.finish(&mut |element| {
        if let Ok(value) = element.value() {
            visit(element.key().as_str(), value);
        }
        Ok(())
    })
}

/// The first field with this name, if it is valid.
pub(crate) fn field<'a>(document: &'a RawDocument, name: &str) -> Option<RawBsonRef<'a>> {
    let common = Common::new(document).find(|it| it.0 == name);
    common.map(|it| it.1).or_else(|| document.get(name).ok().flatten())
}

/// The first fields of a document, as long as they are valid and have common types.
struct Common<'a> {
    document: &'a RawDocument,
    /// The fields that are not read yet, without the document's last byte.
    rest: &'a [u8],
    count: usize,
}

impl<'a> Common<'a> {
    fn new(document: &'a RawDocument) -> Self {
        let rest = if let [_, _, _, _, rest @ .., _] = document.as_bytes() { rest } else { &[] };
        Self { document, rest, count: 0 }
    }

    /// Visits the other fields.
    fn finish(
        self,
        visit: &mut dyn FnMut(RawElement<'a>) -> Result<(), Error>,
    ) -> Result<(), Error> {
        if self.rest.is_empty() {
            return Ok(());
        }
        self.document
            .iter_elements()
            .skip(self.count)
            .try_for_each(|it| visit(it.map_err(malformed)?))
    }
}

impl<'a> Iterator for Common<'a> {
    type Item = (&'a str, RawBsonRef<'a>);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        let mut rest = self.rest;
        let kind = ElementType::from(*rest.split_off_first()?)?;
        let name = text(rest.split_off(..=rest.iter().position(|it| *it == 0)?)?)?;
        let value = value(kind, &mut rest)?;
        (self.rest, self.count) = (rest, self.count + 1);
        Some((name, value))
    }
}

#[inline]
fn value<'a>(kind: ElementType, rest: &mut &'a [u8]) -> Option<RawBsonRef<'a>> {
    let length = |bytes| usize::try_from(i32::from_le_bytes(bytes)).ok();
    Some(match kind {
        ElementType::String => {
            let length = length(take(rest)?)?;
            RawBsonRef::String(text(rest.split_off(..length)?)?)
        }
        ElementType::EmbeddedDocument => {
            let length = length(*rest.first_chunk()?)?;
            RawBsonRef::Document(RawDocument::from_bytes(rest.split_off(..length)?).ok()?)
        }
        ElementType::Double => RawBsonRef::Double(f64::from_le_bytes(take(rest)?)),
        ElementType::Int32 => RawBsonRef::Int32(i32::from_le_bytes(take(rest)?)),
        ElementType::Int64 => RawBsonRef::Int64(i64::from_le_bytes(take(rest)?)),
        ElementType::ObjectId => RawBsonRef::ObjectId(ObjectId::from_bytes(take(rest)?)),
        ElementType::DateTime => {
            RawBsonRef::DateTime(DateTime::from_millis(i64::from_le_bytes(take(rest)?)))
        }
        ElementType::Timestamp => {
            let increment = u32::from_le_bytes(take(rest)?);
            RawBsonRef::Timestamp(Timestamp { increment, time: u32::from_le_bytes(take(rest)?) })
        }
        ElementType::Boolean => {
            RawBsonRef::Boolean(*rest.split_off_first().filter(|it| **it <= 1)? == 1)
        }
        ElementType::Null => RawBsonRef::Null,
        _ => return None,
    })
}

fn take<const BYTES: usize>(rest: &mut &[u8]) -> Option<[u8; BYTES]> {
    rest.split_off(..BYTES)?.try_into().ok()
}

/// The text before the zero byte that ends `bytes`.
fn text(bytes: &[u8]) -> Option<&str> {
    let [text @ .., 0] = bytes else { return None };
    str::from_utf8(text).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use mongodb::bson::rawdoc;

    /// The debug text of a float keeps NaN comparable. That of a document would read its damaged fields.
    fn show(name: &str, value: RawBsonRef<'_>) -> String {
        match value {
            RawBsonRef::Document(it) => format!("{name}: {:?}", it.as_bytes()),
            RawBsonRef::Array(it) => format!("{name}: array {:?}", it.as_bytes()),
            other => format!("{name}: {other:?}"),
        }
    }

    fn compare_with_library(document: &RawDocument) {
        let (mut own, mut expected) = (Vec::new(), Vec::new());
        let outcome = each_valid_field(document, |name, value| own.push(show(name, value)));
        let expected_outcome = document.iter_elements().try_for_each(|element| {
            let element = element.map_err(malformed)?;
            let name = element.key().as_str();
            expected.extend(element.value().map(|it| show(name, it)));
            Ok(())
        });
        assert_eq!((own, outcome), (expected, expected_outcome));
        for name in ["_id", "é", "last", "missing"] {
            let expected = document.get(name).ok().flatten().map(|it| show(name, it));
            assert_eq!(field(document, name).map(|it| show(name, it)), expected);
        }
    }

    #[test]
    fn whole_and_damaged_documents_are_read_as_by_the_library() {
        let document = rawdoc! {
            "_id": ObjectId::from_bytes([7; 12]), "é": "ü", "": "", "inner": {"a": 1}, "empty": {},
            "double": -1.5, "int": -2, "long": 1_i64 << 40, "date": DateTime::from_millis(-3),
            "time": Timestamp { time: 4, increment: 5 }, "yes": true, "no": false, "null": null,
            "list": [1, "two"], "last": 6,
        };
        assert_eq!(Common::new(&document).count(), 13);
        compare_with_library(&document);
        for place in 4..document.as_bytes().len() - 1 {
            for byte in [0, 1, 2, 3, 4, 8, 0x10, 0x7f, 0xff] {
                let mut bytes = document.as_bytes().to_vec();
                bytes[place] = byte;
                compare_with_library(RawDocument::from_bytes(&bytes).unwrap());
            }
        }
    }
}
