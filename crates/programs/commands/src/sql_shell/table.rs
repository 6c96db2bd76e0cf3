//! The layout of a table. In a window, the widest columns shrink and their cells wrap, so no text is lost.

use unicode_width::{UnicodeWidthChar, UnicodeWidthStr};

use crate::sql_shell::output::printable;

const GAP: &str = "  ";

/// A narrower column cannot be read, so a table with very many columns passes the window.
const WIDTH_MIN: usize = 4;

/// A wider cell does not widen its column, because all other rows would get the padding.
const WIDTH_MAX: usize = 200;

pub(crate) struct Table {
    widths: Vec<usize>,
    wraps: bool,
}

/// The width of each column's widest cell.
pub(crate) fn widths(rows: &[Vec<String>]) -> Vec<usize> {
    let column = |index| rows.iter().filter_map(move |row| row.get(index));
    let count = rows.first().map_or(0, Vec::len);
    (0..count)
        .map(|index| column(index).map(|cell| printable(cell).width()).max().unwrap_or(0))
        .collect()
}

impl Table {
    pub(crate) fn new(headings: &[&str], mut widths: Vec<usize>, window: Option<usize>) -> Self {
        widths.resize(headings.len(), 0);
        for (width, heading) in widths.iter_mut().zip(headings) {
            *width = printable(heading).width().max(*width);
        }
        let fits = |cap: &usize| {
            let total: usize = widths.iter().map(|width| width.min(cap) + GAP.len()).sum();
            window.is_none_or(|window| total <= window + GAP.len())
        };
        let cap = (WIDTH_MIN..=WIDTH_MAX).rev().find(fits).unwrap_or(WIDTH_MIN);
        Self {
            widths: widths.iter().map(|width| cap.min(*width)).collect(),
            wraps: window.is_some(),
        }
    }

    /// The headings with a rule below them.
    pub(crate) fn head(&self, headings: &[&str]) -> String {
        let rule: Vec<String> = self.widths.iter().map(|width| "-".repeat(*width)).collect();
        self.row(&headings.iter().map(|heading| (*heading).to_owned()).collect::<Vec<_>>())
            + &self.row(&rule)
    }

    /// The lines of a row.
    pub(crate) fn row(&self, cells: &[String]) -> String {
        let cells: Vec<String> = cells.iter().map(|cell| printable(cell)).collect();
        let mut rests: Vec<&str> = cells.iter().map(String::as_str).collect();
        let mut lines = String::new();
        loop {
            let mut line = String::new();
            for (rest, width) in rests.iter_mut().zip(&self.widths) {
                let part;
                (part, *rest) = if self.wraps { wrap(rest, *width) } else { (*rest, "") };
                line.extend([part, &" ".repeat(width.saturating_sub(part.width())), GAP]);
            }
            lines.extend([line.trim_end(), "\n"]);
            if rests.iter().zip(&self.widths).all(|(rest, _)| rest.is_empty()) {
                return lines;
            }
        }
    }
}

/// Splits off at least one character and at most the width, after a space if there is one.
fn wrap(text: &str, width: usize) -> (&str, &str) {
    let (mut used, mut after_space) = (0, None);
    for (at, c) in text.char_indices() {
        used += c.width().unwrap_or(0);
        if used > width && at > 0 {
            return text.split_at(after_space.unwrap_or(at));
        }
        if c == ' ' {
            after_space = Some(at + 1);
        }
    }
    (text, "")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn printed(window: Option<usize>, cells: [&str; 2]) -> String {
        let (headings, rows) = (["ID", "NOTE"], [cells.map(str::to_owned).to_vec()]);
        let table = Table::new(&headings, widths(&rows), window);
        table.head(&headings) + &table.row(&rows[0])
    }

    #[test]
    fn only_a_window_makes_the_widest_column_wrap() {
        let cells = ["123", "left at the-back-door"];
        assert_eq!(
            printed(None, cells),
            "ID   NOTE\n---  ---------------------\n123  left at the-back-door\n"
        );
        assert_eq!(printed(Some(26), cells), printed(None, cells));
        assert_eq!(
            printed(Some(15), cells),
            "ID   NOTE\n---  ----------\n123  left at\n     the-back-d\n     oor\n"
        );
    }

    #[test]
    fn wide_letters_take_two_places_and_a_tiny_window_loses_nothing() {
        assert_eq!(printed(Some(1), ["注文書", "x"]), "ID    NOTE\n----  ----\n注文  x\n書\n");
    }

    #[test]
    fn a_terminal_gets_no_orders() {
        assert!(printed(None, ["\u{1b}[2J", "a\nb\u{9b}"]).ends_with("\\u{1b}[2J  a\\nb\\u{9b}\n"));
    }
}
