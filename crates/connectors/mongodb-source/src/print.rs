//! Prints BSON as JSON, with the bytes that MongoDB's Java driver prints.

use crate::elements::each_field;
use crate::escaped::is_escaped;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use headwater_connector::{ByteString, Error};
use headwater_debezium::modes::iso_timestamp;
use headwater_formats::java::write_float;
use headwater_formats::json::print::{float64, integer};
use headwater_mongodb::server::malformed;
use mongodb::bson::oid::ObjectId;
use mongodb::bson::raw::cstr;
use mongodb::bson::{RawBsonRef, RawDocument, RawDocumentBuf};
use std::io::Write;

/// The most levels of documents and arrays. A server stores 180, and accepts 200 in a command.
pub(crate) const DEPTH_MAX: usize = 200;
/// The last millisecond of the year 9999. Relaxed JSON prints a later date as a number.
const TEXT_DATE_MAX: i64 = 253_402_300_799_999;

/// A dialect of Extended JSON.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    /// The first version: `{"$date": -1}`, and a bare `NaN`.
    Strict,
    Relaxed,
    /// Each number has its type.
    Canonical,
    /// Relaxed, with plain strings for ids, dates, decimals and bytes.
    Simplified,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Style {
    mode: Mode,
    comma: &'static str,
}

impl Style {
    pub const fn spaced(mode: Mode) -> Self {
        Self { mode, comma: ", " }
    }

    /// No space follows a comma.
    pub const fn compact(mode: Mode) -> Self {
        Self { mode, comma: "," }
    }

    pub fn document(self, document: &RawDocument) -> Result<ByteString, Error> {
        self.value(RawBsonRef::Document(document))
    }

    pub fn value(self, value: RawBsonRef<'_>) -> Result<ByteString, Error> {
        let bytes = value.as_document().map_or(32, |it| it.as_bytes().len());
        let mut printer = Printer { style: self, out: Vec::with_capacity(bytes + bytes / 2) };
        printer.value(value, 0)?;
        ByteString::try_from(printer.out).map_err(Error::fatal)
    }
}

struct Printer {
    style: Style,
    out: Vec<u8>,
}

// Writing to a vector cannot fail, so the methods here drop the results.
impl Printer {
    fn value(&mut self, value: RawBsonRef<'_>, depth: usize) -> Result<(), Error> {
        match value {
            RawBsonRef::Document(document) => self.fields(document, *b"{}", depth),
            RawBsonRef::Array(items) => {
                let items = RawDocument::from_bytes(items.as_bytes()).map_err(malformed)?;
                self.fields(items, *b"[]", depth)
            }
            RawBsonRef::JavaScriptCodeWithScope(code) => {
                self.put("{\"$code\": ");
                self.string(code.code);
                _ = write!(self.out, "{}\"$scope\": ", self.style.comma);
                self.fields(code.scope, *b"{}", depth)?;
                self.put("}");
                Ok(())
            }
            scalar => self.scalar(scalar),
        }
    }

    fn fields(&mut self, all: &RawDocument, ends: [u8; 2], depth: usize) -> Result<(), Error> {
        if depth == DEPTH_MAX {
            return Err(too_deep());
        }
        let ([open, close], mut comma) = (ends, "");
        self.out.push(open);
        each_field(all, |name, value| {
            self.put(std::mem::replace(&mut comma, self.style.comma));
            if open == b'{' {
                self.string(name);
                self.put(": ");
            }
            self.value(value, depth + 1)
        })?;
        self.out.push(close);
        Ok(())
    }

