//! The four enumerations of an ACL, with Kafka's numbers and names.

use std::fmt;

macro_rules! coded {
    ($(#[$doc:meta])* $kind:ident { $($variant:ident = $code:literal $name:literal,)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
        pub enum $kind {
            $(#[doc = concat!("Kafka's `", $name, "`.")] $variant = $code,)*
        }

        impl $kind {
            /// Every value, in the order of the numbers.
            pub const ALL: &[$kind] = &[$($kind::$variant),*];

            /// The number in requests and records.
            pub const fn code(self) -> i8 {
                self as i8
            }

            /// The value with this code. Returns `None` for Kafka's `UNKNOWN`, `ANY` and `MATCH`.
            pub fn from_code(code: i8) -> Option<$kind> {
                Self::ALL.iter().copied().find(|value| value.code() == code)
            }

            /// Kafka's name, in capitals.
            pub const fn name(self) -> &'static str {
                match self {
                    $($kind::$variant => $name,)*
                }
            }

            /// Reads a name. Case, hyphens and underscores do not matter.
            pub fn parse(text: &str) -> Option<$kind> {
                Self::ALL.iter().copied().find(|value| letters(value.name()).eq(letters(text)))
            }
        }

        impl fmt::Display for $kind {
            fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                formatter.pad(self.name())
            }
        }
    };
}

fn letters(text: &str) -> impl Iterator<Item = u8> {
    text.bytes().filter(|byte| !b"-_".contains(byte)).map(|byte| byte.to_ascii_uppercase())
}

coded! {
    /// The kind of thing that an ACL protects.
    ResourceType {
        Topic = 2 "TOPIC",
        Group = 3 "GROUP",
        Cluster = 4 "CLUSTER",
        TransactionalId = 5 "TRANSACTIONAL_ID",
        DelegationToken = 6 "DELEGATION_TOKEN",
        User = 7 "USER",
    }
}

coded! {
    /// Whether an ACL gives the whole name of a resource or its beginning.
    PatternType {
        Literal = 3 "LITERAL",
        Prefixed = 4 "PREFIXED",
    }
}

coded! {
    /// Whether an ACL allows or denies. An ACL that denies wins.
    Permission {
        Deny = 2 "DENY",
        Allow = 3 "ALLOW",
    }
}

coded! {
    /// An action on a resource.
    Operation {
        All = 2 "ALL",
        Read = 3 "READ",
        Write = 4 "WRITE",
        Create = 5 "CREATE",
        Delete = 6 "DELETE",
        Alter = 7 "ALTER",
        Describe = 8 "DESCRIBE",
        ClusterAction = 9 "CLUSTER_ACTION",
        DescribeConfigs = 10 "DESCRIBE_CONFIGS",
        AlterConfigs = 11 "ALTER_CONFIGS",
        IdempotentWrite = 12 "IDEMPOTENT_WRITE",
        CreateTokens = 13 "CREATE_TOKENS",
        DescribeTokens = 14 "DESCRIBE_TOKENS",
        TwoPhaseCommit = 15 "TWO_PHASE_COMMIT",
    }
}

impl ResourceType {
    /// The operations that Kafka lists for this type, besides [`Operation::All`].
    pub const fn operations(self) -> &'static [Operation] {
        use Operation::*;
        match self {
            ResourceType::Topic => {
                &[Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs]
            }
            ResourceType::Group => &[Read, Delete, Describe, DescribeConfigs, AlterConfigs],
            ResourceType::Cluster => &[
                Create,
                Alter,
                Describe,
                ClusterAction,
                DescribeConfigs,
                AlterConfigs,
                IdempotentWrite,
            ],
            ResourceType::TransactionalId => &[Write, Describe, TwoPhaseCommit],
            ResourceType::DelegationToken => &[Describe],
            ResourceType::User => &[CreateTokens, DescribeTokens],
        }
    }
}
