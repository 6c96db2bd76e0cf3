//! Turns the outcomes of all loads into tables and a plot.

use super::ledger::Outcome;
use crate::figures::{KAFKA, OURS, rounded, table};
use crate::page::Section;
use crate::plot::{Curve, Curves};
use std::time::Duration;

/// Each name, and the share of the latencies in millionths that it covers.
const PERCENTILES: [(&str, usize); 6] = [
    ("p50", 500_000),
    ("p90", 900_000),
    ("p99", 990_000),
    ("p99.9", 999_000),
    ("p99.99", 999_900),
    ("max", 1_000_000),
];

/// A cluster carries a rate if it reaches this share of it.
const CARRIED_MIN: f64 = 0.98;

/// One load on one cluster. Rates are in MB a second.
pub struct Row {
    pub broker: &'static str,
    pub rate: u32,
    pub outcome: Outcome,
    /// Of the consumer of old data.
    pub old_rate: f64,
    pub disk_read_rate: f64,
    pub broker_cores: f64,
    pub generator_cores: f64,
}

impl Row {
    fn is_carried(&self) -> bool {
        self.outcome.reached >= CARRIED_MIN
    }

    /// The broker's name in the manual.
    fn label(&self) -> &'static str {
        match self.broker {
            OURS => "Headwater",
            KAFKA => "Kafka",
            other => other,
        }
    }

    fn verdict(&self) -> &'static str {
        if self.is_carried() { "" } else { " (overloaded)" }
    }

    /// The percentiles of both latencies, in ms.
    fn latencies(&self) -> [(&'static str, [f64; 6]); 2] {
        [("produce", &self.outcome.produce), ("end to end", &self.outcome.end_to_end)].map(
            |(name, sorted)| (name, PERCENTILES.map(|(_, share)| percentile_ms(sorted, share))),
        )
    }
}

/// The nearest rank.
fn percentile_ms(sorted: &[Duration], millionths: usize) -> f64 {
    let rank = (sorted.len() * millionths).div_ceil(1_000_000);
    sorted.get(rank.saturating_sub(1)).map_or(f64::NAN, |latency| latency.as_secs_f64() * 1e3)
}

/// The rows are sorted by rate. The plot shows the highest rate that ours and Kafka both carry.
pub fn section(rows: &[Row]) -> Section {
    let pair = |rate| {
        let carried = |broker| {
            rows.iter().find(|row| (row.broker, row.rate) == (broker, rate) && row.is_carried())
        };
        Some([carried(OURS)?, carried(KAFKA)?])
    };
    let plot = rows.iter().rev().find_map(|row| pair(row.rate)).map(|[ours, kafka]| {
        let curves = [ours, kafka].into_iter().enumerate().flat_map(|(colour, row)| {
            row.latencies().into_iter().zip([false, true]).map(move |((name, ms), is_dashed)| {
                Curve {
                    name: format!("{}: {name}", row.label()),
                    colour,
                    is_dashed,
                    values: ms.to_vec(),
                }
            })
        });
        let title = format!("Latency in ms at {} MB/s (less is better)", ours.rate);
        Curves {
            title,
            labels: PERCENTILES.map(|(name, _)| name).to_vec(),
            curves: curves.collect(),
        }
        .draw()
    });
    Section { name: "production".to_owned(), table: summary(rows), plot }
}

/// All figures, also those that the page leaves out.
pub fn details(rows: &[Row]) -> String {
    format!("{}\n{}", latencies(rows), rates(rows))
}

fn summary(rows: &[Row]) -> String {
    let lines = rows.iter().filter(|row| [OURS, KAFKA].contains(&row.broker)).map(|row| {
        let [_, (_, ms)] = row.latencies();
        let [p50, p90, p99, _, _, max] = ms.map(rounded);
        let name = format!("{} MB/s, {}{}", row.rate, row.label(), row.verdict());
        [name, p50, p90, p99, max, format!("{:.2}", row.broker_cores)]
    });
    table(["end to end, in ms", "p50", "p90", "p99", "max", "brokers' cores"], lines)
}

fn latencies(rows: &[Row]) -> String {
    let lines = rows.iter().flat_map(|row| {
        let kafka = rows.iter().find(|other| (other.broker, other.rate) == (KAFKA, row.rate));
        let kafka = kafka.filter(|_| row.broker != KAFKA).map(Row::latencies);
        row.latencies().into_iter().enumerate().map(move |(index, (name, ms))| {
            let ([_, _, own, ..], peer) = (ms, kafka.as_ref().and_then(|both| both.get(index)));
            let ratio = peer.map(|(_, [_, _, peer, ..])| format!("{:.2}", own / peer));
            let [p50, p90, p99, p999, p9999, max] = ms.map(rounded);
            let name = format!("{} MB/s, {}: {name}", row.rate, row.broker);
            [name, p50, p90, p99, p999, p9999, max, ratio.unwrap_or_default()]
        })
    });
    let [p50, p90, p99, p999, p9999, max] = PERCENTILES.map(|(name, _)| name);
    table(["latency in ms", p50, p90, p99, p999, p9999, max, "p99 / Kafka's"], lines)
}

fn rates(rows: &[Row]) -> String {
    let lines = rows.iter().map(|row| {
        let verdict = row.verdict();
        [
            format!("{} MB/s, {}", row.rate, row.broker),
            format!("{:.1}{verdict}", row.outcome.reached * f64::from(row.rate)),
            format!("{:.1}", row.old_rate),
            format!("{:.1}", row.disk_read_rate),
            format!("{:.2}", row.broker_cores),
            format!("{:.2}", row.generator_cores),
        ]
    });
    let head = [
        "load",
        "MB/s reached",
        "MB/s of old data",
        "MB/s read from disk",
        "brokers' cores",
        "generator's cores",
    ];
    table(head, lines)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(broker: &'static str, rate: u32, reached: f64, step_ms: u64) -> Row {
        let produce: Vec<_> = (1..=1_000).map(|n| Duration::from_millis(n * step_ms)).collect();
        let outcome = Outcome { reached, end_to_end: produce.clone(), produce };
        Row {
            broker,
            rate,
            outcome,
            old_rate: 0.0,
            disk_read_rate: 0.0,
            broker_cores: 0.0,
            generator_cores: 0.0,
        }
    }

    #[test]
    fn a_percentile_is_the_nearest_rank() {
        let [(_, ms), _] = row(OURS, 1, 1.0, 1).latencies();
        assert_eq!(ms.map(f64::round), [500.0, 900.0, 990.0, 999.0, 1_000.0, 1_000.0]);
    }

    #[test]
    fn the_plot_shows_the_highest_rate_that_both_carry() {
        let kafka = [(5, 1.0), (25, 0.99), (50, 0.6)];
        let rows =
            kafka.map(|(rate, reached)| [row(OURS, rate, 1.0, 1), row(KAFKA, rate, reached, 4)]);
        let Section { table, plot, .. } = section(rows.as_flattened());
        assert!(plot.unwrap().title.contains("at 25 MB/s"));
        assert!(table.contains("| 50 MB/s, Kafka (overloaded) | 2,000 | 3,600 |"), "{table}");
        let table = details(rows.as_flattened());
        assert!(table.contains("| 50 MB/s, kafka | 30.0 (overloaded) |"), "{table}");
        assert!(table.lines().nth(2).unwrap().ends_with("| 0.25 |"), "{table}");
    }
}
