//! Notices that the node's stores were renewed. A service's clients read them only at its start.

use crate::node::Settings;
use headwater_security::tls::{ListenerTls, Sources};
use rustls::pki_types::UnixTime;
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::time::Duration;
use tokio::time::sleep;

const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// Nodes often get new certificates together. Each waits for its turn, so that the others serve meanwhile.
const TURN: Duration = Duration::from_secs(10);
const TURNS: u32 = 6;

/// The content of each file, by its path.
pub(crate) type Files = BTreeMap<String, Vec<u8>>;

/// The TLS settings of one of the node's listeners.
pub(crate) struct Stores {
    settings: Settings,
    wait: Duration,
}

impl Stores {
    pub fn new(settings: Settings, node_id: i32) -> Stores {
        Stores { settings, wait: TURN * (node_id.unsigned_abs() % TURNS) }
    }

    /// Leaves out a file that it cannot read.
    pub async fn read(&self) -> Files {
        let names = ["ssl.keystore.location", "ssl.truststore.location"];
        let paths = names.map(|name| self.settings.get(name).cloned());
        let read = |path: String| std::fs::read(&path).ok().map(|bytes| (path, bytes));
        let all = move || paths.into_iter().flatten().filter_map(read).collect::<Files>();
        tokio::task::spawn_blocking(all).await.unwrap_or_default()
    }

    /// Waits until the files hold a successor of `old` that the broker would take too, and the node's turn has come.
    pub async fn renewed(&self, old: &Files) {
        loop {
            sleep(CHECK_INTERVAL).await;
            let new = self.read().await;
            if new != *old && self.may_replace(old, &new) {
                sleep(self.wait).await;
                if self.read().await == new {
                    return;
                }
            }
        }
    }

    /// The broker logs the reason against new stores.
    fn may_replace(&self, old: &Files, new: &Files) -> bool {
        let load = |files: &Files| {
            ListenerTls::load(Sources {
                lookup: &|name| self.settings.get(name).cloned(),
                read: &|path| files.get(path).cloned().ok_or_else(|| ErrorKind::NotFound.into()),
                system_roots: &Vec::new,
            })
        };
        let Ok(new) = load(new) else { return false };
        load(old).ok().is_none_or(|old| old.check_successor(&new, UnixTime::now()).is_ok())
    }
}
