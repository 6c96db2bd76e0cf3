//! JDBC URLs and connections for the JDBC source and sink.
//!
//! Only Headwater's own connectors use this crate. Any release may change its items.
//! A driver's security option is honoured or rejected, and its tuning options are accepted.
//!
//! ```
//! use headwater_connector::{Properties, Settings};
//! use headwater_jdbc::{Target, URL, Url};
//!
//! let given = Properties::from([(URL.name.into(), "jdbc:mariadb://db/shop?user=ann".into())]);
//! let url = Url::new(&Settings::parse(&[URL], &given).unwrap()).unwrap();
//! assert!(matches!(url.target, Target::Mysql(target) if target.port == 3306));
//! ```

mod mysql;
mod postgres;
mod settings;
mod url;

pub use settings::{CONNECTION, URL, USER, finding};
pub use url::{Target, Url};
