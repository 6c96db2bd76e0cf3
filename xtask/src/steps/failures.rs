//! Finds the failed tests in a step's output, which is often too long for a CI log.

/// The summary of a step has so many lines for each test, and so many in all.
const TEST_LINES_MAX: usize = 12;
const LINES_MAX: usize = 100;
const LINE_CHARS_MAX: usize = 400;

/// The name of each failed test, and its output from its first panic on.
pub fn summary(output: &str) -> Vec<String> {
    let of_test = |report: &str| {
        let mut lines = report.lines().take_while(|it| *it != "failures:");
        let name = lines.next().and_then(|it| it.strip_suffix(" stdout ----"))?;
        let lines = Vec::from_iter(lines.filter(|it| !it.is_empty()));
        let panic = lines.iter().position(|it| it.contains(" panicked at ")).unwrap_or(0);
        let shown = lines.iter().skip(panic).take(TEST_LINES_MAX);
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
        assert!(summary("test c ... ok\n").is_empty());
    }
}
