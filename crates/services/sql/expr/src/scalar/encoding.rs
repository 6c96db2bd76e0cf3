//! Conversions between bytes, texts and numbers.

use super::Result;
use crate::{Args, Category, Functions, check_bytes};
use base64::Engine;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use bytes::Bytes;

/// As Java does, it writes the padding and does not ask for it.
pub(super) const BASE64: GeneralPurpose = GeneralPurpose::new(
    &base64::alphabet::STANDARD,
    GeneralPurposeConfig::new()
        .with_decode_padding_mode(DecodePaddingMode::Indifferent)
        .with_decode_allow_trailing_bits(true),
);

pub(super) fn register(f: &mut Functions) {
    let string = Category::String;
    f.define("TO_BYTES", string, "Reads a text in 'hex', 'utf8', 'ascii' or 'base64' as bytes.")
        .scalar("(text STRING, encoding STRING) -> BYTES", |a| {
            Ok(Bytes::from(Encoding::new(a.str(1)?)?.read(a.str(0)?)?).into())
        });
    f.define("FROM_BYTES", string, "Writes bytes as a text in 'hex', 'utf8', 'ascii' or 'base64'.")
        .scalar("(bytes BYTES, encoding STRING) -> STRING", |a| {
            let encoding = Encoding::new(a.str(1)?)?;
            let mut text = encoding.write(a.bytes(0)?)?;
            if matches!(encoding, Encoding::Hex) {
                text.make_ascii_uppercase();
            }
            Ok(text.into())
        });
    f.define("ENCODE", string, "Converts a text between 'hex', 'utf8', 'ascii' and 'base64'.")
        .scalar("(text STRING, from STRING, to STRING) -> STRING", |a| {
            let (from, to) = (Encoding::new(a.str(1)?)?, Encoding::new(a.str(2)?)?);
            Ok(to.write(&from.read(a.str(0)?)?)?.into())
        });
    let describe = |size, kind| {
        format!("Reads {size} bytes as {kind}, 'BIG_ENDIAN' (the default) or 'LITTLE_ENDIAN'.")
    };
    f.define("INT_FROM_BYTES", Category::Other, &describe(4, "an integer")).scalar(
        "(bytes BYTES, [order STRING]) -> INT",
        |a| Ok(i32::from_be_bytes(word(a)?).into()),
    );
    f.define("BIGINT_FROM_BYTES", Category::Other, &describe(8, "an integer"))
        .scalar("(bytes BYTES, [order STRING]) -> BIGINT", |a| {
            Ok(i64::from_be_bytes(word(a)?).into())
        });
    f.define("DOUBLE_FROM_BYTES", Category::Other, &describe(8, "a double"))
        .scalar("(bytes BYTES, [order STRING]) -> DOUBLE", |a| {
            Ok(f64::from_be_bytes(word(a)?).into())
        });
    f.define("UUID", string, "Returns a random UUID, or writes 16 bytes as one.")
        .scalar("() -> STRING", |_| {
            let mut bytes = [0; 16];
            getrandom::fill(&mut bytes).map_err(|error| error.to_string())?;
            // RFC 9562: the version is 4, and the variant is 2.
            uuid(u128::from_be_bytes(bytes) & !(0xf << 76 | 3 << 62) | 4 << 76 | 2 << 62)
        })
        .scalar("(bytes BYTES) -> STRING", |a| uuid(u128::from_be_bytes(word(a)?)))
        .volatile();
}

fn uuid(bits: u128) -> Result {
    let mut text = format!("{bits:032x}");
    for at in [20, 16, 12, 8] {
        text.insert(at, '-');
    }
    Ok(text.into())
}

/// The bytes of the first argument, with the most significant one first.
fn word<const N: usize>(a: Args<'_>) -> Result<[u8; N]> {
    let bytes = a.bytes(0)?;
    let mut word = <[u8; N]>::try_from(bytes.as_ref())
        .map_err(|_| format!("expected {N} bytes, found {}", bytes.len()))?;
    match a.get(1).as_str().map(str::to_ascii_uppercase).as_deref() {
        None | Some("BIG_ENDIAN") => {}
        Some("LITTLE_ENDIAN") => word.reverse(),
        Some(_) => {
            return Err("the order is unknown; expected 'BIG_ENDIAN' or 'LITTLE_ENDIAN'".into());
        }
    }
    Ok(word)
}

#[derive(Clone, Copy)]
enum Encoding {
    Hex,
    Utf8,
    Ascii,
    Base64,
}

impl Encoding {
    fn new(name: &str) -> Result<Self> {
        [("hex", Self::Hex), ("utf8", Self::Utf8), ("ascii", Self::Ascii), ("base64", Self::Base64)]
            .into_iter()
            .find_map(|(known, encoding)| known.eq_ignore_ascii_case(name).then_some(encoding))
            .ok_or_else(|| {
                "the encoding is unknown; expected 'hex', 'utf8', 'ascii' or 'base64'".into()
            })
    }

    fn read(self, text: &str) -> Result<Vec<u8>> {
        Ok(match self {
            Self::Utf8 => text.into(),
            Self::Ascii => {
                text.chars().map(|it| if it.is_ascii() { it as u8 } else { b'?' }).collect()
            }
            Self::Hex => read_hex(text).ok_or("the text is not pairs of hexadecimal digits")?,
            Self::Base64 => BASE64
                .decode(text.replace(['\r', '\n'], ""))
                .map_err(|_| "the text is not in Base64")?,
        })
    }

    fn write(self, bytes: &[u8]) -> Result<String> {
        check_bytes(bytes.len())?;
        let ascii =
            |it: &u8| if it.is_ascii() { (*it).into() } else { char::REPLACEMENT_CHARACTER };
        let text: String = match self {
            Self::Utf8 => String::from_utf8_lossy(bytes).into(),
            Self::Ascii => bytes.iter().map(ascii).collect(),
            Self::Hex => hex::encode(bytes),
            Self::Base64 => BASE64.encode(bytes),
        };
        check_bytes(text.len())?;
        Ok(text)
    }
}

/// Reads `0a1b`, `X'0a1b'` and `0x0a1b`. Only the last form may leave out a leading zero.
fn read_hex(text: &str) -> Option<Vec<u8>> {
    let quoted = || text.strip_prefix(['x', 'X'])?.strip_prefix('\'')?.strip_suffix('\'');
    match text.strip_prefix("0x") {
        Some(digits) if digits.len() % 2 == 1 => hex::decode(format!("0{digits}")).ok(),
        Some(digits) => hex::decode(digits).ok(),
        None => hex::decode(quoted().unwrap_or(text)).ok(),
    }
}
