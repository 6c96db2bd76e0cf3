//! The schema registry as a part.

use crate::options::{Names, Properties};
use crate::part::{Context, Facts, Fault, Kind, Part, Run, Running};
use clap::ArgMatches;
use headwater_registry::{Registry, RegistryConfig};
use std::sync::{Arc, OnceLock};
use tracing::subscriber::{NoSubscriber, with_default};

const NAMES: Names = Names {
    part: "registry",
    variables: "SCHEMA_REGISTRY_",
    client: "kafkastore.",
    has_providers: false,
    replicas: &["kafkastore.topic.replication.factor"],
};

pub(crate) const KIND: Kind = Kind {
    name: NAMES.part,
    about: "Run the schema registry alone, beside any Kafka cluster",
    options: |command, mode| NAMES.options(command, mode),
    prepare,
};

struct RegistryPart {
    properties: Properties,
    url: Arc<OnceLock<String>>,
}

fn prepare(matches: &ArgMatches, context: &mut Context) -> Result<Arc<dyn Part>, String> {
    let properties = NAMES.gather(matches, context)?;
    RegistryConfig::from_properties(properties.current()).map_err(|error| error.to_string())?;
    let url = Arc::clone(context.registry.insert(Arc::default()));
    Ok(Arc::new(RegistryPart { properties, url }))
}

impl Part for RegistryPart {
    fn check(&self) -> Result<Facts, String> {
        Ok(self.properties.facts())
    }

    fn run(self: Arc<Self>, Run { started, mut stop }: Run) -> Running {
        Box::pin(async move {
            // `prepare` has logged the warnings about these settings.
            let config = with_default(NoSubscriber::new(), || {
                RegistryConfig::from_properties(self.properties.current()).map_err(Fault::permanent)
            })?;
            let registry = tokio::select! {
                registry = Registry::start(config) => registry.map_err(|error| {
                    let is_permanent = error.is_permanent();
                    self.properties.with_advice(Fault { text: error.to_string(), is_permanent })
                })?,
                () = stop.wished() => return Ok(()),
            };
            self.properties.keep_port(&registry.url());
            self.url.get_or_init(|| registry.url());
            // The supervisor is gone only if the program ends.
            let _ = started.send(vec![("listens on", registry.url())]);
            let outcome = tokio::select! {
                error = registry.failed() => Err(Fault::passing(error)),
                () = stop.wished() => Ok(()),
            };
            registry.shutdown().await;
            outcome
        })
    }
}
