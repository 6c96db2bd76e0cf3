//! The names of a service's settings as a message must give them.
//!
//! A service that runs beside a broker takes its settings from the node's file, where each has the service's name in
//! front. A process has one such file, so the program records that once, and no config needs to carry it.

use std::sync::{Mutex, PoisonError};

static IN_NODE_FILE: Mutex<Vec<&'static str>> = Mutex::new(Vec::new());

/// Records that this process takes the settings of `service` from the node's file.
pub fn use_node_file(service: &'static str) {
    IN_NODE_FILE.lock().unwrap_or_else(PoisonError::into_inner).push(service);
}

/// Whether this process takes the settings of `service` from the node's file.
pub fn uses_node_file(service: &str) -> bool {
    IN_NODE_FILE.lock().unwrap_or_else(PoisonError::into_inner).contains(&service)
}

/// The name that the user must write for a setting of `service`, such as `connect.group.id` in the node's file.
pub fn full_name(service: &str, setting: &str) -> String {
    if uses_node_file(service) { format!("{service}.{setting}") } else { setting.to_owned() }
}
