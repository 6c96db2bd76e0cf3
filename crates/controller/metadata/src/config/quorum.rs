//! The metadata quorum, as configured by `controller.quorum.*` and `process.roles`.

use super::lints::LintWarning;
use super::listeners::Listener;
use super::merged::MergedSettings;
use super::server::{Role, ServerConfig, ServerConfigError};
use headwater_settings::config::split_list;
use headwater_types::BrokerId;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;

/// Where the other controllers reach a voter.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct VoterAddress {
    /// A host name or address, IPv6 without brackets.
    pub host: String,
    /// The port.
    pub port: u16,
}

impl fmt::Display for VoterAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

/// The voters by their node ids.
pub(super) type Voters = BTreeMap<BrokerId, VoterAddress>;

pub(super) const VOTERS: &str = "controller.quorum.voters";
pub(super) const BOOTSTRAP: &str = "controller.quorum.bootstrap.servers";

/// The `controller.quorum.*` settings other than the lists of nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QuorumSettings {
    /// `auto.join.enable`.
    pub auto_join_enable: bool,
    /// `election.backoff.max.ms`.
    pub election_backoff_max_ms: u64,
    /// `election.timeout.ms`.
    pub election_timeout_ms: u64,
    /// `fetch.timeout.ms`.
    pub fetch_timeout_ms: u64,
    /// `request.timeout.ms`.
    pub request_timeout_ms: u64,
    /// `retry.backoff.ms`.
    pub retry_backoff_ms: u64,
}

impl QuorumSettings {
    pub(super) fn of(merged: &MergedSettings) -> Self {
        // An unparsable duration becomes 0 here, and the per-setting validation reports it.
        let ms = |name| merged.int(name).map_or(0, i64::unsigned_abs);
        Self {
            auto_join_enable: merged.is_enabled("controller.quorum.auto.join.enable"),
            election_backoff_max_ms: ms("controller.quorum.election.backoff.max.ms"),
            election_timeout_ms: ms("controller.quorum.election.timeout.ms"),
            fetch_timeout_ms: ms("controller.quorum.fetch.timeout.ms"),
            request_timeout_ms: ms("controller.quorum.request.timeout.ms"),
            retry_backoff_ms: ms("controller.quorum.retry.backoff.ms"),
        }
    }
}

impl ServerConfig {
    /// Whether `process.roles` has `broker`.
    pub fn is_broker(&self) -> bool {
        self.roles.contains(&Role::Broker)
    }

    /// Whether `process.roles` has `controller`.
    pub fn is_controller(&self) -> bool {
        self.roles.contains(&Role::Controller)
    }

    /// Whether this node makes or accepts quorum connections. If it does neither, no other node can join its cluster.
    pub fn uses_quorum_network(&self) -> bool {
        let names_quorum = !self.voters.is_empty() || !self.bootstrap_controllers.is_empty();
        self.roles.len() == 1 || (names_quorum && !self.controller_listeners.is_empty())
    }

    /// Whether this node uses the quorum network and is configured with a voter or bootstrap controller that it does
    /// not recognize as itself.
    pub fn names_other_controllers(&self) -> bool {
        let is_other = |address| !self.is_own_controller(address);
        let has_others =
            self.other_voters().next().is_some() || self.bootstrap_controllers.iter().any(is_other);
        has_others && self.uses_quorum_network()
    }

    /// The loopback host on which the controller listens instead of all interfaces. A typical single-node config refers
    /// to its controller only by a loopback host, and its user does not expect an open port that accepts new members.
    pub fn controller_loopback(&self) -> Option<&str> {
        let own = self.advertised_controller.as_ref().filter(|own| is_loopback(&own.host))?;
        let is_single = self.is_broker() && !self.names_other_controllers();
        (is_single && is_wildcard(&self.controller_listeners.first()?.host)).then_some(&own.host)
    }

    /// The expected broker count: the number of quorum voters if this node is both broker and controller, otherwise 1.
    pub fn expected_brokers(&self) -> usize {
        if self.roles.len() == 1 { 1 } else { self.voters.len().max(1) }
    }

    /// Whether an address is certainly that of this node's controller.
    fn is_own_controller(&self, address: &VoterAddress) -> bool {
        let mut own = self.controller_listeners.iter().chain(&self.advertised_controller);
        own.any(|own| is_address_of(address, own))
    }
}

/// Whether an address is certainly that of a listener of this node.
fn is_address_of(address: &VoterAddress, own: &Listener) -> bool {
    let both = [own.host.as_str(), address.host.as_str()];
    let is_host = own.host == address.host
        || (is_wildcard(&own.host) && is_loopback(&address.host))
        || (both.contains(&"localhost") && both.contains(&"127.0.0.1"));
    is_host && own.port == address.port
}

