//! Reads and runs the tests of a `.sql` file. Each begins with the comment `--@test: name`.

use crate::Stop;
use crate::assertions::{Assertion, Positions};
use crate::case::{Case, short};
use crate::session::Session;
use headwater_sql_expr::Functions;
use headwater_sql_syntax::{Piece, split};
use std::sync::Arc;

#[derive(Default)]
pub(crate) struct Test<'a> {
    pub name: &'a str,
    statements: Vec<Piece<'a>>,
    expected: Option<Expected>,
}

/// The error that must end a test.
#[derive(Clone, Copy, PartialEq)]
enum Expected {
    Refusal,
    FailedAssertion,
}

/// The tests of a script. Statements before the first `--@test` are a test too.
pub(crate) fn tests(script: &str) -> Result<Vec<Test<'_>>, String> {
    let mut pieces = split(script).map_err(|error| error.to_string())?.into_iter().peekable();
    let (mut tests, mut test) = (Vec::new(), Test { name: "test 1", ..Test::default() });
    for (line, number) in script.lines().zip(1..) {
        test.statements.extend(std::iter::from_fn(|| pieces.next_if(|it| it.start.line <= number)));
        let Some(directive) = line.trim().strip_prefix("--@") else { continue };
        let (kind, text) = directive.split_once(':').unwrap_or((directive, ""));
        match kind.trim().to_ascii_lowercase().as_str() {
            "test" => {
                tests.push(test);
                test = Test { name: text.trim(), ..Test::default() };
            }
            "expected.error" if text.ends_with("AssertionError") => {
                test.expected = Some(Expected::FailedAssertion);
            }
            "expected.error" | "expected.message" => {
                test.expected = test.expected.or(Some(Expected::Refusal));
            }
            _ => {
                let known = "--@test, --@expected.error or --@expected.message";
                return Err(format!("line {number}: expected {known}, but found {}", short(line)));
            }
        }
    }
    tests.push(test);
    tests.retain(|test| !test.statements.is_empty());
    if tests.is_empty() { Err("it has no statements".to_owned()) } else { Ok(tests) }
}

impl Test<'_> {
    pub fn run(&self, functions: &Arc<Functions>) -> Result<(), Stop> {
        let case = Case::default();
        let (mut session, mut positions) = (Session::new(&case, functions), Positions::new());
        for piece in &self.statements {
            let place = |why: String| match why.starts_with("line ") {
                true => why,
                false => format!("line {}: {why}", piece.start.line),
            };
            match Assertion::parse(*piece, &session).map_err(place)? {
                Some(assertion) => match assertion.check(&session, &mut positions) {
                    Ok(()) => {}
                    Err(_) if self.expected == Some(Expected::FailedAssertion) => return Ok(()),
                    Err(why) => return Err(session.failure(place(why))),
                },
                None => match session.run_piece(*piece) {
                    Err(Stop::Refused(_)) if self.expected == Some(Expected::Refusal) => {
                        return Ok(());
                    }
                    Err(Stop::Refused(why) | Stop::Failed(why)) => return Err(place(why).into()),
                    other => other?,
                },
            }
        }
        match self.expected {
            Some(_) => Err("expected an error, but all statements passed".to_owned().into()),
            None => Ok(()),
        }
    }
}
