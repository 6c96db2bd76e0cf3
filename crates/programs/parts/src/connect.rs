//! The worker of Kafka Connect as a part.

use crate::connectors::worker;
use crate::links::Link;
use crate::node::{Node, Settings};
use crate::options::Names;
use crate::part::{Context, Facts, Fault, Kind, Mode, Part};
use crate::service::{self, Service, failure_before, listens_on};
use clap::{Arg, ArgMatches, Command, value_parser};
use headwater_client::AdminClient;
use headwater_connect::internal::{
    check_clients, has_local_warehouse, parse_with_repeats, set_log_directory, warehouse_overlaps,
};
use headwater_connect::{Definition, RunningWorker, Worker, WorkerConfig};
use headwater_http::report_repeats;
use headwater_service::logging;
use headwater_settings::{Finding, full_name, record_ineffective};
use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};
use std::sync::Arc;

static NAMES: Names = Names {
    client: "",
    https: "listeners.https.",
    port: ("rest.port", 8083),
    host_name: "rest.advertised.host.name",
    checks_references: true,
    replicas: &[
        "config.storage.replication.factor",
        "offset.storage.replication.factor",
        "status.storage.replication.factor",
    ],
    links: &[Link::new("registry", "schema.registry.")],
    ..Names::new(NAME, "CONNECT_", 8083)
};

const NAME: &str = "connect";

pub(crate) const KIND: Kind = Kind {
    name: NAME,
    about: "Run a worker of Kafka Connect alone, for any Kafka cluster",
    options,
    prepare,
};

const CONNECTORS: &str = "connectors";

/// Workers write statuses all the time, and compaction spares the newest segment. `cluster health` reads the whole topic.
const STATUS_SEGMENT_BYTES: &str = "4194304";

/// The variables of Debezium's image. Each has its name after `CONNECT_`, and the image's default where ours differs.
const OF_DEBEZIUM: [(&str, &str, Option<&str>); 14] = [
    ("BOOTSTRAP_SERVERS", "BOOTSTRAP_SERVERS", None),
    ("GROUP_ID", "GROUP_ID", Some("1")),
    ("CONFIG_STORAGE_TOPIC", "CONFIG_STORAGE_TOPIC", None),
    ("OFFSET_STORAGE_TOPIC", "OFFSET_STORAGE_TOPIC", None),
    ("STATUS_STORAGE_TOPIC", "STATUS_STORAGE_TOPIC", Some("connect-status")),
    ("KEY_CONVERTER", "KEY_CONVERTER", None),
    ("VALUE_CONVERTER", "VALUE_CONVERTER", None),
    // The port also makes the worker warn that it listens on loopback alone.
    ("REST_PORT", "REST_PORT", Some("8083")),
    ("REST_HOST_NAME", "REST_HOST_NAME", None),
    ("ADVERTISED_HOST_NAME", "REST_ADVERTISED_HOST_NAME", None),
    ("ADVERTISED_PORT", "REST_ADVERTISED_PORT", None),
    ("OFFSET_FLUSH_INTERVAL_MS", "OFFSET_FLUSH_INTERVAL_MS", None),
    ("OFFSET_FLUSH_TIMEOUT_MS", "OFFSET_FLUSH_TIMEOUT_MS", None),
    ("SHUTDOWN_TIMEOUT", "TASK_SHUTDOWN_GRACEFUL_TIMEOUT_MS", None),
];

type Variables = BTreeMap<OsString, OsString>;

/// The settings that the variables of Debezium's image stand for. Each other source wins over them.
///
/// Names such as `GROUP_ID` have other uses too. So they count only beside one of the two that the image requires.
fn of_debezium(variables: &Variables) -> Result<BTreeMap<String, String>, String> {
    let get = |name: &str| variables.get(OsStr::new(name)).filter(|it| !it.is_empty()).cloned();
    if get("CONFIG_STORAGE_TOPIC").or(get("OFFSET_STORAGE_TOPIC")).is_none() {
        return Ok(BTreeMap::new());
    }
    let mut derived = Variables::new();
    for (name, rest, default) in OF_DEBEZIUM {
        let ours = format!("{}{rest}", NAMES.variables);
        match (get(name), get(&ours)) {
            (Some(value), Some(other)) if value != other => {
                return Err(format!("the variables {name} and {ours} differ: remove one of them"));
            }
            (_, Some(_)) => {}
            (value, None) => {
                derived.extend(value.or(default.map(Into::into)).map(|it| (ours.into(), it)));
            }
        }
    }
    crate::variables::settings(NAMES.variables, derived.into_iter())
}

