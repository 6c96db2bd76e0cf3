//! One open file: rows become blocks, and blocks become the parts of an upload that no reader sees yet.

use crate::bucket::{Bucket, explain};
use crate::compress::Compressor;
use crate::config::Output;
use crate::container::Container;
use crate::encoder::{Encoder, Rows};
use crate::ledger::Upload;
use bytes::Bytes;
use headwater_connector::Error;
use object_store::multipart::MultipartStore;
use object_store::path::Path;
use std::collections::VecDeque;
use std::io;

/// An estimate for the names and the structs of an open file.
const OWN_BYTES: usize = 2048;

pub(crate) struct File {
    path: Path,
    container: Container,
    compressor: Compressor,
    /// The rows that are in no block yet, with their count, their length and their memory.
    rows: Rows,
    rows_count: usize,
    rows_bytes: usize,
    rows_capacity: usize,
    /// The count of all rows.
    count: usize,
    /// The bytes that are in no part yet.
    blocks: VecDeque<Bytes>,
    blocks_bytes: usize,
    /// Its id is empty before the first part.
    pub upload: Upload,
}

impl File {
    pub fn new(path: Path, output: &Output, encoder: &Encoder) -> Result<Self, Error> {
        let (container, start) =
            Container::new(output, encoder).map_err(|it| broken(&path, &it))?;
        let mut file = Self {
            upload: Upload { key: path.to_string(), ..Upload::default() },
            path,
            container,
            compressor: Compressor::new(output.compression),
            rows: Rows::new(),
            rows_count: 0,
            rows_bytes: 0,
            rows_capacity: 0,
            count: 0,
            blocks: VecDeque::new(),
            blocks_bytes: 0,
        };
        file.push(file.compressor.start());
        file.compress(Ok(start))?;
        Ok(file)
    }

    /// The memory that it holds.
    pub fn bytes(&self) -> usize {
        OWN_BYTES + self.container.bytes() + self.rows_capacity + self.blocks_bytes
    }

    /// The length of the rows that [`pack`](Self::pack) would take.
    pub fn loose_bytes(&self) -> usize {
        self.rows_bytes
    }

    pub fn has_part(&self, part_bytes: usize) -> bool {
        self.blocks_bytes >= part_bytes
    }

    pub fn append(&mut self, row: &Rows) -> Result<(), Error> {
        let (before, after) = self.container.around(self.count);
        self.rows.resize_with(row.len(), Vec::new);
        (self.rows_bytes, self.rows_capacity) = (0, 0);
        for (run, more) in self.rows.iter_mut().zip(row) {
            [before.as_bytes(), more, after.as_bytes()]
                .iter()
                .for_each(|it| run.extend_from_slice(it));
            self.rows_bytes += run.len();
            self.rows_capacity += run.capacity();
        }
        self.rows_count += 1;
        self.count += 1;
        if self.rows_bytes >= self.container.block_bytes() { self.pack() } else { Ok(()) }
    }

    /// Makes a block of the rows.
    pub fn pack(&mut self) -> Result<(), Error> {
        let (rows, count) = (std::mem::take(&mut self.rows), std::mem::take(&mut self.rows_count));
        (self.rows_bytes, self.rows_capacity) = (0, 0);
        if count == 0 {
            return Ok(());
        }
        let block = self.container.block(rows, count);
        self.compress(block)
    }

    /// Uploads the full parts. All have the same size, because some servers demand that.
    pub async fn send_parts(&mut self, bucket: &Bucket, part_bytes: usize) -> Result<(), Error> {
        while self.has_part(part_bytes) {
            self.send(bucket, part_bytes).await?;
        }
        Ok(())
    }

    /// Uploads all the rest.
    pub async fn close(mut self, bucket: &Bucket, part_bytes: usize) -> Result<Upload, Error> {
        self.pack()?;
        let end = self.container.end();
        self.compress(end)?;
        self.push(self.compressor.end());
        self.send_parts(bucket, part_bytes).await?;
        if self.blocks_bytes > 0 || self.upload.parts.is_empty() {
            self.send(bucket, self.blocks_bytes).await?;
        }
        Ok(self.upload)
    }

    fn compress(&mut self, plain: io::Result<Vec<u8>>) -> Result<(), Error> {
        let block = plain.and_then(|it| self.compressor.block(it));
        self.push(block.map_err(|error| broken(&self.path, &error))?);
        Ok(())
    }

    fn push(&mut self, block: Vec<u8>) {
        self.blocks_bytes += block.len();
        // The box frees the spare capacity.
        self.blocks.extend((!block.is_empty()).then(|| block.into_boxed_slice().into()));
    }

    async fn send(&mut self, bucket: &Bucket, length: usize) -> Result<(), Error> {
        let (mut part, mut missing) = (Vec::new(), length);
        while let Some(mut block) = self.blocks.pop_front() {
            part.push(block.split_to(missing.min(block.len())));
            missing -= part.last().map_or(0, Bytes::len);
            if !block.is_empty() {
                self.blocks.push_front(block);
                break;
            }
        }
        self.blocks_bytes -= length;
        let Upload { key, id, parts, bytes } = &mut self.upload;
        let failed = |error| explain(&error, "s3:PutObject", key);
        if id.is_empty() {
            *id = bucket.creator.create_multipart(&self.path).await.map_err(failed)?;
        }
        let sent = bucket.client.put_part(&self.path, id, parts.len(), part.into_iter().collect());
        parts.push(sent.await.map_err(failed)?.content_id);
        *bytes += length as u64;
        Ok(())
    }
}

fn broken(path: &Path, error: &io::Error) -> Error {
    Error::fatal(format!("the file {path} cannot be encoded: {error}"))
}
