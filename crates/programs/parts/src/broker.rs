//! The embedded broker as a part. It takes its settings as `headwater-broker` does.

use crate::demo;
use crate::options::listener;
use crate::part::{
    Context, Embedded, EmbeddedListener, Facts, Fault, Kind, Mode, Part, Run, Running,
};
use clap::{Arg, ArgMatches, Args, Command, FromArgMatches};
use headwater_broker::{Broker, BrokerOptions, ServerConfig};
use headwater_launch::{BrokerArguments, Loaded, check_folders, check_new_folders, with_remedy};
use headwater_service::logging;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

pub(crate) const KIND: Kind =
    Kind { name: "broker", about: "Run the broker alone", options, prepare };

const LISTEN: &str = "broker-listen";

/// Without these, the worker of Connect and each new query would wait 3 s for further members of their groups.
const NO_GROUP_DELAYS: [&str; 2] =
    ["group.initial.rebalance.delay.ms=0", "group.streams.initial.rebalance.delay.ms=0"];

struct BrokerPart {
    loaded: Loaded,
    embedded: Arc<Embedded>,
    log_level: Arc<logging::Level>,
    is_demo: bool,
    /// The listeners of the first start. A restart keeps their ports, because clients know them.
    first_addresses: OnceLock<Vec<(String, SocketAddr)>>,
}

fn options(command: Command, mode: Mode) -> Command {
    let listen = Arg::new(LISTEN)
        .long(if mode == Mode::Alone { "listen" } else { LISTEN })
        .value_name("HOST:PORT")
        .help("The address for Kafka clients, without TLS and login; port 0 takes a free one");
    BrokerArguments::augment_args(command.arg(listen))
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
    let loaded = headwater_launch::load(&arguments)?;
    let embedded = Arc::new(describe(&loaded.server));
    let is_demo = context.demo.is_some();
    if is_demo {
        if !embedded.is_alone {
            return Err("--demo writes to no other cluster: remove controller.quorum.*".to_owned());
        }
        folders(&loaded.server).try_for_each(demo::check_log_folder)?;
    }
    context.embedded = Some(Arc::clone(&embedded));
    let log_level = Arc::clone(&context.log_level);
    let first_addresses = OnceLock::new();
    Ok(Arc::new(BrokerPart { loaded, embedded, log_level, is_demo, first_addresses }))
}

fn folders(server: &ServerConfig) -> impl Iterator<Item = &Path> {
    server.log_dirs.iter().chain([&server.metadata_log_dir]).map(PathBuf::as_path)
}

fn describe(server: &ServerConfig) -> Embedded {
    let mut listeners: Vec<EmbeddedListener> = (server.listeners.iter())
        .filter(|_| server.is_broker())
        .map(|listener| EmbeddedListener {
            name: listener.name.clone(),
            protocol: listener.security_protocol.name(),
            address: OnceLock::new(),
        })
        .collect();
    // The address that this listener advertises works from the broker's own machine.
    listeners.sort_by_key(|listener| listener.name != server.inter_broker_listener);
    let authorizer = server.setting("authorizer.class.name");
    let is_alone = ["controller.quorum.voters", "controller.quorum.bootstrap.servers"]
        .into_iter()
        .all(|name| server.setting(name).is_none_or(|nodes| nodes.is_empty()));
    Embedded {
        listeners,
        checks_acls: authorizer.is_some_and(|class| !class.is_empty()),
        is_alone,
        log_dirs: server.log_dirs.clone(),
    }
}

impl BrokerPart {
    fn options(&self) -> BrokerOptions {
        let mut server = self.loaded.server.clone();
        for (name, address) in self.first_addresses.get().into_iter().flatten() {
            for listener in server.listeners.iter_mut().filter(|one| one.name == *name) {
                listener.port = address.port();
            }
        }
        let mut options = BrokerOptions::from(server);
        let (changed, read) = (Arc::clone(&self.log_level), Arc::clone(&self.log_level));
        options.set_log_level =
            Some(Arc::new(move |level| changed.set(level).map_err(|error| error.to_string())));
        options.get_log_level = Some(Arc::new(move || read.text()));
        options
    }

    /// Tells the other parts where the broker listens.
    fn publish(&self, broker: &Broker) {
        let advertised = &self.loaded.server.advertised_listeners;
        for (name, bound) in self.first_addresses.get_or_init(|| broker.addresses().to_vec()) {
            // A certificate has the advertised name, and seldom the bound address.
            let named = advertised.iter().find(|one| one.name == *name && !one.host.is_empty());
            let address = match named.filter(|one| one.port != 0) {
                Some(named) if named.host.contains(':') => {
                    format!("[{}]:{}", named.host, named.port)
                }
                Some(named) => format!("{}:{}", named.host, named.port),
                None => reachable(*bound),
            };
            for listener in self.embedded.listeners.iter().filter(|one| one.name == *name) {
                listener.address.get_or_init(|| address.clone());
            }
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