struct ConnectService {
    connectors: Vec<Definition>,
    warnings: Facts,
    /// Only `--check` shows these, because a start logs them.
    client_warnings: Facts,
    /// A caller of the REST API must not silence the log of another part, so only a worker alone has it.
    log_level: Option<Arc<logging::Level>>,
    /// A log directory of the node, if the worker uses that node's cluster.
    log_directory: Option<PathBuf>,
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
    let debeziums = of_debezium(&std::env::vars_os().collect())?;
    let mut gathered = NAMES.gather_over(matches, context, debeziums)?;
    if gathered.properties.uses_node() {
        gathered.properties.set_default("", "status.storage.segment.bytes", STATUS_SEGMENT_BYTES);
    }
    let log_level = (context.mode == Mode::Alone).then(|| Arc::clone(&context.log_level));
    let node =
        context.node.as_ref().filter(|it| it.id.is_some() && gathered.properties.uses_node());
    let mut part = ConnectService {
        log_directory: node.and_then(|it| it.log_dirs.first().cloned()),
        connectors: Vec::new(),
        warnings: Vec::new(),
        client_warnings: Vec::new(),
        log_level,
    };
    let config = service::check(&part, &gathered.properties)?;
    if let Some(node) = &context.node {
        part.warnings.extend(check_warehouse(&config, node)?);
    }
    let is_standalone = config.is_standalone();
    let worker = worker(config);
    let of_clients = check_clients(&worker)?;
    service::report_ineffective(&NAMES, "connect's clients", &of_clients);
    part.client_warnings = of_clients.iter().map(|it| ("warning", it.to_string())).collect();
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
        let ineffective = warnings.iter().filter(|it| it.is_ineffective).map(|it| of_file(it));
        record_ineffective(&of_file(&"connector"), ineffective.collect());
        part.warnings.extend(warnings.iter().map(|warning| ("warning", of_file(warning))));
        part.connectors.push(definition);
    }
    Ok(service::checked(part, gathered, context))
}

/// The broker and the built-in catalog both remove files, so they must not share a location. Gives the warnings.
fn check_warehouse(config: &WorkerConfig, node: &Node) -> Result<Facts, String> {
    if let Some((name, _)) = node.storage.iter().find(|it| warehouse_overlaps(config, &it.1)) {
        return Err(format!(
            "{}: it overlaps the broker's {name}; choose a location beside it",
            full_name("connect", "iceberg.warehouse")
        ));
    }
    let risk = "iceberg.warehouse is a local directory, so a table's task fails on any other node: use S3 for several workers";
    let is_at_risk = !node.is_alone && has_local_warehouse(config);
    Ok(Vec::from_iter(is_at_risk.then(|| ("warning", risk.to_owned()))))
}

fn read(path: &Path) -> Result<Definition, String> {
    let bytes = std::fs::read(path).map_err(|error| error.to_string())?;
    let (definition, repeats) = parse_with_repeats(&Definition::decode(&bytes)?)?;
    report_repeats(&path.display().to_string(), &repeats);
    Ok(definition)
}

impl Service for ConnectService {
    type Config = WorkerConfig;
    type Server = RunningWorker;

    fn config(
        &self,
        settings: Settings,
        warnings: &mut Vec<Finding>,
    ) -> Result<WorkerConfig, String> {
        if settings.contains_key("connector.class") {
            return Err(
                "connector.class is a connector's setting: name the worker's file first".into()
            );
        }
        WorkerConfig::read(&settings, warnings)
    }

    fn checked(&self) -> Result<Facts, String> {
        let names = self.connectors.iter().filter_map(Definition::name);
        let names = names.map(|name| ("connector", name.to_owned())).collect();
        Ok([names, self.client_warnings.clone(), self.warnings.clone()].concat())
    }

    fn admin(config: &WorkerConfig) -> Option<AdminClient> {
        (!config.is_standalone()).then(|| headwater_connect::internal::admin(config))
    }

    async fn start(&self, mut config: WorkerConfig) -> Result<(RunningWorker, Facts), Fault> {
        set_log_directory(&mut config, self.log_directory.clone());
        let mut worker = self.connectors.iter().cloned().fold(worker(config), Worker::definition);
        if let Some((read, changed)) = self.log_level.clone().zip(self.log_level.clone()) {
            let apply = move |level: &str| changed.set(level).map_err(|it| it.to_string());
            worker = worker.log_filter(move || read.text(), apply);
        }
        let worker = worker.start().await?;
        let facts = [listens_on(worker.url()), self.warnings.clone()].concat();
        Ok((worker, facts))
    }

    async fn serve(
        worker: RunningWorker,
        stop: impl Future<Output = ()> + Send,
    ) -> Result<(), Fault> {
        let outcome = failure_before(worker.failed(), stop).await;
        worker.shutdown().await;
        outcome
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(lines: &str) -> Result<String, String> {
        let pairs = lines.split_whitespace().filter_map(|it| it.split_once('='));
        let settings =
            of_debezium(&pairs.map(|(name, value)| (name.into(), value.into())).collect())?;
        Ok(settings.iter().map(|(name, value)| format!("{name}={value} ")).collect())
    }

    #[test]
    fn debeziums_variables_count_only_beside_its_topics() {
        assert_eq!(settings("GROUP_ID=1000 BOOTSTRAP_SERVERS=a:1").unwrap(), "");
        assert_eq!(
            settings("OFFSET_STORAGE_TOPIC=o ADVERTISED_HOST_NAME=h CONNECT_REST_PORT=1").unwrap(),
            "group.id=1 offset.storage.topic=o rest.advertised.host.name=h \
             status.storage.topic=connect-status "
        );
        let conflict =
            settings("CONFIG_STORAGE_TOPIC=c GROUP_ID=a CONNECT_GROUP_ID=b").unwrap_err();
        assert!(conflict.contains("GROUP_ID and CONNECT_GROUP_ID"), "{conflict}");
    }
}
