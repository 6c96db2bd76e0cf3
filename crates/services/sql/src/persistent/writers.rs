//! Tells a query which other queries write its sources, so that it waits for their backlog.

use crate::catalogue::{Content, Run};
use crate::shared::Shared;
use headwater_sql_plan::{Query, QueryKind};
use headwater_streams::StreamsHandle;
use headwater_streams::internal::WriterInput;
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;

/// Keeps the application's writers equal to the catalog's.
pub(super) async fn follow(shared: &Shared, query: &Query, handle: &StreamsHandle) -> Infallible {
    let mut changes = shared.catalogue.content.clone();
    // By application. A run keeps its topics.
    let mut known = BTreeMap::<String, Vec<WriterInput>>::new();
    loop {
        let content = shared.catalogue.now();
        known.retain(|name, _| content.runs.values().any(|run| run.application == *name));
        for source in &query.sources {
            let mut steps = Vec::new();
            for writer in upstream(&content, query, &source.topic) {
                let Some(run) = content.runs.get(&writer.id) else { continue };
                let inputs = || inputs(shared, writer, run).unwrap_or_default();
                steps
                    .extend_from_slice(known.entry(run.application.clone()).or_insert_with(inputs));
            }
            handle.set_writers(&source.topic, steps);
        }
        drop(content);
        if changes.changed().await.is_err() {
            return std::future::pending().await;
        }
    }
}

/// The queries whose results reach a topic. A writer comes before its readers.
/// The list is empty if they read the results of `reader`, because they would wait for each other.
fn upstream<'a>(content: &'a Content, reader: &Query, topic: &str) -> Vec<&'a Query> {
    let writers = |topic: &str| {
        let queries = content.catalog.queries().filter(|it| it.kind != QueryKind::SourceTable);
        Vec::from_iter(queries.filter(|it| it.sink.topic == topic).map(|it| (it, false)))
    };
    let (mut open, mut seen, mut sorted) = (writers(topic), BTreeSet::new(), Vec::new());
    while let Some((query, is_expanded)) = open.pop() {
        if query.id == reader.id {
            return Vec::new();
        } else if is_expanded {
            sorted.push(query);
        } else if seen.insert(&query.id) {
            open.push((query, true));
            open.extend(query.sources.iter().flat_map(|source| writers(&source.topic)));
        }
    }
    sorted
}

/// The sources and the repartition topics, in the order in which rows pass them.
fn inputs(shared: &Shared, query: &Query, run: &Run) -> Option<Vec<WriterInput>> {
    let plan = query.topology(&run.application, &shared.runtime(&query.id)).ok()?.plan().ok()?;
    // The topics are numbered in the order of their operators.
    let read = BTreeSet::from_iter(plan.subtopologies.iter().flat_map(|one| &one.sources));
    let input = |index: &usize| {
        let topic = &plan.topics.get(*index)?.name;
        let starts = run.starts.get(topic).map(|it| it.offsets.clone()).unwrap_or_default();
        Some(WriterInput::new(&run.application, topic, starts))
    };
    read.into_iter().map(input).collect()
}
