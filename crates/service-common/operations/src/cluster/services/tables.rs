//! Asks the brokers which topics have an Iceberg table, and whether a task writes it.

use super::in_time;
use crate::cluster::tables::{self, Pace, Risk, TableFacts};
use crate::groups::places::logs;
use crate::iceberg::{self, TableSettings};
use crate::layout::Layout;
use headwater_client::AdminClient;
use std::collections::BTreeMap;

/// The topics with tables. It leaves out the tables that wait on purpose, as on a standby or in a drill.
#[derive(Debug, Default)]
pub struct Tables {
    pub topics: Vec<String>,
    pub settings: BTreeMap<String, TableSettings>,
    /// The topics that no task reads.
    pub unserved: Vec<String>,
    /// The topics with dead letters that nobody has replayed or deleted.
    pub with_dead_letters: Vec<String>,
    /// The topics whose retention or compaction may soon overtake their table.
    pub risks: BTreeMap<String, Risk>,
    /// The parts that could not be read, each with the reason.
    pub unchecked: Vec<String>,
}

impl Tables {
    pub async fn read(admin: &AdminClient, layout: &Layout) -> Self {
        let mut tables = Self::default();
        let found = in_time(with_tables(admin, layout, &mut tables.unchecked)).await;
        tables.settings = tables.noted("the topics with tables", found);
        tables.topics = tables.settings.keys().cloned().collect();
        let (served, dead) = tokio::join!(
            in_time(async { Ok(iceberg::served(admin, &tables.topics).await) }),
            in_time(with_dead_letters(admin, layout, &tables.topics))
        );
        let served = served.unwrap_or_default();
        for topic in &tables.topics {
            match served.get(topic) {
                Some(true) => {}
                Some(false) => tables.unserved.push(topic.clone()),
                None => tables.unchecked.push(format!("group {}", iceberg::group_name(topic))),
            }
        }
        tables.with_dead_letters = tables.noted("the tables' dead letters", dead);
        tables
    }

    /// Fills `risks`. `facts` has the reports of the tasks, by topic.
    pub async fn read_risks(&mut self, admin: &AdminClient, facts: &BTreeMap<String, TableFacts>) {
        let paces = Vec::from_iter(self.settings.iter().map(|(topic, settings)| {
            let pace = facts.get(topic).map(|it| it.pace).unwrap_or_default();
            (topic, settings, if self.unserved.contains(topic) { Pace::Stalled } else { pace })
        }));
        let mut errors = Vec::new();
        let found = in_time(async { Ok(tables::risks(admin, paces, &mut errors).await) }).await;
        let part = "the tables' retention";
        self.risks = self.noted(part, found);
        self.unchecked.extend(errors.first().map(|why| format!("{part} ({why})")));
    }

    fn noted<T: Default>(&mut self, part: &str, outcome: Result<T, String>) -> T {
        outcome
            .inspect_err(|why| self.unchecked.push(format!("{part} ({why})")))
            .unwrap_or_default()
    }
}

async fn with_tables(
    admin: &AdminClient,
    layout: &Layout,
    unchecked: &mut Vec<String>,
) -> Result<BTreeMap<String, TableSettings>, String> {
    let topics: Vec<String> = layout.topics().into_iter().map(|topic| topic.name).collect();
    let settings = iceberg::settings(admin, &topics).await;
    let error = settings.values().find_map(|outcome| outcome.as_ref().err());
    unchecked.extend(error.map(|error| format!("the topics with tables ({error})")));
    let found = settings.into_iter().filter_map(|(topic, outcome)| Some((topic, outcome.ok()??)));
    let mut found = BTreeMap::from_iter(found);
    let topics = Vec::from_iter(found.keys().cloned());
    let held = iceberg::held(admin, &topics).await.map_err(|error| error.to_string())?;
    found.retain(|topic, _| !held.contains_key(topic));
    Ok(found)
}

async fn with_dead_letters(
    admin: &AdminClient,
    layout: &Layout,
    topics: &[String],
) -> Result<Vec<String>, String> {
    let owners: BTreeMap<String, &String> =
        topics.iter().map(|it| (iceberg::dead_letter_topic(it), it)).collect();
    let partitions =
        layout.partitions.keys().filter(|key| owners.contains_key(&key.topic)).cloned().collect();
    let mut errors = Vec::new();
    let logs = logs(admin, &partitions, &mut errors).await;
    let filled = logs.iter().filter(|(_, log)| !log.is_empty());
    let mut found =
        Vec::from_iter(filled.filter_map(|(key, _)| owners.get(&key.topic).copied().cloned()));
    found.dedup();
    match errors.first() {
        Some(error) if found.is_empty() => Err(error.to_string()),
        _ => Ok(found),
    }
}
