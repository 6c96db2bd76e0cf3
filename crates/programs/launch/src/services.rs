//! Tells the settings of the platform's services from those of the broker, in the node's one file.

const SHARED: &str = "services.";
const PREFIXES: [&str; 6] = [SHARED, "registry.", "connect.", "sql.", "rest.", "console."];

/// Names in the file of a Kafka Connect worker, which some people share with a broker.
const OF_WORKERS: [&str; 7] = [
    "connect.protocol",
    "rest.advertised.host.name",
    "rest.advertised.listener",
    "rest.advertised.port",
    "rest.extension.classes",
    "rest.host.name",
    "rest.port",
];

/// The program that reads the settings.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Reader {
    /// A broker without services.
    Broker,
    /// A node that also runs services.
    Platform,
}

impl Reader {
    /// Chooses the services' settings among `names`. Without any `services.*` the file may be older than these
    /// prefixes, so a name in doubt stays unknown.
    pub(crate) fn of_services(self, names: &[&str]) -> Vec<String> {
        let is_marked = names.iter().any(|name| name.starts_with(SHARED));
        let is_chosen = |name: &&str| {
            PREFIXES.iter().any(|prefix| name.starts_with(prefix))
                && (is_marked || (self == Reader::Platform && !OF_WORKERS.contains(name)))
        };
        names.iter().copied().filter(is_chosen).map(str::to_owned).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_in_doubt_count_only_beside_a_shared_setting() {
        let names = ["rest.port", "sql.port", "restore.x", "services.host"];
        assert_eq!(Reader::Platform.of_services(&names[..3]), ["sql.port"]);
        assert!(Reader::Broker.of_services(&names[..3]).is_empty());
        for reader in [Reader::Platform, Reader::Broker] {
            assert_eq!(reader.of_services(&names), ["rest.port", "sql.port", "services.host"]);
        }
    }
}
