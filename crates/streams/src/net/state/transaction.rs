//! Write transactions on a task's file.

use redb::{Database, WriteTransaction};

pub(super) fn begin(file: &Database) -> Result<WriteTransaction, redb::Error> {
    let mut write = file.begin_write()?;
    // Otherwise redb reads the whole file after a crash.
    write.set_quick_repair(true);
    Ok(write)
}

/// Lets the next save reuse the pages that the last one has replaced.
///
/// redb frees them only in a later commit. Scattered updates replace nearly all pages, so without this empty commit
/// the file holds three copies of the data instead of two.
pub(super) fn free_pages(file: &Database) -> Result<(), redb::Error> {
    Ok(begin(file)?.commit()?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use redb::{TableDefinition, backends::InMemoryBackend};

    #[test]
    fn replaced_pages_are_free_before_the_next_save() {
        let file = Database::builder().create_with_backend(InMemoryBackend::new()).unwrap();
        let [first, second] = [1, 2].map(|byte| {
            let write = begin(&file).unwrap();
            let mut table = write.open_table(TableDefinition::<u32, &[u8]>::new("store")).unwrap();
            for key in 0..500 {
                table.insert(key, [byte; 3_000].as_slice()).unwrap();
            }
            drop(table);
            write.commit().unwrap();
            free_pages(&file).unwrap();
            begin(&file).unwrap().stats().unwrap().allocated_pages()
        });
        assert!(second < first * 5 / 4, "{first} pages have become {second}");
    }
}
