//! The futures, settings and routes of release 0.1.1, commit 039070b3. The lists never change.

mod futures;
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
