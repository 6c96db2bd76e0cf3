//! A schema as the comparison sees it: a flat list of nodes, each of exactly one kind.
//!
//! A schema object with keywords of several kinds becomes an `allOf` of one node for each kind.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};

pub(super) struct Model {
    pub(super) nodes: Vec<Node>,
    pub(super) root: Link,
    /// From each reference to the end of its chain. A chain that is a cycle is missing.
    pub(super) ends: BTreeMap<usize, usize>,
}

impl Model {
    /// A position outside the list gives the schema that accepts everything.
    pub(super) fn node(&self, position: usize) -> &Node {
        static ANYTHING: Node =
            Node { kind: Kind::Anything, numbers: Vec::new(), notes: Notes::NONE, weight: 1 };
        self.nodes.get(position).unwrap_or(&ANYTHING)
    }

    /// The texts of `pattern` and `patternProperties`.
    pub(super) fn patterns(&self) -> BTreeSet<&str> {
        let mut all = BTreeSet::new();
        for node in &self.nodes {
            match &node.kind {
                Kind::String { pattern } => all.extend(pattern.as_deref()),
                Kind::Object(object) => all.extend(object.patterns.iter().map(|(text, _)| &**text)),
                _ => {}
            }
        }
        all
    }

    /// The position of the node that `link` stands for, which is not a reference.
    pub(super) fn follow(&self, link: Link) -> usize {
        match self.node(link.position).kind {
            Kind::Reference(_) => self.ends.get(&link.position).copied().unwrap_or(usize::MAX),
            _ => link.position,
        }
    }
}

/// Points to a node.
#[derive(Clone, Copy)]
pub(super) struct Link {
    pub(super) position: usize,
    /// Equal for nodes that are written alike, also in two models. A reference counts as its text.
    pub(super) fingerprint: u64,
}

impl Hash for Link {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.fingerprint.hash(state);
    }
}

#[derive(Hash)]
pub(super) struct Node {
    pub(super) kind: Kind,
    /// Keywords such as `maxLength`, each with the bits of an `f64`.
    pub(super) numbers: Vec<(&'static str, u64)>,
    pub(super) notes: Notes,
    /// An estimate of the steps that one comparison of this node takes.
    pub(super) weight: usize,
}

impl Node {
    pub(super) fn number(&self, keyword: &str) -> Option<f64> {
        self.numbers
            .iter()
            .find(|(name, _)| *name == keyword)
            .map(|(_, bits)| f64::from_bits(*bits))
    }
}

/// Annotations. Only a change matters, so a digest stands for each value.
#[derive(Hash, Clone, Copy)]
pub(super) struct Notes {
    pub(super) id: Option<u64>,
    pub(super) title: Option<u64>,
    pub(super) description: Option<u64>,
    pub(super) default: Option<u64>,
    /// Whether `connect.type` is `bytes`.
    pub(super) connect_bytes: bool,
    /// All other plain keywords. They keep two branches of a `oneOf` apart.
    pub(super) others: u64,
}

impl Notes {
    pub(super) const NONE: Self = Self {
        id: None,
        title: None,
        description: None,
        default: None,
        connect_bytes: false,
        others: 0,
    };
}

#[derive(Hash)]
pub(super) enum Kind {
    Anything,
    Nothing,
    Null,
    Boolean,
    String {
        pattern: Option<String>,
    },
    Number {
        integer: bool,
    },
    Const(String),
    Enum(BTreeSet<String>),
    Array(Box<Array>),
    Object(Box<Object>),
    Combined(Combined),
    Not(Link),
    /// `if`, `then` and `else`. Confluent's registry does not compare them.
    Conditional(Vec<Link>),
    /// The digest of the reference's text.
    Reference(u64),
}

#[derive(Hash)]
pub(super) struct Array {
    /// The schema of every item, unless the array is a tuple.
    pub(super) items: Option<Link>,
    pub(super) tuple: Vec<Link>,
    pub(super) additional: Rest,
    pub(super) unevaluated: Rest,
    pub(super) unique: bool,
    pub(super) contains: Option<Link>,
}

#[derive(Hash, Default)]
pub(super) struct Object {
    pub(super) properties: BTreeMap<String, Link>,
    pub(super) required: BTreeSet<String>,
    pub(super) patterns: Vec<(String, Link)>,
    pub(super) additional: Rest,
    pub(super) unevaluated: Rest,
    pub(super) dependent_names: BTreeMap<String, BTreeSet<String>>,
    pub(super) dependent_schemas: BTreeMap<String, Link>,
    pub(super) names: Option<Link>,
}

/// The content model: the rule for the properties or items that a schema does not list.
#[derive(Hash, Default, Clone, Copy)]
pub(super) enum Rest {
    #[default]
    Open,
    Closed,
    Partial(Link),
}

impl Rest {
    pub(super) fn or(self, other: Self) -> Self {
        if matches!(self, Self::Open) { other } else { self }
    }
}

#[derive(Hash)]
pub(super) struct Combined {
    pub(super) combinator: Combinator,
    /// Without repeats.
    pub(super) branches: Vec<Link>,
    /// Whether the author wrote exactly one branch.
    pub(super) single: bool,
    /// Whether the loader made this `allOf` from the keywords of one schema object.
    pub(super) implicit: bool,
}

#[derive(Hash, Clone, Copy, PartialEq, Eq)]
pub(super) enum Combinator {
    All,
    Any,
    One,
}

impl Combinator {
    pub(super) fn keyword(self) -> &'static str {
        match self {
            Self::All => "allOf",
            Self::Any => "anyOf",
            Self::One => "oneOf",
        }
    }
}

/// A hash that is the same in every process, and the count of bytes that went into it.
pub(super) fn digest(value: &impl Hash) -> (u64, usize) {
    struct Counting(DefaultHasher, usize);
    impl Hasher for Counting {
        fn write(&mut self, bytes: &[u8]) {
            self.0.write(bytes);
            self.1 += bytes.len();
        }

        fn finish(&self) -> u64 {
            self.0.finish()
        }
    }
    let mut hasher = Counting(DefaultHasher::new(), 0);
    value.hash(&mut hasher);
    (hasher.finish(), hasher.1)
}
