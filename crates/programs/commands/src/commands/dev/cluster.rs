//! `headwater dev cluster`.

use super::member::{Member, Place, data_folder};
use super::secure::Secure;
use crate::connect::with_admin;
use crate::exit::{Failure, Failures};
use crate::options::Global;
use crate::output::{Table, counted, joined};
use clap::Args;
use headwater_client::AdminClient;
use headwater_client::admin::DescribeCluster;
use headwater_service::Signals;
use std::io::{self, Write};
use std::net::TcpListener;
use std::path::PathBuf;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// How often the processes are looked at, and the cluster until it is complete.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// How long a broker that has ended stays away: long enough to see the others take over.
const RESTART_AFTER: Duration = Duration::from_secs(5);

/// Runs several brokers on this machine, each a process of its own, until Ctrl-C. A broker that ends before
/// that starts again after 5 seconds: kill one, and see how the others take over.
#[derive(Debug, Args)]
pub struct Cluster {
    /// Brokers to run
    #[arg(long, value_name = "COUNT", default_value = "3",
          value_parser = clap::value_parser!(u16).range(1..=9))]
    brokers: u16,

    /// Port of the first broker; the others have the next ones. Each also uses the ports 1000 (controller)
    /// and 2000 (metrics) higher
    #[arg(long, value_name = "PORT", default_value = "9092",
          value_parser = clap::value_parser!(u16).range(1..=60000))]
    port: u16,

    /// Directory for the brokers' data and logs; the next start finds it as it was
    #[arg(long, value_name = "DIR", default_value = "headwater-cluster")]
    folder: PathBuf,

    /// Secure the cluster with TLS, SASL and ACLs: create certificates and a user, and write the client's settings
    #[arg(long)]
    secure: bool,

    /// Set one configuration key of every broker; may be repeated
    #[arg(long = "set", value_name = "KEY=VALUE")]
    set: Vec<String>,
}

impl Cluster {
    pub fn run(self, global: &Global) -> Result<(), Failures> {
        let places: Vec<Place> = (1..=self.brokers).map(|id| Place::new(id, self.port)).collect();
        self.check(&places)?;
        let bootstrap_server = joined(places.iter().map(Place::address));
        let secure =
            self.secure.then(|| Secure::prepare(&self.folder, &bootstrap_server)).transpose()?;
        let secure = secure.as_ref();
        // The login of a profile belongs to another cluster.
        let client = secure.map(|secure| secure.of_node.clone()).unwrap_or_default();
        let global = Global { bootstrap_server, client, ..global.clone() };
        with_admin(&global, |admin| async move {
            let mut signals = Signals::for_command().map_err(Failure::without_signals)?;
            let start =
                |place: &Place| Member::start(place, &places, &self.folder, &self.set, secure);
            let mut members = places.iter().map(start).collect::<Result<Vec<_>, _>>()?;
            tokio::select! {
                complete = timeout(global.timeout, completion(&admin, places.len(), secure)) => {
                    complete.map_err(|_| incomplete(&self.folder))?;
                }
                failure = first_end(&mut members) => return Err(failure.into()),
                () = signals.next() => return stop(&mut members, &mut signals).await,
            }
            // The cluster goes on if nobody reads the greeting to its end, as with `| head`.
            let _ = greet(&members, secure, &mut io::stdout());
            tokio::select! {
                failure = restart_ended(&mut members) => return Err(failure.into()),
                () = signals.next() => {}
            }
            stop(&mut members, &mut signals).await
        })
    }
}

impl Cluster {
    /// A cluster keeps the number of its brokers, stays closed, and needs all its ports.
    fn check(&self, places: &[Place]) -> Result<(), Failure> {
        let before = (1..).take_while(|id| data_folder(&self.folder, *id).is_dir()).count();
        if before > 0 && before != places.len() {
            let (folder, before) = (self.folder.display(), counted(before, "broker"));
            return Err(Failure::failed(format!("{folder} has a cluster of {before}"))
                .with_remedy("start that number with --brokers, or name another --folder"));
        }
        if !self.secure && Secure::folder_in(&self.folder).exists() {
            return Err(Failure::failed(format!(
                "{} has a secured cluster",
                self.folder.display()
            ))
            .with_remedy("add --secure, or name another --folder"));
        }
        check_ports(places.iter().flat_map(Place::ports), 19092)
    }
}