    /// It has a frame of its own, so that the recursion needs little stack.
    #[inline(never)]
    fn scalar(&mut self, value: RawBsonRef<'_>) -> Result<(), Error> {
        use Mode::*;
        use RawBsonRef as Bson;
        let Style { mode, comma } = self.style;
        match (value, mode) {
            (Bson::String(text), _) | (Bson::Symbol(text), Simplified) => self.string(text),
            (Bson::Boolean(value), _) => self.put(if value { "true" } else { "false" }),
            (Bson::Int32(number), Canonical) => {
                self.number("{\"$numberInt\": \"", number.into(), "\"}")
            }
            (Bson::Int32(number), _) => integer(number.into(), &mut self.out),
            (Bson::Int64(number), Strict | Canonical) => {
                self.number("{\"$numberLong\": \"", number, "\"}")
            }
            (Bson::Int64(number), _) => integer(number, &mut self.out),
            (Bson::Double(number), _) => self.double(number),
            (Bson::Decimal128(number), Simplified) => _ = write!(self.out, "\"{number}\""),
            (Bson::Decimal128(number), _) => {
                _ = write!(self.out, "{{\"$numberDecimal\": \"{number}\"}}");
            }
            (Bson::ObjectId(id), _) => self.id(id),
            (Bson::DateTime(date), _) => self.date(date.timestamp_millis()),
            (Bson::Timestamp(stamp), _) => {
                let (t, i) = (stamp.time, stamp.increment);
                _ = write!(self.out, "{{\"$timestamp\": {{\"t\": {t}{comma}\"i\": {i}}}}}");
            }
            (Bson::Binary(binary), _) => {
                let (text, kind) = (STANDARD.encode(binary.bytes), u8::from(binary.subtype));
                _ = match mode {
                    Simplified => write!(self.out, "\"{text}\""),
                    Strict => {
                        write!(self.out, r#"{{"$binary": "{text}"{comma}"$type": "{kind:02X}"}}"#)
                    }
                    Relaxed | Canonical => write!(
                        self.out,
                        r#"{{"$binary": {{"base64": "{text}"{comma}"subType": "{kind:02X}"}}}}"#
                    ),
                };
            }
            (Bson::RegularExpression(regex), _) => {
                let [first, second, end] = match mode {
                    Strict => ["{\"$regex\": ", "\"$options\": ", "}"],
                    _ => ["{\"$regularExpression\": {\"pattern\": ", "\"options\": ", "}}"],
                };
                self.wrapped(first, regex.pattern.as_str(), comma);
                self.wrapped(second, regex.options.as_str(), end);
            }
            (Bson::JavaScriptCode(code), _) => self.wrapped("{\"$code\": ", code, "}"),
            (Bson::Symbol(text), _) => self.wrapped("{\"$symbol\": ", text, "}"),
            (Bson::DbPointer(_), _) => self.pointer(value),
            (Bson::Undefined, _) => self.put("{\"$undefined\": true}"),
            (Bson::MinKey, _) => self.put("{\"$minKey\": 1}"),
            (Bson::MaxKey, _) => self.put("{\"$maxKey\": 1}"),
            _ => self.put("null"),
        }
        Ok(())
    }

    fn double(&mut self, number: f64) {
        let mode = self.style.mode;
        let is_wrapped = mode == Mode::Canonical || (mode != Mode::Strict && !number.is_finite());
        self.put(if is_wrapped { "{\"$numberDouble\": \"" } else { "" });
        if number.is_finite() {
            float64(number, &mut self.out);
        } else {
            write_float(number, &mut self.out);
        }
        self.put(if is_wrapped { "\"}" } else { "" });
    }

    fn id(&mut self, id: ObjectId) {
        let is_plain = self.style.mode == Mode::Simplified;
        self.put(if is_plain { "\"" } else { "{\"$oid\": \"" });
        let digit = |half: u8| if half < 10 { b'0' + half } else { b'a' + half - 10 };
        self.out.extend(id.bytes().map(|byte| [digit(byte >> 4), digit(byte & 15)]).as_flattened());
        self.put(if is_plain { "\"" } else { "\"}" });
    }

    fn date(&mut self, millis: i64) {
        let iso = || iso_timestamp(i128::from(millis) * 1000, 0);
        match self.style.mode {
            Mode::Strict => self.number("{\"$date\": ", millis, "}"),
            Mode::Simplified => self.string(&iso()),
            Mode::Relaxed if (0..=TEXT_DATE_MAX).contains(&millis) => {
                self.wrapped("{\"$date\": ", &iso(), "}");
            }
            _ => self.number("{\"$date\": {\"$numberLong\": \"", millis, "\"}}"),
        }
    }

    fn number(&mut self, before: &str, number: i64, after: &str) {
        self.put(before);
        integer(number, &mut self.out);
        self.put(after);
    }

    /// The library hides the parts of this old type, so they come from its bytes: a string and an id.
    fn pointer(&mut self, value: RawBsonRef<'_>) {
        let mut holder = RawDocumentBuf::new();
        holder.append(cstr!(""), value);
        let Some([_, _, _, _, _, _, _, _, _, _, rest @ .., _]) = holder.as_bytes().get(..) else {
            return;
        };
        let Some(([name @ .., _], id)) = rest.split_last_chunk() else { return };
        let is_wrapped = self.style.mode == Mode::Canonical;
        self.put(if is_wrapped { "{\"$dbPointer\": " } else { "" });
        self.wrapped("{\"$ref\": ", &String::from_utf8_lossy(name), self.style.comma);
        self.put("\"$id\": ");
        self.id(ObjectId::from_bytes(*id));
        self.put(if is_wrapped { "}}" } else { "}" });
    }

    fn wrapped(&mut self, before: &str, text: &str, after: &str) {
        self.put(before);
        self.string(text);
        self.put(after);
    }

    fn string(&mut self, mut text: &str) {
        let is_special = |byte: u8| !(b' '..=b'~').contains(&byte) || byte == b'"' || byte == b'\\';
        self.out.push(b'"');
        while let Some((plain, rest)) =
            text.bytes().position(is_special).and_then(|at| text.split_at_checked(at))
        {
            self.put(plain);
            let mut characters = rest.chars();
            match characters.next().unwrap_or_default() {
                '"' => self.put("\\\""),
                '\\' => self.put("\\\\"),
                '\u{8}' => self.put("\\b"),
                '\u{c}' => self.put("\\f"),
                '\n' => self.put("\\n"),
                '\r' => self.put("\\r"),
                '\t' => self.put("\\t"),
                other if other.is_ascii() || is_escaped(other) => {
                    for unit in other.encode_utf16(&mut [0; 2]) {
                        _ = write!(self.out, "\\u{unit:04x}");
                    }
                }
                other => self.put(other.encode_utf8(&mut [0; 4])),
            }
            text = characters.as_str();
        }
        self.put(text);
        self.out.push(b'"');
    }

    fn put(&mut self, text: &str) {
        self.out.extend_from_slice(text.as_bytes());
    }
}

pub(crate) fn too_deep() -> Error {
    Error::fatal(format!(
        "a document has more than {DEPTH_MAX} levels: leave it out with a pipeline"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use mongodb::bson::rawdoc;

    const STYLE: Style = Style::compact(Mode::Strict);

    #[test]
    fn the_depth_has_a_bound() {
        let nested = |levels| (1..levels).fold(rawdoc! {}, |inner, _| rawdoc! {"a": inner});
        assert!(STYLE.document(&nested(DEPTH_MAX)).is_ok());
        assert_eq!(STYLE.document(&nested(DEPTH_MAX + 1)), Err(too_deep()));
        assert_eq!(STYLE.document(&nested(5000)), Err(too_deep()));
    }

    #[test]
    fn bytes_that_are_not_utf8_are_replaced() {
        let mut bytes = rawdoc! {"a": "x?"}.into_bytes();
        bytes[12] = 0xff;
        let text = STYLE.document(RawDocument::from_bytes(&bytes).unwrap()).unwrap();
        assert_eq!(text, "{\"a\": \"x\u{fffd}\"}");
    }
}
