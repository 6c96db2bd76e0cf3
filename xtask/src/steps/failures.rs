//! Finds the failed tests in a step's output, which is often too long for a CI log.

/// The summary of a step has so many lines for each panic, and so many in all.
const PANIC_LINES_MAX: usize = 12;
const LINES_MAX: usize = 100;
const LINE_CHARS_MAX: usize = 400;

/// The name of each failed test, and its output from each panic on. A task may have panicked on purpose before the
/// test failed, so the first panic is not enough.
pub fn summary(output: &str) -> Vec<String> {
    let of_test = |report: &str| {
        let mut lines = report.lines().take_while(|it| *it != "failures:");
        let name = lines.next().and_then(|it| it.strip_suffix(" stdout ----"))?;
        let lines = Vec::from_iter(lines.filter(|it| !it.is_empty()));
        let is_panic = |line: &str| line.contains(" panicked at ");
        let first = lines.iter().position(|it| is_panic(it)).unwrap_or(0);
        let panics = lines.get(first..)?.chunk_by(|_, next| !is_panic(next));
        let shown = panics.flat_map(|panic| {
            panic.iter().take_while(|it| **it != "stack backtrace:").take(PANIC_LINES_MAX)
        });
        let shown = shown.map(|it| format!("    {it:.LINE_CHARS_MAX$}"));
        Some(Vec::from_iter(std::iter::once(name.to_owned()).chain(shown)))
    };
    output.split("\n---- ").skip(1).filter_map(of_test).flatten().take(LINES_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_summary_has_each_failed_test_and_its_reason() {
        let output = "test a ... FAILED\n\nfailures:\n\n---- a stdout ----\nnoise\n\nthread 'a' panicked at a.rs:1:1:\nwhy\n\n\
                      ---- b stdout ----\nError: gone\n\nfailures:\n    a\n    b\n\ntest c ... ok\n";
        let expected =
            ["a", "    thread 'a' panicked at a.rs:1:1:", "    why", "b", "    Error: gone"];
        assert_eq!(summary(output), expected);
        let two = "\n---- a stdout ----\nthread 't' panicked at t.rs\nstack backtrace:\n  0: f\nthread 'a' panicked at a.rs\nwhy\n";
        let expected =
            ["a", "    thread 't' panicked at t.rs", "    thread 'a' panicked at a.rs", "    why"];
        assert_eq!(summary(two), expected);
        assert!(summary("test c ... ok\n").is_empty());
    }
}
