//! Puts tables and plots into `docs/reference/performance.md`, each between the two comments that have its name.

use super::plot::Picture;
use anyhow::{Context, Result};
use headwater_harness::commands;

/// A generated part of the page.
pub struct Section {
    pub name: String,
    pub table: String,
    pub plot: Option<Picture>,
}

/// Replaces a section of the page, and its plot.
pub fn write(Section { name, table, plot }: &Section) -> Result<()> {
    let docs = commands::root()?.join("docs/reference");
    let path = docs.join("performance.md");
    let picture = plot.as_ref().map(|plot| format!("![{}](plots/{name}.svg)\n\n", plot.title));
    let content = format!("{}{table}", picture.unwrap_or_default());
    if let Some(plot) = plot {
        std::fs::create_dir_all(docs.join("plots"))?;
        std::fs::write(docs.join(format!("plots/{name}.svg")), &plot.svg)?;
    }
    let page = replaced(&std::fs::read_to_string(&path)?, name, &content)?;
    Ok(std::fs::write(path, page)?)
}

fn replaced(page: &str, name: &str, content: &str) -> Result<String> {
    let (begin, end) = (format!("<!-- {name} -->\n"), format!("<!-- end of {name} -->"));
    let missing = || format!("docs/reference/performance.md has no place for {name}");
    let (before, rest) = page.split_once(&begin).with_context(missing)?;
    let (_, behind) = rest.split_once(&end).with_context(missing)?;
    Ok(format!("{before}{begin}\n{content}\n{end}{behind}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_named_section_changes() {
        let page = "a\n<!-- x -->\nold\n<!-- end of x -->\nb\n";
        let wanted = "a\n<!-- x -->\n\nnew\n\n<!-- end of x -->\nb\n";
        assert_eq!(replaced(page, "x", "new\n").unwrap(), wanted);
        assert!(replaced(page, "y", "new\n").is_err());
    }

    #[test]
    fn the_page_has_a_place_for_each_section() {
        let page = std::fs::read_to_string(
            commands::root().unwrap().join("docs/reference/performance.md"),
        );
        for name in ["cpu-1", "cpu-3", "flight-1", "flight-3", "footprint"] {
            replaced(page.as_ref().unwrap(), name, "").unwrap();
        }
    }
}
