//! The prompt: it reads statements from a terminal until the user leaves.

use std::borrow::Cow;
use std::io::{self, BufWriter};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use headwater_sql_syntax::is_complete;
use reedline::{
    ColumnarMenu, Emacs, KeyCode, KeyModifiers, MenuBuilder, PromptEditMode, PromptHistorySearch,
    Reedline, ReedlineEvent, ReedlineMenu, Signal, ValidationResult, default_emacs_keybindings,
};
use serde_json::json;

use crate::sql_shell::complete::Completer;
use crate::sql_shell::history::HistoryFile;
use crate::sql_shell::output::Printer;
use crate::sql_shell::{Output, Shell, ShellError, spool};

const HELP: &str = "\
A statement ends with a semicolon. Tab completes a name, and Ctrl-R searches the history.
Ctrl-C ends a query. `exit` or Ctrl-D leaves the shell. Some statements to start with:
  LIST TOPICS;  LIST STREAMS;  LIST TABLES;  LIST QUERIES;  LIST FUNCTIONS;
  PRINT 'topic' FROM BEGINNING LIMIT 5;
  DESCRIBE name;  DESCRIBE FUNCTION name;
  SET 'auto.offset.reset' = 'earliest';
  SELECT * FROM name EMIT CHANGES;
  RUN SCRIPT 'file.sql';
  SPOOL 'session.txt';  SPOOL OFF;";

const MENU: &str = "completions";

impl Shell {
    /// Reads statements from the terminal and runs them, until the user leaves. A failed statement does not end
    /// the prompt. `history` is the file of earlier inputs.
    ///
    /// # Errors
    /// The server does not answer at the start, or the terminal fails.
    pub fn prompt(&mut self, history: Option<&Path>) -> Result<(), ShellError> {
        // This checks the address and the login before the user types anything.
        self.wait(self.server.execute(&json!({"ksql": "LIST TYPES;"}), Duration::ZERO))?;
        say(&format!("Connected to {}. Type `help` for help.", self.server.client.url()))?;
        self.is_interactive = true;
        let is_stale = Arc::new(AtomicBool::new(true));
        let mut editor = editor(Completer::new(&self.server, is_stale.clone())?);
        let mut history =
            history.map(|path| HistoryFile::open(path, editor.history_mut())).transpose();
        loop {
            if let Err(error) = &history {
                say(&format!("The shell cannot keep its history: {error}"))?;
                history = Ok(None);
            }
            let input = match editor.read_line(&Prompt)? {
                Signal::Success(input) => input,
                Signal::CtrlD => return Ok(()),
                _ => continue,
            };
            match Command::of(&input) {
                Some(Command::Exit) => return Ok(()),
                Some(Command::Help) => say(HELP)?,
                Some(Command::Clear) => editor.clear_screen()?,
                None => {
                    if let Ok(Some(file)) = &mut history
                        && let Err(error) = file.add(&input)
                    {
                        history = Err(error);
                    }
                    match self.run(&input, &mut BufWriter::new(io::stdout())) {
                        Ok(()) => {}
                        Err(error @ ShellError::Output(_)) => return Err(error),
                        // The terminal has echoed `^C`.
                        Err(ShellError::Interrupted) => say("")?,
                        Err(error) => say(&format!("Error: {error}"))?,
                    }
                    is_stale.store(true, Ordering::Relaxed);
                }
            }
        }
    }
}

fn say(text: &str) -> io::Result<()> {
    Printer::new(Output::Table, &mut io::stderr()).text(text)
}

fn editor(completer: Completer) -> Reedline {
    let mut keys = default_emacs_keybindings();
    let tab = ReedlineEvent::UntilFound(vec![
        ReedlineEvent::Menu(MENU.to_owned()),
        ReedlineEvent::MenuNext,
    ]);
    keys.add_binding(KeyModifiers::NONE, KeyCode::Tab, tab);
    Reedline::create()
        .use_bracketed_paste(true)
        .with_ansi_colors(false)
        .with_validator(Box::new(Prompt))
        .with_completer(Box::new(completer))
        .with_quick_completions(true)
        .with_partial_completions(true)
        .with_menu(ReedlineMenu::EngineCompleter(Box::new(
            ColumnarMenu::default().with_name(MENU).with_marker("sql> "),
        )))
        .with_edit_mode(Box::new(Emacs::new(keys)))
}

/// The words that steer the prompt. They need no semicolon.
enum Command {
    Exit,
    Help,
    Clear,
}

impl Command {
    fn of(input: &str) -> Option<Self> {
        match input.trim().trim_end_matches(';').to_lowercase().as_str() {
            "exit" | "quit" => Some(Self::Exit),
            "help" => Some(Self::Help),
            "clear" => Some(Self::Clear),
            _ => None,
        }
    }
}

struct Prompt;

impl reedline::Validator for Prompt {
    fn validate(&self, input: &str) -> ValidationResult {
        let is_spool =
            spool::argument(input.trim_start()).is_some() && !input.contains([';', '\n']);
        match is_spool || is_complete(input) || Command::of(input).is_some() {
            true => ValidationResult::Complete,
            false => ValidationResult::Incomplete,
        }
    }
}

impl reedline::Prompt for Prompt {
    fn render_prompt_left(&self) -> Cow<'_, str> {
        "".into()
    }

    fn render_prompt_right(&self) -> Cow<'_, str> {
        "".into()
    }

    fn render_prompt_indicator(&self, _: PromptEditMode) -> Cow<'_, str> {
        "sql> ".into()
    }

    fn render_prompt_multiline_indicator(&self) -> Cow<'_, str> {
        "     ".into()
    }

    fn render_prompt_history_search_indicator(&self, search: PromptHistorySearch) -> Cow<'_, str> {
        format!("search `{}`> ", search.term).into()
    }
}
