//! `headwater cluster describe`.

use crate::commands::feature::{self, Feature};
use crate::exit::{Failure, Failures};
use crate::options::Format;
use crate::output::{JsonError, Table, conclude};
use crate::progress::shown_bytes;
use clap::Args;
use headwater_client::admin::{
    BrokerDescription, ClusterDescription, DescribeCluster, DescribeLogDirs, LogDirDescription,
};
use headwater_client::{AdminClient, BrokerVersions, Disposition};
use headwater_operations::PROBE_TIMEOUT;
use headwater_operations::cluster::drain;
use headwater_types::BrokerId;
use headwater_types::drill::is_drill;
use serde::Serialize;
use std::io::{self, Write};

/// Describes the cluster.
#[derive(Debug, Args)]
pub struct Describe {
    /// Also show fenced brokers: those that the controller keeps clients away from
    #[arg(long)]
    fenced: bool,

    /// Also show the brokers' log directories and their free space
    #[arg(long)]
    log_dirs: bool,
}

#[derive(Debug, Serialize)]
struct Report {
    cluster_id: Option<String>,
    is_drill: bool,
    controller: Option<i32>,
    brokers: Vec<Broker>,
    /// The number of fenced brokers that are left out.
    #[serde(skip)]
    hidden: usize,
    features: Vec<Feature>,
}

#[derive(Debug, Serialize)]
struct Broker {
    id: i32,
    host: String,
    port: i32,
    rack: Option<String>,
    fenced: bool,
    /// Whether it gets no new replicas, as after a drain.
    cordoned: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    log_dirs: Option<Vec<LogDir>>,
}

#[derive(Debug, Serialize)]
struct LogDir {
    path: String,
    total_bytes: Option<i64>,
    usable_bytes: Option<i64>,
    replicas: usize,
    replica_bytes: i64,
    error: Option<JsonError>,
}

impl Describe {
    pub async fn run(self, admin: &AdminClient, format: Format) -> Result<(), Failures> {
        let cluster = admin.describe_cluster(DescribeCluster { include_fenced: true }).await?;
        let versions = admin.broker_versions().await?;
        let mut failures = Vec::new();
        let mut report = report(&cluster, &versions);
        if !self.fenced {
            report.hidden = report.brokers.extract_if(.., |broker| broker.fenced).count();
        }
        if self.log_dirs {
            add_log_dirs(admin, &mut report, &mut failures).await;
        }
        let active = cluster.brokers.iter().filter(|broker| !broker.fenced);
        let active: Vec<_> = active.map(|broker| broker.id).collect();
        let cordoned = drain::cordoned(admin, &active).await;
        for broker in &mut report.brokers {
            broker.cordoned = cordoned.contains(&BrokerId(broker.id));
        }
        // With a quorum, a broker names any broker that forwards to the controller.
        match tokio::time::timeout(PROBE_TIMEOUT, admin.describe_quorum()).await {
            Ok(Ok(quorum)) => report.controller = Some(quorum.leader.0),
            // The cluster has ZooKeeper, or the user may not describe the quorum.
            Ok(Err(error)) if error.disposition() != Disposition::Retriable => {}
            Ok(Err(_)) | Err(_) => report.controller = None,
        }
        conclude(format, failures, &report, table)
    }
}

fn report(cluster: &ClusterDescription, versions: &BrokerVersions) -> Report {
    Report {
        cluster_id: cluster.cluster_id.clone(),
        is_drill: cluster.cluster_id.as_deref().is_some_and(is_drill),
        controller: cluster.controller.map(|broker| broker.0),
        brokers: cluster.brokers.iter().map(broker).collect(),
        hidden: 0,
        features: feature::features(versions),
    }
}

fn broker(broker: &BrokerDescription) -> Broker {
    Broker {
        id: broker.id.0,
        host: broker.host.clone(),
        port: broker.port,
        rack: broker.rack.clone(),
        fenced: broker.fenced,
        cordoned: false,
        log_dirs: None,
    }
}

async fn add_log_dirs(admin: &AdminClient, report: &mut Report, failures: &mut Vec<Failure>) {
    // A fenced broker takes no requests of clients.
    let reachable = report.brokers.iter().filter(|broker| !broker.fenced);
    let call = DescribeLogDirs {
        brokers: reachable.map(|broker| BrokerId(broker.id)).collect(),
        ..Default::default()
    };
    for (id, outcome) in admin.describe_log_dirs(call).await {
        match outcome {
            Ok(folders) => {
                if let Some(broker) = report.brokers.iter_mut().find(|broker| broker.id == id.0) {
                    broker.log_dirs = Some(folders.iter().map(log_dir).collect());
                }
            }
            Err(error) => failures.push(error.into()),
        }
    }
}

fn log_dir(folder: &LogDirDescription) -> LogDir {
    let sizes = folder.replicas.values().map(|replica| replica.size_bytes);
    LogDir {
        path: folder.path.clone(),
        total_bytes: folder.total_bytes,
        usable_bytes: folder.usable_bytes,
        replicas: folder.replicas.len(),
        replica_bytes: sizes.sum(),
        error: folder.error.clone().map(|refusal| JsonError::from(&refusal.into())),
    }
}

fn table(report: &Report, out: &mut dyn Write) -> io::Result<()> {
    let text = |text: Option<String>| text.unwrap_or_else(|| "unknown".to_owned());
    writeln!(out, "cluster     {}", text(report.cluster_id.clone()))?;
    if report.is_drill {
        writeln!(out, "drill       yes: it rehearses a restore, and cannot change the original")?;
    }
    writeln!(out, "controller  {}\n", text(report.controller.map(|id| id.to_string())))?;
    let mut brokers = Table::new([">BROKER", "HOST", ">PORT", "RACK", "STATE"]);
    for broker in &report.brokers {
        brokers.row([
            broker.id.to_string(),
            broker.host.clone(),
            broker.port.to_string(),
            broker.rack.clone().unwrap_or_default(),
            match (broker.fenced, broker.cordoned) {
                (true, _) => "fenced",
                (false, true) => "cordoned",
                (false, false) => "active",
            }
            .to_owned(),
        ]);
    }
    brokers.write(out)?;
    if report.hidden > 0 {
        writeln!(out, "and {} fenced; --fenced lists all brokers", report.hidden)?;
    }
    if report.brokers.iter().any(|broker| broker.log_dirs.is_some()) {
        writeln!(out)?;
        log_dirs(report).write(out)?;
    }
    if !report.features.is_empty() {
        writeln!(out)?;
        feature::table(&report.features).write(out)?;
    }
    Ok(())
}

fn log_dirs(report: &Report) -> Table {
    let size = |bytes: Option<i64>| {
        let known = bytes.and_then(|bytes| u64::try_from(bytes).ok());
        known.map(shown_bytes).unwrap_or_default()
    };
    let mut table =
        Table::new([">BROKER", "LOG-DIR", ">REPLICAS", ">SIZE", ">USABLE", ">TOTAL", "ERROR"]);
    for broker in &report.brokers {
        for folder in broker.log_dirs.iter().flatten() {
            table.row([
                broker.id.to_string(),
                folder.path.clone(),
                folder.replicas.to_string(),
                size(Some(folder.replica_bytes)),
                size(folder.usable_bytes),
                size(folder.total_bytes),
                folder.error.as_ref().map(|error| error.message.clone()).unwrap_or_default(),
            ]);
        }
    }
    table
}
