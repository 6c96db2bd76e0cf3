//! `headwater drill run`: prepares all nodes, runs them on this machine, and restores.

use super::folder::Folder;
use super::settings::{Original, SCRATCH_URL, STORE_URL, Settings};
use super::{Restore, prepare, report};
use crate::commands::dev::cluster::{check_ports, completion, first_end, incomplete, stop};
use crate::commands::dev::member::{BROKER, Member, Place, beside};
use crate::commands::dev::secure::{Secure, properties, write};
use crate::connect::with_admin;
use crate::exit::{Failure, Failures};
use crate::options::Global;
use crate::outages::tell;
use crate::output::{joined, print};
use crate::password;
use clap::Args;
use headwater_client::{AdminClient, read_properties};
use headwater_offline::drill::{self, Directory, Node};
use headwater_operations::drill::Report;
use headwater_service::Signals;
use headwater_types::BrokerId;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use tokio::time::timeout;

const PLATFORM: &str = "headwater-platform";

/// The super user of a secured drill. It is not `admin`, because the original may have such a user.
const USER: &str = "drill";

/// The ports of the registry and of Connect lie this far above the first port for clients.
const REGISTRY_PORT: u16 = 3000;
const CONNECT_PORT: u16 = 4000;
const NODES_MAX: u16 = 100;

/// The least time that the nodes get to start, because they may have to recover their logs.
const START_TIMEOUT_MIN: Duration = Duration::from_secs(600);

/// A node would take these variables as settings, and on the original's machine they name its data and addresses.
const VARIABLE_PREFIXES: [&str; 4] = ["HEADWATER_", "KAFKA_", "SCHEMA_REGISTRY_", "CONNECT_"];
const LOG_LEVEL_VARIABLE: &str = "HEADWATER_LOG_LEVEL";

/// Runs a drill on this machine until Ctrl-C. It changes neither the backup nor the original's store.
#[derive(Debug, Args)]
pub struct Run {
    /// A directory with the backups of nodes, or one node's directories separated by commas; may be repeated.
    /// Without it the drill restores from the store alone
    #[arg(long, value_name = "DIR")]
    backup: Vec<String>,

    /// The file of one of the original's nodes. The drill takes its store and its retention, and no address or directory
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,

    /// Set one configuration key of every node; may be repeated
    #[arg(long = "set", value_name = "KEY=VALUE")]
    set: Vec<String>,

    /// Directory for the nodes' data and logs. It replaces an earlier drill there
    #[arg(long, value_name = "DIR", default_value = "headwater-drill")]
    folder: PathBuf,

    /// Port of the first node; the others have the next ones. The drill also uses the ports 1000 to 4000 higher
    #[arg(long, value_name = "PORT", default_value = "19092",
          value_parser = clap::value_parser!(u16).range(1..=60000))]
    port: u16,

    /// Nodes of a drill without a backup [default: 1]
    #[arg(long, value_name = "COUNT", conflicts_with = "backup",
          value_parser = clap::value_parser!(u16).range(1..=9))]
    nodes: Option<u16>,

    /// Run neither the schema registry nor Connect
    #[arg(long)]
    brokers_only: bool,

    /// Stop after the report
    #[arg(long)]
    exit: bool,

    #[command(flatten)]
    restore: Restore,
}

/// A prepared node with its addresses and roles.
struct Planned {
    node: Node,
    place: Place,
    is_broker: bool,
    is_voter: bool,
}

/// The report, and the ways to reach the drill.
#[derive(Serialize)]
struct Outcome {
    #[serde(flatten)]
    report: Report,
    bootstrap_servers: String,
    command_config: Option<PathBuf>,
    registry: Option<String>,
    connect: Option<String>,
}

