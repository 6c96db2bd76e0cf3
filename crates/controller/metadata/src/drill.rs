//! Rewrites the metadata records of a backup for a drill.
//!
//! Each node of a backup has a snapshot at another position. So the change to a record must depend on that record alone.
//! Then a rewritten snapshot equals the result of the rewritten log, and all nodes agree.

use crate::extension::{Mirror, MirrorState, MirrorTopic, OpenKind, Record};
use crate::image::ConfigResourceKind;
use crate::record::{ConfigRecord, Kind, MetadataRecord};

/// Gives a record the drill's cluster id, removes the original's addresses, and pauses mirrors.
pub fn rewrite_for_drill(record: &mut MetadataRecord, cluster_id: &str) {
    let Some(kind) = &mut record.kind else { return };
    match kind {
        Kind::Cluster(cluster) => cluster_id.clone_into(&mut cluster.cluster_id),
        Kind::Broker(broker) => broker.endpoints.clear(),
        Kind::Member(member) => member.endpoint = None,
        Kind::Config(config) if is_of_listener(config) => config.value = None,
        _ => {
            if let Some(paused) = paused(kind) {
                *kind = paused.wrap();
            }
        }
    }
}

/// Such a config names a key store on the original's machine, and would replace the drill's own.
fn is_of_listener(config: &ConfigRecord) -> bool {
    config.resource_type == i32::from(ConfigResourceKind::Broker.code())
        && config.name.starts_with("listener.name.")
}

fn paused(kind: &Kind) -> Option<Record> {
    let Ok(OpenKind::Extension(record)) = OpenKind::read(kind) else { return None };
    let state = MirrorState::Paused;
    match record {
        Record::Mirror(mirror) if mirror.state != MirrorState::Stopped => {
            Some(Record::Mirror(Mirror { state, fences_source: false, ..mirror }))
        }
        Record::MirrorTopic(topic) if topic.is_read_only() => {
            Some(Record::MirrorTopic(MirrorTopic { state, ..topic }))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::extension::MirrorSettings;

    #[test]
    fn each_mirror_that_has_not_stopped_is_paused() {
        let mirror = |state, fences_source| {
            let (name, source_cluster_id) = ("m".to_owned(), "source".to_owned());
            let settings = MirrorSettings::default();
            let mirror = Mirror { name, source_cluster_id, settings, state, fences_source };
            MetadataRecord::from(Record::Mirror(mirror).wrap())
        };
        let (paused, stopped) = (MirrorState::Paused, MirrorState::Stopped);
        for (mut record, expected) in [
            (mirror(MirrorState::Mirroring, false), mirror(paused, false)),
            (mirror(MirrorState::Stopping, true), mirror(paused, false)),
            (mirror(stopped, true), mirror(stopped, true)),
        ] {
            rewrite_for_drill(&mut record, "drill");
            assert!(record == expected);
        }
    }
}
