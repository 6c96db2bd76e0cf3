//! Finds the data volume in a container setup that was written for another Kafka image.
//!
//! Such a setup often omits `log.dirs`, because its image has a default. Data outside the volume would be lost with the
//! container.

use headwater_metadata::config::{ServerConfigBuilder, ServerConfigError};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// The default log directories of the Confluent, Bitnami and Apache container images, each with the outermost directory
/// at which users mount a volume for it.
const IMAGE_LOG_DIRS: [(&str, &str); 4] = [
    ("/var/lib/kafka/data", "/var/lib/kafka"),
    ("/bitnami/kafka/data", "/bitnami"),
    ("/tmp/kraft-combined-logs", "/tmp/kraft-combined-logs"),
    ("/tmp/kafka-logs", "/tmp/kafka-logs"),
];

/// If the user has set no log directory, defaults to a volume that is mounted where Kafka container images keep their
/// data. If a broker has already used the usual default directory, that directory stays in use, with a warning.
///
/// # Errors
/// Several such volumes are mounted. The user must set `log.dirs`.
pub fn use_kafka_volume(
    settings: ServerConfigBuilder,
) -> Result<ServerConfigBuilder, ServerConfigError> {
    // Read the mount table, because comparing device ids misses a mount from the same device as its parent directory.
    // Treat a missing table as empty.
    let table = std::fs::read("/proc/self/mountinfo").unwrap_or_default();
    choose(settings, &mounted(&String::from_utf8_lossy(&table), begins_device))
}

fn begins_device(dir: &Path) -> bool {
    let device = |dir: &Path| dir.metadata().ok().map(|found| found.dev());
    device(dir).is_some_and(|own| Some(own) != dir.parent().and_then(device))
}

/// The entries of [`IMAGE_LOG_DIRS`] that are on a mounted volume.
fn mounted(table: &str, begins_device: fn(&Path) -> bool) -> Vec<&'static str> {
    let points: Vec<_> =
        table.lines().filter_map(|line| line.split(' ').nth(4)).map(Path::new).collect();
    let on_volume = IMAGE_LOG_DIRS.into_iter().filter(|(dir, highest)| {
        let mut above = Path::new(dir).ancestors().take_while(|one| one.starts_with(highest));
        above.any(|one| points.contains(&one) || begins_device(one))
    });
    on_volume.map(|(dir, _)| dir).collect()
}

fn choose(
    settings: ServerConfigBuilder,
    volumes: &[&str],
) -> Result<ServerConfigBuilder, ServerConfigError> {
    let Some(&volume) = volumes.first() else { return Ok(settings) };
    let on_volume = settings.clone().preset("log.dirs", volume);
    // Ignore invalid settings here. The caller gets the same error later, when it builds the `ServerConfig`.
    let [before, after] = [&settings, &on_volume]
        .map(|one| one.clone().build().map(|server| server.log_dirs).unwrap_or_default());
    if before == after {
        return Ok(settings);
    }
    if let Some(used) = before.iter().find(|folder| folder.join("meta.properties").exists()) {
        tracing::warn!(
            folder = %used.display(),
            volume,
            "the data is not on the mounted volume: stop the node, move the directory's content there, and set log.dirs"
        );
        return Ok(settings);
    }
    if volumes.len() > 1 {
        return Err(ServerConfigError::Demand(format!(
            "volumes are mounted for {}: name the one for the data, as in KAFKA_LOG_DIRS={volume}",
            volumes.join(" and ")
        )));
    }
    tracing::info!(volume, "log.dirs is not set, so the data goes to the mounted volume");
    Ok(on_volume)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ServerConfig;

    #[test]
    fn a_volume_is_found_at_the_log_directory_or_just_above_it() {
        let at =
            |point| mounted(&format!("36 35 98:0 /v {point} rw - ext4 /dev/a rw\n"), |_| false);
        assert_eq!(at("/bitnami/kafka"), ["/bitnami/kafka/data"]);
        assert_eq!(at("/var/lib/kafka/data"), ["/var/lib/kafka/data"]);
        for other in ["/", "/tmp", "/var", "/bitnami/kafka/config"] {
            assert!(at(other).is_empty(), "{other}");
        }
        assert_eq!(mounted("", |one| one == Path::new("/bitnami")), ["/bitnami/kafka/data"]);
    }

    #[test]
    fn a_volume_replaces_only_an_unused_default() {
        let default = tempfile::tempdir().unwrap();
        let chosen = |file: &str, volumes: &[&str]| {
            let image =
                ServerConfig::builder().preset("log.dirs", default.path().to_str().unwrap());
            choose(image.properties("f", file)?, volumes)?.build().map(|server| server.log_dirs)
        };
        assert_eq!(chosen("", &[]).unwrap(), [default.path()]);
        assert_eq!(chosen("", &["/a"]).unwrap(), [Path::new("/a")]);
        assert!(chosen("", &["/a", "/b"]).unwrap_err().to_string().contains("/a and /b"));
        for file in ["log.dirs=/own", "log.dir=/own"] {
            assert_eq!(chosen(file, &["/a", "/b"]).unwrap(), [Path::new("/own")]);
        }
        std::fs::write(default.path().join("meta.properties"), "").unwrap();
        assert_eq!(chosen("", &["/a"]).unwrap(), [default.path()]);
    }
}
