//! "Did you mean" suggestions for errors about unknown settings.

/// The closest known name, if it is close enough for `name` to be a typo.
///
/// ```
/// let known = ["group.id", "client.id"];
/// assert_eq!(headwater_types::nearest("gruop_id", known.into_iter()), Some("group.id"));
/// assert_eq!(headwater_types::nearest("acks", known.into_iter()), None);
/// ```
pub fn nearest<'a>(name: &str, known: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    // Tolerate about one typo in four characters, but at most five, the length of one wrong word.
    let length = name.chars().count();
    let tolerated = (length / 4).clamp(1, 5);
    known
        .filter(|candidate| candidate.chars().count().abs_diff(length) <= tolerated)
        .map(|candidate| (distance(name, candidate), candidate))
        .filter(|(slips, _)| *slips <= tolerated)
        .min_by_key(|(slips, _)| *slips)
        .map(|(_, candidate)| candidate)
}

/// The edit distance: insertions, deletions, replacements and swaps of adjacent characters (optimal string alignment).
/// Ignores case and the choice of separator (`_`, `-`, `.`).
fn distance(a: &str, b: &str) -> usize {
    let fold = |c: char| if matches!(c, '_' | '-') { '.' } else { c.to_ascii_lowercase() };
    let folded = |name: &str| name.chars().map(fold).collect::<String>();
    strsim::osa_distance(&folded(a), &folded(b))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn distance_counts_edits() {
        for (a, b, slips) in [
            ("", "", 0),
            ("", "abc", 3),
            ("abc", "", 3),
            ("log.dirs", "log.dirs", 0),
            ("log_dirs", "log.dirs", 0),
            ("Log.Dirs", "log.dirs", 0),
            ("log.dir", "log.dirs", 1),
            ("log.dris", "log.dirs", 1),
            ("kitten", "sitting", 3),
        ] {
            assert_eq!(distance(a, b), slips, "{a} {b}");
        }
    }

    #[test]
    fn nearest_suggests_only_close_names() {
        let known = ["log.dirs", "log.dir", "num.partitions", "listeners", "retention.ms"];
        let ask = |name| nearest(name, known.into_iter());
        assert_eq!(ask("log.drs"), Some("log.dirs"));
        assert_eq!(ask("num.partition"), Some("num.partitions"));
        assert_eq!(ask("lisetners"), Some("listeners"));
        assert_eq!(ask("entirely.different"), None);
        assert_eq!(ask("x"), None);
    }
}
