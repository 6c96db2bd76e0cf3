//! `headwater log compact`: has the brokers compact a topic now.
//!
//! Kafka's protocol has no word for it, so the order goes to each broker's port for operators, which
//! speaks HTTP.

use crate::connect::{block_on, with_admin};
use crate::exit::{Failure, Failures};
use crate::http;
use crate::options::Global;
use crate::outages::tell;
use crate::output::{print, printable};
use clap::Args;
use headwater_client::admin::{
    ClusterDescription, ConfigResource, DescribeCluster, DescribeConfigs,
};
use headwater_client::internal::http::Call;
use headwater_client::{Address, AdminClient};
use headwater_security::Secret;
use headwater_types::BrokerId;
use serde::Serialize;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::Path;

/// Has the running brokers compact a topic now.
#[derive(Debug, Args)]
pub struct Compact {
    /// The topic
    #[arg(value_name = "TOPIC")]
    topic: String,

    /// Ask only the broker with this `metrics.listener`; with TLS, put `https://` in front [default: each broker that has a replica]
    #[arg(long, value_name = "HOST:PORT")]
    metrics: Option<String>,

    /// A file with the brokers' `metrics.changes.token`; - is standard input
    #[arg(long = "token-file", value_name = "FILE", value_parser = read_token)]
    token: Option<Secret>,
}

#[derive(Debug, Serialize)]
struct Report<'a> {
    topic: &'a str,
    /// A line for each broker that has taken the order.
    answer: String,
    /// The brokers that have a replica and have not taken it.
    missed: Vec<i32>,
}

impl Compact {
    pub fn run(self, global: &Global) -> Result<(), Failures> {
        match &self.metrics {
            Some(address) => block_on(self.ask_one(address, global)),
            None => with_admin(global, |admin| self.ask_all(admin, global)),
        }
    }

    async fn ask_one(&self, address: &str, global: &Global) -> Result<(), Failures> {
        let answer = http::ask(address, self.order(), global).await?;
        self.print(answer, Vec::new(), global)
    }

    async fn ask_all(&self, admin: AdminClient, global: &Global) -> Result<(), Failures> {
        let cluster = match admin.describe_cluster(DescribeCluster::default()).await {
            // Beside a broker the command needs no options, whichever port the broker has for clients.
            Err(error) if global.bootstrap_server == Global::default().bootstrap_server => {
                tell(&format!("warning: only {} is asked: {error}", http::DEFAULT_ADDRESS));
                return self.ask_one(http::DEFAULT_ADDRESS, global).await;
            }
            cluster => cluster?,
        };
        let mut replicas = BTreeSet::new();
        for topic in admin.describe_topics([self.topic.clone()]).await.into_values() {
            replicas.extend(topic?.partitions.into_iter().flat_map(|one| one.replicas));
        }
        let (mut answers, mut missed) = (Vec::new(), Vec::new());
        for id in replicas {
            match self.ask_broker(&admin, &cluster, id, global).await {
                Ok(answer) => answers.push(format!("broker {id}: {answer}")),
                Err(failure) => missed.push((id.0, failure)),
            }
        }
        if answers.is_empty() {
            return Failures::check(missed.into_iter().map(|(_, failure)| failure).collect());
        }
        // Missed brokers are no failure, because scripts run the command on each machine in turn.
        for (id, failure) in &missed {
            tell(&format!("warning: broker {id} does not compact now: {failure}"));
        }
        if !missed.is_empty() {
            tell("by default a broker takes this order only from its own machine");
        }
        self.print(answers.join("\n"), missed.into_iter().map(|(id, _)| id).collect(), global)
    }

    async fn ask_broker(
        &self,
        admin: &AdminClient,
        cluster: &ClusterDescription,
        id: BrokerId,
        global: &Global,
    ) -> Result<String, Failure> {
        let broker = cluster.brokers.iter().find(|broker| broker.id == id);
        let broker =
            broker.ok_or_else(|| Failure::unreachable(format!("broker {id} is not running")))?;
        let call = DescribeConfigs {
            resources: [(ConfigResource::broker(id), None)].into(),
            ..Default::default()
        };
        let settings = admin.describe_configs(call).await.into_values().next().transpose()?;
        let setting = |name| settings.iter().flatten().find(|one| one.name == name)?.value.clone();
        let listener = setting("metrics.listener").unwrap_or_default();
        let has_tls =
            setting("metrics.ssl.enable").is_some_and(|value| value.eq_ignore_ascii_case("true"));
        let scheme = if has_tls { "https://" } else { "" };
        // An address such as 127.0.0.1:9404 may lead to another node, which then refuses.
        let meant = format!("{}/{id}", cluster.cluster_id.as_deref().unwrap_or_default());
        let mut first_failure = None;
        for address in addresses(&listener, &broker.host) {
            let mut order = self.order();
            order.headers.push(("headwater-node", meant.clone()));
            match http::ask(&format!("{scheme}{address}"), order, global).await {
                Ok(answer) => return Ok(answer),
                Err(failure) => first_failure = first_failure.or(Some(failure)),
            }
        }
        Err(first_failure.unwrap_or_else(|| {
            Failure::failed(format!("broker {id} has no `metrics.listener` with a fixed port"))
        }))
    }

    fn order(&self) -> Call<'static> {
        let token = self.token.as_ref().and_then(Secret::expose_text);
        let headers =
            Vec::from_iter(token.map(|token| ("authorization", format!("Bearer {token}"))));
        Call { headers, body: self.topic.clone().into(), ..Call::post("/compact") }
    }

    fn print(&self, answer: String, missed: Vec<i32>, global: &Global) -> Result<(), Failures> {
        print(global.output, &Report { topic: &self.topic, answer, missed }, |report, out| {
            report.answer.lines().try_for_each(|line| writeln!(out, "{}", printable(line)))
        })
    }
}

fn read_token(path: &str) -> Result<Secret, String> {
    crate::password::read(Path::new(path)).map(Secret::from).map_err(|failure| failure.to_string())
}

/// The addresses that may lead to a broker's `metrics.listener`.
fn addresses(listener: &str, advertised_host: &str) -> Vec<String> {
    let Some((host, port)) = listener.rsplit_once(':') else { return Vec::new() };
    let Ok(port @ 1..) = port.parse::<u16>() else { return Vec::new() };
    let host = host.trim_matches(['[', ']']);
    let is_everywhere = host.is_empty() || host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified());
    // With `metrics.remote.changes=false` the broker takes the order only on loopback.
    let hosts = if is_everywhere { vec![advertised_host, "127.0.0.1"] } else { vec![host] };
    hosts.into_iter().map(|host| Address { host: host.to_owned(), port }.to_string()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listener_on_all_interfaces_is_reached_by_the_advertised_host() {
        for listener in [":7", "0.0.0.0:7", "[::]:7"] {
            assert_eq!(addresses(listener, "b"), ["b:7", "127.0.0.1:7"]);
        }
        assert_eq!(addresses("[::1]:7", "b"), ["[::1]:7"]);
        assert!(addresses("", "b").is_empty() && addresses("b:0", "b").is_empty());
    }
}
