//! The totals of several processes, added up from the lines that each prints at its end.

use std::collections::BTreeMap;
use std::time::Duration;

/// The sums of several processes.
#[derive(Debug, Default)]
pub struct Sums {
    /// Whether a seed failed, or a process did.
    pub failed: bool,
    runs: u64,
    runs_failed: u64,
    hours: f64,
    events: u64,
    counts: BTreeMap<String, u64>,
    faults: BTreeMap<String, u64>,
}

impl Sums {
    /// Adds the numbers of a line.
    pub fn add(&mut self, line: &str) {
        if let Some(list) = line.strip_prefix("counts: ") {
            add_list(&mut self.counts, list);
        } else if let Some(list) = line.strip_prefix("faults: ") {
            add_list(&mut self.faults, list);
        } else {
            let before = |word: &str| line.split_once(word)?.0.split_whitespace().next_back();
            let count = |word| before(word).and_then(|text| text.parse().ok()).unwrap_or(0);
            self.runs += count(" runs");
            self.runs_failed += count(" failed");
            self.events += count(" events");
            self.hours += before(" hours").and_then(|text| text.parse().ok()).unwrap_or(0.0);
        }
    }

    /// All of it in words.
    pub fn tell(&self, took: Duration) -> String {
        let list = |sums: &BTreeMap<String, u64>| {
            sums.iter().map(|(name, sum)| format!("{sum} {name}")).collect::<Vec<_>>().join(", ")
        };
        let seconds = took.as_secs_f64().max(0.001);
        format!(
            "{} runs, {} failed; {:.1} hours in {seconds:.1} s ({:.0} times as fast); {} events\n\
             counts: {}\nfaults: {}",
            self.runs,
            self.runs_failed,
            self.hours,
            self.hours * 3_600.0 / seconds,
            self.events,
            list(&self.counts),
            list(&self.faults)
        )
    }
}

/// Adds a list like `12 Kill, 3 Stop`.
fn add_list(sums: &mut BTreeMap<String, u64>, list: &str) {
    for (number, name) in list.split(", ").filter_map(|item| item.split_once(' ')) {
        *sums.entry(name.to_owned()).or_default() += number.parse().unwrap_or(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_processes_are_added_up() {
        let mut sums = Sums::default();
        for line in [
            "100 runs, 1 failed; 3.960 hours in 12.0 s (1188 times as fast); 500 events",
            "counts: 10 operations, 7 records read",
            "faults: 4 Kill, 2 Stop",
            "1 runs, 0 failed; 0.040 hours in 3.0 s (48 times as fast); 100 events",
            "counts: 30 operations, 3 records read",
            "faults: 8 Kill",
        ] {
            sums.add(line);
        }
        assert_eq!(
            sums.tell(Duration::from_secs(16)),
            "101 runs, 1 failed; 4.0 hours in 16.0 s (900 times as fast); 600 events\n\
             counts: 40 operations, 10 records read\nfaults: 12 Kill, 2 Stop"
        );
    }
}
