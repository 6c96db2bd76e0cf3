//! Checks a config against a table of settings. The services and the connectors of Headwater share it.
//!
//! ```
//! use headwater_settings::{Kind, Setting, Settings};
//!
//! const PORT: Setting = Setting::new("port", Kind::Int, "The server's port.").or("5432");
//!
//! assert_eq!(Settings::parse(&[PORT], &Default::default()).map(|it| it.number(PORT)), Ok(5432));
//! assert!(Settings::unknown(&[PORT], ["prot"])[0].message.ends_with("did you mean port?"));
//! ```
//!
//! # Internals
//!
//! Only the config providers and the memory limit read files. The broker's configs follow Kafka's types and messages,
//! so they have their own definitions in [`config`]. The controller and the tools share those and [`topic_rules`].

pub mod config;
mod ineffective;
mod masking;
mod memory;
mod node_file;
mod partition_spec;
mod placeholders;
#[cfg(feature = "providers")]
mod providers;
mod secrets;
mod setting;
mod settings;
mod syntax;
mod table;
pub mod topic_rules;

pub use ineffective::{commented, ineffective_settings, is_harmless, record_ineffective};
pub use masking::{
    Declared, HIDDEN, Masked, SECRET_WORDS, is_secret, is_surely_plain, mask_setting,
    plugin_classes,
};
pub use memory::{
    Account, Budget, Charge, Holders, Memory, Pool, Servers, Shortage, Usage, free_machine_bytes,
};
pub use node_file::{full_name, use_node_file, uses_node_file};
pub use partition_spec::{Term, Transform, parse_terms};
pub use placeholders::{ChangedAddresses, is_address, restore_secrets};
#[cfg(feature = "providers")]
pub use providers::{
    PROVIDER_PACKAGE, PROVIDERS, Providers, Source, check_path, file_text, read_bounded,
};
pub use secrets::Secrets;
pub use setting::{Kind, Setting};
pub use settings::{Finding, Properties, Settings};
pub use syntax::Syntax;
pub use table::{at_least, below, check, flag, joined, list, number, take, take_table, text};
