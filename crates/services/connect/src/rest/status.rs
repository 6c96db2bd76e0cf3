//! The statuses of connectors, as answers and as metrics.
//!
//! An error's text may quote a setting or a record. So only a caller who may read the config sees such texts.

use super::{Api, VERSION};
use crate::herder::{ConnectorInfo, ConnectorStatus, State, Status};
use headwater_client::internal::Page;
use headwater_connector::{Finding, Json, json};
use headwater_http::{Operation, Permissions, Principal, Resource};
use headwater_operations::iceberg::gaps::GAPS;
use headwater_settings::Secrets;

const HIDDEN_TRACE: &str = "The trace needs the permission DESCRIBE_CONFIGS on the connector.";

const TASK_STATES: [State; 5] =
    [State::Running, State::Paused, State::Failed, State::Unassigned, State::Restarting];

pub(super) fn may_read_config(caller: &Permissions, name: &str) -> bool {
    caller.allows(Operation::DescribeConfigs, Resource::Connector(name))
}

impl Api {
    pub(super) fn status(
        &self,
        caller: &Permissions,
        name: &str,
        stored: &ConnectorInfo,
        status: &ConnectorStatus,
    ) -> Json {
        let secrets = self.masked(&stored.config).secrets;
        let part = |task, status| part_status(caller, name, task, status, &secrets);
        let tasks: Json = status.tasks.iter().map(|(id, it)| part(Some(*id), it)).collect();
        let checked = may_read_config(caller, name).then(|| self.runtime.check(&stored.config));
        let warnings = checked.iter().flat_map(|it| &it.warnings);
        let warnings: Vec<String> = warnings.map(Finding::to_string).collect();
        without_nulls(json!({
            "name": name,
            "connector": part(None, &status.connector),
            "tasks": tasks,
            "type": self.type_of(&stored.config),
            "held": self.herder.is_held(name).then_some(true),
            "author": stored.author.as_ref().map(Principal::as_str),
            "warnings": Some(warnings).filter(|it| !it.is_empty()),
        }))
    }

    /// Each worker has the states of the whole group, so an alert does not depend on a task's own worker.
    pub(super) fn metrics(&self) -> Page {
        let (connectors, mut page, mut failed) = (self.herder.connectors(), Page::default(), 0);
        for name in &connectors {
            let Some(ConnectorStatus { connector, tasks }) = self.herder.status(name) else {
                continue;
            };
            let mut add = |metric, state: State, value: usize| {
                let state = state.name().to_lowercase();
                page.add(metric, &[("connector", name), ("state", &state)], value);
            };
            add("headwater_connect_connector_state", connector.state, 1);
            for state in TASK_STATES {
                let count = tasks.values().filter(|it| it.state == state).count();
                add("headwater_connect_connector_tasks", state, count);
            }
            failed += u64::from(connector.state == State::Failed);
        }
        page.add("headwater_connect_connectors", &[], connectors.len());
        page.add("headwater_connect_failed_connectors", &[], failed);
        page.add("headwater_connect_is_leader", &[], u8::from(self.herder.is_leader()));
        let cut = self.catalog.as_ref().map_or(0, super::CatalogApi::cut_responses);
        page.add("headwater_connect_catalog_cut_responses_total", &[], cut);
        self.tables.add_to(&mut page);
        self.runtime.add_metrics(&mut page);
        page.describe(include_str!("../metrics.md"));
        page
    }
}

/// The status of the connector `name`, or of one of its tasks.
pub(super) fn part_status(
    caller: &Permissions,
    name: &str,
    task: Option<usize>,
    status: &Status,
    secrets: &Secrets,
) -> Json {
    // Java's worker, or one of an earlier release, may have written the trace.
    let trace = status.trace.as_deref().map(|it| secrets.hide(it));
    let (mut trace, mut details) = (trace.as_deref(), status.details.clone());
    if !may_read_config(caller, name) {
        trace = trace.and(Some(HIDDEN_TRACE));
        if let Some(Json::Object(facts)) = &mut details {
            // Gaps have only offsets and fixed words.
            facts.retain(|name, value| value.is_number() || value.is_boolean() || name == GAPS);
        }
    }
    without_nulls(json!({
        "id": task,
        "state": status.state.name(),
        "worker_id": status.worker_id,
        "version": VERSION,
        "trace": trace,
        "details": details,
    }))
}

fn without_nulls(mut json: Json) -> Json {
    if let Json::Object(members) = &mut json {
        members.retain(|_, value| !value.is_null());
    }
    json
}
