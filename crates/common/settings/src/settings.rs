//! A config, checked against a table.

use crate::setting::{Kind, Setting, star_in};
use crate::syntax::{self, Syntax};
use headwater_types::nearest;
use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::str::FromStr;
use std::time::Duration;

/// A config as people write it.
pub type Properties = BTreeMap<String, String>;

/// Something that is wrong with a setting.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{name}: {message}")]
#[non_exhaustive]
pub struct Finding {
    /// The setting's name.
    pub name: String,
    /// One sentence, with the fix if there is one.
    pub message: String,
    /// The setting is valid, but does not do what it says. New input with such a setting is refused.
    pub is_ineffective: bool,
}

impl Finding {
    /// A finding about the setting `name`.
    pub fn new(name: impl Into<String>, message: impl Display) -> Self {
        Self { name: name.into(), message: message.to_string(), is_ineffective: false }
    }

    /// The same, with [`is_ineffective`](Self::is_ineffective).
    pub fn ineffective(name: impl Into<String>, message: impl Display) -> Self {
        Self { is_ineffective: true, ..Self::new(name, message) }
    }

    /// The same finding with `prefix` before the setting's name.
    #[must_use]
    pub fn below(self, prefix: &str) -> Self {
        Self { name: format!("{prefix}{}", self.name), ..self }
    }
}

/// The checked values of a table's settings. Its `Debug` shows only their names.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Settings {
    /// By the name in the table, and the text of its `*`.
    values: BTreeMap<&'static str, BTreeMap<String, String>>,
    given: Properties,
}

impl Settings {
    /// Checks `given` against `table`. An empty value counts as none, and names outside the table are kept unchecked.
    ///
    /// # Errors
    /// All values that are wrong or missing.
    pub fn parse(table: &[Setting], given: &Properties) -> Result<Self, Vec<Finding>> {
        let (mut settings, mut findings) =
            (Self { given: given.clone(), ..Self::default() }, Vec::new());
        for setting in table.iter().filter(|setting| !setting.is_ignored) {
            let values = settings.values.entry(setting.name).or_default();
            let mut is_given = false;
            for pattern in setting.names() {
                for (name, value) in given.iter().filter(|(_, value)| !value.trim().is_empty()) {
                    let Some(star) = star_in(pattern, name) else { continue };
                    is_given = true;
                    match setting.check(value) {
                        // A name stands before its aliases, and the first one counts.
                        Ok(value) => drop(values.entry(star.to_owned()).or_insert(value)),
                        Err(rule) => findings.push(Finding::new(name, rule)),
                    }
                }
            }
            if setting.is_required && !is_given {
                findings.push(Finding::new(setting.name, "it is required"));
            }
        }
        if findings.is_empty() { Ok(settings) } else { Err(findings) }
    }

    /// A finding for each valid value that takes no effect: it does not fit its [`Syntax`], or another name of its
    /// setting has a different value.
    pub fn ineffective(table: &[Setting], given: &Properties) -> Vec<Finding> {
        let mut findings = Vec::new();
        for setting in table.iter().filter(|it| !it.is_ignored && !it.is_refused) {
            let mut firsts = BTreeMap::new();
            for pattern in setting.names() {
                for (name, value) in given.iter().filter(|(_, value)| !value.trim().is_empty()) {
                    let Some(star) = star_in(pattern, name) else { continue };
                    let Ok(value) = setting.check(value) else { continue };
                    if let Err(rule) = syntax::check(setting, &value) {
                        findings.push(Finding::ineffective(name, rule));
                    }
                    let (first, first_value) =
                        firsts.entry(star).or_insert_with(|| (name, value.clone()));
                    if *first_value != value {
                        let rule = format!("it is another name of {first}; give only one of them");
                        findings.push(Finding::ineffective(name, rule));
                    }
                }
            }
        }
        findings
    }

