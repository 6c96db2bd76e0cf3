//! Chooses the original's settings that `headwater drill run` uses. It takes only known ones, so that no address or
//! directory of the original reaches the drill.

use crate::exit::Failure;
use headwater_metadata::config::ServerConfig;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

pub type Settings = BTreeMap<String, String>;

pub const STORE_URL: &str = "remote.log.storage.url";
pub const SCRATCH_URL: &str = "remote.log.storage.scratch.url";

/// The beginnings of the broker's settings that decide how it keeps and reads data.
const OF_BROKER: [&str; 14] = [
    "allow.everyone.if.no.acl.found",
    "auto.create.topics.enable",
    "config.providers",
    "group.",
    "log.",
    "message.max.bytes",
    "mirror.allowed.",
    "num.partitions",
    "offsets.retention.",
    "producer.id.",
    "remote.",
    "transaction.max.timeout.ms",
    "transaction.two.phase.",
    "transactional.id.",
];

/// The beginnings of the services' settings that name their state.
const OF_SERVICES: [&str; 12] = [
    "connect.config.providers",
    "connect.config.storage.topic",
    "connect.exactly.once.",
    "connect.group.id",
    "connect.header.converter",
    "connect.iceberg.",
    "connect.key.converter",
    "connect.offset.storage.topic",
    "connect.status.storage.topic",
    "connect.value.converter",
    "registry.kafkastore.topic",
    "registry.schema.compatibility.level",
];

/// The beginnings of the settings that the drill gives each node.
const OF_DRILL: [&str; 10] = [
    "advertised.listeners",
    "broker.id",
    "cluster.id",
    "controller.",
    "listeners",
    "log.dir",
    "metadata.log.dir",
    "node.id",
    "process.roles",
    SCRATCH_URL,
];

/// The defaults would delete old records and offsets that the original may keep.
const WITHOUT_CONFIG: [(&str, &str); 2] =
    [("log.retention.hours", "-1"), ("offsets.retention.minutes", "2147483647")];

/// The original's configuration file, and the settings of `--set`.
#[derive(Debug, Default)]
pub struct Original {
    file: Settings,
    assigned: Settings,
}

impl Original {
    pub fn read(config: Option<&Path>, assignments: &[String]) -> Result<Self, Failure> {
        let file = match config {
            Some(path) => read_file(path)?,
            None => WITHOUT_CONFIG.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
        };
        let assigned = assignments.iter().map(|text| match text.split_once('=') {
            Some((name, _)) if begins_with(name.trim(), &OF_DRILL) => {
                Err(Failure::usage(format!("--set: the drill sets {name} itself")))
            }
            Some((name, value)) => Ok((name.trim().to_owned(), value.to_owned())),
            None => Err(Failure::usage("--set takes KEY=VALUE")),
        });
        Ok(Self { file, assigned: assigned.collect::<Result<_, _>>()? })
    }

    pub fn get(&self, name: &str) -> Option<&str> {
        let value = self.assigned.get(name).or_else(|| self.file.get(name));
        value.map(|value| value.trim()).filter(|value| !value.is_empty())
    }

    /// Whether the original has an authorizer, or a listener with TLS or SASL.
    pub fn is_secured(&self) -> bool {
        let is_of_security = |name: &String| {
            begins_with(name, &["authorizer.class.name", "listener.name.", "sasl.", "ssl."])
        };
        self.file.keys().any(is_of_security)
    }

    /// The original's directories that this machine may have.
    pub fn directories(&self) -> Vec<PathBuf> {
        let lists = ["log.dirs", "log.dir", "metadata.log.dir"].map(|name| self.get(name));
        let own = lists.into_iter().flatten().flat_map(|list| list.split(',')).map(str::trim);
        let stores = [STORE_URL, "connect.iceberg.warehouse"].map(|name| self.get(name));
        let stores = stores.into_iter().flatten().map(|url| url.trim_start_matches("file://"));
        own.chain(stores).filter(|path| path.starts_with('/')).map(PathBuf::from).collect()
    }

    /// The settings that a node of the drill takes over.
    pub fn taken(&self, has_services: bool) -> Settings {
        let is_taken = |name: &str| {
            // A converter must use the drill's registry.
            let is_of_registry = name.contains("schema.registry.") || name.contains(".auth.");
            let is_of_service =
                begins_with(name, &OF_SERVICES) && !(is_of_registry && name.contains("converter"));
            (begins_with(name, &OF_BROKER) && !begins_with(name, &OF_DRILL))
                || (has_services && is_of_service)
        };
        let taken = self.file.iter().filter(|(name, _)| is_taken(name)).chain(&self.assigned);
        taken.map(|(name, value)| (name.clone(), value.clone())).collect()
    }
}

fn begins_with(name: &str, beginnings: &[&str]) -> bool {
    beginnings.iter().any(|beginning| name.starts_with(beginning))
}

fn read_file(path: &Path) -> Result<Settings, Failure> {
    let name = path.display().to_string();
    let bytes = std::fs::read(path).map_err(|error| Failure::usage(format!("{name}: {error}")))?;
    Ok(ServerConfig::builder().file(&name, bytes).map_err(Failure::usage)?.file_settings())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_address_or_directory_of_the_original_is_taken() {
        let names = "listeners advertised.listeners controller.quorum.voters controller.quorum.bootstrap.servers log.dirs \
                     log.dir metadata.log.dir cluster.id confluent.schema.registry.url remote.log.storage.scratch.url \
                     connect.bootstrap.servers connect.value.converter.schema.registry.url services.host \
                     registry.kafkastore.bootstrap.servers log.retention.ms remote.log.storage.url connect.group.id";
        let file = names.split(' ').map(|name| (name.to_owned(), String::new())).collect();
        let original = Original { file, ..Original::default() };
        let taken = |has_services| Vec::from_iter(original.taken(has_services).into_keys());
        assert_eq!(taken(true), ["connect.group.id", "log.retention.ms", STORE_URL]);
        assert_eq!(taken(false), ["log.retention.ms", STORE_URL]);
        assert!(Original::read(None, &["log.dirs=/var/lib/headwater".to_owned()]).is_err());
    }
}
