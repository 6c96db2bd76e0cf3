//! Short ways to declare and read the table of a service. Its manual describes the settings, so they have no `doc`.

use crate::{Finding, Kind, Properties, Setting, Settings};

/// Declares constants together with their table, so that the table lacks none. A row that nothing reads is named `_`.
#[macro_export]
macro_rules! table {
    ($table:ident: $($name:tt = $setting:expr;)*) => {
        $(pub(crate) const $name: $crate::Setting = $setting;)*
        pub(crate) const $table: &[$crate::Setting] = &[$($setting),*];
    };
}

/// Any text.
pub const fn text(name: &'static str) -> Setting {
    Setting::text(name, "")
}

/// `true` or `false`, without a default.
pub const fn flag(name: &'static str) -> Setting {
    Setting::new(name, Kind::Boolean, "")
}

/// A whole number within these bounds.
pub const fn number(name: &'static str, least: i64, greatest: i64) -> Setting {
    Setting::new(name, Kind::Long, "").between(least, greatest)
}

/// A whole number without an upper bound.
pub const fn at_least(name: &'static str, least: i64) -> Setting {
    number(name, least, i64::MAX)
}

/// [`Settings::parse`] with all errors in one line.
pub fn check(table: &[Setting], given: &Properties) -> Result<Settings, String> {
    Settings::parse(table, given).map_err(|findings| joined(&findings))
}

/// The same, and it removes the table's settings from `given`.
pub fn take_table(table: &[Setting], given: &mut Properties) -> Result<Settings, String> {
    let settings = check(table, given)?;
    given.retain(|name, _| !table.iter().any(|setting| setting.has_name(name)));
    Ok(settings)
}

/// The settings that begin with `prefix`, without it. Empty values stay.
pub fn below(given: &Properties, prefix: &str) -> Properties {
    let strip = |(name, value): (&String, &String)| {
        Some((name.strip_prefix(prefix)?.to_owned(), value.clone()))
    };
    given.iter().filter_map(strip).collect()
}

/// The same, and it removes them from `given`.
pub fn take(given: &mut Properties, prefix: &str) -> Properties {
    let taken = below(given, prefix);
    given.retain(|name, _| !name.starts_with(prefix));
    taken
}

/// The texts between the commas.
pub fn list(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim).filter(|item| !item.is_empty())
}

/// All findings in one line.
pub fn joined(findings: &[Finding]) -> String {
    findings.iter().map(Finding::to_string).collect::<Vec<_>>().join("; ")
}
