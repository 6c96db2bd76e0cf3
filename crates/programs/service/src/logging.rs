//! The log on standard error, with a level that can change while the program runs.

use std::sync::{Mutex, PoisonError};
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{Registry, fmt, reload};

/// The names of Headwater's own parts begin so.
const OWN_PARTS: &str = "headwater";

/// The reason why a level was not taken.
#[derive(Debug, thiserror::Error)]
pub enum LevelError {
    /// The text names no level.
    #[error(
        "{0:?} is no log level: expected off, error, warn, info, debug or trace, or \
         single parts as in info,headwater_node=debug"
    )]
    Unknown(String),
    /// The process has another logger, or its logger is gone.
    #[error("{0}")]
    Logger(String),
}

/// The level in force.
pub struct Level {
    filter: reload::Handle<Targets, Registry>,
    text: Mutex<String>,
}

impl Level {
    /// The level as it was given.
    pub fn text(&self) -> String {
        self.text.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Takes a level for everything, or for single parts as in `info,headwater_node=debug`.
    ///
    /// # Errors
    /// The text is no such thing.
    pub fn set(&self, level: &str) -> Result<(), LevelError> {
        let targets = parse(level)?;
        let mut text = self.text.lock().unwrap_or_else(PoisonError::into_inner);
        self.filter.reload(targets).map_err(|error| LevelError::Logger(error.to_string()))?;
        level.trim().clone_into(&mut text);
        Ok(())
    }
}

/// The level where nobody gives one.
pub const DEFAULT: &str = "info";

/// Begins to log. An empty level, as an empty variable gives it, is the default.
///
/// # Errors
/// The level is none.
pub fn start(level: &str) -> Result<Level, LevelError> {
    let level = or_default(level);
    let (filter, handle) = reload::Layer::new(parse(level)?);
    let lines = fmt::layer().with_writer(std::io::stderr).with_ansi(false);
    let installed = tracing_subscriber::registry().with(filter).with(lines).try_init();
    installed.map_err(|error| LevelError::Logger(error.to_string()))?;
    Ok(Level { filter: handle, text: Mutex::new(level.trim().to_owned()) })
}

fn or_default(level: &str) -> &str {
    if level.trim().is_empty() { DEFAULT } else { level }
}

fn parse(level: &str) -> Result<Targets, LevelError> {
    let refuse = || LevelError::Unknown(level.to_owned());
    // The parser of `Targets` takes every word that is no level for a part of the program, and logs all
    // of that part. A misspelt level would silence everything else, so only our own parts may do that.
    let is_known = |part: &&str| {
        let level = part.rsplit_once('=').map_or(*part, |(_, level)| level).trim();
        // That parser takes nothing at all for `error`.
        let is_level = !level.is_empty() && level.parse::<LevelFilter>().is_ok();
        is_level || (!part.contains('=') && part.starts_with(OWN_PARTS))
    };
    let parts: Vec<&str> = level.split(',').map(str::trim).collect();
    if !parts.iter().all(is_known) {
        return Err(refuse());
    }
    parts.join(",").parse().map_err(|_| refuse())
}

#[cfg(test)]
mod tests {
    use super::*;
    use tracing::Level;

    #[test]
    fn levels_are_for_everything_or_for_parts() {
        let all = parse("warn").unwrap();
        assert!(all.would_enable("headwater_node", &Level::WARN));
        assert!(!all.would_enable("headwater_node", &Level::INFO));
        let parts = parse("error,headwater_node=debug").unwrap();
        assert!(parts.would_enable("headwater_node", &Level::DEBUG));
        assert!(!parts.would_enable("headwater_log", &Level::WARN));
        assert!(parse("off").is_ok());
    }

    #[test]
    fn a_word_that_is_no_level_is_refused() {
        for text in
            ["inof", "warning", "verbose", "", " ", "info,", "x=loud", "headwater_node=loud"]
        {
            assert!(parse(text).unwrap_err().to_string().contains("is no log level"), "{text:?}");
        }
        assert!(parse("WARN").is_ok(), "capitals are as good");
        let spaced = parse(" info, headwater_node=debug ").unwrap();
        assert!(spaced.would_enable("headwater_node", &Level::DEBUG));
    }

    #[test]
    fn a_part_without_a_level_is_logged_in_full() {
        let parts = parse("info,headwater_node").unwrap();
        assert!(parts.would_enable("headwater_node", &Level::TRACE));
        assert!(parts.would_enable("headwater_log", &Level::INFO));
        assert!(!parts.would_enable("headwater_log", &Level::DEBUG));
    }

    #[test]
    fn an_empty_level_is_the_default() {
        assert_eq!([or_default(""), or_default(" "), or_default("warn")], ["info", "info", "warn"]);
    }
}
