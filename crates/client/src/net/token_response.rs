//! Reads an OAuth server's answer to a request for a token (RFC 6749, section 5).

use serde_json::Value;
use std::time::Duration;

/// The maximum number of characters shown from the server's error code.
const CODE_CHARS_MAX: usize = 64;

/// An OAuth server's answer. It has no `Debug`, because it holds a token.
#[non_exhaustive]
pub struct TokenResponse {
    /// The token, or `None` if the server rejected the request.
    pub token: Option<String>,
    /// The token's lifetime, if the server names one.
    pub lifetime: Option<Duration>,
    /// The server's error code if it rejected the request, escaped for display. The error description is left out,
    /// because it may repeat the secret.
    pub code: String,
    /// Whether a refused request may succeed later.
    pub is_transient: bool,
}

impl TokenResponse {
    /// Parses a token response. A body that is not JSON gives a result without a token.
    pub fn parse(status: u16, body: &[u8]) -> Self {
        let body: Value = serde_json::from_slice(body).unwrap_or_default();
        let text = |name: &str| body.get(name).and_then(Value::as_str);
        let token = text("access_token").or_else(|| text("id_token"));
        // Some servers send `expires_in` as a string instead of a number.
        let seconds = body.get("expires_in").and_then(Value::as_u64);
        let seconds = seconds.or_else(|| text("expires_in")?.parse().ok());
        let code = text("error").unwrap_or("no access_token");
        Self {
            token: token.filter(|_| matches!(status, 200 | 201)).map(str::to_owned),
            lifetime: seconds.map(Duration::from_secs),
            code: code.escape_debug().take(CODE_CHARS_MAX).collect(),
            is_transient: matches!(status, 408 | 429 | 500..),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lifetime_may_be_a_number_or_text() {
        for (seconds, expected) in [("60", Some(60)), (r#""60""#, Some(60)), (r#""soon""#, None)] {
            let body = format!(r#"{{"access_token": "t", "expires_in": {seconds}}}"#);
            let response = TokenResponse::parse(200, body.as_bytes());
            assert_eq!(response.token.as_deref(), Some("t"));
            assert_eq!(response.lifetime, expected.map(Duration::from_secs), "{seconds}");
        }
    }

    #[test]
    fn a_refusal_has_a_short_escaped_code_and_no_token() {
        let response =
            TokenResponse::parse(401, br#"{"access_token": "t", "error": "a\nb\u001b"}"#);
        assert!(response.token.is_none() && !response.is_transient);
        assert_eq!(response.code, r"a\nb\u{1b}");
        let long = format!(r#"{{"error": "{}"}}"#, "x".repeat(1000));
        assert_eq!(TokenResponse::parse(400, long.as_bytes()).code, "x".repeat(64));
        assert!(TokenResponse::parse(503, b"<html>").is_transient);
    }
}
