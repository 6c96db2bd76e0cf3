//! Finds the tables whose topics have lost rows, or will lose them.
//!
//! A topic that is only compacted keeps each key's last record, wherever its log starts.

use crate::catalogue::SOURCE;
use crate::limits::{ADVICE_TIME_MAX, WARNINGS_MAX};
use crate::refusal::{Outcome, Refusal};
use crate::session::starts_at_end;
use crate::shared::Shared;
use crate::topics::{self, Topics};
use headwater_client::admin::{ConfigResource, DescribeConfigs, OffsetSpec};
use headwater_sql_plan::{Catalog, Decision, Query, Source};
use headwater_sql_syntax::{Identifier, Name, SourceKind, Statement};
use std::collections::{BTreeMap, BTreeSet};
use tokio::time::timeout;

const POLICY: &str = "cleanup.policy";
const LIMITS: [&str; 2] = ["retention.ms", "retention.bytes"];

type Configs = BTreeMap<String, String>;

/// A table's topic whose log does not start at 0.
struct Loss {
    /// The reason and the fix.
    text: String,
    /// Retention still deletes its records. Any other topic may have all rows.
    is_ongoing: bool,
}

/// The warnings about the tables that a decision has declared.
pub(super) async fn of_new_tables(
    shared: &Shared,
    decision: &Decision,
    after: &Catalog,
) -> Vec<String> {
    let names = decision.changes.iter().filter_map(|it| it.key.strip_prefix(SOURCE));
    let tables = names.filter_map(|name| after.source(&Name::new(name)).ok());
    let tables = Vec::from_iter(tables.filter(|it| keeps_rows(it)));
    let names = Vec::from_iter(tables.iter().map(|it| &it.topic));
    let found = timeout(ADVICE_TIME_MAX, configs(shared, &names)).await.unwrap_or_default();
    let warning = |Source { name, topic, .. }: &Source| {
        format!(
            "Retention will delete the rows of the table {} that do not change, so a later query lacks \
             them. {}.",
            Identifier(name),
            fix(topic)
        )
    };
    let tables = tables.into_iter().filter(|it| found.get(&it.topic).is_some_and(expires));
    tables.take(WARNINGS_MAX).map(warning).collect()
}

fn expires(configs: &Configs) -> bool {
    configs.get(POLICY).is_some_and(|it| it.contains("delete"))
        && LIMITS.iter().any(|name| configs.get(*name).is_some_and(|it| !it.starts_with('-')))
}

/// Only a topic's source knows whether compaction would keep all rows and values.
fn fix(topic: &str) -> String {
    format!(
        "Follow the topic_warnings of its source connector, or run `headwater config alter --topic {topic} \
         --set retention.ms=-1 --set retention.bytes=-1`"
    )
}

/// The warnings with which a new query starts. A check that fails or takes too long gives none.
pub(super) async fn of_new_query(shared: &Shared, query: &Query, topics: &Topics) -> Vec<String> {
    let checked = timeout(ADVICE_TIME_MAX, check_new_query(shared, query, topics)).await;
    checked.ok().and_then(Result::ok).unwrap_or_default()
}

async fn check_new_query(shared: &Shared, query: &Query, topics: &Topics) -> Outcome<Vec<String>> {
    let sources = query.sources.iter().filter(|it| !starts_at_end(&query.settings, it.kind));
    let lost = lost_rows(shared, sources.collect(), topics).await?;
    let mut warnings = Vec::from_iter(lost.iter().map(may_lack_rows));
    let name = &query.sink.topic;
    if let Some(topic) = topics.get(name).filter(|_| query.view.is_some())
        && topics::offsets(&shared.admin, name, topic, OffsetSpec::Earliest).await?
            != topics::offsets(&shared.admin, name, topic, OffsetSpec::Latest).await?
    {
        warnings.push(format!(
            "The topic '{name}' has older records, so its readers may keep rows that the view lacks. \
             Delete them with RESET QUERY {}.",
            query.id
        ));
    }
    Ok(warnings)
}

/// Refuses a reset that could replace right results by wrong ones. Otherwise it gives the warnings.
pub(super) async fn of_reset(
    shared: &Shared,
    query: &Query,
    statement: &Statement,
    topics: &Topics,
) -> Outcome<Vec<String>> {
    let lost = lost_rows(shared, query.sources.iter().collect(), topics).await?;
    match (lost.iter().find(|it| it.is_ongoing), statement) {
        (Some(Loss { text, .. }), Statement::ResetQuery { is_forced: false, .. }) => {
            Err(Refusal::bad_statement(format_args!(
                "a reset may lose results, because {text}. To reset it with the remaining rows, run \
                 RESET QUERY {} FORCE",
                query.id
            )))
        }
        _ => Ok(lost.iter().map(may_lack_rows).collect()),
    }
}

fn may_lack_rows(Loss { text, .. }: &Loss) -> String {
    format!("The results may lack rows, because {text}.")
}

/// A table with windows is meant to lose its old rows.
fn keeps_rows(source: &Source) -> bool {
    source.kind == SourceKind::Table && source.window.is_none()
}

async fn lost_rows(shared: &Shared, sources: Vec<&Source>, topics: &Topics) -> Outcome<Vec<Loss>> {
    let tables =
        BTreeSet::from_iter(sources.iter().filter(|it| keeps_rows(it)).map(|it| &it.topic));
    let mut cut = Vec::new();
    for name in tables {
        let Some(topic) = topics.get(name) else { continue };
        let firsts = topics::offsets(&shared.admin, name, topic, OffsetSpec::Earliest).await?;
        cut.extend(firsts.iter().any(|first| *first > 0).then_some(name));
    }
    let found = configs(shared, &cut).await;
    let loss = |topic: &String| {
        let configs = found.get(topic);
        let is_ongoing = configs.is_some_and(expires);
        let text = match configs.and_then(|it| it.get(POLICY)) {
            Some(policy) if policy == "compact" => return None,
            Some(_) if is_ongoing => format!(
                "the table's topic '{topic}' has lost its oldest records. {}. After that, let the source \
                 send all rows again",
                fix(topic)
            ),
            Some(_) => format!(
                "the table's topic '{topic}' has lost its oldest records. Let its source send all rows \
                 again, unless it has done so since"
            ),
            None => format!(
                "the table's topic '{topic}' may have lost its oldest records. The server needs \
                 DESCRIBE_CONFIGS on it to tell"
            ),
        };
        Some(Loss { text, is_ongoing })
    };
    Ok(cut.into_iter().filter_map(loss).collect())
}

/// The settings that decide on retention. It leaves out a topic whose settings the server cannot read.
async fn configs(shared: &Shared, topics: &[&String]) -> BTreeMap<String, Configs> {
    let mut found = BTreeMap::new();
    if topics.is_empty() {
        return found;
    }
    let names = Vec::from_iter(LIMITS.into_iter().chain([POLICY]).map(str::to_owned));
    let resources = topics.iter().map(|it| (ConfigResource::topic(*it), Some(names.clone())));
    let call = DescribeConfigs { resources: resources.collect(), ..Default::default() };
    for (topic, entries) in shared.admin.describe_configs(call).await {
        let Ok(entries) = entries else { continue };
        found.insert(
            topic.name,
            entries.into_iter().filter_map(|it| Some((it.name, it.value?))).collect(),
        );
    }
    found
}
