//! The steps with which each service reads its config: config providers, and warnings about unknown names.
//!
//! No error or warning shows a value that a provider gave.

use headwater_settings::{
    Finding, PROVIDERS, Properties, Providers, Secrets, Setting, Settings, Source, check_path,
    file_text, read_bounded, text,
};
use std::fmt::Display;
use std::fs::{self, File};
use std::io;
use std::path::PathBuf;

/// Runs `read`, and logs its warnings. They may explain its error.
pub fn log_warnings<T>(service: &str, read: impl FnOnce(&mut Vec<Finding>) -> T) -> T {
    let mut warnings = Vec::new();
    let outcome = read(&mut warnings);
    warnings.iter().for_each(|warning| tracing::warn!(service, "{warning}"));
    outcome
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
