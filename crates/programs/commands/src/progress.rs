//! A bar for work that takes long, where a person watches.

use indicatif::{ProgressBar, ProgressFinish, ProgressState, ProgressStyle};
use std::fmt::Write;
use std::time::Duration;

pub use headwater_operations::shown_bytes;

/// Nothing is shown of work that is done sooner.
const QUIET: Duration = Duration::from_millis(500);

const TEMPLATE: &str = "{prefix} [{bar:30}] {percent:>3}%  {amounts}";
const TIMED: &str = "{prefix}  {elapsed}";

/// How far something is. The bar is drawn only if standard error is a terminal.
#[derive(Debug)]
pub struct Progress {
    bar: Option<ProgressBar>,
    done: u64,
}

impl Progress {
    /// Work on so many bytes begins.
    pub fn new(what: &'static str, total_bytes: u64) -> Self {
        Self::counted(what, total_bytes, shown_bytes)
    }

    /// Work on so many records begins.
    pub fn records(what: &'static str, total: u64) -> Self {
        Self::counted(what, total, |count| crate::output::counted(count, "record"))
    }

    /// Work on about so many rows begins.
    pub(crate) fn rows(what: &'static str, total: u64) -> Self {
        Self::counted(what, total, |count| crate::output::counted(count, "row"))
    }

    /// Reports work on subjects whose count is known only later. The result takes the finished ones, and all.
    pub(crate) fn subjects(what: &'static str) -> impl FnMut(usize, usize) + Send {
        Self::later(what, |count| crate::output::counted(count, "subject"))
    }

    /// As [`subjects`](Self::subjects), for their versions.
    pub(crate) fn versions(what: &'static str) -> impl FnMut(usize, usize) + Send {
        Self::later(what, |count| crate::output::counted(count, "version"))
    }

    /// As [`subjects`](Self::subjects), for offsets.
    pub(crate) fn offsets(what: &'static str) -> impl FnMut(u64, u64) + Send {
        let mut report = Self::later(what, |count| crate::output::counted(count, "offset"));
        let size = |count: u64| usize::try_from(count).unwrap_or(usize::MAX);
        move |done, total| report(size(done), size(total))
    }

    fn later(what: &'static str, shown: fn(u64) -> String) -> impl FnMut(usize, usize) + Send {
        let mut progress: Option<Self> = None;
        move |done: usize, total: usize| {
            let progress = progress.get_or_insert_with(|| Self::counted(what, total as u64, shown));
            progress.add((done as u64).saturating_sub(progress.done));
        }
    }

    /// Work of an unknown size begins. It shows the time so far.
    pub(crate) fn timed(what: &'static str) -> Self {
        let (mut progress, style) = (Self::new(what, 0), ProgressStyle::with_template(TIMED).ok());
        progress.bar = progress.bar.zip(style).map(|(bar, style)| bar.with_style(style));
        progress
    }

    fn counted(what: &'static str, total: u64, shown: fn(u64) -> String) -> Self {
        let amounts = move |state: &ProgressState, out: &mut dyn Write| {
            // A file may grow meanwhile.
            let _ = write!(out, "{} of {}", shown(state.pos().min(total)), shown(total));
        };
        let bar = ProgressBar::new(total).with_prefix(what).with_finish(ProgressFinish::AndClear);
        let style = ProgressStyle::with_template(TEMPLATE).ok().filter(|_| !bar.is_hidden());
        let style = style.map(|style| style.with_key("amounts", amounts).progress_chars("#-"));
        Self { bar: style.map(|style| bar.with_style(style)), done: 0 }
    }

    /// More of them are done.
    pub fn add(&mut self, more: u64) {
        self.done = self.done.saturating_add(more);
        if let Some(bar) = &self.bar
            && bar.elapsed() >= QUIET
        {
            bar.set_position(self.done);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bar_has_a_template_and_sizes_for_people() {
        assert!([TEMPLATE, TIMED].iter().all(|it| ProgressStyle::with_template(it).is_ok()));
        assert_eq!([0, 512, 2048].map(shown_bytes), ["0 bytes", "512 bytes", "2.0 KiB"]);
    }
}
