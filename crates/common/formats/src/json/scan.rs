//! The JSON scanner with the limit and the errors of records.

use crate::limits::VALUE_DEPTH_MAX;
use crate::{ErrorKind, FormatError};
pub use headwater_schemas::scan::{
    Dialect, Scanner as DialectScanner, Token, parts, without_space,
};

/// Like Java's converter, it takes numbers such as `007`.
pub type Scanner<'a> = DialectScanner<'a, Record<true>>;
pub(crate) type StrictScanner<'a> = DialectScanner<'a, Record<false>>;

#[derive(Clone)]
#[non_exhaustive]
pub struct Record<const LEADING_ZEROS: bool>;

impl<const LEADING_ZEROS: bool> Dialect for Record<LEADING_ZEROS> {
    type Error = FormatError;
    const DEPTH_MAX: usize = VALUE_DEPTH_MAX;
    const BYTE_ORDER_MARK: bool = true;
    const LEADING_ZEROS: bool = LEADING_ZEROS;

    #[cold]
    fn expected(wanted: &str, text: &str, at: usize) -> FormatError {
        let ends = if at == text.len() { ", where the text ends" } else { "" };
        FormatError::data(format_args!("invalid JSON: expected {wanted} at byte {at}{ends}"))
    }

    #[cold]
    fn too_deep(_: &str, _: usize) -> FormatError {
        FormatError::too_deep(ErrorKind::Data)
    }

    fn replaced_surrogate() {
        // The strict scanner builds strings only for validation. Its records keep their escapes.
        if LEADING_ZEROS {
            super::surrogates::count_replacement();
        }
    }
}

#[cold]
pub fn not_utf8(error: &std::str::Utf8Error) -> FormatError {
    FormatError::data(format_args!("invalid JSON: byte {} is not UTF-8", error.valid_up_to()))
}
