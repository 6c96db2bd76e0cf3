//! The REST proxy as a part.

use crate::links::Link;
use crate::node::Settings;
use crate::options::Names;
use crate::part::{Facts, Fault, Kind};
use crate::service::{self, Service, listens_on};
use headwater_rest::{RestConfig, RestProxy};
use headwater_settings::Finding;

static NAMES: Names = Names {
    has_plain_client: true,
    links: &[Link::new("registry", "schema.registry.")],
    ..Names::new(NAME, "KAFKA_REST_", 8082)
};

const NAME: &str = "rest";

pub(crate) const KIND: Kind = Kind {
    name: NAME,
    about: "Run the REST proxy alone, for any Kafka cluster",
    options: |command, mode| NAMES.options(command, mode),
    prepare: |matches, context| {
        service::prepare(RestService, NAMES.gather(matches, context)?, context)
    },
};

struct RestService;

impl Service for RestService {
    type Config = RestConfig;
    type Server = RestProxy;

    fn config(
        &self,
        settings: Settings,
        warnings: &mut Vec<Finding>,
    ) -> Result<RestConfig, String> {
        RestConfig::read(&settings, warnings)
    }

    async fn start(&self, config: RestConfig) -> Result<(RestProxy, Facts), Fault> {
        let proxy = RestProxy::start(config).await?;
        let facts = listens_on(proxy.url());
        Ok((proxy, facts))
    }

    async fn serve(proxy: RestProxy, stop: impl Future<Output = ()> + Send) -> Result<(), Fault> {
        stop.await;
        proxy.shutdown().await;
        Ok(())
    }
}
