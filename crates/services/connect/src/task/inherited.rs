//! The cluster whose id a sink's positions carry.
//!
//! A mirror and a restore from tiered storage keep offsets, and copy the marks with the group's offsets. If the newest
//! mark names an earlier cluster of the topics, the sink keeps that cluster's id. So its reader keeps its name, and its
//! stored positions stay valid. A sink of restored topics does so without a mark too, because the saved offsets may be
//! older than the sink.

use super::clients::admin_error;
use super::mark::{Mark, Scope};
use super::positions::refresh;
use headwater_client::admin::{ListGroupOffsets, MirrorOrigin};
use headwater_client::{AdminClient, AdminError, Disposition, MetadataRequestFor};
use headwater_connector::Error;
use headwater_operations::iceberg::inherited_id;
use std::collections::BTreeSet;

/// One request asks for the origins of so many topics.
const TOPICS_AT_ONCE_MAX: usize = 1_000;

/// The cluster that a sink has read before this one.
#[derive(Clone, Debug)]
pub(super) struct Inherited {
    cluster_id: String,
    source_cluster_id: String,
}

impl Inherited {
    /// Gives `None` if the group's marks are this cluster's own, or no mirror or restore has brought them. `topics` is
    /// empty for a sink with a pattern.
    pub async fn find(
        admin: &AdminClient,
        group: &str,
        topics: Vec<String>,
    ) -> Result<Option<Self>, Error> {
        refresh(admin.client(), MetadataRequestFor::NoTopics).await?;
        // In a cluster without mirrored topics a sink starts without its group's coordinator.
        match admin.mirror_origins(&[]).await {
            Ok(any) if any.is_empty() => Ok(None),
            Ok(_) => Self::ask(admin, group, topics).await.map_err(|error| admin_error(&error)),
            Err(error) if error.disposition() == Disposition::Fatal => Ok(None),
            Err(error) => Err(admin_error(&error)),
        }
    }

    async fn ask(
        admin: &AdminClient,
        group: &str,
        topics: Vec<String>,
    ) -> Result<Option<Self>, AdminError> {
        let cluster_id = admin.client().cluster().cluster_id().unwrap_or_default().to_owned();
        let call = ListGroupOffsets { groups: vec![group.to_owned()], require_stable: false };
        let listed = admin.list_group_offsets(call).await;
        let offsets = listed.into_values().next().transpose()?.unwrap_or_default();
        // A mirror and a restore lower an offset that lies beyond their end, and keep its mark.
        let marks = offsets.values().filter_map(|it| Some((Mark::parse(&it.metadata)?, it)));
        let Some((newest, committed)) = marks.max_by_key(|it| it.0.time_ms) else {
            let source = restored_from(admin, topics).await?.into_iter().next();
            return Ok(source.map(|source_cluster_id| Self { cluster_id, source_cluster_id }));
        };
        let is_named = |id: &str| Scope::new(id, group, newest.scope.topic) == newest.scope;
        if is_named(&cluster_id) {
            return Ok(None);
        }
        let committed_topics: BTreeSet<_> = offsets.keys().map(|key| key.topic.clone()).collect();
        let origins = admin.mirror_origins(&Vec::from_iter(committed_topics)).await?;
        let earlier = inherited_id(&committed.metadata).filter(|_| !origins.is_empty());
        let mut sources = origins.values().map(|it| it.source_cluster_id.as_str()).chain(earlier);
        let source = match sources.find(|id| is_named(id)) {
            Some(id) => Some(id.to_owned()),
            // The sink has inherited the id without a mark, and has no offset in a restored topic yet.
            None => restored_from(admin, topics).await?.into_iter().find(|id| is_named(id)),
        };
        Ok(source.map(|source_cluster_id| Self { cluster_id, source_cluster_id }))
    }

    /// The metadata of a group's offset. It names the inherited cluster, so that a third cluster can inherit it too.
    pub fn metadata(inherited: Option<&Self>, mark: &Mark) -> String {
        let text = mark.encode();
        inherited.map(|it| format!("{text};{}", it.source_cluster_id)).unwrap_or(text)
    }
}

/// The ids of the lost clusters that these topics were restored from. An empty list stands for all topics.
async fn restored_from(
    admin: &AdminClient,
    mut topics: Vec<String>,
) -> Result<Vec<String>, AdminError> {
    if topics.is_empty() {
        topics.extend(admin.list_topics().await?.into_iter().map(|it| it.name));
    }
    let mut ids = Vec::new();
    for some in topics.chunks(TOPICS_AT_ONCE_MAX) {
        let origins = admin.mirror_origins(some).await?.into_values();
        ids.extend(origins.filter(MirrorOrigin::is_restored).map(|it| it.source_cluster_id));
    }
    Ok(ids)
}

/// The id for the positions of a sink whose brokers name `cluster_id`.
pub(super) fn id_in_positions<'a>(
    inherited: Option<&'a Inherited>,
    cluster_id: &'a str,
) -> &'a str {
    let inherited = inherited.filter(|it| it.cluster_id == cluster_id);
    inherited.map_or(cluster_id, |it| it.source_cluster_id.as_str())
}
