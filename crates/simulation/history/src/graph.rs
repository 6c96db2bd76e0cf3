//! The dependency graph of operations. Write-write (ww) edges connect the writers of adjacent values, and write-read
//! (wr) edges lead from a value's writer to its readers.

use crate::anomaly::{Anomaly, Kind, Step};
use crate::cycles::Graph;
use crate::history::{Row, slice};
use crate::log::{Log, writer};
use crate::operation::OperationId;
use crate::report::Report;

/// Looks for cycles.
pub(crate) fn check(log: &Log<'_>, report: &mut Report) {
    let rows = &log.history.operations;
    let both = |row: &Row| !row.sends.is_empty() && !row.reads.is_empty();
    if rows.iter().any(both) {
        read_cycles(log, report);
    }
    // A cycle with ww edges needs an operation that touches the log at two positions.
    if rows.iter().any(|row| row.sends.len() > 1 || both(row)) {
        legal_cycles(log, report);
    }
}

/// The wr edges between different operations. Readers without sends are omitted, because they have no outgoing edges.
fn reads<'l>(log: &'l Log<'_>) -> impl Iterator<Item = (Edge, &'l Row, &'l Row)> {
    let history = log.history;
    let readers = history.operations.iter().zip(0..).filter(|(row, _)| !row.sends.is_empty());
    readers.flat_map(move |(row, reader)| {
        slice(&log.reads, &row.reads).iter().filter_map(move |place| {
            let send = log.entries.get(place.entry as usize)?.send;
            let (from, OperationId(writer)) = writer(history, send)?;
            (writer != reader).then_some((Edge { writer, reader, send }, from, row))
        })
    })
}

struct Edge {
    writer: u32,
    reader: u32,
    send: u32,
}

/// Finds cycles of only wr edges among `read_committed` operations.
fn read_cycles(log: &Log<'_>, report: &mut Report) {
    let strict =
        || reads(log).filter(|(_, from, to)| !from.reads.is_empty() && to.flags.read_committed);
    let edges: Vec<_> = strict().map(|(edge, ..)| (edge.writer, edge.reader)).collect();
    if edges.is_empty() {
        return;
    }
    let graph = Graph::new(log.history.operations.len(), edges);
    let components = graph.components();
    let mut told = vec![false; components.sizes.len()];
    for node in 0..log.history.operations.len() as u32 {
        let Some(component) = components.cyclic(node) else { continue };
        let Some(told) = told.get_mut(component as usize).filter(|told| !**told) else { continue };
        *told = true;
        report.met_illegally(Kind::ReadCycle, || {
            let cycle = graph.cycle(node, &components);
            let next = cycle.iter().cycle().skip(1);
            let steps = cycle.iter().zip(next).filter_map(|(&writer, &reader)| {
                let (edge, ..) =
                    strict().find(|(edge, ..)| (edge.writer, edge.reader) == (writer, reader))?;
                let send = log.history.sends.get(edge.send as usize)?;
                Some(Step {
                    writer: OperationId(writer),
                    reader: OperationId(reader),
                    key: send.key,
                    value: send.value,
                })
            });
            Anomaly::ReadCycle { steps: steps.collect() }
        });
    }
}

/// Counts cycles with ww edges. They are legal, because Kafka does not isolate writes.
fn legal_cycles(log: &Log<'_>, report: &mut Report) {
    let nodes = log.history.operations.len();
    let mut edges = Vec::new();
    for key in &log.keys {
        let mut before = None;
        for entry in slice(&log.entries, &key.entries) {
            let Some((_, OperationId(id))) = writer(log.history, entry.send) else { continue };
            if let Some(before) = before.replace(id)
                && before != id
            {
                edges.push((before, id));
            }
        }
    }
    let writes = Graph::new(nodes, edges.clone()).components();
    for _ in writes.sizes.iter().filter(|size| **size > 1) {
        report.met_legally(Kind::WriteCycle);
    }
    let wr: Vec<_> = reads(log).map(|(edge, ..)| (edge.writer, edge.reader)).collect();
    if wr.is_empty() {
        return;
    }
    edges.extend(&wr);
    let all = Graph::new(nodes, edges).components();
    let mut mixed = vec![false; all.sizes.len()];
    for (writer, reader) in wr {
        if let Some(component) = all.cyclic(writer)
            && all.cyclic(reader) == Some(component)
            && let Some(mixed) = mixed.get_mut(component as usize)
        {
            *mixed = true;
        }
    }
    for _ in mixed.into_iter().filter(|mixed| *mixed) {
        report.met_legally(Kind::MixedCycle);
    }
}
