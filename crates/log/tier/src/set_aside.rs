//! Lists and reads the segments that a manifest keeps after a truncation. It only reads the store.

use crate::chunk::Chunk;
use crate::error::Error;
use crate::index::Index;
use crate::manifest::{Manifest, Segment};
use crate::store::Store;
use bytes::Bytes;
use headwater_protocol::extension::set_aside::item_id;
use headwater_types::Offset;

/// Each run of adjacent truncated segments, with its id. The last segment gives the id, because retention removes the
/// first ones earlier.
pub fn truncated_runs(manifest: &Manifest) -> impl Iterator<Item = (String, &[Segment])> {
    let runs = manifest.cut.chunk_by(|one, next| one.end.next() == next.base);
    runs.filter_map(|run| Some((item_id(&manifest.location.key(run.last()?, "log")), run)))
}

/// The batches of one chunk of a run from `from` on, and the next offset unless the run ends there. `None` if the
/// manifest lacks the run or the offset.
pub fn read_truncated(
    store: &dyn Store,
    manifest: &Manifest,
    id: &str,
    from: Offset,
) -> Result<Option<(Bytes, Option<Offset>)>, Error> {
    let Some((_, run)) = truncated_runs(manifest).find(|(own, _)| own == id) else {
        return Ok(None);
    };
    let Some(segment) = run.iter().find(|one| one.end.covers(from)) else { return Ok(None) };
    let index = Index::load(store, &manifest.location, segment)?;
    let Some(number) = index.chunk_of(from) else { return Ok(None) };
    let mut loaded = None;
    Chunk::load(store, &manifest.location, segment, &index, number..number + 1, &mut |chunk| {
        loaded = Some(chunk);
    });
    Ok(loaded.transpose()?.map(|chunk| {
        let (batches, next) = chunk.read(from, segment.end, usize::MAX, true);
        (batches, run.iter().any(|one| one.end.covers(next)).then_some(next))
    }))
}
