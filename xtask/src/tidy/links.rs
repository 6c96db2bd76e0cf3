//! Links must lead somewhere: those in Markdown files, and the paths of pages in messages and comments. The index must
//! name each page of the manual.

use super::Finding;
use std::collections::{BTreeMap, BTreeSet};

const INDEX: &str = "docs/README.md";
const CONTRIBUTORS_INDEX: &str = "docs/contributing/README.md";

/// The paths of all files, from the workspace's root, and the text of those that have one.
pub type Files = BTreeMap<String, String>;

pub fn check(files: &Files) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (path, text) in files {
        // The links in the head of a generated page count from that page.
        let targets = match path.ends_with(".md") && !path.ends_with("/head.md") {
            true => links(path, text),
            false => mentioned_pages(text),
        };
        let broken = targets.iter().filter_map(|target| problem(files, target));
        findings.extend(broken.map(|message| Finding::new(path, message)));
    }
    let pages = files.keys().filter(|path| path.starts_with("docs/") && path.ends_with(".md"));
    for page in pages.filter(|page| *page != INDEX) {
        let has_own_index = page.starts_with("docs/contributing/") && page != CONTRIBUTORS_INDEX;
        let index = if has_own_index { CONTRIBUTORS_INDEX } else { INDEX };
        let is_indexed = links(index, files.get(index).map_or("", String::as_str)).contains(page);
        if !is_indexed {
            let message = format!("no reader finds this page: add it to {index}");
            findings.push(Finding::new(page, message));
        }
    }
    findings
}

fn problem(files: &Files, target: &str) -> Option<String> {
    let (path, anchor) = target.split_once('#').unwrap_or((target, ""));
    let Some(text) = files.get(path) else {
        let is_directory = files.keys().any(|file| file.starts_with(&format!("{path}/")));
        return (!is_directory).then(|| format!("it links to {path}, which does not exist"));
    };
    let is_found = anchor.is_empty() || !path.ends_with(".md") || anchors(text).contains(anchor);
    (!is_found).then(|| format!("it links to {target}, but that page has no such heading"))
}

/// The lines outside code blocks.
fn prose(text: &str) -> impl Iterator<Item = &str> {
    let mut is_code = false;
    text.lines().filter(move |line| {
        is_code ^= line.trim_start().starts_with("```");
        !is_code
    })
}

/// The targets of a page's relative links, from the workspace's root.
fn links(page: &str, text: &str) -> Vec<String> {
    let outside_spans = prose(text).map(|line| line.split('`').step_by(2).collect::<String>());
    let mut targets = Vec::new();
    for line in outside_spans {
        let written = line.split("](").skip(1).filter_map(|rest| Some(rest.split_once(')')?.0));
        targets.extend(written.filter(|it| !it.contains(':')).map(|it| resolved(page, it)));
    }
    targets
}

/// The target of a relative link, from the workspace's root.
pub fn resolved(page: &str, link: &str) -> String {
    if link.starts_with('#') {
        return format!("{page}{link}");
    }
    let mut parts: Vec<&str> = page.split('/').collect();
    parts.pop();
    for part in link.split('/') {
        match part {
            "" | "." => {}
            ".." if parts.last().is_some_and(|last| *last != "..") => drop(parts.pop()),
            _ => parts.push(part),
        }
    }
    parts.join("/")
}

/// The paths of pages in a text, with their anchors.
fn mentioned_pages(text: &str) -> Vec<String> {
    let words = text.split(|it: char| !it.is_ascii_alphanumeric() && !"/.#-_".contains(it));
    let paths = words.map(|word| word.trim_start_matches(['.', '/']).trim_end_matches('.'));
    let is_page =
        |it: &&str| it.starts_with("docs/") && (it.ends_with(".md") || it.contains(".md#"));
    paths.filter(is_page).map(str::to_owned).collect()
}

/// The anchors of a page's headings, as GitHub makes them.
fn anchors(text: &str) -> BTreeSet<String> {
    let mut anchors = BTreeSet::new();
    for heading in prose(text).filter(|line| line.starts_with('#')) {
        let words = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        let plain = words.replace(|it: char| !it.is_alphanumeric() && !"-_".contains(it), "");
        let numbered = (1..).map(|number| format!("{plain}-{number}"));
        let free = std::iter::once(plain.clone()).chain(numbered).find(|it| !anchors.contains(it));
        anchors.extend(free);
    }
    anchors
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `D` stands for the manual's directory, so that this file names no missing page.
    fn places(path: &str, text: &str) -> Vec<String> {
        let page = "# The `a.b` page\n```\n# code\n```\n## Twice\n## Twice\n";
        let files = [("D/README.md", "[a](x/a.md)"), ("D/x/a.md", page), (path, text)];
        let files =
            files.map(|(path, text)| (path.replace("D/", "docs/"), text.replace("D/", "docs/")));
        check(&files.into()).into_iter().map(|finding| finding.place).collect()
    }

    #[test]
    fn links_need_their_file_and_heading() {
        let good = "# Top\n[a](../D/x/a.md#the-ab-page) [`b`](../D/x/a.md#twice-1) [c](../D/x) [d](#top) \
                    [e](https://example.org) `f[1](g)`\n```\n[h](i)\n```";
        assert_eq!(places("b/c.md", good), [""; 0]);
        for bad in ["[a](D/x/a.md)", "[a](../D/x/a.md#code)", "[a](#top)", "[a](../../D/x/a.md)"] {
            assert_eq!(places("b/c.md", bad), ["b/c.md"], "{bad}");
        }
    }

    #[test]
    fn messages_name_only_pages_that_exist_and_the_index_names_all() {
        assert_eq!(places("a.rs", "see D/x/a.md. Or `../D/x/a.md#twice`"), [""; 0]);
        assert_eq!(places("a.rs", "\"see D/a.md.\""), ["a.rs"]);
        assert_eq!(places("D/b.md", "").len(), 1);
    }
}
