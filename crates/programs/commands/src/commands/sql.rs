//! `headwater sql`: the shell for any server that has ksqlDB's REST API.

use crate::commands::{config, profile};
use crate::exit::{Failure, Failures};
use crate::login::{self, SQL};
use crate::options::{Format, Global};
use crate::sql_shell::{Output, Server, Shell, ShellError};
use crate::text_file;
use clap::Args;
use std::io::{self, BufWriter, ErrorKind, IsTerminal};
use std::path::{Path, PathBuf};

/// The server, and the statements for it.
#[derive(Args)]
#[command(after_help = "\
Without -e and -f, the shell shows a prompt, or reads standard input if that is no terminal.
A script stops at its first error, with the exit code 1. The exit code is 3 if the server does not answer.
With -o json, each row and each other result is one line of JSON. --timeout does not end a query that has begun.")]
pub struct Sql {
    /// HOST:PORT or URL of the server, with USER:PASSWORD@ for a login [env: HEADWATER_SQL] [default: 127.0.0.1:8088]
    #[arg(long, value_name = "URL", conflicts_with = "url")]
    sql: Option<String>,

    /// The same as --sql
    url: Option<String>,

    /// Run these statements, and exit
    #[arg(long, short, value_name = "STATEMENTS", allow_hyphen_values = true)]
    execute: Option<String>,

    /// Run the statements of this file, and exit; `-` is standard input
    #[arg(long, short, value_name = "FILE", conflicts_with = "execute")]
    file: Option<PathBuf>,

    /// Set a variable, as DEFINE does; may be repeated
    #[arg(long, short, value_name = "NAME=VALUE", value_parser = config::parse_pair)]
    define: Vec<(String, String)>,
}

/// A URL or a statement may hold a password.
impl std::fmt::Debug for Sql {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Sql").finish_non_exhaustive()
    }
}

impl Sql {
    /// Carries it out.
    ///
    /// # Errors
    /// A script cannot be read, a statement fails, or the server cannot be reached.
    pub fn run(self, global: &Global) -> Result<(), Failures> {
        let server = Server {
            client: login::client(SQL, self.sql.or(self.url), global)?,
            timeout: global.timeout,
        };
        let output = match global.output {
            Format::Json => Output::Json,
            Format::Table if io::stdout().is_terminal() => Output::Window,
            Format::Table => Output::Table,
        };
        let mut shell = Shell::new(server, output)?;
        for (name, value) in &self.define {
            shell.define(name, value);
        }
        let out = &mut BufWriter::new(io::stdout());
        Ok(match (self.execute, self.file) {
            (Some(script), _) => shell.run(&script, out),
            (_, Some(file)) if file.as_os_str() != "-" => shell.run_file(&file, out),
            (_, None) if io::stdin().is_terminal() => {
                let history = profile::path().ok().map(|path| path.with_file_name("sql-history"));
                shell.prompt(history.as_deref())
            }
            _ => shell.run(&standard_input()?, out),
        }?)
    }
}

fn standard_input() -> Result<String, Failure> {
    let text = text_file::read_input(Path::new("-"), u64::MAX);
    text.map_err(|error| Failure::failed(format!("standard input: {error}")))
}

impl From<ShellError> for Failures {
    fn from(error: ShellError) -> Self {
        let text = error.to_string();
        match error {
            ShellError::Output(error) => return error.into(),
            ShellError::Refused(_) | ShellError::Interrupted => Failure::failed(text),
            ShellError::Login(_) => Failure::failed(text)
                .with_remedy(SQL.login_remedy()),
            ShellError::Unreachable { error, .. } => Failure::unreachable(text).with_remedy(match error.kind() {
                ErrorKind::InvalidData => "use a name that the server's certificate has, and give its CA certificate: -X security.protocol=SSL -X ssl.ca.location=FILE",
                ErrorKind::TimedOut => "the statement may still run; --timeout gives it more time",
                _ => "start `headwater-platform`, or name the server: headwater sql HOST:PORT",
            }),
        }
        .into()
    }
}