    /// A finding for each name that the table does not have, with the nearest that it has.
    pub fn unknown<'a>(
        table: &[Setting],
        names: impl IntoIterator<Item = &'a str>,
    ) -> Vec<Finding> {
        let unknown = names.into_iter().filter(|name| !table.iter().any(|it| it.has_name(name)));
        let warn = |name| match nearest(
            name,
            table.iter().filter(|it| !it.is_ignored).map(|it| it.name),
        ) {
            Some(near) => Finding::ineffective(
                name,
                format_args!("it is unknown and ignored; did you mean {near}?"),
            ),
            None => Finding::ineffective(name, "it is unknown and ignored"),
        };
        unknown.map(warn).collect()
    }

    /// The given value, or else the default.
    pub fn get(&self, setting: Setting) -> Option<&str> {
        let given = self.values.get(setting.name).and_then(|values| values.get(""));
        given.map(String::as_str).or(setting.default)
    }

    /// The value, or an empty text.
    pub fn text(&self, setting: Setting) -> &str {
        self.get(setting).unwrap_or_default()
    }

    /// Whether the value is `true`.
    pub fn flag(&self, setting: Setting) -> bool {
        self.get(setting) == Some("true")
    }

    /// The value of a number, or 0.
    pub fn number(&self, setting: Setting) -> i64 {
        debug_assert!(matches!(setting.kind, Kind::Int | Kind::Long));
        self.text(setting).parse().unwrap_or_default()
    }

    /// The value in a type that takes all values of the setting.
    pub fn value<T: FromStr>(&self, setting: Setting) -> Option<T> {
        self.get(setting)?.parse().ok()
    }

    /// The value of a setting in milliseconds.
    pub fn millis(&self, setting: Setting) -> Option<Duration> {
        self.value(setting).map(Duration::from_millis)
    }

    /// The texts between the commas. A name with a space loses its backticks.
    pub fn list(&self, setting: Setting) -> Vec<&str> {
        let items = crate::table::list(self.text(setting));
        match setting.syntax {
            Syntax::Name | Syntax::Wildcard => items.map(syntax::unquoted).collect(),
            _ => items.collect(),
        }
    }

    /// The values of a setting with a `*`, each after the text for which the `*` stands.
    pub fn each(&self, setting: Setting) -> impl Iterator<Item = (&str, &str)> {
        let values = self.values.get(setting.name).into_iter().flatten();
        values.map(|(star, value)| (star.as_str(), value.as_str()))
    }

    /// The whole config as it was given, with the names outside the table. It may hold secrets.
    pub fn given(&self) -> &Properties {
        &self.given
    }
}

impl fmt::Debug for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.given.keys()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOST: Setting = Setting::text("host", "").required().also(&["hostname"]);
    const PORT: Setting = Setting::new("port", Kind::Int, "").or("5432").between(1, 65535);
    const MODE: Setting = Setting::text("mode", "").one_of(&["never", "always"]);
    const PASSWORD: Setting = Setting::new("password", Kind::Password, "");
    const CUT: Setting = Setting::new("cut.to.*.chars", Kind::List, "");
    const TABLE: [Setting; 7] = [
        HOST,
        PORT,
        MODE,
        PASSWORD,
        CUT,
        Setting::refused("mask", "no").or("none"),
        Setting::ignored("heap.*"),
    ];

    fn parse(given: &[(&str, &str)]) -> Result<Settings, Vec<Finding>> {
        let given = given.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        Settings::parse(&TABLE, &given.collect())
    }

    #[test]
    fn values_come_in_one_spelling() {
        let given = [
            ("hostname", " db "),
            ("port", ""),
            ("mode", "NEVER"),
            ("password", "hunter2 "),
            ("cut.to.5.chars", "a, b"),
            ("mask", "None"),
        ];
        let settings = parse(&given).unwrap();
        assert_eq!(
            (settings.text(HOST), settings.number(PORT), settings.text(MODE)),
            ("db", 5432, "never")
        );
        assert_eq!(settings.text(PASSWORD), "hunter2 ");
        assert_eq!(settings.each(CUT).collect::<Vec<_>>(), [("5", "a, b")]);
        assert!(!format!("{settings:?}").contains("hunter2"));
        assert_eq!(parse(&[("hostname", "old"), ("host", "new")]).unwrap().text(HOST), "new");
    }

    #[test]
    fn all_wrong_values_are_named_at_once() {
        let findings = parse(&[("port", "65536"), ("mode", "x"), ("mask", "a.b")]).unwrap_err();
        let names: Vec<_> = findings.iter().map(|finding| finding.name.as_str()).collect();
        assert_eq!(names, ["host", "port", "mode", "mask"]);
    }

    #[test]
    fn a_comment_and_a_second_name_with_another_value_are_ineffective() {
        let names = |given: [(&str, &str); 2]| {
            let given = given.map(|(name, value)| (name.to_owned(), value.to_owned()));
            Vec::from_iter(
                Settings::ineffective(&TABLE, &given.into()).into_iter().map(|it| it.name),
            )
        };
        assert!(names([("host", "a"), ("hostname", "a ")]).is_empty());
        assert_eq!(names([("host", "a"), ("hostname", "b")]), ["hostname"]);
        assert_eq!(names([("cut.to.5.chars", "a # b"), ("password", "a # b")]), ["cut.to.5.chars"]);
    }

    #[test]
    fn an_unknown_name_gets_the_nearest() {
        let warnings = Settings::unknown(&TABLE, ["pasword", "heap.size", "hostname"]);
        assert_eq!(warnings.len(), 1);
        assert!(warnings[0].message.ends_with("did you mean password?"));
    }
}
