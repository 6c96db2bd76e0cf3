//! Gives the Kafka and HTTP clients of this process the node's renewed stores, if the broker would take them too.

use crate::node::Settings;
use headwater_client::Security;
use headwater_security::tls::{ListenerTls, Sources};
use rustls::pki_types::UnixTime;
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::time::Duration;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The content of each file, by its path.
type Files = BTreeMap<String, Vec<u8>>;

/// Shares the stores of a listener with these settings now, and again after each renewal. Call it before any client exists.
pub(crate) async fn follow(settings: Settings) {
    let mut current = read(&settings).await;
    Security::share_stores(current.clone());
    tokio::spawn(async move {
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let new = read(&settings).await;
            if new != current && may_replace(&settings, &current, &new) {
                Security::share_stores(new.clone());
                current = new;
                tracing::info!("the services' clients use the node's new TLS stores");
            }
        }
    });
}

/// Leaves out a file that it cannot read.
async fn read(settings: &Settings) -> Files {
    let names = ["ssl.keystore.location", "ssl.truststore.location"];
    let paths = names.map(|name| settings.get(name).cloned());
    let read = |path: String| std::fs::read(&path).ok().map(|bytes| (path, bytes));
    let all = move || paths.into_iter().flatten().filter_map(read).collect::<Files>();
    tokio::task::spawn_blocking(all).await.unwrap_or_default()
}

/// The listeners log the reason against new stores.
fn may_replace(settings: &Settings, old: &Files, new: &Files) -> bool {
    let load = |files: &Files| {
        ListenerTls::load(Sources {
            lookup: &|name| settings.get(name).cloned(),
            read: &|path| files.get(path).cloned().ok_or_else(|| ErrorKind::NotFound.into()),
            system_roots: &Vec::new,
        })
    };
    let Ok(new) = load(new) else { return false };
    load(old).ok().is_none_or(|old| old.check_successor(&new, UnixTime::now()).is_ok())
}
