//! Reads from the broker's settings all that its services inherit.

use crate::node::{
    CLIENT_AUTH, HOST_CHECK, Identity, KEY, Listener, MAPPING_RULES, MECHANISMS, Node, PROTOCOL,
    RENEWAL, SUBJECT_CLAIM, Settings, TRUST, TUNING, only,
};
use headwater_broker::ServerConfig;
use headwater_client::Security;
use headwater_security::jaas;
use headwater_security::sasl::{Mechanism, module_for};

/// The settings with which a node gets an OAuth token.
const OF_OAUTH: [&str; 7] = [
    "sasl.login.connect.timeout.ms",
    "sasl.login.read.timeout.ms",
    "sasl.oauthbearer.client.credentials.client.id",
    "sasl.oauthbearer.client.credentials.client.secret",
    "sasl.oauthbearer.header.urlencode",
    "sasl.oauthbearer.scope",
    "sasl.oauthbearer.token.endpoint.url",
];

pub(crate) fn node(server: &ServerConfig, for_services: Settings, is_strict: bool) -> Node {
    let of_broker = server.listeners.iter().filter(|_| server.is_broker());
    let mut listeners: Vec<Listener> = of_broker.map(|it| listener(server, &it.name)).collect();
    listeners.sort_by_key(|listener| listener.name != server.inter_broker_listener);
    let controllers = server.controller_listeners.iter().filter(|_| server.uses_quorum_network());
    let is_unset = |name| server.setting(name).is_none_or(|value| value.is_empty());
    let own = listeners.first().ok_or_else(|| "the node is no broker".to_owned());
    Node {
        id: Some(server.node_id.0),
        identity: own.and_then(|own| identity(server, own)),
        listeners,
        controller_listeners: controllers.map(|it| listener(server, &it.name)).collect(),
        for_services,
        is_strict,
        checks_acls: !is_unset("authorizer.class.name"),
        is_alone: is_unset("controller.quorum.voters")
            && is_unset("controller.quorum.bootstrap.servers"),
        log_dirs: server.log_dirs.clone(),
        storage: storage(server),
    }
}

fn storage(server: &ServerConfig) -> Vec<(&'static str, String)> {
    const TIER: &str = "remote.log.storage.url";
    let logs = server.log_dirs.iter().map(|it| ("log.dirs", it));
    let directories = logs.chain([("metadata.log.dir", &server.metadata_log_dir)]);
    let tier = server.setting(TIER).map(|url| (TIER, url));
    directories.map(|(name, it)| (name, it.display().to_string())).chain(tier).collect()
}

fn listener(server: &ServerConfig, name: &str) -> Listener {
    let own = server.listener_settings(name);
    let mut settings = Settings::from([(PROTOCOL.to_owned(), own.protocol().name().to_owned())]);
    let mut add = |name: &str, value: Option<String>| {
        // An empty algorithm turns the check of host names off.
        let value = value.filter(|value| !value.is_empty() || name == HOST_CHECK);
        settings.extend(value.map(|value| (name.to_owned(), value)));
    };
    if own.protocol().uses_tls() {
        let names = [KEY, TRUST, TUNING, RENEWAL, &[CLIENT_AUTH, MAPPING_RULES]].concat();
        // The broker ignores librdkafka's names.
        let is_java = |name: &&str| !name.starts_with("ssl.ca.");
        names.into_iter().filter(is_java).for_each(|name| add(name, own.get(name)));
    }
    if own.protocol().uses_sasl() {
        add(MECHANISMS, own.get(MECHANISMS));
        let claim = own.get(&format!("oauthbearer.{SUBJECT_CLAIM}"));
        add(SUBJECT_CLAIM, claim.or_else(|| own.get(SUBJECT_CLAIM)));
    }
    let advertised = server.advertised_listeners.iter().find(|it| it.name == name);
    let host = advertised.map(|it| it.host.clone()).filter(|host| !host.is_empty());
    let machine = || rustix::system::uname().nodename().to_string_lossy().into_owned();
    let (name, address) = (name.to_owned(), Default::default());
    Listener { name, host: host.unwrap_or_else(machine), address, settings }
}

/// The broker connects to other brokers with the same settings.
fn identity(server: &ServerConfig, own: &Listener) -> Result<Identity, String> {
    let mut client = only(&own.settings, &[KEY, TRUST, TUNING, &[PROTOCOL]].concat());
    if !own.uses_sasl() {
        return Ok(Identity { client, password: None });
    }
    let settings = server.listener_settings(&own.name);
    let filled = |name: &str| settings.get(name).filter(|value| !value.is_empty());
    let first = || own.get(MECHANISMS).split(',').next().unwrap_or_default().trim().to_owned();
    let name = filled("sasl.mechanism.inter.broker.protocol").unwrap_or_else(first);
    let mechanism = Mechanism::parse(&name).map_err(|error| error.to_string())?;
    let prefix = name.to_ascii_lowercase();
    let lacks_login = |why: &dyn std::fmt::Display| {
        let listener = own.name.to_ascii_lowercase();
        format!(
            "the node has no login of its own ({why}): give it one in \
             listener.name.{listener}.{prefix}.sasl.jaas.config"
        )
    };
    let modules = match filled(&format!("{prefix}.sasl.jaas.config")) {
        Some(line) => jaas::parse_line(&line).map_err(|error| lacks_login(&error))?,
        None => server.jaas_modules(&own.name).to_vec(),
    };
    let module = module_for(mechanism, &modules).map_err(|error| lacks_login(&error))?;
    client.insert("sasl.mechanism".to_owned(), name.clone());
    client.insert("sasl.jaas.config".to_owned(), jaas::to_line(std::slice::from_ref(module)));
    let is_oauth = mechanism == Mechanism::OAuthBearer;
    for name in OF_OAUTH.into_iter().filter(|_| is_oauth) {
        let value = filled(&format!("{prefix}.{name}")).or_else(|| filled(name));
        client.extend(value.map(|value| (name.to_owned(), value)));
    }
    Security::from_properties(&client).map_err(|error| lacks_login(&error))?;
    let login = module.option("username").zip(module.option("password")).filter(|_| !is_oauth);
    Ok(Identity { client, password: login.map(|(user, password)| format!("{user}:{password}")) })
}
