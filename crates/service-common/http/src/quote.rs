//! Shortens the errors of parsers. They may quote a whole body, and an answer copies its message several times.

use crate::limits::QUOTE_BYTES_MAX;
use std::fmt::{self, Display, Write};

/// The beginning of a message. The rest takes no memory.
pub fn shortened(message: impl Display) -> String {
    let mut text = Bounded(String::new());
    if write!(text, "{message}").is_err() {
        text.0.push_str("...");
    }
    text.0
}

struct Bounded(String);

impl Write for Bounded {
    fn write_str(&mut self, more: &str) -> fmt::Result {
        let room = QUOTE_BYTES_MAX.saturating_sub(self.0.len()).min(more.len());
        let kept = (0..=room).rev().find_map(|end| more.get(..end)).unwrap_or_default();
        self.0.push_str(kept);
        if kept.len() == more.len() { Ok(()) } else { Err(fmt::Error) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_message_ends_between_two_characters() {
        let longest = "x".repeat(QUOTE_BYTES_MAX);
        assert_eq!(shortened(&longest), longest);
        let beginning = &longest[1..];
        assert_eq!(shortened(format_args!("{beginning}ü")), format!("{beginning}..."));
    }
}
