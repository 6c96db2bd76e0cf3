//! Lists of regular expressions that choose schemas, tables and columns.

use headwater_connector::{Finding, Setting, Settings};
use regex::bytes::{Regex, RegexBuilder};

/// Expressions that match a whole name, in any case.
#[derive(Debug, Default)]
pub struct Patterns(Vec<Regex>);

impl Patterns {
    /// Reads the expressions between commas. `\,` is a comma within an expression.
    pub fn parse(setting: &str, list: &str) -> Result<Self, Finding> {
        let build =
            |text: &str| RegexBuilder::new(text).unicode(false).case_insensitive(true).build();
        let list = list.replace("\\,", "\0");
        let texts = list.split(',').map(str::trim).filter(|text| !text.is_empty());
        let compile = |text: &str| {
            let text = text.replace('\0', ",");
            // The text must be valid alone, or a `)` in it would escape the anchors.
            build(&text).and_then(|_| build(&format!("(?s)^(?:{text})$"))).map_err(|error| {
                let error = error.to_string();
                let reason = error.lines().last().unwrap_or_default().trim_start_matches("error: ");
                Finding::new(setting, format!("'{text}' is not a regular expression: {reason}"))
            })
        };
        texts.map(compile).collect::<Result<_, _>>().map(Self)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn matches(&self, name: &str) -> bool {
        // The expressions work on bytes. In the second spelling a `.` matches a whole letter, as in Java.
        let narrow: Vec<u8> =
            name.chars().map(|it| if it.is_ascii() { it as u8 } else { 0xff }).collect();
        self.0.iter().any(|it| it.is_match(name.as_bytes()) || it.is_match(&narrow))
    }
}

/// An include list or an exclude list.
#[derive(Debug)]
pub struct Filter {
    include: Patterns,
    exclude: Patterns,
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
        self.exclude.matches(name)
    }

    pub fn allows(&self, name: &str) -> bool {
        (self.include.is_empty() || self.include.matches(name)) && !self.exclude.matches(name)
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
        for text in ["a)|(b", "(?!a).*", "["] {
            assert!(Patterns::parse("x", text).is_err(), "{text}");
        }
    }
}
