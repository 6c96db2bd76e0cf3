//! A partition's use of the page cache: [`warming`] loads cold data, and [`page_cache`] evicts unread data.

pub(super) mod page_cache;
pub(super) mod warming;
