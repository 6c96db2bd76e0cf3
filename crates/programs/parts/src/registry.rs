//! The schema registry as a part.

use crate::node::Settings;
use crate::options::Names;
use crate::part::{Facts, Fault, Kind};
use crate::service::{self, Service, failure_before, listens_on};
use headwater_client::AdminClient;
use headwater_registry::{Registry, RegistryConfig};
use headwater_settings::Finding;

static NAMES: Names = Names {
    bootstrap: "kafkastore.bootstrap.servers",
    client: "kafkastore.",
    replicas: &["kafkastore.topic.replication.factor"],
    ..Names::new(NAME, "SCHEMA_REGISTRY_", 8081)
};

const NAME: &str = "registry";

pub(crate) const KIND: Kind = Kind {
    name: NAME,
    about: "Run the schema registry alone, for any Kafka cluster",
    options: |command, mode| NAMES.options(command, mode),
    prepare: |matches, context| {
        service::prepare(RegistryService, NAMES.gather(matches, context)?, context)
    },
};

struct RegistryService;

impl Service for RegistryService {
    type Config = RegistryConfig;
    type Server = Registry;

    fn config(
        &self,
        settings: Settings,
        warnings: &mut Vec<Finding>,
    ) -> Result<RegistryConfig, String> {
        RegistryConfig::read(&settings, warnings)
    }

    fn admin(config: &RegistryConfig) -> Option<AdminClient> {
        Some(headwater_registry::admin(config))
    }

    async fn start(&self, config: RegistryConfig) -> Result<(Registry, Facts), Fault> {
        let registry = Registry::start(config).await?;
        let facts = listens_on(registry.url());
        Ok((registry, facts))
    }

    async fn serve(registry: Registry, stop: impl Future<Output = ()> + Send) -> Result<(), Fault> {
        let outcome = failure_before(registry.failed(), stop).await;
        registry.shutdown().await;
        outcome
    }
}
