//! Lists of regular expressions that choose schemas, tables and columns.

use headwater_connector::internal::Pattern;
use headwater_connector::{Finding, Setting, Settings};

/// Expressions that match a whole name, in any case.
#[derive(Debug, Default)]
pub struct Patterns(Vec<(String, Pattern)>);

impl Patterns {
    /// Reads the expressions between commas. `\,` is a comma within an expression.
    pub fn parse(setting: &str, list: &str) -> Result<Self, Finding> {
        let list = list.replace("\\,", "\0");
        let texts = list.split(',').map(str::trim).filter(|text| !text.is_empty());
        let compile = |text: &str| {
            let text = text.replace('\0', ",");
            match Pattern::whole_in_any_case(&text) {
                Ok(pattern) => Ok((text, pattern)),
                Err(reason) => Err(Finding::new(setting, format!("'{text}': {reason}"))),
            }
        };
        texts.map(compile).collect::<Result<_, _>>().map(Self)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn matches(&self, name: &str) -> bool {
        self.0.iter().any(|(_, it)| it.matches(name))
    }

    /// For lists that hide data. See [`Pattern::may_match`].
    pub(crate) fn may_match(&self, name: &str) -> bool {
        self.0.iter().any(|(_, it)| it.may_match(name))
    }

    /// Each expression after its text.
    pub(crate) fn expressions(&self) -> &[(String, Pattern)] {
        &self.0
    }
}

/// An include list or an exclude list.
#[derive(Debug)]
pub struct Filter {
    pub(crate) include: Patterns,
    pub(crate) exclude: Patterns,
}

impl Filter {
    pub fn new(settings: &Settings, include: Setting, exclude: Setting) -> Result<Self, Finding> {
        let filter = Self {
            include: Patterns::parse(include.name, settings.text(include))?,
            exclude: Patterns::parse(exclude.name, settings.text(exclude))?,
        };
        if !filter.include.is_empty() && !filter.exclude.is_empty() {
            let message = format!("{} is set too; keep one of the two", include.name);
            return Err(Finding::new(exclude.name, message));
        }
        Ok(filter)
    }

    /// Whether the exclude list has the name. An include list only passes over other names.
    pub fn excludes(&self, name: &str) -> bool {
        self.exclude.may_match(name)
    }

    pub fn allows(&self, name: &str) -> bool {
        (self.include.is_empty() || self.include.matches(name)) && !self.excludes(name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_expression_matches_the_whole_name_in_any_case() {
        let patterns = Patterns::parse("x", r"public.a|b , t\d{1\,2}, gr..e, maß").unwrap();
        for name in ["PUBLIC.A", "b", "t12", "größe", "maß"] {
            assert!(patterns.matches(name), "{name}");
        }
        for name in ["public.ab", "ab", "t123"] {
            assert!(!patterns.matches(name), "{name}");
        }
    }

    #[test]
    fn a_bad_expression_is_refused() {
        for text in ["a)|(b", r"\p{L}", "["] {
            assert!(Patterns::parse("x", text).is_err(), "{text}");
        }
    }
}
