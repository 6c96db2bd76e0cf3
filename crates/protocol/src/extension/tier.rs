//! The constants of the `Tier` API.

/// The `Mirror` API names this as the mirror of a topic that was restored from the store. No mirror can have the name.
#[doc(hidden)]
pub const RESTORE_ORIGIN: &str = "(restore)";

/// The values of a request's `action`.
pub mod action {
    /// Describes the store, and the tiered partitions that the broker leads.
    pub const STATUS: i8 = 0;
    /// Reads and checks the first remote segment of a partition that ends after `offset`.
    pub const VERIFY: i8 = 1;
    /// Lists the topics in the store.
    pub const LIST: i8 = 2;
    /// Creates a topic from its data in the store.
    pub const RESTORE: i8 = 3;
}
