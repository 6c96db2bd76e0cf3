//! ListConfigResources: lists the resources that have configs (KIP-1142).

use super::{ConfigResource, ConfigResourceKind};
use crate::core::Subject;
use crate::core::operation::{Answers, Operation, key_result, single_key};
use headwater_protocol::messages::list_config_resources::{
    ListConfigResourcesRequest, ListConfigResourcesResponse,
};

/// Lists the resources that have configs. This includes resources that consist only of configs, such as client metrics
/// subscriptions.
#[derive(Clone, Debug, Default)]
pub struct ListConfigResources {
    /// The resource types to list. By default, all types are listed.
    pub kinds: Vec<ConfigResourceKind>,
}

impl Operation for ListConfigResources {
    type Value = Vec<ConfigResource>;
    type Request = ListConfigResourcesRequest;

    single_key!(AnyBroker, |_| Subject::Cluster);

    fn request(
        &self,
        _keys: &[()],
        version: i16,
    ) -> Result<ListConfigResourcesRequest, &'static str> {
        let resource_types = match (version, self.kinds.as_slice()) {
            // Version 0 lists only client metrics, and has no field for resource types.
            (0, [ConfigResourceKind::ClientMetrics]) => Vec::new(),
            (0, _) => return Err("other kinds than client-metrics"),
            (_, kinds) => kinds.iter().map(|kind| kind.code()).collect(),
        };
        Ok(ListConfigResourcesRequest { resource_types, ..Default::default() })
    }

    fn answered(
        &self,
        _keys: &[()],
        response: ListConfigResourcesResponse,
        version: i16,
    ) -> Answers<Self> {
        let resources = response.config_resources.iter().filter_map(|resource| {
            let kind = match version {
                0 => ConfigResourceKind::ClientMetrics,
                // Skip unknown kinds, because this client could not query them either.
                _ => ConfigResourceKind::from_code(resource.resource_type)?,
            };
            Some(ConfigResource { kind, name: resource.resource_name.to_string() })
        });
        vec![key_result(self, (), response.error_code, None, resources.collect())]
    }
}
