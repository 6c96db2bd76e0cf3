//! Exact decimal numbers. Up to 38 digits need no allocation.

use crate::FormatError;
use crate::limits::{DECIMAL_DIGITS_MAX, DECIMAL_SCALE_MAX};
use bigdecimal::BigDecimal;
use bigdecimal::num_bigint::BigInt;
use std::borrow::Cow;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

/// The bits of an integer of [`DECIMAL_DIGITS_MAX`] digits: log2(10) is below 3.322.
const BITS_MAX: u64 = (DECIMAL_DIGITS_MAX as u64 * 3322).div_ceil(1000);

/// The number `unscaled / 10^scale`.
///
/// As in Java, the scale is part of the value: 1.0 and 1.00 are not equal. `Display` writes all
/// digits without an exponent.
///
/// ```
/// use headwater_formats::Decimal;
///
/// let price: Decimal = "12.50".parse()?;
/// assert_eq!((price.unscaled(), price.scale()), (Some(1250), 2));
/// assert_eq!(price.to_be_bytes(), [0x04, 0xe2]);
/// # Ok::<(), headwater_formats::FormatError>(())
/// ```
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Decimal {
    unscaled: Unscaled,
    scale: i32,
}

#[derive(Clone, PartialEq, Eq, Hash)]
enum Unscaled {
    /// The bytes of an `i128`, whose own alignment would make each `Value` larger.
    Small([u8; 16]),
    /// Never a number that fits an `i128`.
    Big(Arc<BigInt>),
}

impl Decimal {
    /// The number `unscaled / 10^scale`.
    ///
    /// # Errors
    ///
    /// The scale is beyond [`DECIMAL_SCALE_MAX`].
    pub fn new(unscaled: i128, scale: i32) -> Result<Self, FormatError> {
        let scale = checked_scale(scale.into())?;
        Ok(Self { unscaled: Unscaled::Small(unscaled.to_ne_bytes()), scale })
    }

    fn from_big(unscaled: BigInt, scale: i32) -> Result<Self, FormatError> {
        if let Ok(small) = i128::try_from(&unscaled) {
            return Self::new(small, scale);
        }
        if unscaled.bits() > BITS_MAX {
            return Err(too_long());
        }
        Ok(Self {
            unscaled: Unscaled::Big(Arc::new(unscaled)),
            scale: checked_scale(scale.into())?,
        })
    }

    /// Reads the unscaled number from two's complement, most significant byte first. Avro, Connect
    /// and Confluent's Protobuf type all use this form.
    ///
    /// # Errors
    ///
    /// `bytes` is empty, or the number is beyond the [`limits`](crate::limits).
    pub fn from_be_bytes(bytes: &[u8], scale: i32) -> Result<Self, FormatError> {
        if bytes.is_empty() {
            return Err(FormatError::data("a decimal needs at least one byte"));
        }
        let bytes = without_sign_extension(bytes);
        let negative = bytes.first().is_some_and(|first| *first >= 0x80);
        if bytes.len() <= 16 {
            let push = |number: i128, byte: &u8| number << 8 | i128::from(*byte);
            Self::new(bytes.iter().fold(-i128::from(negative), push), scale)
        } else if bytes.len() as u64 > BITS_MAX / 8 + 1 {
            Err(too_long())
        } else {
            Self::from_big(BigInt::from_signed_bytes_be(bytes), scale)
        }
    }

    /// Calls `with` on the shortest two's complement of the unscaled number, most significant byte
    /// first. These are the bytes of Java's `BigInteger.toByteArray`.
    pub fn with_be_bytes<T>(&self, with: impl FnOnce(&[u8]) -> T) -> T {
        match &self.unscaled {
            Unscaled::Small(small) => {
                with(without_sign_extension(&i128::from_ne_bytes(*small).to_be_bytes()))
            }
            Unscaled::Big(big) => with(&big.to_signed_bytes_be()),
        }
    }

    /// The bytes of [`with_be_bytes`](Self::with_be_bytes) in a vector.
    pub fn to_be_bytes(&self) -> Vec<u8> {
        self.with_be_bytes(<[u8]>::to_vec)
    }

    /// The unscaled number, if it fits.
    pub fn unscaled(&self) -> Option<i128> {
        match self.unscaled {
            Unscaled::Small(small) => Some(i128::from_ne_bytes(small)),
            Unscaled::Big(_) => None,
        }
    }

    /// The count of digits after the point. A negative scale multiplies by a power of ten.
    pub fn scale(&self) -> i32 {
        self.scale
    }

    /// The count of digits of the unscaled number. Zero has one.
    pub fn precision(&self) -> u32 {
        match self.unscaled() {
            Some(small) => small.unsigned_abs().checked_ilog10().map_or(1, |log| log + 1),
            None => u32::try_from(self.big().magnitude().to_string().len()).unwrap_or(u32::MAX),
        }
    }

