//! Runs each command of the command line.

use super::pages::{self, own_file};
use super::{Site, Texts, User};

const WRONG_USAGE: i32 = 2;

pub fn run_all(site: &Site, user: User) -> Texts {
    let (file, mut texts) = (own_file("commands.txt"), Texts::default());
    let page = pages::reference("commands");
    for usage in page.split("```text\nheadwater ").skip(1) {
        let words = usage.split_whitespace().take_while(|it| it.starts_with(char::is_lowercase));
        let command = format!("headwater {}", words.collect::<Vec<_>>().join(" "));
        let has_line =
            file.contains(&format!("{command} ")) || file.contains(&format!("{command}\n"));
        assert!(has_line, "commands.txt needs a line for {command}");
    }
    for line in pages::lines(&file) {
        let (code, text) = site.run(user, line);
        assert!(code != WRONG_USAGE || !text.contains("--help"), "{line}: {text}");
        texts.add(format!("{}: {line}", user.0), text);
    }
    texts
}
