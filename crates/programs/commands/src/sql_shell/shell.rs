//! A session: it keeps the settings and variables, and sends each statement to its place.

use std::collections::BTreeMap;
use std::io::Write;
use std::path::Path;
use std::time::Duration;

use headwater_client::OwnRuntime;
use headwater_sql_syntax::{Piece, Statement, Types, Variables, split};
use serde_json::{Value, json};

use crate::sql_shell::output::{Printer, printable};
use crate::sql_shell::rows::Rows;
use crate::sql_shell::spool::Spool;
use crate::sql_shell::{Output, Server, ShellError, entities};

/// The scripts that may run within each other. A script that runs itself reaches this.
const SCRIPTS_MAX: usize = 8;

/// The server may be newer than the shell, so the shell judges only the statements that start with these words.
const OWN_STATEMENTS: [&str; 5] = ["SET", "UNSET", "DEFINE", "UNDEFINE", "RUN"];

/// A session with a server. Its methods block.
pub struct Shell {
    pub(crate) server: Server,
    output: Output,
    runtime: OwnRuntime,
    settings: BTreeMap<String, String>,
    variables: Variables,
    /// The number of the session's last change. Another server behind the same URL waits until it knows it.
    sequence: Option<u64>,
    /// The files that run now.
    scripts: usize,
    spool: Spool,
    /// Whether Ctrl-C ends the statement, and not the program.
    pub(crate) is_interactive: bool,
}

impl Shell {
    /// A session that has not connected yet.
    ///
    /// # Errors
    /// The system has no resources for it.
    pub fn new(server: Server, output: Output) -> Result<Self, ShellError> {
        Ok(Self {
            server,
            output,
            runtime: runtime()?,
            settings: BTreeMap::new(),
            variables: Variables::default(),
            sequence: None,
            scripts: 0,
            spool: Spool::default(),
            is_interactive: false,
        })
    }

    /// Sets a variable, as `DEFINE` does.
    pub fn define(&mut self, name: &str, value: &str) {
        self.variables.define(name, value);
    }

    /// Runs the statements in their order, and writes their results.
    ///
    /// # Errors
    /// A statement failed. The statements before it have run, and those after it have not.
    pub fn run(&mut self, script: &str, out: &mut dyn Write) -> Result<(), ShellError> {
        let mut pieces = split(script)?.into_iter();
        while let Some(piece) = pieces.next() {
            let outcome = self.statement(piece, out);
            let flushed = out.flush();
            match outcome.and(flushed.map_err(ShellError::from)) {
                // A caller may take a closed pipe for success, but only if no statement is left.
                Err(ShellError::Output(error)) if pieces.len() > 0 => {
                    let text =
                        format!("The script stops, because its results cannot be written: {error}");
                    return Err(ShellError::Refused(text).in_statement_at(piece.start));
                }
                outcome => outcome?,
            }
        }
        Ok(())
    }

    /// Runs the statements of a file.
    ///
    /// # Errors
    /// The file cannot be read, or a statement failed. The error names the file.
    pub fn run_file(&mut self, path: &Path, out: &mut dyn Write) -> Result<(), ShellError> {
        self.scripts += 1;
        let outcome = match crate::text_file::read(path) {
            _ if self.scripts > SCRIPTS_MAX => Err(ShellError::Refused(format!(
                "At most {SCRIPTS_MAX} scripts may run within each other."
            ))),
            Ok(script) => self.run(&script, out),
            Err(error) => Err(ShellError::Refused(error.to_string())),
        };
        self.scripts -= 1;
        outcome.map_err(|error| error.in_file(path))
    }

