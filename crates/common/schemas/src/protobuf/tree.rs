//! A `.proto` file as its author wrote it, without comments.
//!
//! A descriptor cannot serve here. It forgets the spelling of numbers, the grouping of reserved
//! numbers and every option whose declaration is missing, and the stored text keeps all three.

/// The highest field number.
pub(super) const FIELD_NUMBER_MAX: i32 = (1 << 29) - 1;

/// The scalar types, in the order of their numbers in `FieldDescriptorProto.Type`, from 1. The
/// empty names stand for group, message and enum.
pub(super) const SCALARS: [&str; 18] = [
    "double", "float", "int64", "uint64", "int32", "fixed64", "fixed32", "bool", "string", "", "",
    "bytes", "uint32", "", "sfixed32", "sfixed64", "sint32", "sint64",
];

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct File {
    /// "proto2" or "proto3".
    pub syntax: Option<&'static str>,
    /// Empty if the file has none.
    pub package: String,
    pub imports: Vec<(ImportKind, String)>,
    /// The options, messages, enums and `extend` blocks of the top level.
    pub top: Message,
    pub services: Vec<Service>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ImportKind {
    Plain,
    Public,
    Weak,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Message {
    pub name: String,
    /// One list for each `reserved` statement.
    pub reserved: Vec<Vec<Span>>,
    pub options: Vec<Setting>,
    pub fields: Vec<Field>,
    pub oneofs: Vec<Oneof>,
    pub extensions: Vec<(Vec<Span>, Vec<Setting>)>,
    pub extends: Vec<Extend>,
    /// Their order decides the message indexes of records.
    pub messages: Vec<Message>,
    pub enums: Vec<Enum>,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Field {
    /// "optional", "required" or "repeated", if written.
    pub label: Option<&'static str>,
    pub kind: Kind,
    pub name: String,
    pub number: i32,
    /// `default` and `json_name` come last, in this order.
    pub options: Vec<Setting>,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Kind {
    /// A scalar, a message or an enum.
    Named(String),
    Map(String, String),
    Group(Box<Message>),
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Oneof {
    pub name: String,
    pub options: Vec<Setting>,
    pub fields: Vec<Field>,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Extend {
    pub target: String,
    pub fields: Vec<Field>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Enum {
    pub name: String,
    pub reserved: Vec<Vec<Span>>,
    pub options: Vec<Setting>,
    pub constants: Vec<Constant>,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Constant {
    pub name: String,
    pub number: i32,
    pub options: Vec<Setting>,
}

/// One item of a `reserved` or `extensions` statement. A range includes its end.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Span {
    Number(i32),
    Range(i32, i32),
    Name(Vec<u8>),
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Service {
    pub name: String,
    pub options: Vec<Setting>,
    pub methods: Vec<Method>,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Method {
    pub name: String,
    /// The request and the response: whether it is a stream, and its type.
    pub ends: [(bool, String); 2],
    pub options: Vec<Setting>,
}

/// An option. `(a.b).c = 1` has the name `a.b`, is custom, and has the path `["c"]`.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Setting {
    pub name: String,
    pub custom: bool,
    /// A step that names an extension keeps its parentheses.
    pub path: Vec<String>,
    pub value: Literal,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Literal {
    Text(Vec<u8>),
    /// A number, a boolean or an enum constant, as written.
    Word(String),
    /// Each key appears once.
    Map(Vec<(String, Literal)>),
    List(Vec<Literal>),
}

impl Message {
    /// The plain fields and the members of oneofs.
    pub fn all_fields(&self) -> impl Iterator<Item = &Field> {
        self.fields.iter().chain(self.oneofs.iter().flat_map(|oneof| &oneof.fields))
    }

    /// The declared messages and the bodies of groups.
    pub fn children(&self) -> impl Iterator<Item = &Message> {
        let fields = self.all_fields().chain(self.extends.iter().flat_map(|extend| &extend.fields));
        self.messages.iter().chain(fields.filter_map(|field| match &field.kind {
            Kind::Group(body) => Some(&**body),
            _ => None,
        }))
    }

    /// The types of key and value, if this message is the entry that `protoc` makes for a map.
    pub fn map_entry(&self) -> Option<(&str, &str)> {
        let ([first, second], [_, ..]) = (&self.fields[..], &self.options[..]) else { return None };
        let [key, value] = if first.name == "key" { [first, second] } else { [second, first] };
        let marked = self.options.iter().any(|option| {
            option.is("map_entry") && matches!(&option.value, Literal::Word(word) if word == "true")
        });
        match (&key.kind, &value.kind) {
            (Kind::Named(key), Kind::Named(value)) if marked => Some((key, value)),
            _ => None,
        }
    }
}

impl Field {
    pub fn is_group(&self) -> bool {
        matches!(self.kind, Kind::Group(_))
    }
}

impl Setting {
    pub fn standard(name: &str, value: Literal) -> Self {
        Self { name: name.to_owned(), custom: false, path: Vec::new(), value }
    }

    pub fn is(&self, standard_name: &str) -> bool {
        !self.custom && self.name == standard_name
    }
}

impl Literal {
    /// The items of a list. Any other value is a list of one.
    pub fn into_items(self) -> Vec<Literal> {
        match self {
            Self::List(items) => items,
            one => vec![one],
        }
    }

    /// Adds a further value of the same key, which makes this a list.
    pub fn append(&mut self, more: Literal) {
        let mut items = std::mem::replace(self, Self::List(Vec::new())).into_items();
        items.extend(more.into_items());
        *self = Self::List(items);
    }
}

pub(super) fn is_scalar(name: &str) -> bool {
    !name.is_empty() && SCALARS.contains(&name)
}

pub(super) fn is_map_key(name: &str) -> bool {
    is_scalar(name) && !matches!(name, "float" | "double" | "bytes")
}

/// The full name of `name` inside `scope`.
pub(super) fn join(scope: &str, name: &str) -> String {
    if scope.is_empty() { name.to_owned() } else { format!("{scope}.{name}") }
}

/// The JSON name of a field without the option `json_name`.
pub(super) fn implied_json_name(name: &str) -> String {
    let mut words = name.split('_');
    let mut implied = words.next().unwrap_or_default().to_owned();
    for mut letters in words.map(str::chars) {
        implied.extend(letters.next().map(|it| it.to_ascii_uppercase()).into_iter().chain(letters));
    }
    implied
}

/// Reads a decimal, hexadecimal or octal integer.
pub(super) fn integer(word: &str) -> Option<i128> {
    let (sign, digits) = word.strip_prefix('-').map_or((1, word), |digits| (-1, digits));
    let (radix, digits) = match digits.as_bytes() {
        [b'0', b'x' | b'X', ..] => (16, digits.get(2..)?),
        [b'0', _, ..] => (8, digits),
        _ => (10, digits),
    };
    u64::from_str_radix(digits, radix).ok().map(|magnitude| sign * i128::from(magnitude))
}
