//! The config and the mode of a subject, of a context or of the whole registry.

use super::{Metadata, RuleSet, Subject};
use headwater_schemas::Compatibility;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;

/// The values of `compatibilityPolicy`.
pub(crate) const POLICIES: [&str; 2] = ["STRICT", LENIENT];
const LENIENT: &str = "LENIENT";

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
    ($($name:literal $member:ident: $kind:ty),* $(,)?) => {
        /// A member that is not set comes from the next wider scope.
        #[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
        pub(crate) struct Config {
            $(#[serde(rename = $name, skip_serializing_if = "Option::is_none")]
            pub $member: Option<$kind>,)*
            /// The members that only another registry knows. They are kept, but have no effect.
            #[serde(flatten)]
            pub unknown: BTreeMap<String, Value>,
        }

        impl Config {
            /// The JSON names of the known members.
            pub(crate) const NAMES: &[&str] = &[$($name),*];

            /// Takes from `wider` the members that are not set here.
            pub(crate) fn or(self, wider: &Self) -> Self {
                Self {
                    $($member: self.$member.or_else(|| wider.$member.clone()),)*
                    unknown: wider.unknown.clone().into_iter().chain(self.unknown).collect(),
                }
            }

            /// Unsets the member with this JSON name.
            pub(crate) fn clear(&mut self, name: &str) {
                match name {
                    $($name => self.$member = None,)*
                    _ => {}
                }
            }
        }
    };
}

config! {
    "alias" alias: String,
    "normalize" normalize: bool,
    "validateFields" validate_fields: bool,
    "validateNewSchemas" validate_new_schemas: bool,
    "validateRules" validate_rules: bool,
    "compatibilityLevel" compatibility_level: Compatibility,
    "compatibilityPolicy" compatibility_policy: String,
    "compatibilityGroup" compatibility_group: String,
    "defaultMetadata" default_metadata: Metadata,
    "overrideMetadata" override_metadata: Metadata,
    "defaultRuleSet" default_rule_set: RuleSet,
    "overrideRuleSet" override_rule_set: RuleSet,
}

impl Config {
    /// Each other policy counts as `STRICT`.
    pub(crate) fn is_lenient(&self) -> bool {
        self.compatibility_policy.as_deref() == Some(LENIENT)
    }

    /// The members and values that have no effect here.
    pub(super) fn unsupported(&self) -> Vec<String> {
        let policy = self.compatibility_policy.as_deref().filter(|it| !POLICIES.contains(it));
        let policy = policy.map(|name| format!("compatibilityPolicy={name}"));
        self.unknown.keys().cloned().chain(policy).collect()
    }

    /// The subject that `scope` stands for, if this config of it names one.
    pub(crate) fn alias_target(&self, scope: &Subject) -> Option<Subject> {
        let alias = self.alias.as_deref().filter(|alias| !alias.is_empty())?;
        Some(Subject::within(scope.context(), alias))
    }
}
