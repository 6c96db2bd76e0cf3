//! The parts of an ACL as words of the command line.

use crate::exit::Failure;
use headwater_client::acl::{CLUSTER, Operation, ResourceType};
use headwater_operations::access::choices;

pub use headwater_operations::access::word;

pub fn principal(text: &str) -> Result<String, String> {
    match text.contains(':') {
        true => Ok(text.to_owned()),
        false => Err(format!("a principal has a type, as in User:{text}")),
    }
}

pub fn operation(text: &str) -> Result<Operation, String> {
    Operation::parse(text).ok_or_else(|| format!("the operations are {}", choices(Operation::ALL)))
}

pub fn operations(text: &str) -> Result<Box<[Operation]>, String> {
    text.split(',').map(operation).collect()
}

pub fn resource_type(text: &str) -> Result<ResourceType, String> {
    ResourceType::parse(text).ok_or_else(|| format!("the types are {}", choices(ResourceType::ALL)))
}

/// Only the cluster needs no name.
pub fn resource_name(kind: ResourceType, name: Option<&str>) -> Result<&str, Failure> {
    match (kind, name) {
        (ResourceType::Cluster, None | Some(CLUSTER)) => Ok(CLUSTER),
        (ResourceType::Cluster, Some(_)) => Err(Failure::usage("the cluster takes no name")),
        (_, Some(name)) => Ok(name),
        (_, None) => Err(Failure::usage(format!("the name of the {} is missing", word(kind)))),
    }
}
