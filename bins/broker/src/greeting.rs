//! What the program tells its user on standard output.

use headwater_broker::{Broker, ServerConfig, StartCheck};
use std::fmt::Write as _;
use std::io::{IsTerminal as _, Write as _};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

/// After the start: where it listens, where it stores. A person at a terminal also hears what to try next;
/// a journal or a file gets the facts alone.
pub fn started(broker: &Broker, server: &ServerConfig) {
    let has_tls =
        server.setting("metrics.ssl.enable").is_some_and(|text| text.eq_ignore_ascii_case("true"));
    let facts = Facts {
        node_id: server.node_id.to_string(),
        cluster_id: broker.cluster_id(),
        addresses: broker.addresses(),
        metrics: broker
            .metrics_address()
            .map(|address| (if has_tls { "https" } else { "http" }, address)),
        folders: broker.log_dirs(),
    };
    let mut text = facts.text();
    if std::io::stdout().is_terminal() {
        text.push_str(&facts.hints());
    }
    say(&text);
}

/// After `--check`.
pub fn checked(server: &ServerConfig, check: &StartCheck) {
    let ineffective = headwater_service::ineffective_settings();
    let mut text = String::from(match check.warnings.is_empty() && ineffective.is_empty() {
        true => "The configuration is good.\n",
        false => "The node can start, with warnings.\n",
    });
    let mut line = |name: &str, value: &dyn std::fmt::Display| {
        let _ = writeln!(text, "  {name:<13}{value}");
    };
    line("node id", &server.node_id);
    let roles =
        [server.is_broker().then_some("broker"), server.is_controller().then_some("controller")];
    line("roles", &joined(roles.iter().flatten()));
    let voters = server.voters.iter().map(|(id, address)| format!("{id}@{address}"));
    let quorum = joined(voters.chain(server.bootstrap_controllers.iter().map(ToString::to_string)));
    let has_quorum = server.uses_quorum_network() && !quorum.is_empty();
    line("quorum", &if has_quorum { quorum.as_str() } else { "this node alone" });
    if !check.voters.is_empty() {
        line("last voters", &joined(check.voters.iter()));
    }
    for listener in &server.listeners {
        line("listens on", listener);
    }
    for endpoint in &check.advertised {
        line("advertises", &format_args!("{}://{}", endpoint.name, endpoint.address()));
    }
    for folder in &server.log_dirs {
        line("stores in", &absolute(folder).display());
    }
    for warning in &check.warnings {
        line("warning", warning);
    }
    for setting in &ineffective {
        line("no effect", setting);
    }
    say(&text);
}

fn joined(items: impl Iterator<Item = impl ToString>) -> String {
    items.map(|item| item.to_string()).collect::<Vec<_>>().join(",")
}

/// Somebody may have closed our output, which is no reason to stop.
fn say(text: &str) {
    let mut out = std::io::stdout().lock();
    let _ = out.write_all(text.as_bytes());
    let _ = out.flush();
}

/// Where the command line looks when it is not told.
const CLI_DEFAULT: &str = "127.0.0.1:9092";

struct Facts<'a> {
    node_id: String,
    cluster_id: &'a str,
    addresses: &'a [(String, SocketAddr)],
    metrics: Option<(&'a str, SocketAddr)>,
    folders: &'a [PathBuf],
}

impl Facts<'_> {
    fn text(&self) -> String {
        let version = env!("CARGO_PKG_VERSION");
        let mut text =
            format!("Headwater {version}, node {} of cluster {}\n", self.node_id, self.cluster_id);
        for (name, address) in self.addresses {
            let _ = writeln!(text, "  listens on   {name}://{address}");
        }
        for folder in self.folders {
            let _ = writeln!(text, "  stores in    {}", absolute(folder).display());
        }
        if let Some((scheme, address)) = self.metrics {
            let _ = writeln!(text, "  metrics at   {scheme}://{}/metrics", reachable(address));
        }
        text
    }

    fn hints(&self) -> String {
        let mut text = String::new();
        if let Some((_, address)) = self.addresses.first() {
            let address = reachable(*address);
            text.push_str("Try: headwater topic create hello");
            if address != CLI_DEFAULT {
                let _ = write!(text, " --bootstrap-server {address}");
            }
            text.push('\n');
        }
        text.push_str("Stop with Ctrl-C.\n");
        text
    }
}

fn absolute(folder: &Path) -> PathBuf {
    std::path::absolute(folder).unwrap_or_else(|_| folder.to_owned())
}

/// Where this machine reaches a listener; one on all interfaces is reached on this machine.
fn reachable(address: SocketAddr) -> String {
    if address.ip().is_unspecified() {
        return format!("localhost:{}", address.port());
    }
    address.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_greeting_says_all_that_is_needed() {
        let addresses = [
            ("PLAINTEXT".to_owned(), "0.0.0.0:19092".parse().unwrap()),
            ("B".to_owned(), "[::1]:19093".parse().unwrap()),
        ];
        let facts = Facts {
            node_id: "1".to_owned(),
            cluster_id: "abc",
            addresses: &addresses,
            metrics: Some(("http", "127.0.0.1:9404".parse().unwrap())),
            folders: &[PathBuf::from("/data/a"), PathBuf::from("/data/b")],
        };
        let text = facts.text();
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(
            lines.get(1..),
            Some(
                &[
                    "  listens on   PLAINTEXT://0.0.0.0:19092",
                    "  listens on   B://[::1]:19093",
                    "  stores in    /data/a",
                    "  stores in    /data/b",
                    "  metrics at   http://127.0.0.1:9404/metrics",
                ][..]
            )
        );
        assert_eq!(
            facts.hints(),
            "Try: headwater topic create hello --bootstrap-server localhost:19092\nStop with Ctrl-C.\n"
        );
        assert!(text.starts_with("Headwater ") && text.contains(", node 1 of cluster abc\n"));
    }
}