impl Run {
    pub fn run(self, global: &Global) -> Result<(), Failures> {
        let original = Original::read(self.config.as_deref(), &self.set)?;
        let backups = self.find_backups(&original)?;
        let places =
            Vec::from_iter(backups.keys().zip(self.port..).map(|(id, at)| Place::at(*id, at)));
        let (program, has_services) = self.program();
        let service_ports = [REGISTRY_PORT, CONNECT_PORT].map(|above| self.port + above);
        let service_ports = Some(service_ports).filter(|_| has_services);
        let ports = places.iter().flat_map(Place::ports);
        check_ports(ports.chain(service_ports.into_iter().flatten()), 14092)?;
        let mut protected = original.directories();
        protected.extend(backups.values().flatten().chain(&self.config).cloned());
        let folder = Folder::claim(&self.folder, &protected)?;
        let (nodes, damage) = self.prepare(backups, &folder)?;
        let nodes = plan(nodes, places)?;

        let brokers = || nodes.iter().filter(|it| it.is_broker);
        let bootstrap_server = joined(brokers().map(|it| it.place.address()));
        let mut images = nodes.iter().filter_map(|it| Some(&it.node.original.as_ref()?.image));
        let is_secured = original.is_secured()
            || images.any(|image| !image.acls().is_empty() || image.scram_users().len() > 0);
        let secure = is_secured.then(|| Secure::for_user(USER, &folder.path, &bootstrap_server));
        let secure = secure.transpose()?;
        let mut commands = Vec::new();
        for one in &nodes {
            let is_first = brokers().next().is_some_and(|it| it.place.id == one.place.id);
            let ports = service_ports.filter(|_| is_first);
            let mut settings = original.taken(ports.is_some());
            add_settings(&mut settings, one, &nodes, &folder, secure.as_ref(), &original)?;
            let file = folder.node(one.place.id).with_extension("properties");
            write(&file, &properties(&Vec::from_iter(settings.iter().map(|(a, b)| (&**a, &**b)))))?;
            commands.push((one.place, command(&program, &file, ports, has_services)));
        }

        let url = |port: &u16| format!("http://127.0.0.1:{port}");
        let outcome = Outcome {
            report: Report::default(),
            bootstrap_servers: bootstrap_server.clone(),
            command_config: secure.as_ref().map(|_| folder.path.join("client.properties")),
            registry: service_ports.as_ref().map(|[port, _]| url(port)),
            connect: service_ports.as_ref().map(|[_, port]| url(port)),
        };
        // The login of a profile belongs to another cluster.
        let client = secure.as_ref().map(|secure| secure.of_node.clone()).unwrap_or_default();
        let global = &Global { bootstrap_server, client, ..global.clone() };
        let (count, secure, folder) = (brokers().count(), secure.as_ref(), &folder);
        with_admin(global, |admin| async move {
            let mut signals = Signals::for_command().map_err(Failure::without_signals)?;
            let start = |(place, command): (Place, Command)| {
                Member::spawn(place, command, folder.node(place.id).with_extension("log"))
            };
            let mut members = commands.into_iter().map(start).collect::<Result<Vec<_>, _>>()?;
            let restored = tokio::select! {
                report = self.restore(&admin, global, count, secure) => report,
                failure = first_end(&mut members) => Err(failure.into()),
                () = signals.next() => Err(Failure::failed("the drill was interrupted").into()),
            };
            let result = match restored {
                Ok(mut report) => {
                    report.problems.extend(damage);
                    let outcome = Outcome { report, ..outcome };
                    let printed = print(global.output, &outcome, |it, out| self.write(it, out));
                    if !self.exit {
                        signals.next().await;
                    }
                    report::outcome(&outcome.report).and(printed)
                }
                Err(failures) => Err(failures),
            };
            let stopped = stop(&mut members, &mut signals).await;
            result.and(stopped)
        })
    }

