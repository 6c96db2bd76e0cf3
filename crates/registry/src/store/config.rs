//! The config and the mode of a subject, of a context or of the whole registry.

use super::{Metadata, RuleSet, Subject};
use headwater_schemas::Compatibility;
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub(crate) enum Mode {
    ReadWrite,
    ReadOnly,
    /// Read-only, whatever the narrower scopes say.
    #[serde(rename = "READONLY_OVERRIDE")]
    ReadOnlyOverride,
    /// Callers choose ids and versions, and compatibility is not checked.
    Import,
}

macro_rules! config {
    ($($member:ident: $kind:ty),* $(,)?) => {
        /// A member that is not set comes from the next wider scope.
        #[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
        #[serde(rename_all = "camelCase")]
        pub(crate) struct Config {
            $(#[serde(skip_serializing_if = "Option::is_none")] pub $member: Option<$kind>,)*
        }

        impl Config {
            /// Takes from `wider` the members that are not set here.
            pub(crate) fn or(self, wider: &Self) -> Self {
                Self { $($member: self.$member.or_else(|| wider.$member.clone()),)* }
            }
        }
    };
}

config! {
    alias: String,
    normalize: bool,
    validate_fields: bool,
    validate_rules: bool,
    compatibility_level: Compatibility,
    compatibility_group: String,
    default_metadata: Metadata,
    override_metadata: Metadata,
    default_rule_set: RuleSet,
    override_rule_set: RuleSet,
}

impl Config {
    /// The subject that `scope` stands for, if this config of it names one.
    pub(crate) fn alias_target(&self, scope: &Subject) -> Option<Subject> {
        let alias = self.alias.as_deref().filter(|alias| !alias.is_empty())?;
        Some(Subject::within(scope.context(), alias))
    }
}
