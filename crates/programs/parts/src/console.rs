//! The web console as a part.

use crate::links::Link;
use crate::node::Settings;
use crate::options::Names;
use crate::part::{Facts, Fault, Kind};
use crate::service::{self, Service, listens_on};
use clap::{Arg, ArgAction};
use headwater_console::{Console, ConsoleConfig};
use headwater_http::HttpSettings;
use headwater_operations::services::ServiceTopics;
use headwater_settings::Finding;

static NAMES: Names = Names {
    is_for_browsers: true,
    tolerates: |name| HttpSettings::knows(name) || OWN.iter().any(|own| name.starts_with(own)),
    links: &[
        Link::new("registry", "schema.registry."),
        Link::new("connect", "connect."),
        Link::new("sql", "sql."),
    ],
    ..Names::new(NAME, "CONSOLE_", 9021)
};

const NAME: &str = "console";
const READ_ONLY: &str = "read-only";

/// The beginnings of the console's settings, besides those of its HTTP server.
const OWN: [&str; 14] = [
    "bootstrap.servers",
    "client.",
    "clusters.",
    "config.providers",
    "connect.",
    "default.cluster",
    "host.name",
    "oidc.",
    "public.url",
    "read.",
    "schema.registry.",
    "service.topics",
    "session.",
    "sql.",
];

pub(crate) const KIND: Kind = Kind {
    name: NAME,
    about: "Run the web console alone, for any Kafka cluster",
    options: |command, mode| {
        let read_only = Arg::new(READ_ONLY).long(READ_ONLY).action(ArgAction::SetTrue);
        NAMES.options(command, mode).arg(read_only.help("Refuse all changes through the console"))
    },
    prepare: |matches, context| {
        let topics = context.service_topics().unwrap_or_default();
        let console = ConsoleService { is_read_only: matches.get_flag(READ_ONLY), topics };
        service::prepare(console, NAMES.gather(matches, context)?, context)
    },
};

struct ConsoleService {
    is_read_only: bool,
    topics: ServiceTopics,
}

impl Service for ConsoleService {
    type Config = ConsoleConfig;
    type Server = Console;

    fn config(
        &self,
        mut settings: Settings,
        warnings: &mut Vec<Finding>,
    ) -> Result<ConsoleConfig, String> {
        if self.is_read_only {
            settings.insert("read.only".to_owned(), "true".to_owned());
        }
        let config = ConsoleConfig::read(&settings, warnings)?;
        Ok(config.with_service_topics(self.topics.clone()))
    }

    async fn start(&self, config: ConsoleConfig) -> Result<(Console, Facts), Fault> {
        let console = Console::bind(config).await.map_err(Fault::permanent)?;
        let facts = listens_on(console.url());
        Ok((console, facts))
    }

    async fn serve(console: Console, stop: impl Future<Output = ()> + Send) -> Result<(), Fault> {
        console.serve(stop).await;
        Ok(())
    }
}