/// Checks whether a quorum address mistakenly uses the port of a client listener. That is an error if the list has
/// several addresses and one is certainly this node's client listener. Otherwise it is a warning, because other
/// machines may use other ports, and a single node needs no address.
pub(super) fn check_ports(
    merged: &MergedSettings,
    voters: &Voters,
    bootstrap: &BTreeSet<VoterAddress>,
    clients: &[&Listener],
    controllers: &[Listener],
) -> Result<Vec<LintWarning>, ServerConfigError> {
    let mut lints = Vec::new();
    let is_connected = merged.roles().len() == 1 || !controllers.is_empty();
    for (name, mut all) in
        [(VOTERS, Vec::from_iter(voters.values())), (BOOTSTRAP, Vec::from_iter(bootstrap))]
    {
        let must_connect = is_connected && all.len() > 1;
        all.retain(|one| controllers.iter().all(|own| own.port != one.port));
        let certain = all.iter().find(|one| clients.iter().any(|own| is_address_of(one, own)));
        let likely = all.iter().find(|one| clients.iter().any(|own| own.port == one.port));
        let Some(address) = certain.or(likely) else { continue };
        let own =
            controllers.first().map(|own| format!(" (here {})", own.port)).unwrap_or_default();
        let text = format!(
            "{name} names {address}, but {} is this node's port for clients: write the port of each \
             controller listener{own}",
            address.port
        );
        let lint = LintWarning { place: merged.location(name), text };
        if certain.is_some() && must_connect {
            return Err(ServerConfigError::Demand(lint.to_string()));
        }
        lints.push(lint);
    }
    Ok(lints)
}

fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
}

fn is_wildcard(host: &str) -> bool {
    host.is_empty() || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_unspecified())
}

/// The address at which other nodes reach a controller listener: the advertised one, else its entry among the voters,
/// else its bind address. A listener on all interfaces uses the bootstrap server that has its port and either a
/// loopback host or a host that this node advertises.
pub(super) fn advertised_controller(
    listener: &Listener,
    advertised: &[Listener],
    as_voter: Option<&VoterAddress>,
    bootstrap: &BTreeSet<VoterAddress>,
) -> Listener {
    let named = advertised.iter().find(|one| one.name == listener.name && !is_wildcard(&one.host));
    let is_own = |address: &&VoterAddress| {
        is_wildcard(&listener.host)
            && address.port == listener.port
            && (bootstrap.iter().all(|one| is_loopback(&one.host))
                || advertised.iter().any(|one| one.host == address.host))
    };
    let listed = as_voter.filter(|address| check_reachable(address).is_ok());
    match (named, listed.or_else(|| bootstrap.iter().find(is_own)).cloned()) {
        (Some(named), _) => named.clone(),
        (None, Some(VoterAddress { host, port })) => Listener { host, port, ..listener.clone() },
        (None, None) if is_wildcard(&listener.host) => {
            Listener { host: String::new(), ..listener.clone() }
        }
        (None, None) => listener.clone(),
    }
}

/// Reads `controller.quorum.bootstrap.servers`.
pub(super) fn parse_bootstrap(
    merged: &MergedSettings,
) -> Result<BTreeSet<VoterAddress>, ServerConfigError> {
    let servers = split_list(merged.text(BOOTSTRAP).unwrap_or_default());
    let servers: Option<_> = servers.iter().map(|one| parse_address(one)).collect();
    servers.ok_or_else(|| merged.invalid(BOOTSTRAP, "expected host:port, e.g. localhost:9093"))
}

/// A node with a single role must have only that role's listeners, and an explicit node id. A broker also needs the
/// quorum's addresses.
pub(super) fn check_roles(
    merged: &MergedSettings,
    clients: &[Listener],
    controllers: &[Listener],
) -> Result<(), ServerConfigError> {
    let is_unset = |name| merged.text(name).is_none_or(str::is_empty);
    let roles = merged.roles();
    let text = match (roles.contains(&Role::Broker), roles.contains(&Role::Controller)) {
        (true, false) if is_unset(VOTERS) && is_unset(BOOTSTRAP) => format!("a node that is only a broker needs {BOOTSTRAP} or {VOTERS}"),
        (true, false) if !controllers.is_empty() => "a node that is only a broker has no controller listener: remove it from listeners".to_owned(),
        (false, true) if !clients.is_empty() || controllers.is_empty() => "a node that is only a controller needs listeners, all named in controller.listener.names".to_owned(),
        (true, false) | (false, true) if is_unset("node.id") && is_unset("broker.id") => "a node with one role needs the line node.id=N with its number".to_owned(),
        _ => return Ok(()),
    };
    Err(ServerConfigError::Demand(format!("{}: {text}", merged.location("process.roles"))))
}

