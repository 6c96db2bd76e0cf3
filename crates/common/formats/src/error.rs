//! The one error of this crate. It gains the path of the field while it travels up, so a record
//! without a fault pays nothing for paths.

use std::fmt;

/// A schema, a record or a value that a codec cannot take.
///
/// The text names the field and the rule, such as `items[2].price: expected int32, found string`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FormatError(Box<Details>);

#[derive(Clone, Debug, PartialEq, Eq)]
struct Details {
    kind: ErrorKind,
    reason: String,
    path: String,
}

/// The input that a [`FormatError`] blames.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ErrorKind {
    /// The schema is invalid, or the format cannot express it.
    Schema,
    /// The bytes of a record are damaged, or they do not follow the schema.
    Data,
    /// A value does not fit the schema.
    Value,
}

impl FormatError {
    /// An error of [`ErrorKind::Schema`].
    #[cold]
    pub fn schema(reason: impl fmt::Display) -> Self {
        Self::new(ErrorKind::Schema, &reason)
    }

    /// An error of [`ErrorKind::Data`].
    #[cold]
    pub fn data(reason: impl fmt::Display) -> Self {
        Self::new(ErrorKind::Data, &reason)
    }

    /// An error of [`ErrorKind::Value`].
    #[cold]
    pub fn value(reason: impl fmt::Display) -> Self {
        Self::new(ErrorKind::Value, &reason)
    }

    /// The error for a value of another type than `expected`.
    #[cold]
    pub(crate) fn mismatch(expected: impl fmt::Display, found: &crate::Value) -> Self {
        Self::value(format_args!("expected {expected}, found {}", found.type_name()))
    }

    /// The error for input that nests deeper than [`VALUE_DEPTH_MAX`](crate::limits::VALUE_DEPTH_MAX).
    #[cold]
    pub(crate) fn too_deep(kind: ErrorKind) -> Self {
        let most = crate::limits::VALUE_DEPTH_MAX;
        Self::new(kind, &format_args!("the value nests more than {most} levels deep"))
    }

    /// Names the field that the writer has probably meant, if there is one.
    #[cold]
    #[cfg(any(feature = "avro", feature = "json-schema", feature = "protobuf"))]
    pub(crate) fn suggest(mut self, meant: Option<&str>) -> Self {
        if let Some(meant) = meant {
            self.0.reason = format!("{}; did you mean `{meant}`?", self.0.reason);
        }
        self
    }

    fn new(kind: ErrorKind, reason: &dyn fmt::Display) -> Self {
        Self(Box::new(Details { kind, reason: reason.to_string(), path: String::new() }))
    }

    /// Puts the field `name` before the path.
    #[cold]
    #[must_use]
    pub fn in_field(self, name: &str) -> Self {
        self.within(name)
    }

    /// Puts the position in an array or a map before the path.
    #[cold]
    #[must_use]
    pub fn at_index(self, index: usize) -> Self {
        self.within(&format!("[{index}]"))
    }

    fn within(mut self, step: &str) -> Self {
        let path = &mut self.0.path;
        if !path.is_empty() && !path.starts_with('[') {
            path.insert(0, '.');
        }
        path.insert_str(0, step);
        self
    }

    /// The input that is at fault.
    pub fn kind(&self) -> ErrorKind {
        self.0.kind
    }

    /// The path of the field, such as `items[2].price`. It is empty for the record as a whole.
    pub fn path(&self) -> &str {
        &self.0.path
    }

    /// The broken rule, without the path.
    pub fn reason(&self) -> &str {
        &self.0.reason
    }
}

impl fmt::Display for FormatError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.path() {
            "" => f.write_str(self.reason()),
            path => write!(f, "{path}: {}", self.reason()),
        }
    }
}

impl std::error::Error for FormatError {}

impl From<headwater_schemas::InvalidSchema> for FormatError {
    fn from(error: headwater_schemas::InvalidSchema) -> Self {
        Self::schema(error)
    }
}
