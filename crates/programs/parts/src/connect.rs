//! The worker of Kafka Connect as a part.

use crate::connectors::worker;
use crate::options::{Names, Properties};
use crate::part::{Context, Facts, Fault, Kind, Mode, Part, Run, Running};
use clap::{Arg, ArgMatches, Command, value_parser};
use headwater_connect::{Definition, Worker, WorkerConfig};
use headwater_service::logging;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use tracing::subscriber::{NoSubscriber, with_default};

const NAMES: Names = Names {
    part: "connect",
    variables: "CONNECT_",
    client: "",
    has_providers: true,
    replicas: &[
        "config.storage.replication.factor",
        "offset.storage.replication.factor",
        "status.storage.replication.factor",
    ],
};

pub(crate) const KIND: Kind = Kind {
    name: NAMES.part,
    about: "Run a worker of Kafka Connect alone, beside any Kafka cluster",
    options,
    prepare,
};

const CONNECTORS: &str = "connectors";

struct ConnectPart {
    properties: Properties,
    connectors: Vec<Definition>,
    warnings: Facts,
    /// The embedded registry's URL.
    registry: Option<Arc<OnceLock<String>>>,
    url: Arc<OnceLock<String>>,
    /// A caller of the REST API must not silence the log of another part, so only a worker alone has it.
    log_level: Option<Arc<logging::Level>>,
}

fn options(command: Command, mode: Mode) -> Command {
    let connectors = Arg::new(CONNECTORS)
        .value_name("CONNECTOR")
        .num_args(1..)
        .value_parser(value_parser!(PathBuf))
        .help("The connectors of a standalone worker, as .properties or .json files");
    NAMES.options(command, mode).args((mode == Mode::Alone).then_some(connectors))
}

fn prepare(matches: &ArgMatches, context: &mut Context) -> Result<Arc<dyn Part>, String> {
    let properties = NAMES.gather(matches, context)?;
    let registry = context.registry.clone();
    let log_level = (context.mode == Mode::Alone).then(|| Arc::clone(&context.log_level));
    let mut part = ConnectPart {
        properties,
        connectors: Vec::new(),
        warnings: Vec::new(),
        registry,
        url: Arc::clone(context.connect.insert(Arc::default())),
        log_level,
    };
    let config = part.config()?;
    let is_standalone = config.is_standalone();
    let worker = worker(config);
    for path in matches.try_get_many::<PathBuf>(CONNECTORS).ok().flatten().into_iter().flatten() {
        let of_file = |text: &dyn std::fmt::Display| format!("{}: {text}", path.display());
        if !is_standalone {
            return Err(of_file(
                &"only a standalone worker takes connector files: set offset.storage.file.filename and remove config.storage.topic, or use `headwater connector apply`",
            ));
        }
        let definition = read(path).map_err(|error| of_file(&error))?;
        let warnings = worker.check(&definition.config).map_err(|errors| {
            errors.iter().map(|error| of_file(error)).collect::<Vec<_>>().join("\n")
        })?;
        if part.connectors.iter().any(|other| other.name() == definition.name()) {
            return Err(of_file(&"an earlier file has the same name"));
        }
        part.warnings.extend(warnings.iter().map(|warning| ("warning", of_file(warning))));
        part.connectors.push(definition);
    }
    Ok(Arc::new(part))
}

/// Reads a file in UTF-8, or in Latin-1 as Java does.
fn read(path: &Path) -> Result<Definition, String> {
    let bytes = std::fs::read(path).map_err(|error| error.to_string())?;
    if bytes.contains(&0) {
        return Err("the file is no text in UTF-8".to_owned());
    }
    let latin = || bytes.iter().copied().map(char::from).collect();
    Definition::parse(&str::from_utf8(&bytes).map_or_else(|_| latin(), str::to_owned))
}

impl ConnectPart {
    fn config(&self) -> Result<WorkerConfig, String> {
        let mut properties = self.properties.current();
        if properties.contains_key("connector.class") {
            return Err(
                "connector.class is a connector's setting: name the worker's file first".into()
            );
        }
        if let Some(url) = self.registry.as_ref().and_then(|url| url.get()) {
            properties.entry("schema.registry.url".to_owned()).or_insert_with(|| url.clone());
        }
        WorkerConfig::from_properties(properties).map_err(|error| error.to_string())
    }
}

impl Part for ConnectPart {
    fn check(&self) -> Result<Facts, String> {
        let names = self.connectors.iter().filter_map(Definition::name);
        let names = names.map(|name| ("connector", name.to_owned())).collect();
        Ok([self.properties.facts(), names, self.warnings.clone()].concat())
    }

    fn run(self: Arc<Self>, Run { started, mut stop }: Run) -> Running {
        Box::pin(async move {
            // `prepare` has logged the warnings about these settings.
            let config =
                with_default(NoSubscriber::new(), || self.config()).map_err(Fault::permanent)?;
            let mut worker =
                self.connectors.iter().cloned().fold(worker(config), Worker::definition);
            if let Some((read, changed)) = self.log_level.clone().zip(self.log_level.clone()) {
                let apply = move |level: &str| changed.set(level).map_err(|it| it.to_string());
                worker = worker.log_filter(move || read.text(), apply);
            }
            let worker = tokio::select! {
                worker = worker.start() => worker.map_err(|error| {
                    let is_permanent = error.is_permanent();
                    self.properties.with_advice(Fault { text: error.to_string(), is_permanent })
                })?,
                () = stop.wished() => return Ok(()),
            };
            self.properties.keep_port(&worker.url());
            self.url.get_or_init(|| worker.url());
            // The supervisor is gone only if the program ends.
            let _ =
                started.send([vec![("listens on", worker.url())], self.warnings.clone()].concat());
            let outcome = tokio::select! {
                error = worker.failed() => Err(Fault::passing(error)),
                () = stop.wished() => Ok(()),
            };
            worker.shutdown().await;
            outcome
        })
    }
}
