//! An encoded response: in-memory buffers with file ranges between them.

use bytes::Bytes;
use headwater_log::FileSlice;
use headwater_protocol::wire::Segment;

/// One part of a response. The parts go to the socket in order.
#[derive(Debug)]
pub enum ReplyPart {
    /// Bytes in memory.
    Memory(Bytes),
    /// A range of a log file, for sendfile where the connection allows it.
    File(FileSlice),
}

/// A response that is ready for the socket, length prefix included.
#[derive(Debug, Default)]
pub struct Reply {
    parts: Vec<ReplyPart>,
}

impl Reply {
    /// A response that was encoded outside of the node, without file ranges.
    pub fn in_memory(segments: Vec<Segment>) -> Self {
        Self::assemble(segments, Vec::new())
    }

    /// Replaces the encoder's placeholders with the file ranges. The caller must provide a range for every placeholder.
    pub(crate) fn assemble(mut segments: Vec<Segment>, files: Vec<FileSlice>) -> Self {
        if let ([Segment::Memory(_)], true) = (segments.as_slice(), files.is_empty())
            && let Some(Segment::Memory(bytes)) = segments.pop()
        {
            return Self { parts: vec![ReplyPart::Memory(bytes)] };
        }
        let mut files: Vec<Option<FileSlice>> = files.into_iter().map(Some).collect();
        let parts = segments
            .into_iter()
            .filter_map(|segment| match segment {
                Segment::Memory(bytes) => Some(ReplyPart::Memory(bytes)),
                Segment::External { token, .. } => {
                    let slice = files.get_mut(token as usize).and_then(Option::take);
                    debug_assert!(slice.is_some(), "each external part names a file slice once");
                    slice.map(ReplyPart::File)
                }
            })
            .collect();
        Self { parts }
    }

    /// The parts of the response, in order.
    pub fn into_parts(self) -> Vec<ReplyPart> {
        self.parts
    }
}
