//! Keeps the secrets of a config out of statuses, findings and logs.

use crate::masking::{Declared, HIDDEN};
use crate::{Properties, Setting};
use std::collections::BTreeSet;

/// A shorter secret is hidden only where it is a word of its own. Otherwise `db` would garble each message.
const ANYWHERE_BYTES_MIN: usize = 8;

/// The values of passwords and of providers.
#[derive(Clone, Default)]
pub struct Secrets(BTreeSet<String>);

impl Secrets {
    pub(crate) fn add(&mut self, secret: &str) {
        self.0.extend(Some(secret.trim().to_owned()).filter(|it| !it.is_empty()));
    }

    /// Adds the secrets of a config whose references are resolved.
    pub fn add_passwords(&mut self, table: &[Setting], config: &Properties) {
        for (name, value) in config {
            self.mask(name, value, &[Declared::in_table(table, name)]);
        }
    }

    /// The text with `[hidden]` in the place of each secret.
    pub fn hide(&self, text: &str) -> String {
        let is_word = |next: Option<char>| next.is_some_and(char::is_alphanumeric);
        let (mut shown, mut rest, mut last) = (String::new(), text, None);
        while let Some(first) = rest.chars().next() {
            let after = self.0.iter().filter_map(|secret| {
                let after = rest.strip_prefix(secret.as_str())?;
                let is_alone = !is_word(last) && !is_word(after.chars().next());
                (is_alone || secret.len() >= ANYWHERE_BYTES_MIN).then_some(after)
            });
            match after.min_by_key(|after| after.len()) {
                Some(after) => {
                    shown.push_str(HIDDEN);
                    (rest, last) = (after, None);
                }
                None => {
                    shown.push(first);
                    (rest, last) = (rest.get(first.len_utf8()..).unwrap_or_default(), Some(first));
                }
            }
        }
        shown
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_secret_is_hidden_as_a_word_and_a_long_one_anywhere() {
        let secrets = Secrets(["db", "hunter2!", "hunter2!!"].map(str::to_owned).into());
        assert_eq!(
            secrets.hide("jdbc://db/ü?xhunter2!!y"),
            "jdbc://[hidden]/ü?x[hidden]y",
            "the longest secret wins"
        );
    }
}
