//! Compares the settings of the source's brokers with ours. A mirror copies none of them.

use super::findings::{Findings, Side};
use super::{Pass, security, split_outcomes};
use headwater_client::AdminError;
use headwater_client::admin::{self, ConfigEntry, ConfigSource, DescribeCluster, DescribeConfigs};
use headwater_metadata::config::{
    Layers, broker_spec, describe_broker, is_portable, is_topic_default,
};
use headwater_metadata::image::{ConfigResource, Configs};
use headwater_protocol::extension::mirror::finding;
use std::collections::BTreeMap;

const OPEN_WITHOUT_ACL: &str = "allow.everyone.if.no.acl.found";

/// The configs that are set for one of the source's brokers.
async fn read(pass: &Pass<'_>) -> Result<Vec<ConfigEntry>, AdminError> {
    let cluster = pass.source.describe_cluster(DescribeCluster::default()).await?;
    let first = cluster.brokers.iter().map(|one| one.id).min();
    let resources = first.into_iter().map(|id| (admin::ConfigResource::broker(id), None));
    let call = DescribeConfigs { resources: resources.collect(), ..Default::default() };
    match split_outcomes(pass.source.describe_configs(call).await) {
        (_, Some(error)) => Err(error),
        (described, None) => {
            let entries = described.into_values().flatten();
            Ok(entries.filter(|entry| entry.source != ConfigSource::Default).collect())
        }
    }
}

/// Blocks a cut-over if a resource without ACLs is open to all in one cluster, and closed in the other.
pub(super) async fn compare_access(pass: &Pass<'_>, findings: &mut Findings) {
    let is_true = |text: &str| text.trim().eq_ignore_ascii_case("true");
    if !security::has_authorizer(pass) {
        return;
    }
    let ours = pass.shared.node.server().setting(OPEN_WITHOUT_ACL).is_some_and(|it| is_true(&it));
    let entries = match read(pass).await {
        Ok(entries) => entries,
        Err(error) => {
            return findings.record_failure(Side::Source, "read a broker's configs", &error, ours);
        }
    };
    let theirs = match entries.iter().find(|entry| entry.name == OPEN_WITHOUT_ACL) {
        None => false,
        Some(ConfigEntry { value: Some(value), .. }) => is_true(value),
        Some(_) => {
            let text = format!(
                "The source sets {OPEN_WITHOUT_ACL}, and hides the value. Check that it is {ours}, as here."
            );
            return findings.warn(finding::UNSUPPORTED, "", text);
        }
    };
    if theirs != ours {
        let text = format!("{OPEN_WITHOUT_ACL} is {theirs} at the source, and {ours} here.");
        findings.differ("", text);
    }
}

/// Names the source's settings that clients would miss here. The copies of topics get their defaults anyway.
pub(super) async fn check(pass: &Pass<'_>, findings: &mut Findings) {
    let entries = match read(pass).await {
        Ok(entries) => entries,
        Err(error) => {
            return findings.record_failure(Side::Source, "read a broker's configs", &error, false);
        }
    };
    let (image, server, none) = (pass.image(), pass.shared.node.server(), Configs::new());
    let cluster_default = image.configs(&ConfigResource::all_brokers()).map_or(&none, |set| &**set);
    let ours = describe_broker(Layers { server, cluster_default, broker: &none });
    let ours: BTreeMap<_, _> = ours.into_iter().map(|one| (one.name, one.value)).collect();
    let (mut unknown, mut different) = (Vec::new(), Vec::new());
    for ConfigEntry { name, value, .. } in entries {
        if !is_portable(&name) || is_topic_default(&name) {
            continue;
        } else if broker_spec(&name).is_none() {
            unknown.push(name);
        } else if let Some(value) = value {
            if ours.get(&name).and_then(Option::as_ref) != Some(&value) {
                different.push(format!("{name}={value}"));
            }
        } else if server.setting(&name).is_none() {
            different.push(name);
        }
    }
    for (mut names, problem) in [(unknown, "do not exist"), (different, "differ")] {
        if !names.is_empty() {
            names.sort();
            let list = names.join(", ");
            let text = format!("These configs of the source's brokers {problem} here: {list}");
            findings.warn(finding::UNSUPPORTED, "", text);
        }
    }
}
