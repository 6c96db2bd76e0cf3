//! The REST proxy as a part.

use crate::options::{Names, Properties};
use crate::part::{Context, Facts, Fault, Kind, Part, Run, Running};
use clap::ArgMatches;
use headwater_rest::{RestConfig, RestProxy};
use std::sync::{Arc, OnceLock};
use tracing::subscriber::{NoSubscriber, with_default};

const NAMES: Names = Names {
    part: "rest",
    variables: "KAFKA_REST_",
    client: "client.",
    has_providers: false,
    replicas: &[],
};

pub(crate) const KIND: Kind = Kind {
    name: NAMES.part,
    about: "Run the REST proxy alone, beside any Kafka cluster",
    options: |command, mode| NAMES.options(command, mode),
    prepare,
};

struct RestPart {
    properties: Properties,
    /// The URL of the embedded registry.
    registry: Option<Arc<OnceLock<String>>>,
}

fn prepare(matches: &ArgMatches, context: &mut Context) -> Result<Arc<dyn Part>, String> {
    let properties = NAMES.gather(matches, context)?;
    let part = RestPart { properties, registry: context.registry.clone() };
    part.config()?;
    Ok(Arc::new(part))
}

impl RestPart {
    fn config(&self) -> Result<RestConfig, String> {
        let mut properties = self.properties.current();
        if let Some(url) = self.registry.as_ref().and_then(|url| url.get())
            && !properties.keys().any(|name| name.ends_with("schema.registry.url"))
        {
            properties.insert("schema.registry.url".to_owned(), url.clone());
        }
        RestConfig::from_properties(properties).map_err(|error| error.to_string())
    }
}

impl Part for RestPart {
    fn check(&self) -> Result<Facts, String> {
        Ok(self.properties.facts())
    }

    fn run(self: Arc<Self>, Run { started, mut stop }: Run) -> Running {
        Box::pin(async move {
            // `prepare` has logged the warnings about these settings.
            let config =
                with_default(NoSubscriber::new(), || self.config()).map_err(Fault::permanent)?;
            let proxy = tokio::select! {
                proxy = RestProxy::start(config) => proxy.map_err(|error| {
                    let is_permanent = error.is_permanent();
                    self.properties.with_advice(Fault { text: error.to_string(), is_permanent })
                })?,
                () = stop.wished() => return Ok(()),
            };
            self.properties.keep_port(&proxy.url());
            // The supervisor is gone only if the program ends.
            let _ = started.send(vec![("listens on", proxy.url())]);
            stop.wished().await;
            proxy.shutdown().await;
            Ok(())
        })
    }
}
