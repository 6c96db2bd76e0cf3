//! MessagePack as JSON, in one pass and without a tree. No length in the input reserves memory.
//!
//! Binary data becomes Base64, as with Avro and Protobuf. A timestamp becomes ISO 8601, and another extension becomes
//! `{"type":N,"data":BASE64}`.

use super::scalar::float;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use headwater_schemas::json::write_string;

/// The most arrays and maps inside each other.
const DEPTH_MAX: usize = 100;
const TIMESTAMP: i8 = -1;

pub fn to_json(bytes: &[u8]) -> Result<String, String> {
    let (mut reader, mut out) = (Reader { rest: bytes }, String::new());
    let reason = match reader.value(0, &mut out) {
        Ok(()) if reader.rest.is_empty() => return Ok(out),
        Ok(()) => "more bytes follow the first value",
        Err(reason) => reason,
    };
    Err(format!("Invalid MessagePack at byte {}: {reason}", bytes.len() - reader.rest.len()))
}

type Step<T> = Result<T, &'static str>;

struct Reader<'a> {
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    fn value(&mut self, depth: usize, out: &mut String) -> Step<()> {
        let [marker] = self.array()?;
        let text = match marker {
            0x00..=0x7f | 0xe0..=0xff => i8::from_be_bytes([marker]).to_string(),
            0x80..=0x8f => return self.map((marker & 0x0f).into(), depth, out),
            0x90..=0x9f => return self.list((marker & 0x0f).into(), depth, out),
            0xa0..=0xbf => return self.string((marker & 0x1f).into(), out),
            0xc0 => "null".to_owned(),
            0xc1 => return Err("no type has the marker c1"),
            0xc2 => "false".to_owned(),
            0xc3 => "true".to_owned(),
            0xc4..=0xc6 => {
                let length = self.unsigned(1 << (marker - 0xc4))?;
                format!("\"{}\"", STANDARD.encode(self.take(length)?))
            }
            0xc7..=0xc9 => self.unsigned(1 << (marker - 0xc7)).and_then(|it| self.extension(it))?,
            0xca => float(f32::from_be_bytes(self.array()?)),
            0xcb => float(f64::from_be_bytes(self.array()?)),
            0xcc..=0xcf => self.unsigned(1 << (marker - 0xcc))?.to_string(),
            0xd0 => i8::from_be_bytes(self.array()?).to_string(),
            0xd1 => i16::from_be_bytes(self.array()?).to_string(),
            0xd2 => i32::from_be_bytes(self.array()?).to_string(),
            0xd3 => i64::from_be_bytes(self.array()?).to_string(),
            0xd4..=0xd8 => self.extension(1 << (marker - 0xd4))?,
            0xd9..=0xdb => {
                return self.unsigned(1 << (marker - 0xd9)).and_then(|it| self.string(it, out));
            }
            0xdc | 0xdd => {
                return self
                    .unsigned(2 << (marker - 0xdc))
                    .and_then(|it| self.list(it, depth, out));
            }
            0xde | 0xdf => {
                return self.unsigned(2 << (marker - 0xde)).and_then(|it| self.map(it, depth, out));
            }
        };
        out.push_str(&text);
        Ok(())
    }

    fn list(&mut self, count: u64, depth: usize, out: &mut String) -> Step<()> {
        let depth = deeper(depth)?;
        out.push('[');
        for index in 0..count {
            out.push_str(if index == 0 { "" } else { "," });
            self.value(depth, out)?;
        }
        out.push(']');
        Ok(())
    }

    fn map(&mut self, count: u64, depth: usize, out: &mut String) -> Step<()> {
        let depth = deeper(depth)?;
        out.push('{');
        for index in 0..count {
            out.push_str(if index == 0 { "" } else { "," });
            // Each key within a key would double the escapes.
            if matches!(self.rest.first(), Some(0x80..=0x9f | 0xdc..=0xdf)) {
                return Err("a key is an array or a map, which JSON cannot show");
            }
            let mut key = String::new();
            self.value(depth, &mut key)?;
            if key.starts_with('"') {
                out.push_str(&key);
            } else {
                write_string(&key, out);
            }
            out.push(':');
            self.value(depth, out)?;
        }
        out.push('}');
        Ok(())
    }

    fn string(&mut self, length: u64, out: &mut String) -> Step<()> {
        write_string(str::from_utf8(self.take(length)?).map_err(|_| "a string is not UTF-8")?, out);
        Ok(())
    }

    fn extension(&mut self, length: u64) -> Step<String> {
        let (kind, data) = (i8::from_be_bytes(self.array()?), self.take(length)?);
        Ok(match timestamp(data).filter(|_| kind == TIMESTAMP) {
            Some(time) => format!("\"{time}\""),
            None => format!(r#"{{"type":{kind},"data":"{}"}}"#, STANDARD.encode(data)),
        })
    }

    fn unsigned(&mut self, bytes: u64) -> Step<u64> {
        Ok(self.take(bytes)?.iter().fold(0, |number, byte| (number << 8) | u64::from(*byte)))
    }

    fn array<const N: usize>(&mut self) -> Step<[u8; N]> {
        self.take(N as u64)?.try_into().map_err(|_| "the bytes end too early")
    }

    fn take(&mut self, length: u64) -> Step<&'a [u8]> {
        let split = usize::try_from(length).ok().and_then(|it| self.rest.split_at_checked(it));
        let (taken, rest) = split.ok_or("the bytes end too early")?;
        self.rest = rest;
        Ok(taken)
    }
}

