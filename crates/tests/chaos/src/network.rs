//! A network whose links can be cut. Each broker has a network namespace, and all packets pass a router in another
//! one. The router drops the packets of a cut link in silence, so neither side gets an error.

use super::sandbox::Sandbox;
use anyhow::Result;
use headwater_harness::commands::output;
use std::ffi::OsStr;
use std::io::Write;
use std::net::Ipv4Addr;
use std::process::Command;

/// The host of this program and of all clients. A broker's host has the broker's node id.
pub const CLIENTS: i32 = 0;

/// Every broker's port for clients and followers.
pub const DATA_PORT: u16 = 9092;

/// Every broker's port for the quorum and for heartbeats.
pub const CONTROLLER_PORT: u16 = DATA_PORT + 1;

const ROUTER: &str = "router";

/// Packets from one host to another that get lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cut {
    pub from: i32,
    pub to: i32,
    pub packets: Packets,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Packets {
    All,
    /// Those to this listener.
    Requests(u16),
    /// Those from this listener.
    Answers(u16),
}

impl Cut {
    pub fn reversed(self) -> Self {
        Self { from: self.to, to: self.from, ..self }
    }

    fn rule(self) -> String {
        let ports = match self.packets {
            Packets::All => String::new(),
            Packets::Requests(port) => format!(" ipproto 6 dport {port}"),
            Packets::Answers(port) => format!(" ipproto 6 sport {port}"),
        };
        format!("from {} to {}{ports} blackhole", address(self.from), address(self.to))
    }
}

pub struct Network(());

impl Network {
    /// Connects the clients and so many brokers to the router.
    pub fn build(_: &Sandbox, brokers: usize) -> Result<Self> {
        // `ip netns` keeps its names below /run.
        output(Command::new("mount").args(["--no-mtab", "-t", "tmpfs", "names", "/run"]))?;
        let own = format!("netns attach {} {}", namespace(CLIENTS), std::process::id());
        let others = (1..).take(brokers).map(namespace).chain([ROUTER.to_owned()]);
        batch(Command::new("ip"), others.map(|name| format!("netns add {name}")).chain([own]))?;
        output(inside(ROUTER, "sh").args(["-c", "echo 1 > /proc/sys/net/ipv4/ip_forward"]))?;
        for host in (CLIENTS..).take(brokers + 1) {
            let (name, gateway) = (namespace(host), format!("10.0.{host}.1"));
            let near = [
                format!("link add name {name} type veth peer name uplink netns {name}"),
                format!("address add {gateway}/24 dev {name}"),
                format!("link set {name} up"),
            ];
            batch(inside(ROUTER, "ip"), near)?;
            let far = [
                format!("address add {}/24 dev uplink", address(host)),
                "link set lo up".to_owned(),
                "link set dev uplink up".to_owned(),
                format!("route add default via {gateway}"),
            ];
            batch(inside(&name, "ip"), far)?;
        }
        Ok(Self(()))
    }

    /// A command that runs on a host. The program keeps the command's process id.
    pub fn command(&self, host: i32, program: impl AsRef<OsStr>) -> Command {
        inside(&namespace(host), program)
    }

    pub fn cut(&self, cuts: &[Cut]) -> Result<()> {
        batch(inside(ROUTER, "ip"), cuts.iter().map(|cut| format!("rule add {}", cut.rule())))
    }

    pub fn heal(&self, cuts: &[Cut]) -> Result<()> {
        batch(inside(ROUTER, "ip"), cuts.iter().map(|cut| format!("rule delete {}", cut.rule())))
    }
}

pub fn address(host: i32) -> Ipv4Addr {
    Ipv4Addr::new(10, 0, u8::try_from(host).unwrap_or(u8::MAX), 2)
}

fn namespace(host: i32) -> String {
    format!("host-{host}")
}

fn inside(namespace: &str, program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new("nsenter");
    command.arg(format!("--net=/run/netns/{namespace}")).arg(program);
    command
}

/// Gives several commands to one run of `ip`, so that they take effect almost at once.
fn batch(mut ip: Command, lines: impl IntoIterator<Item = String>) -> Result<()> {
    let mut file = tempfile::NamedTempFile::new()?;
    lines.into_iter().try_for_each(|line| writeln!(file, "{line}"))?;
    output(ip.arg("-batch").arg(file.path())).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_names_one_direction_and_the_listener() {
        let cut = Cut { from: 1, to: 3, packets: Packets::All };
        assert_eq!(cut.rule(), "from 10.0.1.2 to 10.0.3.2 blackhole");
        let answers = Cut { packets: Packets::Answers(CONTROLLER_PORT), ..cut }.reversed();
        assert_eq!(answers.rule(), "from 10.0.3.2 to 10.0.1.2 ipproto 6 sport 9093 blackhole");
    }
}
