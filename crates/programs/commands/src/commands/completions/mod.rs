//! `headwater completions`: a script by which a shell asks this program how a command line may go on, and
//! the answers to the shell.

mod names;

use crate::exit::{Failure, Failures};
use clap::Args;
use clap_complete::env::Shells;
use clap_complete::{CompleteEnv, Shell};
use std::io::Write;
use std::path::Path;

/// The program's name.
const PROGRAM: &str = "headwater";
/// The variable by which a shell's script asks for completions.
const VARIABLE: &str = "HEADWATER_COMPLETE";
const PLACEHOLDER: &str = "path-of-headwater";

/// Which shell's.
#[derive(Debug, Args)]
pub struct Completions {
    /// The shell; bash reads them by `source <(headwater completions bash)`
    shell: Shell,
}

impl Completions {
    /// Writes the script to standard output.
    ///
    /// # Errors
    /// Standard output cannot be written.
    pub fn run(self) -> Result<(), Failures> {
        let shells = Shells::builtins();
        let shell = shells
            .completer(&self.shell.to_string())
            .ok_or_else(|| Failure::failed(format!("{}: no completions", self.shell)))?;
        // In memory first: a reader that closes the pipe must not meet half a script.
        let mut text = Vec::new();
        // The script for bash would quote a path twice, so that path goes in afterwards.
        let own = this_program();
        let program = if self.shell == Shell::Bash { PLACEHOLDER } else { &own };
        shell.write_registration(VARIABLE, PROGRAM, PROGRAM, program, &mut text)?;
        let quoted = format!("'{}'", own.replace('\'', r"'\''"));
        let text = String::from_utf8_lossy(&text)
            .replace(&format!("\"{PLACEHOLDER}\""), PLACEHOLDER)
            .replace(PLACEHOLDER, &quoted);
        Ok(std::io::stdout().write_all(text.as_bytes())?)
    }
}

/// How the shell can start this program: by its name, where it was started so, else by its place.
fn this_program() -> String {
    let called = std::env::args_os().next().unwrap_or_else(|| PROGRAM.into());
    let path = Path::new(&called);
    let is_name = path.components().count() == 1;
    let path =
        if is_name { path.to_owned() } else { std::path::absolute(path).unwrap_or_default() };
    path.to_string_lossy().into_owned()
}

/// Answers a shell that asks how a command line may go on, and ends the program then.
pub fn answer_shell(shape: fn() -> clap::Command) {
    CompleteEnv::with_factory(|| names::offered_in(shape(), &names::given_so_far(shape())))
        .var(VARIABLE)
        .complete();
}
