//! The things that have configs, in options and in reports.

use clap::Args;
use headwater_client::admin::{ConfigResource, ConfigResourceKind};
use headwater_types::BrokerId;

/// Whose configs: at least one of these.
#[derive(Debug, Args)]
#[group(required = true, multiple = true)]
pub struct Whose {
    /// A topic; may be given several times
    #[arg(long, short, value_name = "NAME")]
    topic: Vec<String>,

    /// A broker; may be given several times
    #[arg(long, value_name = "ID", value_parser = clap::value_parser!(i32).range(0..))]
    broker: Vec<i32>,

    /// The default of every broker that has no value of its own
    #[arg(long)]
    cluster: bool,

    /// A group; may be given several times
    #[arg(long, value_name = "ID")]
    group: Vec<String>,
}

impl Whose {
    /// In the protocol's terms.
    pub fn resources(&self) -> Vec<ConfigResource> {
        let topics = self.topic.iter().map(ConfigResource::topic);
        let brokers = self.broker.iter().map(|&id| ConfigResource::broker(BrokerId(id)));
        let groups = self
            .group
            .iter()
            .map(|name| ConfigResource { kind: ConfigResourceKind::Group, name: name.clone() });
        let cluster = self.cluster.then(ConfigResource::cluster_default);
        topics.chain(brokers).chain(cluster).chain(groups).collect()
    }
}

/// A thing that has configs, as JSON names it.
#[derive(Debug, Clone, serde::Serialize)]
pub struct Resource {
    /// `topic`, `broker`, `cluster` or `group`.
    #[serde(rename = "type")]
    pub kind: String,
    /// Its name or id; null for the cluster's default.
    pub name: Option<String>,
}

impl From<&ConfigResource> for Resource {
    fn from(resource: &ConfigResource) -> Self {
        if *resource == ConfigResource::cluster_default() {
            return Self { kind: "cluster".to_owned(), name: None };
        }
        Self { kind: resource.kind.to_string(), name: Some(resource.name.clone()) }
    }
}
