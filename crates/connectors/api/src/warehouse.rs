//! The worker's view of the tables in the built-in Iceberg catalog. The Iceberg sink implements it.

use crate::Error;
use crate::ownership::Presence;
use async_trait::async_trait;

/// The value of `iceberg.catalog.type` for the built-in catalog. The worker refuses it in a user's config.
pub const BUILT_IN_CATALOG: &str = "headwater";

/// Reads the tables, and never changes one. A namespace has dots between its levels.
#[async_trait]
pub trait Warehouse: Send + Sync {
    /// The names of the tables, including damaged ones. It sends no request for each.
    async fn tables(&self, namespace: &str) -> Result<Vec<String>, Error>;

    /// The current version of a table, or `None` if the table does not exist.
    async fn load(&self, namespace: &str, table: &str) -> Result<Option<TableVersion>, Error>;

    /// The location, tag and size of a table's newest file, without reading it. After `None`, `load` tells the reason.
    async fn peek(&self, _namespace: &str, _table: &str) -> Result<Option<TableVersion>, Error> {
        Ok(None)
    }

    /// Tells other clusters that this one runs, and wants these tables. Each is `NAMESPACE.NAME`.
    async fn show_life(&self, _own: &Presence, _tables: &[String]) -> Result<(), Error> {
        Ok(())
    }
}

/// One metadata file of a table.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct TableVersion {
    /// The file's URL.
    pub location: String,
    /// The file's content, which is a JSON object.
    pub metadata: Vec<u8>,
    /// From `peek`: the file's size.
    pub file_bytes: usize,
    /// From `peek`: it tells the file from an earlier one at the same location.
    pub tag: String,
    /// From `load`: the id of the topic that has last written the table.
    pub topic_id: Option<String>,
    /// From `load`: the table has rows of a topic that was deleted before that one was created.
    pub has_deleted_topic: bool,
}

impl TableVersion {
    /// The file at `location`.
    pub fn new(location: String, metadata: Vec<u8>) -> Self {
        Self {
            location,
            metadata,
            file_bytes: 0,
            tag: String::new(),
            topic_id: None,
            has_deleted_topic: false,
        }
    }
}
