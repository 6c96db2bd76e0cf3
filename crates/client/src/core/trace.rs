//! A record's trace context in the `traceparent` header (W3C Trace Context, level 1). The application's tracer supplies
//! the ids; this module generates none.

use std::fmt;

/// The length of a version 00 header value: `00-` trace id `-` parent id `-` flags.
const TEXT_BYTES: usize = 55;

/// A W3C trace context (`traceparent`) for distributed tracing. A producer writes it into a record header, and a
/// consumer continues the trace from it.
///
/// ```
/// use headwater_client::TraceContext;
///
/// let text = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
/// let context = TraceContext::parse(text.as_bytes()).ok_or("no trace")?;
/// assert!(context.is_sampled());
/// assert_eq!(context.to_string(), text);
/// # Ok::<(), &str>(())
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TraceContext {
    /// The id of the trace. It must not be all zeros.
    pub trace_id: [u8; 16],
    /// The id of the span in which the record was produced. It must not be all zeros.
    pub parent_id: [u8; 8],
    /// The W3C trace flags. The lowest bit is the `sampled` flag.
    pub flags: u8,
}

impl TraceContext {
    /// The key of the record header that carries the trace context.
    pub const HEADER: &'static str = "traceparent";

    /// Parses a header's value. Returns `None` for values that the standard says to ignore.
    pub fn parse(value: &[u8]) -> Option<Self> {
        let (text, rest) = value.split_at_checked(TEXT_BYTES)?;
        let mut fields = text.split(|&byte| byte == b'-');
        let [version] = lower_hex(fields.next()?)?;
        let trace_id = lower_hex(fields.next()?)?;
        let parent_id = lower_hex(fields.next()?)?;
        let [flags] = lower_hex(fields.next()?)?;
        // A later version may add fields after another hyphen. Version 255 is invalid.
        let ends = match version {
            0 => rest.is_empty(),
            255 => false,
            _ => rest.is_empty() || rest.first() == Some(&b'-'),
        };
        let names = trace_id != [0; 16] && parent_id != [0; 8];
        (ends && names && fields.next().is_none()).then_some(Self { trace_id, parent_id, flags })
    }

    /// Whether the trace's W3C `sampled` flag is set.
    pub fn is_sampled(&self) -> bool {
        self.flags & 1 != 0
    }
}

impl fmt::Display for TraceContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let trace_id = u128::from_be_bytes(self.trace_id);
        let parent_id = u64::from_be_bytes(self.parent_id);
        write!(f, "00-{trace_id:032x}-{parent_id:016x}-{:02x}", self.flags)
    }
}

/// Decodes exactly `N` pairs of lower-case hex digits.
fn lower_hex<const N: usize>(digits: &[u8]) -> Option<[u8; N]> {
    if digits.iter().any(u8::is_ascii_uppercase) {
        return None;
    }
    let mut bytes = [0; N];
    hex::decode_to_slice(digits, &mut bytes).ok()?;
    Some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOOD: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";

    fn parsed(text: &str) -> Option<TraceContext> {
        TraceContext::parse(text.as_bytes())
    }

    #[test]
    fn a_trace_context_round_trips() {
        let context = TraceContext { trace_id: [1; 16], parent_id: [0xf0; 8], flags: 0 };
        assert_eq!(parsed(&context.to_string()), Some(context));
        assert!(!context.is_sampled());
    }

    #[test]
    fn a_later_version_may_have_more_fields() {
        let later = GOOD.replacen("00", "cc", 1);
        assert_eq!(parsed(&later), parsed(GOOD));
        assert_eq!(parsed(&format!("{later}-more")), parsed(GOOD));
        assert_eq!(parsed(&format!("{later}.more")), None);
    }

    #[test]
    fn invalid_headers_are_ignored() {
        let zeros = "00000000000000000000000000000000";
        for bad in [
            String::new(),
            format!("{GOOD}-more"),
            GOOD.replacen("00", "ff", 1),
            GOOD.to_uppercase(),
            GOOD.replace("4bf92f3577b34da6a3ce929d0e0e4736", zeros),
            GOOD.replace("00f067aa0ba902b7", "0000000000000000"),
            GOOD.replace('-', "0"),
            GOOD.replacen('-', "--", 1),
        ] {
            assert_eq!(parsed(&bad), None, "{bad}");
        }
    }
}
