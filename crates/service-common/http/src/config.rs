//! The steps with which each service reads its config: config providers, and warnings about unknown names.
//!
//! No error or warning shows a value that a provider gave.

use headwater_client::internal::properties_text;
use headwater_settings::{
    Finding, PROVIDERS, Properties, Providers, Secrets, Setting, Settings, Source, check_path,
    file_text, read_bounded, record_ineffective, text,
};
use headwater_types::properties::{self, Repeat};
use std::fmt::Display;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

/// Runs `read`, and logs its warnings. They may explain its error.
pub fn log_warnings<T>(service: &str, read: impl FnOnce(&mut Vec<Finding>) -> T) -> T {
    let mut warnings = Vec::new();
    let outcome = read(&mut warnings);
    warnings.iter().for_each(|warning| tracing::warn!(service, "{warning}"));
    outcome
}

/// Reads a properties file that a service needs to start. The last value of a repeated key wins, as in Java, and the
/// health check reports the key.
pub fn read_service_file(path: &Path) -> Result<Vec<(String, String)>, String> {
    let text = properties_text(path).map_err(|error| error.to_string())?;
    let entries = properties::parse(&text).map_err(|error| error.to_string())?;
    report_repeats(&path.display().to_string(), &properties::repeated_entries(&entries));
    Ok(entries.into_iter().map(|entry| (entry.key, entry.value)).collect())
}

/// Reports the names that have two different values in the options `source`, such as `--set`.
pub fn report_repeated_options(source: &str, pairs: &[(&str, &str)]) {
    let items = pairs.iter().map(|(name, value)| (*name, *value, None));
    report_repeats(source, &properties::repeats(items));
}

/// Records the repeated keys of `source` for `--check` and the health check, and logs them once.
pub fn report_repeats(source: &str, repeats: &[Repeat]) {
    let texts = Vec::from_iter(repeats.iter().map(|repeat| repeat.warning(source)));
    if record_ineffective(source, texts.clone()) {
        texts.iter().for_each(|text| tracing::warn!("{text}"));
    }
}

/// The line of `/readyz` for `headwater cluster health --service`. The path needs no login, so it names no setting.
pub(crate) fn ineffective_line() -> &'static str {
    match headwater_settings::ineffective_settings().is_empty() {
        true => "",
        false => "ineffective_settings: the settings that `--check` names\n",
    }
}

/// Gives `parse` the settings with the values of their providers, and hides those values in its error.
pub fn with_providers<T, E: Display>(
    given: &Properties,
    parse: impl FnOnce(Properties) -> Result<T, E>,
) -> Result<T, String> {
    let mut secrets = Secrets::default();
    let resolved = Providers::parse_strictly(given)
        .and_then(|providers| providers.resolve(given, &Process, &mut secrets))
        .map_err(|finding| finding.to_string())?;
    parse(resolved).map_err(|error| secrets.hide(&error.to_string()))
}

/// A warning for each name that is not in `table`, and belongs to neither the HTTP server nor a provider.
pub fn unknown_settings<'a>(
    table: &[Setting],
    names: impl IntoIterator<Item = &'a String>,
) -> Vec<Finding> {
    let of_providers = [text(PROVIDERS), Setting::ignored("config.providers.*")];
    let known = [table, &crate::settings::table(), &of_providers].concat();
    Settings::unknown(&known, names.into_iter().map(String::as_str))
}

/// A reference gives the same value here as in the node's file.
struct Process;

impl Source for Process {
    fn env(&self, name: &str) -> Result<String, String> {
        std::env::var(name).map_err(|_| format!("the environment variable {name} is not set"))
    }

    fn read(&self, path: &str, allowed: Option<&[PathBuf]>) -> Result<String, String> {
        check_path(path, allowed)?;
        // Opening a named pipe would wait for its other end.
        let bytes = fs::metadata(path).and_then(|facts| match facts.is_file() {
            true => read_bounded(File::open(path)?),
            false => Err(io::Error::other("it is not a regular file")),
        });
        file_text(path, bytes)
    }
}