/// Parses `controller.quorum.voters` (`id@host:port,id@host:port`). This node must be listed if it is a controller, and
/// must not be listed otherwise.
pub(super) fn parse_voters(
    merged: &MergedSettings,
    node_id: BrokerId,
) -> Result<Voters, ServerConfigError> {
    let is_controller = merged.roles().contains(&Role::Controller);
    let parts = split_list(merged.text(VOTERS).unwrap_or_default());
    let mut voters = Voters::new();
    for part in &parts {
        let Some((id, address)) = parse_voter(part) else {
            return Err(merged.invalid(VOTERS, "expected id@host:port, e.g. 1@localhost:9093"));
        };
        // Skip the reachability check if this node is the only voter, because it never connects to its own address.
        if parts.len() > 1 || !is_controller {
            check_reachable(&address).map_err(|why| merged.invalid(VOTERS, &why))?;
        }
        if voters.insert(id, address).is_some() {
            return Err(merged.invalid(VOTERS, &format!("the id {id} appears twice")));
        }
    }
    let addresses: BTreeSet<&VoterAddress> = voters.values().collect();
    if addresses.len() != voters.len() {
        return Err(merged.invalid(VOTERS, "two voters have the same address"));
    }
    if !is_controller && voters.contains_key(&node_id) {
        let why = format!("node {node_id} is only a broker, so it must not be one of the voters");
        return Err(merged.invalid(VOTERS, &why));
    }
    if is_controller && !voters.is_empty() && !voters.contains_key(&node_id) {
        let ids: Vec<String> = voters.keys().map(ToString::to_string).collect();
        return Err(ServerConfigError::Demand(format!(
            "{}: If process.roles contains the 'controller' role, the node id {node_id} must be \
             included in the set of voters {VOTERS}=Set({})",
            merged.location(VOTERS),
            ids.join(", ")
        )));
    }
    if voters.len() > 1 && merged.text("node.id").or(merged.text("broker.id")).is_none() {
        return Err(ServerConfigError::Demand(format!(
            "{}: {VOTERS} names several nodes, and nothing says which of them this one is: add the \
             line node.id=N with its number",
            merged.location(VOTERS)
        )));
    }
    Ok(voters)
}

fn parse_voter(text: &str) -> Option<(BrokerId, VoterAddress)> {
    let (id, address) = text.split_once('@')?;
    let id = id.trim().parse::<i32>().ok().filter(|id| *id >= 0)?;
    Some((BrokerId(id), parse_address(address)?))
}

/// Parses `host:port`. The host may be in brackets.
fn parse_address(text: &str) -> Option<VoterAddress> {
    let (host, port) = text.rsplit_once(':')?;
    let host = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(host);
    let port = port.parse::<u16>().ok()?;
    (!host.is_empty()).then(|| VoterAddress { host: host.to_owned(), port })
}

/// Rejects an address that other nodes could not connect to: a malformed host, a wildcard address or port 0.
fn check_reachable(address: &VoterAddress) -> Result<(), String> {
    let VoterAddress { host, port } = address;
    let fits = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '%' | '.' | '_' | ':');
    if !host.chars().all(fits) {
        return Err(format!("{host} is no host name or address"));
    }
    if host.parse::<IpAddr>().is_ok_and(|ip| ip.is_unspecified()) {
        return Err(format!(
            "Host string ({host}) is not routeable, so no other node can connect to it"
        ));
    }
    if *port == 0 {
        return Err(format!("Port ({port}) is not routeable, so no other node can connect to it"));
    }
    Ok(())
}

/// Checks that this node has a controller listener if it is one of several voters.
pub(super) fn check_controller_listener(
    merged: &MergedSettings,
    node_id: BrokerId,
    voters: &Voters,
    clients: &[Listener],
    controllers: &[Listener],
) -> Result<(), ServerConfigError> {
    let Some(me) = voters.get(&node_id).filter(|_| voters.len() > 1 && controllers.is_empty())
    else {
        return Ok(());
    };
    let names = split_list(merged.text("controller.listener.names").unwrap_or_default());
    let on_my_port = clients.iter().find(|one| one.port == me.port && clients.len() > 1);
    let listeners = merged.text_or_default("listeners");
    let port = me.port;
    let advice = match (names.first(), on_my_port) {
        (None, Some(listener)) => {
            format!("add the line controller.listener.names={}", listener.name)
        }
        (None, None) => format!(
            "add the line controller.listener.names=CONTROLLER, and write \
             listeners={listeners},CONTROLLER://:{port}"
        ),
        (Some(name), _) => format!("write listeners={listeners},{name}://:{port}"),
    };
    Err(ServerConfigError::Demand(format!(
        "{}: {VOTERS} names other nodes, and this one does not listen for them: {advice}",
        merged.location(VOTERS)
    )))
}
