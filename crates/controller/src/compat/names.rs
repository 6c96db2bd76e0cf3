//! The former names of released methods.

use crate::core::Core;
use crate::driver::DriveError;
use crate::first_start::Report;
use crate::messages::{SnapshotChunk, SnapshotRequest};
use crate::storage::Storage;
use crate::{ChunkJob, DiskHealth, DiskWatch, Driver, DriverEnvironment};
use std::path::Path;
use std::time::Duration;

impl DiskWatch {
    /// The former name of [`Self::CHECK_EVERY`].
    pub const LOOK_EVERY: Duration = Self::CHECK_EVERY;

    /// The former name of [`Self::check`].
    pub fn look(&mut self, probe: Option<u64>, sync: Option<u64>) -> DiskHealth {
        self.check(probe, sync)
    }
}

impl<T> Core<T> {
    /// The former name of [`Self::transfer_leadership`].
    pub fn hand_over(&mut self) -> bool {
        self.transfer_leadership()
    }
}

impl<T> Driver<T> {
    /// The former name of [`Self::read_snapshot_chunk`].
    pub fn read_piece(&mut self, request: &SnapshotRequest) -> ChunkJob {
        self.read_snapshot_chunk(request)
    }

    /// The former name of [`Self::handle_snapshot_chunk`].
    ///
    /// # Errors
    /// As [`Self::handle_snapshot_chunk`].
    pub fn take_piece(
        &mut self,
        from: u64,
        chunk: SnapshotChunk,
        env: &mut dyn DriverEnvironment<Ticket = T>,
    ) -> Result<(), DriveError> {
        self.handle_snapshot_chunk(from, chunk, env)
    }

    /// The former name of [`Self::set_disk_health`].
    pub fn note_disk(&mut self, health: DiskHealth) {
        self.set_disk_health(health)
    }

    /// The former name of [`Self::not_ready_reason`].
    pub fn obstacle(&self) -> Option<&str> {
        self.not_ready_reason()
    }

    /// The former name of [`Self::introduction`].
    pub fn question(&self) -> Option<Report> {
        self.introduction()
    }

    /// The former name of [`Self::handle_introduction`].
    pub fn answer_to(&mut self, request: &Report) -> Option<Report> {
        self.handle_introduction(request)
    }

    /// The former name of [`Self::transfer_leadership`].
    pub fn hand_over(&mut self) -> bool {
        self.transfer_leadership()
    }

    /// The former name of [`Self::is_storage_busy`].
    pub fn is_folder_away(&self) -> bool {
        self.is_storage_busy()
    }
}

#[cfg(feature = "net")]
impl crate::ControllerHandle {
    /// The former name of [`Self::set_disk_health`].
    pub fn note_disk(&self, health: DiskHealth) {
        self.set_disk_health(health)
    }

    /// The former name of [`Self::not_ready_reason`].
    pub fn obstacle(&self) -> Option<String> {
        self.not_ready_reason()
    }
}

impl Storage {
    /// The former name of [`Self::metadata_dir`].
    pub fn folder(&self) -> &Path {
        self.metadata_dir()
    }
}
