//! Turns the measurements of a comparison into tables and plots.

use super::page::Section;
use super::plot::Plot;
use anyhow::{Context, Result};
use serde_json::Value;
use std::collections::BTreeMap;

/// The names of the brokers in a comparison.
pub const OURS: &str = "ours";
pub const REPLICATED: &str = "replicated";
pub const SLOW_DISK: &str = "slow-disk";
pub const BASELINE: &str = "baseline";
pub const KAFKA: &str = "kafka";

/// The cells of a comparison, in their order.
pub struct Figures(Vec<Cell>);

#[derive(Default)]
struct Cell {
    name: String,
    what: String,
    unit: String,
    /// By broker, one figure for each pair.
    runs: BTreeMap<String, Vec<f64>>,
}

impl Figures {
    /// Reads the JSON lines of `side-by-side`.
    pub fn parse(lines: &str) -> Result<Self> {
        let mut cells: Vec<Cell> = Vec::new();
        for line in lines.lines() {
            let run: Value = serde_json::from_str(line)?;
            let missing = || format!("a member is missing in {line}");
            let text = |name| run.get(name).and_then(Value::as_str).map(str::to_owned);
            let text = |name| text(name).with_context(missing);
            let name = text("cell")?;
            let mut cell = match cells.pop_if(|last| last.name == name) {
                Some(last) => last,
                None => Cell { name, what: text("what")?, unit: text("unit")?, ..Cell::default() },
            };
            let figure = run.get("cost").and_then(Value::as_f64).with_context(missing)?;
            cell.runs.entry(text("broker")?).or_default().push(figure);
            cells.push(cell);
        }
        Ok(Self(cells))
    }
}

impl Cell {
    fn of(&self, broker: &str) -> &[f64] {
        self.runs.get(broker).map_or(&[], Vec::as_slice)
    }

    /// A broker's figure over Kafka's, pair by pair.
    fn ratios(&self, broker: &str) -> Vec<f64> {
        self.ratios_over(broker, KAFKA)
    }

    fn ratios_over(&self, broker: &str, peer: &str) -> Vec<f64> {
        self.of(broker).iter().zip(self.of(peer)).map(|(own, other)| own / other).collect()
    }
}

/// The upper one of two middle figures. It is not a number where there are none.
pub fn median(figures: &[f64]) -> f64 {
    let mut sorted = figures.to_vec();
    sorted.sort_by(f64::total_cmp);
    sorted.get(sorted.len() / 2).copied().unwrap_or(f64::NAN)
}

/// The median and the range.
fn spread(ratios: &[f64]) -> String {
    let [least, most] =
        [f64::min, f64::max].map(|pick| ratios.iter().copied().fold(f64::NAN, pick));
    format!("{:.2} ({least:.2} to {most:.2})", median(ratios))
}

/// Keeps two digits, because the third is noise.
pub fn rounded(figure: f64) -> String {
    let step = 10_f64.powf(figure.log10().floor() - 1.0);
    let decimals = (-step.log10()).round().max(0.0) as usize;
    let text = format!("{:.decimals$}", (figure / step).round() * step);
    match text.split_at_checked(text.len().wrapping_sub(3)) {
        Some((thousands, rest)) if figure >= 1_000.0 => format!("{thousands},{rest}"),
        _ => text,
    }
}

/// A table whose first column holds words, and the others numbers.
pub fn table<const N: usize>(
    head: [&str; N],
    rows: impl IntoIterator<Item = [String; N]>,
) -> String {
    let rule = format!("| --- |{}\n", " ---: |".repeat(N - 1));
    let rows: String = rows.into_iter().map(|row| format!("| {} |\n", row.join(" | "))).collect();
    format!("| {} |\n{rule}{rows}", head.join(" | "))
}

fn on(nodes: u16) -> String {
    if nodes == 1 { "one node".to_owned() } else { format!("{nodes} nodes") }
}

/// The CPU time of ours with each durability, and of Kafka.
pub fn cpu(nodes: u16, Figures(cells): &Figures) -> Section {
    let rows = cells.iter().map(|cell| {
        let [ours, replicated, kafka] =
            [OURS, REPLICATED, KAFKA].map(|broker| rounded(median(cell.of(broker))));
        let [ratio, replicated_ratio] = [OURS, REPLICATED].map(|one| spread(&cell.ratios(one)));
        let name = format!("{}: {}", cell.name, cell.what);
        [name, cell.unit.clone(), kafka, ours, ratio, replicated, replicated_ratio]
    });
    let head = ["workload", "unit", "Kafka", "Headwater", "ratio", "`replicated`", "ratio"];
    let bars = |cell: &Cell| [OURS, REPLICATED].map(|broker| median(&cell.ratios(broker)));
    let plot = Plot {
        title: format!("CPU time on {}, as a share of Apache Kafka's (less is better)", on(nodes)),
        series: ["default: syncs each write", "durability=replicated: Kafka's promise"],
        groups: cells.iter().map(|cell| (cell.name.clone(), bars(cell))).collect(),
    };
    Section { name: format!("cpu-{nodes}"), table: table(head, rows), plot: Some(plot.draw()) }
}

