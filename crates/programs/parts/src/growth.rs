//! Grows the topics of the services to their replication factor, once the cluster has the brokers.
//!
//! A node does that as itself for its embedded services. A service with other brokers does it as its own user.

use crate::node::{Node, Settings};
use crate::part::{Context, Facts, Part, Run, Running};
use headwater_client::internal::ExponentialBackoff;
use headwater_client::{AdminClient, BrokerId};
use headwater_operations::services::{GROWTH_INTERVAL, Grower, ServiceTopics};
use std::sync::Arc;
use std::time::Duration;

pub(crate) const NAME: &str = "growth";

/// The longest pause after a failed round.
const PAUSE_MAX: Duration = Duration::from_secs(60);

struct Growth {
    node: Arc<Node>,
    topics: ServiceTopics,
}

/// Gives `None` if no topic can grow.
pub(crate) fn part(context: &Context) -> Option<Arc<dyn Part>> {
    let node = context.node.clone().filter(|node| !node.is_alone)?;
    Some(Arc::new(Growth { node, topics: context.service_topics()? }))
}

impl Growth {
    fn admin(&self) -> Result<AdminClient, String> {
        let mut settings: Settings = self.node.identity.clone()?.client;
        let address = self.node.listeners.first().and_then(|own| own.address.get());
        settings.extend(address.map(|address| ("bootstrap.servers".to_owned(), address.clone())));
        settings.insert("client.id".to_owned(), "headwater-platform".to_owned());
        AdminClient::from_properties(settings).map_err(|error| error.to_string())
    }
}

/// Grows the topics of a service that has its own brokers. It never ends.
pub(crate) async fn of_service(part: &str, settings: &Settings, admin: AdminClient) {
    let mut topics = ServiceTopics::default();
    add_topics(&mut topics, part, settings);
    grow(Grower::new(None, topics), || Ok(admin.clone())).await;
}

/// Tells whether the part has topics.
pub(crate) fn add_topics(topics: &mut ServiceTopics, part: &str, settings: &Settings) -> bool {
    match part {
        "registry" => topics.add_registry(settings),
        "connect" => topics.add_connect(settings),
        "sql" => topics.add_sql(settings),
        _ => return false,
    }
    true
}

/// It connects again after an error, so that it reads renewed stores.
async fn grow(mut grower: Grower, connect: impl Fn() -> Result<AdminClient, String>) {
    let (mut kept, mut last_error) = (None, String::new());
    // It is never reset, because a missing permission fails only some of the rounds.
    let mut backoff = ExponentialBackoff::new(GROWTH_INTERVAL, PAUSE_MAX);
    loop {
        let admin = kept.take().map_or_else(&connect, Ok);
        let pause = match round(&mut grower, admin).await {
            Ok(admin) => {
                kept = Some(admin);
                GROWTH_INTERVAL
            }
            Err(error) => {
                if error != last_error {
                    tracing::warn!(
                        error,
                        "cannot check or add the replicas of the services' topics; retrying"
                    );
                }
                last_error = error;
                backoff.next_pause()
            }
        };
        tokio::time::sleep(pause).await;
    }
}

async fn round(
    grower: &mut Grower,
    admin: Result<AdminClient, String>,
) -> Result<AdminClient, String> {
    let admin = admin?;
    for grown in grower.round(&admin).await.map_err(|error| error.to_string())? {
        let (topic, partition, replicas) = (&grown.topic, grown.partition, &grown.replicas);
        tracing::info!(topic, partition, ?replicas, "a service's topic gets more replicas");
    }
    Ok(admin)
}

impl Part for Growth {
    fn run(self: Arc<Self>, Run { started, mut stop }: Run) -> Running {
        Box::pin(async move {
            // The supervisor is gone only if the program ends.
            let _ = started.send(Facts::new());
            let grower = Grower::new(self.node.id.map(BrokerId), self.topics.clone());
            tokio::select! {
                () = grow(grower, || self.admin()) => {}
                () = stop.wished() => {}
            }
            Ok(())
        })
    }
}