    /// The directories of each node. Without a backup, the nodes have none.
    fn find_backups(&self, original: &Original) -> Result<BTreeMap<i32, Vec<PathBuf>>, Failures> {
        if self.backup.is_empty() {
            original.get(STORE_URL).ok_or_else(|| {
                Failure::usage("the drill has nothing to restore from")
                    .with_remedy(format!("give --backup DIR, or --config with {STORE_URL}"))
            })?;
            return Ok((1..=i32::from(self.nodes.unwrap_or(1)))
                .map(|id| (id, Vec::new()))
                .collect());
        }
        let lists = self.backup.iter().map(|list| list.split(',').map(PathBuf::from).collect());
        let nodes = drill::find_nodes(&Vec::from_iter(lists))?;
        if nodes.len() > usize::from(NODES_MAX) {
            let failure = Failure::failed(format!("the backup has more than {NODES_MAX} nodes"));
            return Err(failure
                .with_remedy("run `headwater drill prepare` on a machine for each")
                .into());
        }
        Ok(nodes)
    }

    /// Also returns the damage in the backups.
    fn prepare(
        &self,
        backups: BTreeMap<i32, Vec<PathBuf>>,
        folder: &Folder,
    ) -> Result<(Vec<Node>, Vec<String>), Failures> {
        let (name, mut nodes, mut damage) = (password::random()?, Vec::new(), Vec::new());
        for (id, backups) in backups {
            let target = |number: usize| folder.node(id).join(format!("data-{number}"));
            if backups.is_empty() {
                nodes.push(drill::format(&[target(1)], BrokerId(id), &name)?);
                continue;
            }
            tell(&format!("copying the backup of node {id}"));
            let directories = (1..)
                .zip(backups)
                .map(|(number, backup)| Directory { backup, target: target(number) });
            let (node, found) =
                prepare::copy(&Vec::from_iter(directories), &name, !self.restore.no_verify)?;
            nodes.push(node);
            damage.extend(found);
        }
        Ok((nodes, damage))
    }

    /// The program of the nodes, and whether it has the services. A program beside this one has the same version.
    fn program(&self) -> (PathBuf, bool) {
        let paths = std::env::var_os("PATH").unwrap_or_default();
        let installed =
            std::env::split_paths(&paths).map(|dir| dir.join(PLATFORM)).find(|it| it.is_file());
        let platform = beside(PLATFORM).or(installed.filter(|_| beside(BROKER).is_none()));
        match platform.filter(|_| !self.brokers_only) {
            Some(platform) => (platform, true),
            None => (beside(BROKER).unwrap_or_else(|| BROKER.into()), false),
        }
    }

    async fn restore(
        &self,
        admin: &AdminClient,
        global: &Global,
        brokers: usize,
        secure: Option<&Secure>,
    ) -> Result<Report, Failures> {
        let patience = global.timeout.max(START_TIMEOUT_MIN);
        tell("starting the drill's nodes");
        let started = timeout(patience, completion(admin, brokers, None)).await;
        started.map_err(|_| incomplete(&self.folder))?;
        tell("restoring");
        let report = report::restore(admin, global.timeout, !self.restore.no_verify).await?;
        // The drill's own user comes after the report, which lists the original's users.
        let admitted = timeout(patience, completion(admin, brokers, secure)).await;
        admitted.map_err(|_| incomplete(&self.folder))?;
        Ok(report)
    }

    fn write(&self, outcome: &Outcome, out: &mut dyn Write) -> io::Result<()> {
        report::write(&outcome.report, out)?;
        if self.exit {
            return Ok(());
        }
        writeln!(out, "\nThe drill runs until Ctrl-C. Reach it with these options:")?;
        let config = outcome.command_config.as_ref().map(|file| file.display().to_string());
        for (option, value) in [
            ("--bootstrap-server", Some(&outcome.bootstrap_servers)),
            ("--command-config", config.as_ref()),
            ("--registry", outcome.registry.as_ref()),
            ("--connect", outcome.connect.as_ref()),
        ] {
            value.map_or(Ok(()), |value| writeln!(out, "  {option} {value}"))?;
        }
        Ok(())
    }
}