fn deeper(depth: usize) -> Step<usize> {
    (depth < DEPTH_MAX).then_some(depth + 1).ok_or("arrays and maps are nested too deeply")
}

fn timestamp(data: &[u8]) -> Option<jiff::Timestamp> {
    let mut reader = Reader { rest: data };
    let (nanos, seconds) = match data.len() {
        4 => (0, reader.unsigned(4).ok()? as i64),
        8 => reader.unsigned(8).map(|it| (it >> 34, (it & ((1 << 34) - 1)) as i64)).ok()?,
        12 => (reader.unsigned(4).ok()?, i64::from_be_bytes(reader.array().ok()?)),
        _ => return None,
    };
    jiff::Timestamp::new(seconds, nanos.try_into().ok()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decode(hex: &str) -> Result<String, String> {
        to_json(&hex::decode(hex).unwrap())
    }

    /// Python's `msgpack` has written these bytes.
    #[test]
    fn each_type_becomes_json() {
        for (hex, json) in [
            (
                "99c0c3c27fe0ccffcdffffceffffffffcfffffffffffffffff",
                "[null,true,false,127,-32,255,65535,4294967295,18446744073709551615]",
            ),
            (
                "94d080d18000d280000000d38000000000000000",
                "[-128,-32768,-2147483648,-9223372036854775808]",
            ),
            ("92cb3ff8000000000000cb7ff8000000000000", r#"[1.5,"NaN"]"#),
            ("83a2610aa2c3b807c402ff00c080", r#"{"a\n":"ø","7":"/wA=","null":{}}"#),
            ("dc001000000000000000000000000000000000", "[0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0]"),
            (
                "d9207878787878787878787878787878787878787878787878787878787878787878",
                r#""xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx""#,
            ),
            (
                "92d6ff00000001d7ff7735940000000001",
                r#"["1970-01-01T00:00:01Z","1970-01-01T00:00:01.5Z"]"#,
            ),
            ("c70cff00000000ffffffffffffffff", r#""1969-12-31T23:59:59Z""#),
            ("c70305616263", r#"{"type":5,"data":"YWJj"}"#),
            ("ca3dcccccd", "0.1"),
        ] {
            assert_eq!(decode(hex).as_deref(), Ok(json), "{hex}");
        }
    }

    #[test]
    fn bad_input_has_a_reason() {
        let nested = |depth| format!("{}c0", "91".repeat(depth));
        assert!(decode(&nested(DEPTH_MAX)).is_ok());
        for (hex, reason) in [
            ("", "end too early"),
            ("7b7d", "at byte 1: more bytes follow"),
            ("c1", "marker c1"),
            ("ddffffffff01", "end too early"),
            ("dbffffffff", "end too early"),
            ("a1ff", "not UTF-8"),
            ("819001", "a key is an array"),
            (nested(DEPTH_MAX + 1).as_str(), "too deeply"),
            (nested(100_000).as_str(), "too deeply"),
        ] {
            assert!(decode(hex).unwrap_err().contains(reason), "{hex:.20}");
        }
    }
}
