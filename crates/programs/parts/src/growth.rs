//! Grows the topics of the embedded services to their replication factor, once the cluster has the brokers.

use crate::node::{Node, Settings};
use crate::part::{Context, Facts, Part, Run, Running};
use headwater_client::AdminClient;
use headwater_operations::internal::{GROWTH_INTERVAL, Grower, ServiceTopics};
use headwater_types::BrokerId;
use std::sync::Arc;

pub(crate) const NAME: &str = "growth";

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

    /// Drops the client after an error, so that the next one reads renewed stores.
    async fn round(
        &self,
        grower: &mut Grower,
        kept: &mut Option<AdminClient>,
    ) -> Result<(), String> {
        let admin = kept.take().map_or_else(|| self.admin(), Ok)?;
        for grown in grower.round(&admin).await.map_err(|error| error.to_string())? {
            let (topic, partition, replicas) = (&grown.topic, grown.partition, &grown.replicas);
            tracing::info!(topic, partition, ?replicas, "a service's topic gets more replicas");
        }
        *kept = Some(admin);
        Ok(())
    }

    async fn grow(&self) {
        let mut grower = Grower::new(BrokerId(self.node.id), self.topics.clone());
        let (mut admin, mut is_failing) = (None, false);
        loop {
            let outcome = self.round(&mut grower, &mut admin).await;
            if let (Err(error), false) = (&outcome, is_failing) {
                tracing::warn!(
                    error,
                    "cannot check the replicas of the services' topics; retrying"
                );
            }
            is_failing = outcome.is_err();
            tokio::time::sleep(GROWTH_INTERVAL).await;
        }
    }
}

impl Part for Growth {
    fn run(self: Arc<Self>, Run { started, mut stop }: Run) -> Running {
        Box::pin(async move {
            // The supervisor is gone only if the program ends.
            let _ = started.send(Facts::new());
            tokio::select! {
                () = self.grow() => {}
                () = stop.wished() => {}
            }
            Ok(())
        })
    }
}
