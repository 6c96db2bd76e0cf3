//! The embedded broker as a part. It takes its settings as `headwater-broker` does.

use crate::links::Target;
use crate::node::{Node, SHARED, authority};
use crate::options::{BOOTSTRAP_SERVER, listener};
use crate::part::{Context, Facts, Fault, Kind, Mode, Part, Run, Running};
use crate::{demo, describe, serving};
use clap::{Arg, ArgMatches, Args, Command, FromArgMatches};
use headwater_broker::{Broker, BrokerOptions, ServerConfig};
use headwater_launch::{
    BrokerArguments, Loaded, Reader, Servers, check_folders, check_new_folders, limit_memory,
    with_remedy,
};
use headwater_service::logging;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

pub(crate) const KIND: Kind =
    Kind { name: "broker", about: "Run the broker alone", options, prepare };

const LISTEN: &str = "broker-listen";
pub(crate) const HOSTS: &str = "broker-hosts";

/// Without these, the worker of Connect and each new query would wait 3 s for further members of their groups.
const NO_GROUP_DELAYS: [&str; 2] =
    ["group.initial.rebalance.delay.ms=0", "group.streams.initial.rebalance.delay.ms=0"];

struct BrokerPart {
    loaded: Loaded,
    node: Arc<Node>,
    log_level: Arc<logging::Level>,
    is_demo: bool,
    /// The listeners of the first start. A restart keeps their ports, because clients know them.
    first_addresses: OnceLock<Vec<(String, SocketAddr)>>,
    /// The embedded registry, for schema validation.
    registry: OnceLock<Target>,
}

fn options(command: Command, mode: Mode) -> Command {
    let listen = Arg::new(LISTEN)
        .long(if mode == Mode::Alone { "listen" } else { LISTEN })
        .value_name("HOST:PORT")
        .help("The address for Kafka clients, without TLS and login; port 0 takes a free one");
    let hosts = Arg::new(HOSTS)
        .long(HOSTS)
        .value_name("HOST")
        .value_delimiter(',')
        .requires("config")
        .conflicts_with_all([BOOTSTRAP_SERVER, demo::NAME])
        .help("With --without broker: the services inherit from the node's file, and use its listeners on these hosts");
    let command = command.arg(listen).args((mode == Mode::Together).then_some(hosts));
    BrokerArguments::augment_args(command)
}

/// With `--broker-hosts`, gives the services a node that runs elsewhere.
pub(crate) fn describe_remote(matches: &ArgMatches, context: &mut Context) -> Result<(), String> {
    let Some(hosts) = matches.get_many::<String>(HOSTS) else { return Ok(()) };
    let arguments =
        BrokerArguments::from_arg_matches(matches).map_err(|error| error.to_string())?;
    let Loaded { server, services, .. } = headwater_launch::load(&arguments, Reader::Platform)?;
    let node = Node { id: None, ..describe::node(&server, services, arguments.strict) };
    check_shared(&node)?;
    for own in &node.listeners {
        let mut all = server.advertised_listeners.iter().chain(&server.listeners);
        let port = all.find(|it| it.name == own.name && it.port != 0).map(|it| it.port);
        let port =
            port.ok_or_else(|| format!("--{HOSTS} needs the port of the listener {}", own.name))?;
        let addresses = Vec::from_iter(hosts.clone().map(|host| authority(host, port)));
        own.address.get_or_init(|| addresses.join(","));
    }
    context.node = Some(Arc::new(node));
    Ok(())
}

fn check_shared(node: &Node) -> Result<(), String> {
    let mut unknown = Vec::new();
    for name in serving::unknown_shared(node)? {
        let text = format!("unknown configuration key {name}; services.* takes only HTTP settings");
        if node.is_strict {
            return Err(text);
        }
        tracing::warn!("{text}");
        unknown.push(text);
    }
    headwater_settings::record_ineffective(SHARED, unknown);
    Ok(())
}

fn prepare(matches: &ArgMatches, context: &mut Context) -> Result<Arc<dyn Part>, String> {
    let mut arguments =
        BrokerArguments::from_arg_matches(matches).map_err(|error| error.to_string())?;
    if let Some(address) = matches.get_one::<String>(LISTEN) {
        arguments.set.push(format!("listeners={}", listener("PLAINTEXT", address)));
    }
    // A later default wins, so those of the user stay behind.
    if context.mode == Mode::Together {
        arguments.default.splice(..0, NO_GROUP_DELAYS.map(str::to_owned));
    }
    if let Some(temporary) = &context.demo {
        arguments.default.splice(..0, demo::broker_defaults(temporary));
    }
    let reader = match context.mode {
        Mode::Alone => Reader::Broker,
        Mode::Together => Reader::Platform,
    };
    let mut loaded = headwater_launch::load(&arguments, reader)?;
    let for_services = std::mem::take(&mut loaded.services);
    let has_services = context.is_shared || context.demo.is_some();
    limit_memory(&loaded.server, if has_services { Servers::Both } else { Servers::Broker });
    let node = Arc::new(describe::node(&loaded.server, for_services, arguments.strict));
    check_shared(&node)?;
    let is_demo = context.demo.is_some();
    if is_demo {
        if !node.is_alone {
            return Err("--demo writes to no other cluster: remove controller.quorum.*".to_owned());
        }
        folders(&loaded.server).try_for_each(demo::check_log_folder)?;
    }
    context.node = Some(Arc::clone(&node));
    let log_level = Arc::clone(&context.log_level);
    let (first_addresses, registry) = Default::default();
    Ok(Arc::new(BrokerPart { loaded, node, log_level, is_demo, first_addresses, registry }))
}

