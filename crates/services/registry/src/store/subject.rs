//! Names of subjects. `:.staging:orders` is the subject `orders` in the context `.staging`.

use serde::{Deserialize, Serialize};
use std::fmt;
use std::sync::Arc;

pub(crate) const DEFAULT_CONTEXT: &str = ".";

/// The config and the mode of this context hold for all others.
pub(crate) const GLOBAL_CONTEXT: &str = ".__GLOBAL";

/// A subject with its context, in one spelling. With an empty name it stands for the context itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(from = "String")]
pub(crate) struct Subject(Arc<str>);

impl Subject {
    pub(crate) fn new(context: &str, name: &str) -> Self {
        match context.strip_prefix('.').unwrap_or(context) {
            "" => Self(name.into()),
            context => Self(format!(":.{context}:{name}").into()),
        }
    }

    /// The subject that `text` names. If `text` names no context, the subject is in `context`.
    pub(crate) fn within(context: &str, text: &str) -> Self {
        let (own, name) = split(text);
        Self::new(own.unwrap_or(context), name)
    }

    pub(crate) fn context(&self) -> &str {
        split(&self.0).0.unwrap_or(DEFAULT_CONTEXT)
    }

    pub(crate) fn name(&self) -> &str {
        split(&self.0).1
    }

    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }

    /// Whether this is `other`, or its context.
    pub(crate) fn covers(&self, other: &Self) -> bool {
        self == other || (self.name().is_empty() && self.context() == other.context())
    }

    /// The places whose config and mode hold for this subject, the nearest first.
    pub(crate) fn scopes(&self) -> [Self; 3] {
        [self.clone(), Self::new(self.context(), ""), Self::new(GLOBAL_CONTEXT, "")]
    }
}

fn split(text: &str) -> (Option<&str>, &str) {
    match text.strip_prefix(':').filter(|rest| rest.starts_with('.')) {
        Some(rest) => {
            rest.split_once(':').map_or((Some(rest), ""), |(context, name)| (Some(context), name))
        }
        None => (None, text),
    }
}

impl From<String> for Subject {
    fn from(text: String) -> Self {
        Self::within(DEFAULT_CONTEXT, &text)
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subject_has_one_spelling() {
        for (text, whole, context, name) in [
            ("orders", "orders", ".", "orders"),
            (":.:orders", "orders", ".", "orders"),
            (":.a:b:c", ":.a:b:c", ".a", "b:c"),
            (":.a", ":.a:", ".a", ""),
            (":a:b", ":a:b", ".", ":a:b"),
        ] {
            let subject = Subject::from(text.to_owned());
            assert_eq!(
                (subject.as_str(), subject.context(), subject.name()),
                (whole, context, name)
            );
        }
        assert_eq!(Subject::within(".a", "b").as_str(), ":.a:b");
        assert_eq!(Subject::within(".a", ":.:b").as_str(), "b");
    }
}
