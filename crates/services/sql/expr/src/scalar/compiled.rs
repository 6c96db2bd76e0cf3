//! An argument that costs time to read: a regular expression, a time pattern, a zone or a path.

use super::Result;
use crate::{Args, Call};
use headwater_formats::Value;
use std::sync::{Arc, Mutex, PoisonError};

type Compile<T> = fn(&str) -> std::result::Result<T, String>;

pub(super) struct Compiled<T> {
    index: usize,
    compile: Compile<T>,
    constant: Option<T>,
    /// Rows that follow each other mostly have the same text.
    last: Mutex<Option<(String, Arc<T>)>>,
}

impl<T> Compiled<T> {
    /// Compiles a constant at once, so that a mistake in it refuses the statement.
    pub fn new(call: &Call<'_>, index: usize, compile: Compile<T>) -> Result<Self> {
        let constant = call.constant(index).and_then(Value::as_str).map(compile).transpose()?;
        Ok(Self { index, compile, constant, last: Mutex::new(None) })
    }

    pub fn with<R>(&self, args: Args<'_>, run: impl FnOnce(&T) -> Result<R>) -> Result<R> {
        match &self.constant {
            Some(constant) => run(constant),
            None => run(&*self.of(args.str(self.index)?)?),
        }
    }

    fn of(&self, text: &str) -> Result<Arc<T>> {
        let last = || self.last.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, compiled)) = last().as_ref().filter(|(known, _)| known == text) {
            return Ok(Arc::clone(compiled));
        }
        let compiled = Arc::new((self.compile)(text)?);
        *last() = Some((text.to_owned(), Arc::clone(&compiled)));
        Ok(compiled)
    }
}
