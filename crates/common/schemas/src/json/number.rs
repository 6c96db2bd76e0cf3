//! Prints numbers as Java does.

use headwater_types::java::double_text;

use super::Floats;

pub(super) fn is_integer(text: &str) -> bool {
    !text.contains(['.', 'e', 'E'])
}

pub(super) fn write(text: &str, floats: Floats, out: &mut String) {
    let converted = match floats {
        Floats::Verbatim => None,
        _ if text == "-0" => Some("0".to_owned()),
        _ if is_integer(text) => None,
        Floats::Decimal => java_decimal(text),
        Floats::Double => text.parse().ok().map(|value: f64| match double_text(value) {
            finite if value.is_finite() => finite,
            // Jackson quotes the values that JSON lacks.
            name => format!("\"{name}\""),
        }),
    };
    out.push_str(converted.as_deref().unwrap_or(text));
}

/// The text of Java's `new BigDecimal(text).toString()`. `None` means that the exponent is too big.
fn java_decimal(text: &str) -> Option<String> {
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let scale = i64::try_from(fraction.len()).ok()? - i64::from(exponent.parse::<i32>().ok()?);
    let digits = format!("{whole}{fraction}");
    let (sign, digits) = match digits.trim_start_matches(['-', '0']) {
        "" => ("", "0"),
        digits => (if whole.starts_with('-') { "-" } else { "" }, digits),
    };
    let adjusted = i64::try_from(digits.len()).ok()? - 1 - scale;
    let (digits, point, exponent) = match usize::try_from(scale) {
        Ok(scale) if adjusted >= -6 => {
            let padded = format!("{digits:0>width$}", width = scale + 1);
            let point = padded.len() - scale;
            (padded, point, String::new())
        }
        _ => (digits.to_owned(), 1, format!("E{adjusted:+}")),
    };
    let (whole, fraction) = digits.split_at_checked(point)?;
    let dot = if fraction.is_empty() { "" } else { "." };
    Some(format!("{sign}{whole}{dot}{fraction}{exponent}"))
}