fn folders(server: &ServerConfig) -> impl Iterator<Item = &Path> {
    server.log_dirs.iter().chain([&server.metadata_log_dir]).map(PathBuf::as_path)
}

impl BrokerPart {
    fn options(&self) -> BrokerOptions {
        let mut server = self.loaded.server.clone();
        for (name, address) in self.first_addresses.get().into_iter().flatten() {
            for listener in server.listeners.iter_mut().filter(|one| one.name == *name) {
                listener.port = address.port();
            }
        }
        let mut options = headwater_launch::broker_options(server);
        let (changed, read) = (Arc::clone(&self.log_level), Arc::clone(&self.log_level));
        options.set_log_level =
            Some(Arc::new(move |level| changed.set(level).map_err(|error| error.to_string())));
        options.get_log_level = Some(Arc::new(move || read.text()));
        if let Some(registry) = self.registry.get() {
            let link = Arc::new((registry.clone(), Arc::clone(&self.node)));
            headwater_broker::internal::set_embedded_registry(
                &mut options,
                Arc::new(move || {
                    let link = Arc::clone(&link);
                    Box::pin(async move { link.0.settings_for(&link.1).await })
                }),
            );
        }
        options
    }

    /// Tells the other parts where the broker listens.
    fn publish(&self, broker: &Broker) {
        let advertised = &self.loaded.server.advertised_listeners;
        for (name, bound) in self.first_addresses.get_or_init(|| broker.addresses().to_vec()) {
            let Some(own) = self.node.listeners.iter().find(|one| one.name == *name) else {
                continue;
            };
            let named = advertised.iter().find(|one| one.name == *name);
            // A certificate has the advertised name, and seldom the bound address.
            let has_tls = own.protocol().ends_with("SSL");
            let address = match named {
                Some(named) if named.port != 0 && (has_tls || !named.host.is_empty()) => {
                    authority(&own.host, named.port)
                }
                Some(_) if has_tls => authority(&own.host, bound.port()),
                _ => reachable(*bound),
            };
            own.address.get_or_init(|| address);
        }
    }

    fn facts(&self, broker: &Broker) -> Facts {
        let listeners = broker.addresses().iter().map(|(name, at)| format!("{name}://{at}"));
        let mut facts: Facts = listeners.map(|url| ("listens on", url)).collect();
        facts.extend(broker.log_dirs().iter().map(stores_in));
        let tls = self.loaded.server.setting("metrics.ssl.enable");
        let has_tls = tls.is_some_and(|text| text.eq_ignore_ascii_case("true"));
        let scheme = if has_tls { "https" } else { "http" };
        let url = |address| ("metrics at", format!("{scheme}://{}/metrics", reachable(address)));
        facts.extend(broker.metrics_address().map(url));
        facts
    }
}

impl Part for BrokerPart {
    fn check(&self) -> Result<Facts, String> {
        let Loaded { server, security_warnings, .. } = &self.loaded;
        let check = check_folders(server)?;
        let mut facts: Facts = server.log_dirs.iter().map(stores_in).collect();
        facts.extend(security_warnings.iter().map(|text| ("warning", text.clone())));
        facts.extend(check.warnings.iter().map(|text| ("warning", text.to_string())));
        Ok(facts)
    }

    fn link(&self, context: &Context) {
        if let Some(registry) = context.targets.get("registry") {
            self.registry.get_or_init(|| registry.clone());
        }
    }

    fn addresses(&self) -> Vec<(String, u16)> {
        let server = &self.loaded.server;
        let of_quorum = server.controller_listeners.iter().filter(|_| server.uses_quorum_network());
        server.listeners.iter().chain(of_quorum).map(|it| (it.host.clone(), it.port)).collect()
    }

    fn run(self: Arc<Self>, Run { started, mut stop }: Run) -> Running {
        Box::pin(async move {
            let server = &self.loaded.server;
            tokio::task::block_in_place(|| check_new_folders(server)).map_err(Fault::permanent)?;
            let broker = Broker::start_until(self.options(), stop.wished()).await;
            let broker = broker.map_err(|error| Fault::permanent(with_remedy(&error, server)))?;
            let Some(mut broker) = broker else { return Ok(()) };
            let mut of_demo = folders(server).filter(|_| self.is_demo);
            if let Err(fault) = of_demo.try_for_each(demo::mark_log_folder) {
                // The first fault says more than one of the stop.
                let _ = broker.shutdown().await;
                return Err(fault);
            }
            self.publish(&broker);
            // The supervisor is gone only if the program ends.
            let _ = started.send(self.facts(&broker));
            let outcome = tokio::select! {
                error = broker.stopped_by_itself() => Err(error),
                () = stop.wished() => Ok(()),
            };
            // After a failure this waits until the broker's threads have freed ports and folders.
            outcome.and(broker.shutdown().await).map_err(Fault::passing)
        })
    }
}

fn stores_in(folder: &PathBuf) -> (&'static str, String) {
    let absolute = std::path::absolute(folder).unwrap_or_else(|_| folder.clone());
    ("stores in", absolute.display().to_string())
}

/// A listener on all interfaces is reached on this machine.
fn reachable(address: SocketAddr) -> String {
    match address.ip().is_unspecified() {
        true => format!("localhost:{}", address.port()),
        false => address.to_string(),
    }
}
