//! The addresses of the machines. All clusters share one network, and no address is used twice.
//!
//! `machine-10021` is the second machine of site 0, with the addresses of generation 2. Programs bootstrap through the
//! names below `machine-100`, which always lead to a cluster's current machines, as a Kubernetes Service does.

use crate::context::SITES;
use headwater_simulation::internal::MachineId;

/// The index of the cluster that runs beside its original, after those of the sites.
pub const COPY: usize = SITES;
pub const CLUSTERS: usize = SITES + 1;

const PER_CLUSTER: usize = 10_000;
const PER_GENERATION: usize = 10;

pub fn machine(cluster: usize, generation: usize, index: usize) -> MachineId {
    MachineId((cluster + 1) * PER_CLUSTER + generation * PER_GENERATION + index)
}

/// The stable name of a cluster's machine.
pub fn service(cluster: usize, index: usize) -> MachineId {
    MachineId(cluster * PER_GENERATION + index)
}

pub fn is_service(id: MachineId) -> bool {
    id.0 < PER_CLUSTER
}

pub fn cluster_of(id: MachineId) -> usize {
    (id.0 / PER_CLUSTER).checked_sub(1).unwrap_or(id.0 / PER_GENERATION)
}

/// The machine's index in its cluster. Its broker's id is one higher.
pub fn index_of(id: MachineId) -> usize {
    id.0 % PER_GENERATION
}

pub fn is_copy(id: MachineId) -> bool {
    cluster_of(id) == COPY
}
