//! The identity behind a connection.

use std::fmt;
use std::sync::Arc;

/// A type and a name, such as `User:alice`. A clone allocates nothing.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Principal(Arc<str>);

impl Principal {
    /// A principal of the type `User`.
    pub fn user(name: &str) -> Principal {
        Principal(format!("User:{name}").into())
    }

    /// The principal of an unauthenticated client.
    pub fn anonymous() -> Principal {
        Principal::user("ANONYMOUS")
    }

    /// Reads `TYPE:NAME`. A text without a colon is no principal.
    pub fn parse(text: &str) -> Option<Principal> {
        text.contains(':').then(|| Principal(text.into()))
    }

    /// The type: the part before the first colon.
    pub fn kind(&self) -> &str {
        self.0.split_once(':').unwrap_or_default().0
    }

    /// The part after the first colon.
    pub fn name(&self) -> &str {
        self.0.split_once(':').unwrap_or_default().1
    }

    /// `TYPE:NAME`.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.pad(&self.0)
    }
}
