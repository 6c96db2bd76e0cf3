//! Runs SQL statements with records in and out, without a server.
//!
//! This is `headwater-platform sql test`. It reads ksqlDB's test files, and uses the planner and
//! the operators of the server. Topics and the schema registry are in memory.
//!
//! ```
//! let mut report = Vec::new();
//! headwater_sql_test::run(&["tests/files/orders.json".into()], &mut report);
//! assert!(report.ends_with(b" passed, 0 failed, 0 skipped\n"));
//! ```
//!
//! # Internals
//!
//! The crate does not know the network or the clock.

mod assertions;
mod case;
mod cluster;
mod expected;
mod members;
mod outputs;
mod post;
mod protobuf_text;
mod queries;
mod records;
mod responses;
mod same;
mod script;
mod session;

use headwater_schemas::json::Json;
use headwater_sql_expr::Functions;
use std::io::{self, Write};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;

/// Runs the tests in `files`, and writes a report to `out`. A file is JSON, or a `.sql` script
/// with `ASSERT` statements.
///
/// The report has a line `FAIL file: name: why` for each failure. Its last line is
/// `N passed, N failed, N skipped`. A file that cannot be read counts as one failure. The exit
/// code is 0 if nothing failed.
pub fn run(files: &[PathBuf], out: &mut dyn Write) -> ExitCode {
    let mut report = Report::new(out);
    let written = files.iter().try_for_each(|file| {
        match file.extension().is_some_and(|it| it.eq_ignore_ascii_case("sql")) {
            true => report.run_script(file),
            false => report.run_json(file, case::read_tests(file)),
        }
    });
    report.finish(written)
}

/// One test in the files of `ksql-test-runner`.
pub struct SeparateFiles<'a> {
    /// The SQL script.
    pub statements: &'a Path,
    /// JSON with the list `inputs`.
    pub inputs: Option<&'a Path>,
    /// JSON with the list `outputs`.
    pub outputs: &'a Path,
}

impl SeparateFiles<'_> {
    /// Runs the test, with the report and the exit code of [`run`].
    pub fn run(&self, out: &mut dyn Write) -> ExitCode {
        let mut report = Report::new(out);
        let written =
            report.run_json(self.statements, case::read_separate(self).map(|it| vec![it]));
        report.finish(written)
    }
}

/// The reason why a test ended early.
enum Stop {
    /// The server would refuse a statement, or stop a query. Only this meets an expected error.
    Refused(String),
    /// The test is wrong, or a result differs.
    Failed(String),
    Skipped,
}

impl From<String> for Stop {
    fn from(why: String) -> Self {
        Self::Failed(why)
    }
}

struct Report<'a> {
    out: &'a mut dyn Write,
    functions: Arc<Functions>,
    passed: usize,
    failed: usize,
    skipped: usize,
}

impl<'a> Report<'a> {
    fn new(out: &'a mut dyn Write) -> Self {
        Self { out, functions: Arc::new(Functions::new()), passed: 0, failed: 0, skipped: 0 }
    }

    fn run_json(&mut self, file: &Path, tests: Result<Vec<Json>, String>) -> io::Result<()> {
        let tests = match tests {
            Ok(tests) => tests,
            Err(why) => return self.fail(file, "the file", &why),
        };
        for (index, test) in tests.iter().enumerate() {
            let name = test.get("name").and_then(|name| name.as_str());
            let name = name.map_or_else(|| format!("test {}", index + 1), str::to_owned);
            let variants = match case::variants(test) {
                Ok(variants) => variants,
                Err(why) => {
                    self.fail(file, &name, &why)?;
                    continue;
                }
            };
            for variant in variants {
                let test = variant.fill(test);
                if let Err(why) = self.run(|it| session::run(&case::Case::parse(&test)?, it)) {
                    self.fail(file, &name, &format!("{variant}{why}"))?;
                }
            }
        }
        Ok(())
    }

    fn run_script(&mut self, file: &Path) -> io::Result<()> {
        let text = case::read_text(file);
        let tests = match text.as_deref().map_err(String::clone).and_then(script::tests) {
            Ok(tests) => tests,
            Err(why) => return self.fail(file, "the file", &why),
        };
        for test in tests {
            if let Err(why) = self.run(|functions| test.run(functions)) {
                self.fail(file, test.name, &why)?;
            }
        }
        Ok(())
    }

    /// Counts a test that passes or is skipped. The caller reports a failure.
    fn run(
        &mut self,
        test: impl FnOnce(&Arc<Functions>) -> Result<(), Stop>,
    ) -> Result<(), String> {
        match catch_unwind(AssertUnwindSafe(|| test(&self.functions))).unwrap_or_else(panicked) {
            Ok(()) => self.passed += 1,
            Err(Stop::Skipped) => self.skipped += 1,
            Err(Stop::Refused(why) | Stop::Failed(why)) => return Err(why),
        }
        Ok(())
    }

    fn fail(&mut self, file: &Path, name: &str, why: &str) -> io::Result<()> {
        self.failed += 1;
        let line = format!("FAIL {}: {name}: {why}", file.display());
        writeln!(self.out, "{}", line.replace(char::is_control, " "))
    }

    fn finish(self, written: io::Result<()>) -> ExitCode {
        let Self { out, passed, failed, skipped, .. } = self;
        match written
            .and_then(|()| writeln!(out, "{passed} passed, {failed} failed, {skipped} skipped"))
        {
            Ok(()) if failed == 0 => ExitCode::SUCCESS,
            _ => ExitCode::FAILURE,
        }
    }
}

fn panicked(panic: Box<dyn std::any::Any + Send>) -> Result<(), Stop> {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    let text = text.or(panic.downcast_ref::<&str>().copied()).unwrap_or_default();
    Err(Stop::Failed(format!("Headwater panicked, which is a bug in Headwater: {text}")))
}
