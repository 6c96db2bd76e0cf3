//! The services keep the settings and routes of releases 0.1.1 (039070b3), 0.1.2 (c0e33b7e) and 0.1.3 (b67b13b5).
//!
//! A release's directory lists what the earlier lists lack. The lists never change.

/// The lists of this name from all releases.
macro_rules! released {
    ($list:literal) => {
        concat!(
            include_str!(concat!("../v0_1_1/", $list)),
            include_str!(concat!("../v0_1_2/", $list)),
            include_str!(concat!("../v0_1_3/", $list)),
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
