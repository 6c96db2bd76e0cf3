//! Writes the pages and the index of this cluster's backup.

use super::Failure;
use crate::{Tier, stopping};
use bytes::Bytes;
use headwater_tier::{
    BackupIndex, BackupPage, Entry, Error, PAGE_BYTES, PAGE_BYTES_MAX, Section, Store, Version,
};
use headwater_types::Uuid;
use std::sync::Arc;
use tokio::sync::oneshot;

pub(super) struct Writer {
    tier: Arc<Tier>,
    pub id: Uuid,
    /// The index in the store, and its version.
    stored: BackupIndex,
    version: Option<Version>,
    /// The index that the next commit writes.
    next: BackupIndex,
    /// Whether pages were uploaded since the last commit, which deletes those of a failed section.
    has_uploaded: bool,
}

/// A section that is being written.
pub(super) struct Draft {
    section: Section,
    page: Vec<u8>,
}

impl Writer {
    pub async fn load(tier: Arc<Tier>, id: Uuid) -> Result<Self, Error> {
        let (stored, version) =
            with_store(&tier, move |store| BackupIndex::load(store, id)).await?;
        Ok(Self { tier, id, next: stored.clone(), stored, version, has_uploaded: false })
    }

    pub fn begin(&self) -> Draft {
        let section = Section { saved_ms: self.tier.runtime.now().wall_ms, pages: Vec::new() };
        Draft { section, page: Vec::new() }
    }

    pub async fn add(&mut self, draft: &mut Draft, entry: &Entry) -> Result<(), Failure> {
        entry.write(&mut draft.page);
        if draft.page.len() >= PAGE_BYTES { self.end_page(draft).await } else { Ok(()) }
    }

    /// Puts the section into the next index, unless it has not changed.
    pub async fn finish(
        &mut self,
        mut draft: Draft,
        place: fn(&mut BackupIndex) -> &mut Option<Section>,
    ) -> Result<(), Failure> {
        self.end_page(&mut draft).await?;
        let place = place(&mut self.next);
        if place.as_ref().is_none_or(|it| it.pages != draft.section.pages) {
            *place = Some(draft.section);
        }
        Ok(())
    }

    /// Writes the index if it has changed. After an error the writer must be loaded again.
    pub async fn commit(&mut self, interval_ms: u64) -> Result<(), Error> {
        (self.next.interval_ms, self.next.restored) = (interval_ms, None);
        if !std::mem::take(&mut self.has_uploaded) && self.next == self.stored {
            return Ok(());
        }
        self.next.revision += 1;
        let (id, index, expected) = (self.id, self.next.clone(), self.version.take());
        let save = move |store: &dyn Store| index.save(store, id, expected.as_ref());
        self.version = Some(with_store(&self.tier, save).await?);
        self.stored.clone_from(&self.next);
        Ok(())
    }

    async fn end_page(&mut self, draft: &mut Draft) -> Result<(), Failure> {
        let content = Bytes::from(std::mem::take(&mut draft.page));
        if content.is_empty() {
            return Ok(());
        } else if content.len() > PAGE_BYTES_MAX {
            return Err(format!("a record makes a page larger than {PAGE_BYTES_MAX} bytes").into());
        }
        let (id, page) = (self.id, BackupPage::of(&content, &self.stored));
        if self.stored.pages().all(|known| known != page) {
            with_store(&self.tier, move |store| page.save(store, id, content)).await?;
            self.has_uploaded = true;
        }
        draft.section.pages.push(page);
        Ok(())
    }
}

/// Runs `work` on a thread that may block. The store refuses its writes unless this cluster is current.
async fn with_store<T: Send + 'static>(
    tier: &Tier,
    work: impl FnOnce(&dyn Store) -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    let (sender, outcome) = oneshot::channel();
    tier.run(&tier.backups.pool, 1, move |tier| {
        drop(sender.send(tier.guard().and_then(|store| work(&store))));
    });
    outcome.await.map_err(|_| stopping())?
}