    /// The same number with another scale.
    ///
    /// # Errors
    ///
    /// The number would lose digits, or it would pass the [`limits`](crate::limits).
    pub fn rescale(&self, scale: i32) -> Result<Self, FormatError> {
        let shift = checked_scale(scale.into())? - self.scale;
        let inexact =
            || FormatError::value(format_args!("the decimal has digits beyond scale {scale}"));
        if shift == 0 {
            return Ok(self.clone());
        }
        if self.unscaled() == Some(0) {
            return Self::new(0, scale);
        }
        if let (Some(small), Some(factor)) =
            (self.unscaled(), 10_i128.checked_pow(shift.unsigned_abs()))
        {
            if shift < 0 {
                let exact = small % factor == 0;
                return if exact { Self::new(small / factor, scale) } else { Err(inexact()) };
            }
            if let Some(product) = small.checked_mul(factor) {
                return Self::new(product, scale);
            }
        }
        let (big, factor) = (self.big(), BigInt::from(10).pow(shift.unsigned_abs()));
        if shift > 0 {
            Self::from_big(&*big * factor, scale)
        } else if &*big % &factor == BigInt::ZERO {
            Self::from_big(&*big / factor, scale)
        } else {
            Err(inexact())
        }
    }

    fn big(&self) -> Cow<'_, BigInt> {
        match &self.unscaled {
            Unscaled::Small(small) => Cow::Owned(i128::from_ne_bytes(*small).into()),
            Unscaled::Big(big) => Cow::Borrowed(big),
        }
    }

    /// The sign, which is "-" or empty, and the digits of the unscaled number.
    pub(crate) fn sign_and_digits(&self) -> (&'static str, String) {
        match self.unscaled() {
            Some(small) => (if small < 0 { "-" } else { "" }, small.unsigned_abs().to_string()),
            None => {
                let big = self.big();
                (if *big < BigInt::ZERO { "-" } else { "" }, big.magnitude().to_string())
            }
        }
    }
}

fn without_sign_extension(mut bytes: &[u8]) -> &[u8] {
    while let [0x00, 0x00..=0x7f, ..] | [0xff, 0x80..=0xff, ..] = bytes {
        bytes = bytes.get(1..).unwrap_or_default();
    }
    bytes
}

fn checked_scale(scale: i64) -> Result<i32, FormatError> {
    let allowed = -DECIMAL_SCALE_MAX..=DECIMAL_SCALE_MAX;
    i32::try_from(scale).ok().filter(|scale| allowed.contains(scale)).ok_or_else(|| {
        FormatError::data(format_args!("the scale of the decimal is beyond {DECIMAL_SCALE_MAX}"))
    })
}

fn too_long() -> FormatError {
    FormatError::data(format_args!("the decimal has more than {DECIMAL_DIGITS_MAX} digits"))
}

impl FromStr for Decimal {
    type Err = FormatError;

    /// Reads the forms of Java's `BigDecimal`, such as `-12.50`, `.5` and `1E+3`.
    fn from_str(text: &str) -> Result<Self, FormatError> {
        let invalid = || FormatError::data("the text is not a decimal number");
        let (number, exponent) = match text.split_once(['e', 'E']) {
            Some((number, exponent)) => (number, exponent.parse::<i64>().map_err(|_| invalid())?),
            None => (text, 0),
        };
        let negative = number.starts_with('-');
        let number = number.strip_prefix(['-', '+']).unwrap_or(number);
        let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
        let digits = || whole.bytes().chain(fraction.bytes());
        if digits().next().is_none() || !digits().all(|byte| byte.is_ascii_digit()) {
            return Err(invalid());
        }
        let scale = checked_scale((fraction.len() as i64).saturating_sub(exponent))?;
        let digits = || digits().skip_while(|byte| *byte == b'0');
        match digits().count() {
            0..=38 => {
                let small = digits().fold(0, |sum, byte| sum * 10 + i128::from(byte - b'0'));
                Self::new(if negative { -small } else { small }, scale)
            }
            39..=DECIMAL_DIGITS_MAX => {
                let digits: Vec<u8> = digits().collect();
                let big = BigInt::parse_bytes(&digits, 10).ok_or_else(invalid)?;
                Self::from_big(if negative { -big } else { big }, scale)
            }
            _ => Err(too_long()),
        }
    }
}

impl fmt::Display for Decimal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (sign, digits) = self.sign_and_digits();
        let places = self.scale.unsigned_abs() as usize;
        if self.scale <= 0 {
            let zeros = if digits == "0" { 0 } else { places };
            return write!(f, "{sign}{digits}{:0>zeros$}", "");
        }
        let (whole, fraction) = digits.split_at(digits.len().saturating_sub(places));
        write!(f, "{sign}{whole:0>1}.{fraction:0>places$}")
    }
}

impl fmt::Debug for Decimal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (sign, digits) = self.sign_and_digits();
        write!(f, "{sign}{digits}e{}", -self.scale)
    }
}

impl From<i64> for Decimal {
    fn from(number: i64) -> Self {
        Self { unscaled: Unscaled::Small(i128::from(number).to_ne_bytes()), scale: 0 }
    }
}

impl From<&Decimal> for BigDecimal {
    fn from(decimal: &Decimal) -> Self {
        Self::new(decimal.big().into_owned(), decimal.scale.into())
    }
}

impl TryFrom<BigDecimal> for Decimal {
    type Error = FormatError;

    fn try_from(decimal: BigDecimal) -> Result<Self, FormatError> {
        let (unscaled, scale) = decimal.into_bigint_and_exponent();
        Self::from_big(unscaled, checked_scale(scale)?)
    }
}
