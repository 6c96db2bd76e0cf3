//! Copies the configs that are set on the source's groups, such as a share group's isolation level.
//!
//! The mirror owns them in the same way as [ACLs and quotas](super::security).

use super::findings::{Findings, Side};
use super::security::{Entries, Entry, apply, is_unsupported, length_prefixed, report};
use super::{Pass, groups, split_outcomes};
use headwater_client::AdminError;
use headwater_client::admin::{self, ConfigSource, DescribeConfigs, GroupType};
use headwater_metadata::command::{
    Command, ConfigChange, ConfigOp, IncrementalAlterConfigs, ResourceChanges,
};
use headwater_metadata::config::TableRules;
use headwater_metadata::image::{ConfigResource, ConfigResourceKind, Configs, Image};
use headwater_protocol::extension::mirror::finding;
use headwater_types::ErrorCode;
use std::collections::BTreeMap;
use std::sync::Arc;

const PREFIX: &str = "group-config:";

#[derive(Clone, PartialEq)]
struct GroupConfig {
    group: Arc<str>,
    name: Arc<str>,
    value: Arc<str>,
}

impl Entry for GroupConfig {
    fn text(&self) -> String {
        format!("the config {}={} of group '{}'", self.name, self.value, self.group)
    }
}

pub(super) fn resource(group: Arc<str>) -> ConfigResource {
    ConfigResource { kind: ConfigResourceKind::Group, name: group }
}

/// The keys are stored, so their format must not change.
fn keyed(group: &Arc<str>, configs: &Configs) -> Entries<GroupConfig> {
    let each = configs.iter().map(|(name, value)| {
        let config = GroupConfig { group: group.clone(), name: name.clone(), value: value.clone() };
        (format!("{PREFIX}{}:{name}", length_prefixed(group)), config)
    });
    each.collect()
}

fn local(pass: &Pass<'_>, image: &Image) -> Entries<GroupConfig> {
    let mut all = Entries::new();
    for (resource, configs) in image.config_resources() {
        if resource.kind == ConfigResourceKind::Group && pass.config.includes_group(&resource.name)
        {
            all.extend(keyed(&resource.name, configs));
        }
    }
    all
}

/// The source's groups that may have configs.
async fn list(pass: &Pass<'_>) -> Result<Vec<String>, AdminError> {
    match pass.source.list_config_resources([admin::ConfigResourceKind::Group]).await {
        Ok(resources) => return Ok(resources.into_iter().map(|one| one.name).collect()),
        Err(error) if is_unsupported(&error) => {}
        Err(error) if error.error_code() == Some(ErrorCode::ClusterAuthorizationFailed) => {}
        Err(error) => return Err(error),
    }
    // Kafka before 4.1 cannot list them. Configs only affect the newer types of groups.
    let (mut listed, error) = groups::list(pass.source).await;
    listed.retain(|one| {
        matches!(one.kind, GroupType::Consumer | GroupType::Share | GroupType::Streams)
    });
    match error {
        Some(error) => Err(error),
        None => Ok(listed.into_iter().map(|one| one.group).collect()),
    }
}

async fn describe(pass: &Pass<'_>) -> Result<BTreeMap<Arc<str>, Configs>, AdminError> {
    let mut names = list(pass).await?;
    names.retain(|name| pass.config.includes_group(name));
    let kind = admin::ConfigResourceKind::Group;
    let resources = names.into_iter().map(|name| (admin::ConfigResource { kind, name }, None));
    let call = DescribeConfigs { resources: resources.collect(), ..Default::default() };
    let mut outcomes = pass.source.describe_configs(call).await;
    // That is the answer of Kafka before 4.0, which has no group configs.
    let is_unknown = |error: &AdminError| error.error_code() == Some(ErrorCode::InvalidRequest);
    outcomes.retain(|_, outcome| !outcome.as_ref().is_err_and(is_unknown));
    let (described, error) = split_outcomes(outcomes);
    if let Some(error) = error {
        return Err(error);
    }
    let mut all = BTreeMap::new();
    for (resource, entries) in described {
        let own = entries.into_iter().filter(|entry| entry.source == ConfigSource::DynamicGroup);
        let own = own.filter_map(|entry| Some((entry.name.into(), entry.value?.into())));
        all.insert(resource.name.into(), own.collect());
    }
    Ok(all)
}

/// Returns the source's configs that this cluster honours. Each other one blocks a cut-over, as does a failed read.
async fn read(pass: &Pass<'_>, findings: &mut Findings) -> Option<Entries<GroupConfig>> {
    let described = match describe(pass).await {
        Ok(described) => described,
        Err(error) => {
            findings.record_failure(Side::Source, "read the configs of groups", &error, true);
            return None;
        }
    };
    let mut all = Entries::new();
    if described.is_empty() {
        return Some(all);
    }
    let rules = TableRules::of((**pass.shared.node.server()).clone());
    for (group, configs) in described {
        let (accepted, refused) = rules.honoured(&resource(group.clone()), &configs);
        for (name, reason) in refused {
            let value = configs.get(&name).map_or("", |value| &**value);
            let text = format!("Group '{group}' cannot have {name}={value} here: {reason}");
            findings.differ(&group, text);
        }
        all.extend(keyed(&group, &accepted));
    }
    Some(all)
}

/// Reports the configs that a copy would lose.
pub(super) async fn check(pass: &Pass<'_>, findings: &mut Findings) {
    read(pass, findings).await;
}

/// Lists the configs that differ between the clusters, and changes nothing.
pub(super) async fn compare(pass: &Pass<'_>, findings: &mut Findings) {
    if let Some(source) = read(pass, findings).await {
        report(pass, &source, |image| local(pass, image), findings);
    }
}

/// Copies the configs, and reports the differences that remain.
pub(super) async fn copy(pass: &Pass<'_>, findings: &mut Findings) {
    let Some(source) = read(pass, findings).await else { return };
    if let Err(error) = apply(pass, PREFIX, &source, &local(pass, &pass.image()), alter).await {
        findings.warn(finding::ERROR, "", format!("Cannot copy the configs of groups: {error}"));
    }
    report(pass, &source, |image| local(pass, image), findings);
}

/// Builds one command with the configs by group, because a command may name a group only once.
fn alter(configs: &[GroupConfig], is_set: bool) -> Command {
    let mut by_group: BTreeMap<Arc<str>, Vec<ConfigChange>> = BTreeMap::new();
    for GroupConfig { group, name, value } in configs {
        let (op, value) = match is_set {
            true => (ConfigOp::Set, Some(value.to_string())),
            false => (ConfigOp::Delete, None),
        };
        let change = ConfigChange { name: name.to_string(), op, value };
        by_group.entry(group.clone()).or_default().push(change);
    }
    let each = by_group.into_iter();
    let each = each.map(|(group, changes)| ResourceChanges { resource: resource(group), changes });
    let command = IncrementalAlterConfigs { resources: each.collect(), validate_only: false };
    Command::IncrementalAlterConfigs(command)
}