/// Fails if another program has one of the ports. The error suggests `other` as the first port.
pub fn check_ports(mut ports: impl Iterator<Item = u16>, other: u16) -> Result<(), Failure> {
    match ports.find(|port| TcpListener::bind(("127.0.0.1", *port)).is_err()) {
        Some(taken) => Err(Failure::failed(format!("port {taken} is taken"))
            .with_remedy(format!("begin with another port: --port {other}"))),
        None => Ok(()),
    }
}

/// Waits until clients see all brokers, and can log in at each.
pub async fn completion(admin: &AdminClient, brokers: usize, secure: Option<&Secure>) {
    loop {
        let cluster = admin.describe_cluster(DescribeCluster::default()).await;
        if cluster.is_ok_and(|cluster| cluster.brokers.len() == brokers) {
            break;
        }
        sleep(LOOK_EVERY).await;
    }
    let Some(secure) = secure else { return };
    while !secure.create_user(admin).await {
        sleep(LOOK_EVERY).await;
    }
    while !secure.admits_user(admin).await {
        sleep(LOOK_EVERY).await;
    }
}

pub fn incomplete(folder: &std::path::Path) -> Failure {
    let remedy = format!("read what the brokers have logged in {}", folder.display());
    Failure::unreachable("the brokers did not form a cluster in time").with_remedy(remedy)
}

/// Waits until a broker has ended that should go on.
pub async fn first_end(members: &mut [Member]) -> Failure {
    loop {
        for member in &mut *members {
            if let Some(end) = member.end() {
                return member.describe(&end);
            }
        }
        sleep(LOOK_EVERY).await;
    }
}

/// Starts brokers again that have ended, until one cannot be started.
async fn restart_ended(members: &mut [Member]) -> Failure {
    let mut due: Vec<Option<Instant>> = vec![None; members.len()];
    loop {
        for (member, due) in members.iter_mut().zip(&mut due) {
            match (*due, member.end()) {
                (None, Some(end)) => {
                    let _ = writeln!(io::stderr(), "{}", member.describe(&end));
                    *due = Some(Instant::now() + RESTART_AFTER);
                }
                (Some(at), _) if at <= Instant::now() => {
                    if let Err(failure) = member.restart() {
                        return failure;
                    }
                    let (id, pid) = (member.place().id, member.pid());
                    let _ = writeln!(io::stderr(), "broker {id} has started again: process {pid}");
                    *due = None;
                }
                _ => {}
            }
        }
        sleep(LOOK_EVERY).await;
    }
}

/// Stops all brokers cleanly, or at once if somebody insists.
pub async fn stop(members: &mut [Member], signals: &mut Signals) -> Result<(), Failures> {
    for member in &mut *members {
        member.terminate();
    }
    let all_ended = async {
        while members.iter_mut().any(|member| member.end().is_none()) {
            sleep(LOOK_EVERY).await;
        }
    };
    // Members that are left are killed when they are dropped.
    tokio::select! {
        () = all_ended => Ok(()),
        () = signals.next() => Err(Failure::failed("the brokers were killed before they had stopped").into()),
    }
}

fn greet(members: &[Member], secure: Option<&Secure>, out: &mut dyn Write) -> io::Result<()> {
    let mut table = Table::new([">BROKER", "ADDRESS", ">PID", "LOG"]);
    for member in members {
        table.row(member.cells());
    }
    table.write(out)?;
    let addresses = joined(members.iter().map(|member| member.place().address()));
    writeln!(out, "\nbootstrap.servers={addresses}")?;
    if let Some(secure) = secure {
        secure.greet(out)?;
    }
    writeln!(out, "Ctrl-C stops the cluster. A broker that you kill starts again after 5 seconds.")
}
