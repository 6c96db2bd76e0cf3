//! Reads and runs the tests of a `.sql` file. Each begins with the comment `--@test: name`.

use crate::Stop;
use crate::assertions::{Assertion, Positions};
use crate::case::{Case, short};
use crate::expected::{Expected, Place};
use crate::session::Session;
use headwater_sql_expr::Functions;
use headwater_sql_syntax::{Piece, split};
use std::sync::Arc;

#[derive(Default)]
pub(crate) struct Test<'a> {
    pub name: &'a str,
    statements: Vec<Piece<'a>>,
    expected: Option<Expected<'a>>,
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
            "expected.error" => test.expected.get_or_insert_default().class = text.trim(),
            "expected.message" => test.expected.get_or_insert_default().message = text.trim(),
            _ => {
                let known = "--@test, --@expected.error or --@expected.message";
                return Err(format!("line {number}: expected {known}, but found {}", short(line)));
            }
        }
    }
    tests.push(test);
    if tests.first().is_some_and(|it| it.statements.is_empty() && it.expected.is_none()) {
        tests.remove(0);
    }
    if tests.is_empty() { Err("it has no statements".to_owned()) } else { Ok(tests) }
}

impl Test<'_> {
    pub fn run(&self, functions: &Arc<Functions>) -> Result<(), Stop> {
        if self.statements.is_empty() {
            return Err("it has no statements".to_owned().into());
        }
        let case = Case::default();
        let (mut session, mut positions) = (Session::new(&case, functions), Positions::new());
        let of_assertion = self.expected.filter(|it| it.class.ends_with("AssertionError"));
        let of_statement = self.expected.filter(|_| of_assertion.is_none());
        for (piece, number) in self.statements.iter().zip(1..) {
            let at_line = |why: String| match why.starts_with("line ") {
                true => why,
                false => format!("line {}: {why}", piece.start.line),
            };
            let is_early = number < self.statements.len();
            match Assertion::parse(*piece, &session).map_err(at_line)? {
                Some(assertion) => {
                    match (assertion.check(&session, &mut positions), of_assertion) {
                        (Ok(()), _) => {}
                        (Err(why), Some(expected)) => {
                            let place = Place { is_syntax: false, is_early };
                            return Ok(expected.check(&why, place).map_err(at_line)?);
                        }
                        (Err(why), None) => return Err(session.failure(at_line(why))),
                    }
                }
                None => match (session.run_piece(*piece), of_statement) {
                    (Err(Stop::Refused(why)), Some(expected)) => {
                        let place = Place { is_early, ..session.place };
                        return Ok(expected.check(&why, place).map_err(at_line)?);
                    }
                    (Err(Stop::Refused(why) | Stop::Failed(why)), _) => {
                        return Err(at_line(why).into());
                    }
                    (other, _) => other?,
                },
            }
        }
        match self.expected {
            Some(_) => Err("expected an error, but all statements passed".to_owned().into()),
            None => Ok(check_all_asserted(&session, &positions)?),
        }
    }
}

/// The assertions must have covered all records of their topics, and all results of the queries.
fn check_all_asserted(session: &Session<'_>, positions: &Positions) -> Result<(), String> {
    let cluster = &session.cluster;
    for topic in positions.keys().map(String::as_str).chain(cluster.results()) {
        let unread = cluster.log.iter().skip(positions.get(topic).copied().unwrap_or(0));
        let count = unread.filter(|record| record.topic == topic).count();
        if count > 0 {
            return Err(format!("no ASSERT covers the last {count} of the records in {topic}"));
        }
    }
    Ok(())
}
