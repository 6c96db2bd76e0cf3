//! One row of a table of settings.

use crate::Syntax;
use std::fmt;

/// The type of a setting, by Kafka's names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Kind {
    /// `true` or `false`.
    Boolean,
    /// A whole number of 32 bits.
    Int,
    /// A whole number of 64 bits.
    Long,
    /// Any text.
    String,
    /// Texts between commas.
    List,
    /// A text that no answer, error or log shows.
    Password,
}

/// A setting. Declare each as a constant, list it in the table, and read it by that constant.
///
/// A `*` in the name stands for any text, as in `column.truncate.to.*.chars`. `Display` shows the name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[must_use]
pub struct Setting {
    /// The name.
    pub name: &'static str,
    /// The type.
    pub kind: Kind,
    /// The meaning of its text. A new config with a value that does not fit it is refused.
    pub syntax: Syntax,
    /// One or two sentences for the manual and for forms.
    pub doc: &'static str,
    /// The value where none is given.
    pub default: Option<&'static str>,
    /// A config without it is refused.
    pub is_required: bool,
    /// If there are any, the value must be one of these, in any case.
    pub choices: &'static [&'static str],
    /// The least and the greatest value of a number.
    pub range: (i64, i64),
    /// Earlier names, and the names of other vendors.
    pub aliases: &'static [&'static str],
    /// It cannot be honoured, so each value but the default and the choices is rejected. The doc gives the reason.
    pub is_refused: bool,
    /// It is accepted in silence, because it changes nothing here.
    pub is_ignored: bool,
}

impl Setting {
    /// A setting without default and without limits.
    pub const fn new(name: &'static str, kind: Kind, doc: &'static str) -> Self {
        let range = match kind {
            Kind::Int => (i32::MIN as i64, i32::MAX as i64),
            _ => (i64::MIN, i64::MAX),
        };
        Self {
            name,
            kind,
            syntax: Syntax::Plain,
            doc,
            default: None,
            is_required: false,
            choices: &[],
            range,
            aliases: &[],
            is_refused: false,
            is_ignored: false,
        }
    }

    /// A setting of the kind `String`.
    pub const fn text(name: &'static str, doc: &'static str) -> Self {
        Self::new(name, Kind::String, doc)
    }

    /// A setting of the kind `Boolean` whose default is `false`.
    pub const fn flag(name: &'static str, doc: &'static str) -> Self {
        Self::new(name, Kind::Boolean, doc).or("false")
    }

    /// A setting of the kind `List`.
    pub const fn list(name: &'static str, doc: &'static str) -> Self {
        Self::new(name, Kind::List, doc)
    }

    /// A setting that cannot be honoured. Each setting that filters or masks data is honoured or refused.
    pub const fn refused(name: &'static str, reason: &'static str) -> Self {
        Self { is_refused: true, ..Self::text(name, reason) }
    }

    /// A setting of the original that changes nothing here.
    pub const fn ignored(name: &'static str) -> Self {
        Self { is_ignored: true, ..Self::text(name, "") }
    }

    /// Sets [`default`](Self::default).
    pub const fn or(self, default: &'static str) -> Self {
        Self { default: Some(default), ..self }
    }

    /// Sets [`is_required`](Self::is_required).
    pub const fn required(self) -> Self {
        Self { is_required: true, ..self }
    }

    /// Sets [`syntax`](Self::syntax).
    pub const fn of(self, syntax: Syntax) -> Self {
        Self { syntax, ..self }
    }

    /// Sets [`choices`](Self::choices).
    pub const fn one_of(self, choices: &'static [&'static str]) -> Self {
        Self { choices, ..self }
    }

    /// Sets [`range`](Self::range).
    pub const fn between(self, least: i64, greatest: i64) -> Self {
        Self { range: (least, greatest), ..self }
    }

    /// Sets [`aliases`](Self::aliases).
    pub const fn also(self, aliases: &'static [&'static str]) -> Self {
        Self { aliases, ..self }
    }

    /// Whether `name` is its name or an alias.
    pub fn has_name(&self, name: &str) -> bool {
        self.names().any(|own| star_in(own, name).is_some())
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &'static str> + use<> {
        std::iter::once(self.name).chain(self.aliases.iter().copied())
    }

    /// The value in its one spelling, or the rule that it breaks.
    pub(crate) fn check(&self, given: &str) -> Result<String, String> {
        let value = if self.kind == Kind::Password { given } else { given.trim() };
        let one_of = |choices: &[&str]| {
            let found = choices.iter().find(|choice| choice.eq_ignore_ascii_case(value));
            found
                .map(|it| (*it).to_owned())
                .ok_or_else(|| format!("'{value}' is not one of {}", choices.join(", ")))
        };
        let (least, greatest) = self.range;
        let mut harmless = self.default.iter().chain(self.choices);
        if self.is_refused && !harmless.any(|it| it.eq_ignore_ascii_case(value)) {
            return Err(format!("it cannot be honoured: {}", self.doc));
        }
        match self.kind {
            Kind::Boolean => one_of(&["true", "false"]),
            Kind::Int | Kind::Long => match value.parse::<i64>() {
                Ok(number) if (least..=greatest).contains(&number) => Ok(number.to_string()),
                _ => Err(format!("'{value}' is not a whole number from {least} to {greatest}")),
            },
            Kind::String if !self.choices.is_empty() => one_of(self.choices),
            Kind::String | Kind::List | Kind::Password => Ok(value.to_owned()),
        }
    }
}

impl fmt::Display for Setting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}

/// The text in `name` for which the `*` of `pattern` stands. It is empty if the pattern has none and is the name.
pub(crate) fn star_in<'a>(pattern: &str, name: &'a str) -> Option<&'a str> {
    match pattern.split_once('*') {
        Some((before, after)) => name.strip_prefix(before)?.strip_suffix(after),
        None => (pattern == name).then_some(""),
    }
}
