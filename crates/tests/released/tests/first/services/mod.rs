//! The services keep the settings and routes of releases 0.1.1 (commit 039070b3) and 0.1.2 (commit c0e33b7e).
//!
//! A release's directory lists what the earlier lists lack. The lists never change.

/// The lists of this name from all releases.
macro_rules! released {
    ($list:literal) => {
        concat!(
            include_str!(concat!("../v0_1_1/", $list)),
            include_str!(concat!("../v0_1_2/", $list)),
        )
    };
}

mod routes;
mod settings;

/// The lines of a list that begin with this service, without its name.
fn lines_of(service: &str, list: &'static str) -> Vec<&'static str> {
    let lines = list.lines().filter_map(|line| line.strip_prefix(service)?.strip_prefix(' '));
    let lines: Vec<_> = lines.collect();
    assert!(!lines.is_empty(), "{service}");
    lines
}

fn properties(pairs: &str) -> std::collections::BTreeMap<String, String> {
    let pairs = pairs.split_whitespace().map(|pair| pair.split_once('=').unwrap());
    pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}
