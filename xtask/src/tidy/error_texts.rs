//! Users search the troubleshooting page for the text of an error, so each text that it quotes must occur in the source.
//!
//! The texts are the code spans in the first column of the page's tables. `…` stands for a value.

use super::Finding;
use super::links::Files;

const PAGE: &str = "docs/operating/troubleshooting.md";

pub fn check(files: &Files) -> Vec<Finding> {
    let texts = quoted(files.get(PAGE).map_or("", String::as_str));
    if texts.is_empty() {
        return vec![Finding::new(PAGE, "no table of this page quotes an error")];
    }
    let products = files.iter().filter(|(path, _)| is_product(path));
    let lines: Vec<String> = products.flat_map(|(_, text)| lines_with_strings(text)).collect();
    let is_missing = |text: &&str| !lines.iter().any(|line| contains_in_order(line, text));
    let finding = |text| {
        Finding::new(PAGE, format!("no message in the source has `{text}`: quote the current text"))
    };
    texts.into_iter().filter(is_missing).map(finding).collect()
}

fn quoted(page: &str) -> Vec<&str> {
    let first_cells = page.lines().filter_map(|line| line.strip_prefix('|')?.split('|').next());
    first_cells.flat_map(|cell| cell.split('`').skip(1).step_by(2)).collect()
}

fn is_product(path: &str) -> bool {
    (path.starts_with("crates/") || path.starts_with("bins/"))
        && path.ends_with(".rs")
        && !path.contains("/tests")
}

/// The lines that have a string, without comments and unit tests. A string that continues after a backslash is one line.
fn lines_with_strings(source: &str) -> Vec<String> {
    let (mut lines, mut joined) = (Vec::new(), String::new());
    for line in source.lines().take_while(|line| *line != "mod tests {").map(str::trim_start) {
        joined.push_str(line.strip_suffix('\\').unwrap_or(line));
        if !line.ends_with('\\') {
            lines.push(std::mem::take(&mut joined));
        }
    }
    lines.retain(|line| line.contains('"') && !line.starts_with("//"));
    lines
}

fn contains_in_order(line: &str, text: &str) -> bool {
    text.split('…').try_fold(line, |rest, words| Some(rest.split_once(words)?.1)).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn findings(path: &str, source: &str) -> usize {
        let page = "| Error | Fix |\n|---|---|\n| `the disk … is full`, *Foreign* | Run `df`. |\n";
        let files = [(PAGE, page), (path, source)];
        check(&files.map(|(path, text)| (path.to_owned(), text.to_owned())).into()).len()
    }

    #[test]
    fn a_quoted_error_must_be_a_message_of_the_product() {
        let good = "fail(\"the disk {name} is \\\n    full\");";
        assert_eq!(findings("crates/a/src/lib.rs", good), 0);
        assert_eq!(findings("crates/a/tests/main.rs", good), 1);
        for bad in [
            "fail(\"the disk {name} has no room\");",
            "fail(\"it is full: the disk {name}\");",
            "// \"the disk a is full\"",
            "mod tests {\n\"the disk a is full\"",
        ] {
            assert_eq!(findings("crates/a/src/lib.rs", bad), 1, "{bad}");
        }
        assert_eq!(check(&Files::new()).len(), 1);
    }
}
