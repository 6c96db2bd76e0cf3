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

mod case;
mod cluster;
mod outputs;
mod post;
mod protobuf_text;
mod queries;
mod records;
mod responses;
mod same;
mod session;

use headwater_sql_expr::Functions;
use std::io::{self, Write};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;

/// Runs the tests in `files`, and writes a report to `out`.
///
/// The report has a line `FAIL file: name: why` for each failure. Its last line is
/// `N passed, N failed, N skipped`. A file that cannot be read counts as one failure. The exit
/// code is 0 if nothing failed.
pub fn run(files: &[PathBuf], out: &mut dyn Write) -> ExitCode {
    match report(files, out) {
        Ok(0) => ExitCode::SUCCESS,
        Ok(_) | Err(_) => ExitCode::FAILURE,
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

/// Gives the count of failures.
fn report(files: &[PathBuf], out: &mut dyn Write) -> io::Result<usize> {
    let functions = Arc::new(Functions::new());
    let (mut passed, mut failed, mut skipped) = (0, 0, 0);
    for file in files {
        let mut fail = |name: &str, why: &str| {
            failed += 1;
            let line = format!("FAIL {}: {name}: {why}", file.display());
            writeln!(out, "{}", line.replace(char::is_control, " "))
        };
        let tests = match case::read_tests(file) {
            Ok(tests) => tests,
            Err(why) => {
                fail("the file", &why)?;
                continue;
            }
        };
        for (index, test) in tests.iter().enumerate() {
            let name = test.get("name").and_then(|name| name.as_str());
            let name = name.map_or_else(|| format!("test {}", index + 1), str::to_owned);
            let variants = match case::variants(test) {
                Ok(variants) => variants,
                Err(why) => {
                    fail(&name, &why)?;
                    continue;
                }
            };
            for variant in variants {
                let test = variant.fill(test);
                let run = || session::run(&case::Case::parse(&test)?, &functions);
                match catch_unwind(AssertUnwindSafe(run)).unwrap_or_else(panicked) {
                    Ok(()) => passed += 1,
                    Err(Stop::Skipped) => skipped += 1,
                    Err(Stop::Refused(why) | Stop::Failed(why)) => {
                        fail(&name, &format!("{variant}{why}"))?;
                    }
                }
            }
        }
    }
    writeln!(out, "{passed} passed, {failed} failed, {skipped} skipped")?;
    Ok(failed)
}

fn panicked(panic: Box<dyn std::any::Any + Send>) -> Result<(), Stop> {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    let text = text.or(panic.downcast_ref::<&str>().copied()).unwrap_or_default();
    Err(Stop::Failed(format!("Headwater panicked, which is a bug in Headwater: {text}")))
}
