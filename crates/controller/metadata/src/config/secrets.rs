//! Hides the values of password settings in `Debug` output.

use super::layers::Overrides;
use super::listener_settings::find_spec;
use headwater_settings::config::ConfigSpec;
use std::fmt;

/// Returns a broker setting's value for logs and dumps, or a placeholder if it is sensitive. The value of an unknown
/// setting is hidden too, because it may be a password under a misspelt name.
pub fn printable<'a>(name: &str, text: &'a str) -> &'a str {
    if find_spec(name).is_none_or(ConfigSpec::sensitive) { "[hidden]" } else { text }
}

/// Settings or environment variables whose `Debug` shows no secret.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct Redacted(pub Overrides);

impl fmt::Debug for Redacted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let entries = self.0.iter().map(|(name, text)| (name, printable(name, text)));
        f.debug_map().entries(entries).finish()
    }
}
