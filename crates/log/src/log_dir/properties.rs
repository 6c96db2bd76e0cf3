//! `meta.properties`: the identity of a log directory.

use headwater_types::drill::is_drill;
use headwater_types::{BrokerId, DirectoryId};
use std::collections::BTreeMap;

/// The contents of `meta.properties`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MetaProperties {
    pub node: BrokerId,
    pub cluster_id: Option<String>,
    pub directory_id: Option<DirectoryId>,
    /// Whether this directory replaces a lost one whose data loss has not been reported to the controller yet.
    pub is_replacement: bool,
}

/// Headwater's own property for [`MetaProperties::is_replacement`].
const REPLACEMENT_PROPERTY: &str = "headwater.begins.anew";

/// The newest `meta.properties` version that this code can read.
const VERSION: i32 = 1;

/// The version in a drill's directories. Programs that know no drills refuse it, because they would change the store.
const DRILL_VERSION: i32 = 2;

/// The text of a `meta.properties` with another cluster id. `None` if the text is malformed.
pub fn with_cluster_id(text: &str, cluster_id: &str) -> Option<String> {
    let meta = MetaProperties::parse(text).ok()?;
    Some(MetaProperties { cluster_id: Some(cluster_id.to_owned()), ..meta }.to_text())
}

impl MetaProperties {
    /// Reads the file's text; the error says what is wrong with it.
    pub fn parse(text: &str) -> Result<Self, String> {
        let properties = parse_properties(text);
        let number = |name: &str| -> Result<Option<i32>, String> {
            let Some(value) = properties.get(name) else { return Ok(None) };
            value.parse().map(Some).map_err(|_| format!("{name}={value} is no number"))
        };
        match number("version")? {
            Some(0 | VERSION) => {}
            Some(DRILL_VERSION) if properties.get("cluster.id").is_some_and(|id| is_drill(id)) => {}
            Some(other) => return Err(format!("version {other} is newer than this program")),
            None => return Err(String::from("it has no version")),
        }
        // Version 0 of the file has `broker.id` instead of `node.id`.
        let node = number("node.id")?.or(number("broker.id")?);
        let directory_id = match properties.get("directory.id") {
            Some(text) => Some(text.parse().map_err(|error| format!("directory.id: {error}"))?),
            None => None,
        };
        Ok(Self {
            node: BrokerId(node.ok_or("it has no node.id")?),
            cluster_id: properties.get("cluster.id").cloned(),
            directory_id,
            is_replacement: properties
                .get(REPLACEMENT_PROPERTY)
                .is_some_and(|value| value == "true"),
        })
    }

    /// The file's text.
    pub fn to_text(&self) -> String {
        let mut text = format!("#\nnode.id={}\n", self.node);
        if let Some(id) = self.directory_id {
            text.push_str(&format!("directory.id={id}\n"));
        }
        let is_of_drill = self.cluster_id.as_deref().is_some_and(is_drill);
        let version = if is_of_drill { DRILL_VERSION } else { VERSION };
        text.push_str(&format!("version={version}\n"));
        if let Some(id) = &self.cluster_id {
            text.push_str(&format!("cluster.id={id}\n"));
        }
        if self.is_replacement {
            text.push_str(&format!("{REPLACEMENT_PROPERTY}=true\n"));
        }
        text
    }
}

/// Parses the subset of Java's properties format that Kafka's own files use.
fn parse_properties(text: &str) -> BTreeMap<String, String> {
    text.lines()
        .map(str::trim)
        .filter(|line| !line.starts_with(['#', '!']))
        .filter_map(|line| line.split_once('='))
        .map(|(name, value)| (name.trim().to_owned(), value.trim().replace('\\', "")))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const KAFKA: &str = "#\n#Tue Nov 24 15:04:21 UTC 2026\nnode.id=1\n\
                         directory.id=H8cCfd10ZKM2Pyx7Fgk1RQ\nversion=1\n\
                         cluster.id=kafka-cluster-0\n";

    #[test]
    fn kafkas_meta_properties_parse_and_round_trip() {
        let properties = MetaProperties::parse(KAFKA).unwrap();
        assert_eq!(properties.node, BrokerId(1));
        assert_eq!(properties.cluster_id.as_deref(), Some("kafka-cluster-0"));
        assert_eq!(properties.directory_id.unwrap().to_string(), "H8cCfd10ZKM2Pyx7Fgk1RQ");
        assert_eq!(MetaProperties::parse(&properties.to_text()), Ok(properties));
    }

    #[test]
    fn a_drill_has_a_version_that_earlier_programs_refuse() {
        let id = headwater_types::drill::cluster_id("kafka-cluster-0", "test");
        let text = with_cluster_id(KAFKA, &id).unwrap();
        assert!(text.contains("version=2\n"), "{text}");
        assert_eq!(MetaProperties::parse(&text).unwrap().cluster_id, Some(id));
    }

    #[test]
    fn newer_or_malformed_meta_properties_are_rejected() {
        for (text, problem) in [
            ("node.id=1\nversion=2\n", "newer"),
            ("node.id=1\n", "no version"),
            ("version=1\n", "no node.id"),
            ("version=1\nnode.id=x\n", "no number"),
            ("version=1\nnode.id=1\ndirectory.id=short\n", "directory.id"),
        ] {
            assert!(MetaProperties::parse(text).unwrap_err().contains(problem), "{text:?}");
        }
    }
}
