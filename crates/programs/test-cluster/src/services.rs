//! The services beside the brokers. They connect as a broker does, so they work with any security settings.

use crate::interceptor::SERVICE_CLIENT_ID;
use crate::options::Options;
use headwater_broker::ServerConfig;
use headwater_broker::internal::testing::{Port, TestResult};
use std::any::Any;
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};

/// The program's end waits this long for a service's blocking work.
const STOP_WAIT_MAX: Duration = Duration::from_secs(1);

/// Kafka's default for the replicas of a service's topics.
const REPLICAS_MAX: u8 = 3;

/// Names and values.
pub type Settings = BTreeMap<String, String>;

/// Starts a service on the runtime, and returns when it serves. It runs until the result is dropped.
pub type Start = fn(&Runtime, Settings) -> Result<Box<dyn Any>, String>;

/// The code that the platform's program lends to the test cluster.
pub struct Platform {
    /// The settings with which a client connects as this broker.
    pub login: fn(&ServerConfig) -> Result<Settings, String>,
    /// `None` in a build without Connect.
    pub connect: Option<Start>,
    /// `None` in a build without SQL.
    pub sql: Option<Start>,
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Kind {
    Registry,
    Connect,
    Sql,
}

impl Kind {
    pub const ALL: [Kind; 3] = [Kind::Registry, Kind::Connect, Kind::Sql];

    pub fn name(self) -> &'static str {
        match self {
            Kind::Registry => "registry",
            Kind::Connect => "connect",
            Kind::Sql => "sql",
        }
    }

    /// The variables for its URL: the usual one, and that of `headwater`.
    pub fn variables(self) -> impl Iterator<Item = &'static str> {
        match self {
            Kind::Registry => ["SCHEMA_REGISTRY_URL", "HEADWATER_REGISTRY"],
            Kind::Connect => ["KAFKA_CONNECT_URL", "HEADWATER_CONNECT"],
            Kind::Sql => ["KSQLDB_URL", "HEADWATER_SQL"],
        }
        .into_iter()
    }

    /// The port if the service is wanted. 0 stands for a free one.
    pub fn port(self, options: &Options) -> Option<u16> {
        let (is_wanted, port) = match self {
            Kind::Registry => (options.registry, options.registry_port),
            Kind::Connect => (options.connect, options.connect_port),
            Kind::Sql => (options.sql, options.sql_port),
        };
        port.or(is_wanted.then_some(0))
    }

    pub fn start(self, platform: &Platform) -> TestResult<Start> {
        let start = match self {
            #[cfg(feature = "registry")]
            Kind::Registry => Some(crate::registry::start as Start),
            #[cfg(not(feature = "registry"))]
            Kind::Registry => None,
            Kind::Connect => platform.connect,
            Kind::Sql => platform.sql,
        };
        Ok(start.ok_or_else(|| format!("this build has no {}", self.name()))?)
    }
}

/// A service with its reserved port.
pub(crate) struct Service {
    pub kind: Kind,
    pub url: String,
    _port: Port,
}

pub(crate) fn reserve(options: &Options) -> TestResult<Vec<Service>> {
    let reserve = |kind: Kind| {
        let port = Port::bind(kind.port(options)?);
        Some(port.map(|it| Service {
            kind,
            url: format!("http://127.0.0.1:{}", it.number),
            _port: it,
        }))
    };
    Ok(Kind::ALL.into_iter().filter_map(reserve).collect::<Result<_, _>>()?)
}

pub(crate) fn url_of(services: &[Service], kind: Kind) -> Option<&str> {
    services.iter().find(|it| it.kind == kind).map(|it| it.url.as_str())
}

/// The services run until this is dropped.
#[derive(Default)]
pub(crate) struct Running {
    servers: Vec<Box<dyn Any>>,
    runtime: Option<Runtime>,
}

impl Drop for Running {
    fn drop(&mut self) {
        let Some(runtime) = self.runtime.take() else { return };
        let context = runtime.enter();
        self.servers.clear();
        drop(context);
        runtime.shutdown_timeout(STOP_WAIT_MAX);
    }
}

/// The facts from which the services' settings follow.
pub(crate) struct Surroundings<'a> {
    pub server: ServerConfig,
    pub bootstrap: &'a str,
    pub brokers: u8,
    pub directory: &'a Path,
}

pub(crate) fn start(
    services: &[Service],
    platform: &Platform,
    around: &Surroundings,
) -> TestResult<Running> {
    let mut running = Running::default();
    if services.is_empty() {
        return Ok(running);
    }
    let mut client = (platform.login)(&around.server)
        .map_err(|error| format!("the services cannot log in to the brokers: {error}"))?;
    client.insert("bootstrap.servers".to_owned(), around.bootstrap.to_owned());
    let runtime =
        Builder::new_multi_thread().worker_threads(services.len()).enable_all().build()?;
    let runtime = running.runtime.insert(runtime);
    for service in services {
        let name = service.kind.name();
        client.insert("client.id".to_owned(), format!("{SERVICE_CLIENT_ID}{name}"));
        let settings = settings(service, services, &client, around);
        let server = service.kind.start(platform)?(runtime, settings);
        running.servers.push(server.map_err(|error| format!("{name} cannot start: {error}"))?);
    }
    Ok(running)
}

fn settings(
    service: &Service,
    all: &[Service],
    client: &Settings,
    around: &Surroundings,
) -> Settings {
    let replicas = around.brokers.min(REPLICAS_MAX).to_string();
    let (replicas, registry) = (Some(replicas.as_str()), url_of(all, Kind::Registry));
    let state = around.directory.join("sql-state");
    let (prefix, own) = match service.kind {
        Kind::Registry => ("kafkastore.", Vec::new()),
        Kind::Connect => (
            "",
            vec![
                // The command `reset` keeps the topics whose names start with `_`.
                ("config.storage.topic", Some("_connect-configs")),
                ("offset.storage.topic", Some("_connect-offsets")),
                ("status.storage.topic", Some("_connect-status")),
                ("config.storage.replication.factor", replicas),
                ("offset.storage.replication.factor", replicas),
                ("status.storage.replication.factor", replicas),
                ("schema.registry.url", registry),
            ],
        ),
        Kind::Sql => (
            "",
            vec![
                ("ksql.internal.topic.replicas", replicas),
                ("ksql.streams.state.dir", state.to_str()),
                ("ksql.schema.registry.url", registry),
                ("ksql.connect.url", url_of(all, Kind::Connect)),
            ],
        ),
    };
    // The services have no login, so an authorizer would deny all their callers.
    let http =
        [("listeners", Some(service.url.as_str())), ("authorization.enabled", Some("false"))];
    let own = own.into_iter().chain(http);
    let own = own.filter_map(|(name, value)| Some((name.to_owned(), value?.to_owned())));
    client
        .iter()
        .map(|(name, value)| (format!("{prefix}{name}"), value.clone()))
        .chain(own)
        .collect()
}
