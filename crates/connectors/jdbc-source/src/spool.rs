//! Holds a query's rows until Kafka takes them, so that a slow or paused task keeps no query open.
//!
//! A small result stays in memory. A larger one goes to a temporary file without a name.

use bytes::{Buf, BufMut, Bytes};
use headwater_connector::Error;
use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Read, Seek, Write};

/// The rows move to the file and back in chunks of about this size.
const CHUNK_BYTES: usize = 1 << 20;
/// Stands for NULL in the place of a length.
const NULL: u32 = u32::MAX;

/// The texts of a row's values. Binary values are their bytes.
pub(crate) type Row = Vec<Option<Bytes>>;

#[derive(Default)]
pub(crate) struct Spool {
    file: Option<File>,
    /// The lengths of the chunks in the file that are still unread.
    chunks: VecDeque<usize>,
    /// The rows after those in the file.
    tail: Vec<u8>,
    /// The rest of the chunk that is being read.
    head: Bytes,
    pub rows: u64,
    pub bytes: u64,
}

impl Spool {
    /// Adds a value to the current row.
    pub(crate) fn push(&mut self, cell: Option<&[u8]>) {
        // No server sends a value of more than 1 GB.
        self.tail.put_u32(cell.map_or(NULL, |cell| cell.len() as u32));
        self.tail.put_slice(cell.unwrap_or_default());
        self.bytes += cell.map_or(0, <[u8]>::len) as u64 + size_of::<u32>() as u64;
    }

    pub(crate) async fn end_row(&mut self) -> Result<(), Error> {
        self.rows += 1;
        if self.tail.len() < CHUNK_BYTES {
            return Ok(());
        }
        let chunk = std::mem::take(&mut self.tail);
        self.chunks.push_back(chunk.len());
        self.with_file(move |file| file.write_all(&chunk)).await
    }

    /// Ends the writing.
    pub(crate) async fn rewind(&mut self) -> Result<(), Error> {
        if self.file.is_some() { self.with_file(File::rewind).await } else { Ok(()) }
    }

    pub(crate) async fn next(&mut self, columns: usize) -> Result<Option<Row>, Error> {
        if self.head.is_empty() {
            self.head = match self.chunks.pop_front() {
                Some(length) => {
                    let mut chunk = vec![0; length];
                    self.with_file(move |file| file.read_exact(&mut chunk).map(|()| chunk)).await?
                }
                None => std::mem::take(&mut self.tail),
            }
            .into();
        }
        if self.head.is_empty() || columns == 0 {
            return Ok(None);
        }
        let cell = |_| match self.head.try_get_u32() {
            Ok(NULL) => Ok(None),
            Ok(length) if length as usize <= self.head.len() => {
                Ok(Some(self.head.split_to(length as usize)))
            }
            _ => Err(Error::transient("the temporary file with a query's rows is damaged")),
        };
        (0..columns).map(cell).collect::<Result<_, _>>().map(Some)
    }

    async fn with_file<T: Send + 'static>(
        &mut self,
        work: impl FnOnce(&mut File) -> io::Result<T> + Send + 'static,
    ) -> Result<T, Error> {
        let file = self.file.take();
        let outcome = tokio::task::spawn_blocking(move || {
            let mut file = file.map_or_else(tempfile::tempfile, Ok)?;
            work(&mut file).map(|result| (file, result))
        });
        let (file, result) = outcome.await.unwrap_or_else(|it| Err(it.into())).map_err(|error| {
            Error::fatal(format!(
                "a temporary file for the rows has failed ({error}): give the worker a TMPDIR with enough space"
            ))
        })?;
        self.file = Some(file);
        Ok(result)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_large_result_comes_back_in_order_from_the_file() {
        let row = |n: usize| vec![Some(Bytes::from(vec![n as u8; n])), None];
        let mut spool = Spool::default();
        for n in 0..3000 {
            row(n).iter().for_each(|cell| spool.push(cell.as_deref()));
            spool.end_row().await.unwrap();
            assert!(spool.tail.len() < CHUNK_BYTES);
        }
        spool.rewind().await.unwrap();
        for n in 0..3000 {
            assert_eq!(spool.next(2).await, Ok(Some(row(n))));
        }
        assert_eq!(spool.next(2).await, Ok(None));
    }
}
