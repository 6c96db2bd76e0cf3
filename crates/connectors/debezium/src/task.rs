//! The size of a task's batches, and its warnings about tables.

use crate::settings::Common;
use headwater_connector::{Error, SourceContext};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::fmt::Display;

/// A batch is sent when it has this many records, or this many bytes of the server's rows.
pub const BATCH_RECORDS_MAX: usize = 512;
pub const BATCH_BYTES_MAX: usize = 512 << 10;
/// The status shows no more warnings from [`Warnings::add`].
const WARNINGS_MAX: usize = 20;

/// Logs each warning once, and shows it in the status as `table_warnings`.
pub struct Warnings<'a> {
    context: &'a dyn SourceContext,
    shown: Mutex<Shown>,
}

#[derive(Default)]
struct Shown {
    current: Vec<String>,
    added: BTreeSet<String>,
}

impl<'a> Warnings<'a> {
    pub fn new(context: &'a dyn SourceContext) -> Self {
        Self { context, shown: Mutex::default() }
    }

    /// The warning stays until it is removed, or until the task ends.
    pub fn add(&self, warning: String) {
        let mut shown = self.shown.lock();
        if shown.added.len() < WARNINGS_MAX && !shown.added.contains(&warning) {
            tracing::warn!(connector = self.context.name(), "{warning}");
            shown.added.insert(warning);
            self.show(&shown);
        }
    }

    pub fn remove(&self, warning: &str) {
        let mut shown = self.shown.lock();
        if shown.added.remove(warning) {
            self.show(&shown);
        }
    }

    /// These warnings come first, and stay until the next call.
    pub fn set_current(&self, current: Vec<String>) {
        let mut shown = self.shown.lock();
        for warning in current.iter().filter(|it| !shown.current.contains(it)) {
            tracing::warn!(connector = self.context.name(), "{warning}");
        }
        shown.current = current;
        self.show(&shown);
    }

    /// A column has a value that its field cannot hold. The settings decide whether the task fails or warns.
    pub fn bad_value(
        &self,
        common: &Common,
        table: impl Display,
        column: &str,
        examples: &str,
    ) -> Result<(), Error> {
        let fact = format!("the field of {table}.{column} cannot hold a value, such as {examples}");
        if common.fails_on_bad_values {
            return Err(Error::fatal(format!(
                "{fact}: exclude the column, or change its handling mode"
            )));
        }
        if common.warns_of_bad_values {
            self.add(format!("{fact}; the record has null"));
        }
        Ok(())
    }

    fn show(&self, Shown { current, added }: &Shown) {
        let all: Vec<_> = current.iter().chain(added).cloned().collect();
        self.context.progress().set("table_warnings", (!all.is_empty()).then_some(all));
    }
}