/// The records a second of one producer, on this disk and on a slow one. Each comes with its bare loop. In `synced`,
/// Kafka syncs each write too.
pub fn flight(
    nodes: u16,
    fast: (&Figures, f64),
    synced: &Figures,
    slow: (&Figures, f64),
) -> Section {
    let (mut rows, mut groups) = (Vec::new(), Vec::new());
    for ((cell, synced), slow_cell) in fast.0.0.iter().zip(&synced.0).zip(&slow.0.0) {
        let kafka = median(cell.of(KAFKA));
        let flight = format!("{} in flight", cell.name.trim_start_matches("flight-"));
        let slow_ratios: Vec<_> = slow_cell.of(SLOW_DISK).iter().map(|ours| ours / kafka).collect();
        groups.push((flight.clone(), [median(&cell.ratios(OURS)), median(&slow_ratios)]));
        let cases = [
            ("", cell.of(KAFKA), cell.of(OURS), cell.ratios(OURS), fast.1),
            (", Kafka syncs too", synced.of(KAFKA), synced.of(OURS), synced.ratios(OURS), fast.1),
            (", syncs 2 ms longer", cell.of(KAFKA), slow_cell.of(SLOW_DISK), slow_ratios, slow.1),
        ];
        rows.extend(cases.map(|(case, kafka, ours, ratios, bare)| {
            let (kafka, ours) = (median(kafka), median(ours));
            let (name, of_bare) = (format!("{flight}{case}"), format!("{:.2}", ours / bare));
            [name, rounded(kafka), rounded(ours), spread(&ratios), rounded(bare), of_bare]
        }));
    }
    let head = [&on(nodes), "Kafka", "Headwater", "ratio", "disk alone", "Headwater / disk alone"];
    let plot = Plot {
        title: format!("Records a second on {}, over Apache Kafka's (more is better)", on(nodes)),
        series: ["this disk", "syncs 2 ms longer"],
        groups,
    };
    Section { name: format!("flight-{nodes}"), table: table(head, rows), plot: Some(plot.draw()) }
}

/// Ours beside an earlier release, on this disk and on the slow one.
pub fn baseline(nodes: u16, [cpu, fast, slow]: [&Figures; 3]) -> String {
    let parts = [(cpu, OURS, ""), (fast, OURS, ""), (slow, SLOW_DISK, ", syncs 2 ms longer")];
    let rows = parts.into_iter().flat_map(|(Figures(cells), broker, disk)| {
        cells.iter().map(move |cell| {
            let [earlier, ours] = [BASELINE, broker].map(|one| rounded(median(cell.of(one))));
            let ratio = spread(&cell.ratios_over(broker, BASELINE));
            [format!("{}{disk}", cell.name), cell.unit.clone(), earlier, ours, ratio]
        })
    });
    table([&on(nodes), "unit", "baseline", "ours", "ours / baseline"], rows)
}

/// The memory of ours and of Kafka, and the time of our start.
pub fn footprint(idle: [Option<u64>; 2], most: [Option<u64>; 2], start_ms: f64) -> Section {
    let row = |what: &str, both: [Option<u64>; 2]| {
        let [ours, kafka] = both.map(|mb| mb.map(|mb| format!("{mb} MB")).unwrap_or_default());
        [what.to_owned(), kafka, ours]
    };
    // The kernel's peak may miss pages that it has reclaimed since.
    let ([our_idle, kafka_idle], [our_most, kafka_most]) = (idle, most);
    let most = [our_most.max(our_idle), kafka_most.max(kafka_idle)];
    let start = "from the start in a new directory to the first acknowledged record";
    let rows = [
        row("resident when idle", idle),
        row("peak resident, over all workloads", most),
        [start.to_owned(), String::new(), format!("{} ms", rounded(start_ms))],
    ];
    let table = table(["measure", "Kafka", "Headwater"], rows);
    Section { name: "footprint".to_owned(), table, plot: None }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_keep_two_digits() {
        let told = [0.0456, 0.4, 2.34, 15.5, 367.0, 6_940.0, 123_456.0].map(rounded);
        assert_eq!(told, ["0.046", "0.40", "2.3", "16", "370", "6,900", "120,000"]);
    }

    #[test]
    fn ratios_are_those_of_pairs() {
        let runs = [
            (OURS, [1, 3, 2]),
            (REPLICATED, [1, 1, 1]),
            (BASELINE, [2, 4, 8]),
            (KAFKA, [10, 4, 4]),
        ];
        let lines = runs.iter().flat_map(|(broker, costs)| {
            costs.map(|cost| {
                format!(r#"{{"cell":"c","what":"w","unit":"u","broker":"{broker}","cost":{cost}}}"#)
            })
        });
        let figures = Figures::parse(&lines.collect::<Vec<_>>().join("\n")).unwrap();
        let row = "| c: w | u | 4.0 | 2.0 | 0.50 (0.10 to 0.75) | 1.0 | 0.25 (0.10 to 0.25) |";
        assert_eq!(cpu(1, &figures).table.lines().nth(2), Some(row));
        let (none, row) = (Figures(Vec::new()), "| c | u | 4.0 | 2.0 | 0.50 (0.25 to 0.75) |");
        assert_eq!(baseline(1, [&figures, &none, &none]).lines().nth(2), Some(row));
    }
}