/// Gives each node the roles that it had. It leaves out a controller that only observed the quorum.
fn plan(nodes: Vec<Node>, places: Vec<Place>) -> Result<Vec<Planned>, Failure> {
    let originals = Vec::from_iter(nodes.iter().filter_map(|node| node.original.clone()));
    let newest =
        originals.iter().max_by_key(|it| (it.image.position().epoch, it.image.position().end));
    let present = BTreeSet::from_iter(places.iter().map(|place| BrokerId(place.id)));
    let voters = newest.map_or(&present, |it| &it.voters);
    if voters.intersection(&present).count() * 2 <= voters.len() {
        let (voters, missing) = (joined(voters), joined(voters.difference(&present)));
        let text = format!(
            "the backup lacks the nodes {missing}, so its voters {voters} cannot elect a controller"
        );
        return Err(Failure::failed(text).with_remedy("give the backups of all nodes"));
    }
    let planned = nodes.into_iter().zip(places).map(|(node, place)| {
        let id = BrokerId(place.id);
        let is_broker = newest.is_none_or(|it| it.image.broker(id).is_some());
        let is_voter = newest.is_none() || originals.iter().any(|it| it.voters.contains(&id));
        Planned { node, place, is_broker, is_voter }
    });
    let planned = Vec::from_iter(planned.filter(|it| it.is_broker || it.is_voter));
    match planned.iter().any(|it| it.is_broker) {
        true => Ok(planned),
        false => Err(Failure::failed("the backup has no broker")
            .with_remedy("give the backups of all nodes")),
    }
}

/// Adds a node's addresses, directories and security.
fn add_settings(
    settings: &mut Settings,
    one: &Planned,
    all: &[Planned],
    folder: &Folder,
    secure: Option<&Secure>,
    original: &Original,
) -> Result<(), Failure> {
    if let Some(secure) = secure {
        settings.extend(read_properties(secure.broker_file()).map_err(Failure::failed)?);
        if let (Some(own), Some(more)) =
            (settings.get_mut("super.users"), original.get("super.users"))
        {
            *own = format!("{own};{more}");
        }
    }
    let protocol = if secure.is_some() { "SASL_SSL" } else { "PLAINTEXT" };
    let roles = [
        one.is_broker.then(|| ("broker", format!("{protocol}://{}", one.place.address()))),
        one.is_voter.then(|| ("controller", format!("CONTROLLER://{}", one.place.controller()))),
    ];
    let (roles, listeners): (Vec<_>, Vec<_>) = roles.into_iter().flatten().unzip();
    let voters = all.iter().filter(|it| it.is_voter).map(|it| it.place.voter());
    let mut own = vec![
        ("process.roles", roles.join(",")),
        ("listeners", listeners.join(",")),
        ("controller.quorum.voters", joined(voters)),
        ("controller.listener.names", "CONTROLLER".to_owned()),
        ("listener.security.protocol.map", format!("{protocol}:{protocol},CONTROLLER:{protocol}")),
        ("metrics.listener", one.place.metrics()),
    ];
    own.extend(prepare::directory_settings(&one.node));
    own.extend(original.get(STORE_URL).map(|_| (SCRATCH_URL, folder.scratch_url())));
    settings.extend(own.into_iter().map(|(name, value)| (name.to_owned(), value)));
    Ok(())
}

fn command(program: &Path, file: &Path, ports: Option<[u16; 2]>, is_platform: bool) -> Command {
    let mut command = Command::new(program);
    if let Some([registry, connect]) = ports {
        command.args(["--without", "sql,rest,console"]);
        command
            .args([format!("--registry-listen={registry}"), format!("--connect-listen={connect}")]);
    } else if is_platform {
        command.arg("broker");
    }
    command.arg("--config").arg(file);
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if text != LOG_LEVEL_VARIABLE && VARIABLE_PREFIXES.iter().any(|it| text.starts_with(it)) {
            command.env_remove(&name);
        }
    }
    command
}