    fn statement(&mut self, piece: Piece<'_>, out: &mut dyn Write) -> Result<(), ShellError> {
        let Some(piece) = self.spool.take_commands(piece)? else { return Ok(()) };
        let spool = self.spool.clone();
        spool.line(format_args!("sql> {}", piece.text))?;
        let first_word =
            piece.text.split(|c: char| !c.is_ascii_alphabetic()).next().unwrap_or_default();
        let starts_with = |word: &str| first_word.eq_ignore_ascii_case(word);
        let parsed = match piece.parse(&Types::new(), &self.variables) {
            Err(error) if OWN_STATEMENTS.into_iter().any(starts_with) => return Err(error.into()),
            parsed => parsed.ok(),
        };
        let request = self.request(piece.text);
        let mut tee = spool.tee(out);
        let mut printer = Printer::new(self.output, &mut tee);
        let outcome = match parsed {
            Some(Statement::RunScript(path)) => return self.run_file(Path::new(&path), out),
            Some(Statement::Define { name, value }) => {
                self.variables.define(&name, &value);
                Ok(())
            }
            Some(Statement::Undefine(name)) => {
                self.variables.undefine(&name);
                Ok(())
            }
            Some(Statement::Unset(name)) => {
                self.settings.remove(&name);
                Ok(())
            }
            // The server checks the setting, because a wrong one would fail all later statements.
            Some(Statement::Set { name, value }) => self
                .execute(&request, 0, &mut printer)
                .map(|()| drop(self.settings.insert(name, value))),
            Some(
                Statement::AssertTopic { timeout_ms, .. }
                | Statement::AssertSchema { timeout_ms, .. },
            ) => self.execute(&request, timeout_ms.unwrap_or(0).unsigned_abs(), &mut printer),
            Some(Statement::Query(query)) if query.emit.is_none() => {
                self.query(&request, Rows::fitted(printer))
            }
            _ if starts_with("SELECT") => self.query(&request, Rows::live(printer)),
            _ if starts_with("PRINT") => self.print(&request, &mut printer),
            _ => self.execute(&request, 0, &mut printer),
        };
        if let Err(error) = &outcome {
            spool.line(format_args!("Error: {}", printable(&error.to_string())))?;
        }
        outcome.map_err(|error| error.in_statement_at(piece.start))
    }

    fn request(&self, text: &str) -> Value {
        json!({
            // The statement may lack its semicolon, which ksqlDB needs.
            "ksql": format!("{};", text.trim_end_matches(';')),
            "streamsProperties": self.settings,
            "sessionVariables": self.variables.iter().collect::<BTreeMap<_, _>>(),
            "commandSequenceNumber": self.sequence,
        })
    }

    fn execute(
        &mut self,
        request: &Value,
        more_time_ms: u64,
        printer: &mut Printer<'_>,
    ) -> Result<(), ShellError> {
        for entity in
            self.wait(self.server.execute(request, Duration::from_millis(more_time_ms)))?
        {
            self.sequence =
                entity.get("commandSequenceNumber").and_then(Value::as_u64).or(self.sequence);
            entities::print(&entity, printer)?;
        }
        Ok(())
    }

    fn query(&self, request: &Value, mut rows: Rows<'_>) -> Result<(), ShellError> {
        let outcome = self.wait(async {
            let mut answer = self.server.query(request).await?;
            while let Some(lines) = answer.next().await? {
                rows.add(&lines)?;
            }
            Ok(())
        });
        let finished = rows.finish();
        outcome.and(finished.map_err(ShellError::from))
    }

    /// Only the last line of the answer can be an error. A record's text may hold a line that looks like one.
    fn print(&self, request: &Value, printer: &mut Printer<'_>) -> Result<(), ShellError> {
        let error_in = |line: &str| {
            let message =
                entities::text(&serde_json::from_str(line).ok()?, "/errorMessage/message");
            (!message.is_empty()).then_some(ShellError::Refused(message))
        };
        self.wait(async {
            let (mut answer, mut held) = (self.server.query(request).await?, None::<String>);
            while let Some(lines) = answer.next().await? {
                for line in lines.lines().filter(|line| !line.is_empty()) {
                    held.take().map_or(Ok(()), |held| printer.line(&held))?;
                    match error_in(line) {
                        Some(_) => held = Some(line.to_owned()),
                        None => printer.line(line)?,
                    }
                }
                printer.flush()?;
            }
            held.as_deref().and_then(error_in).map_or(Ok(()), Err)
        })
    }

    pub(crate) fn wait<T>(
        &self,
        work: impl Future<Output = Result<T, ShellError>>,
    ) -> Result<T, ShellError> {
        self.runtime.wait(async {
            tokio::select! {
                biased;
                Ok(()) = tokio::signal::ctrl_c(), if self.is_interactive => Err(ShellError::Interrupted),
                outcome = work => outcome,
            }
        })
    }
}

/// It also runs while the prompt waits, so it closes the connection of an interrupted query at once.
pub(crate) fn runtime() -> Result<OwnRuntime, ShellError> {
    let runtime = OwnRuntime::start("sql-shell");
    runtime.map_err(|error| ShellError::Refused(format!("The shell cannot start: {error}")))
}
