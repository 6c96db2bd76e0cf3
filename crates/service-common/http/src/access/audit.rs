//! The services' lines in the audit log. They have the broker's target, so one filter selects all.

use super::{Permissions, Route};
use axum::http::StatusCode;
use parking_lot::Mutex;
use std::net::IpAddr;
use std::time::Duration;
use tokio::time::Instant;

pub(super) const TARGET: &str = "headwater_audit";

/// Callers without any permission must not be able to fill the disk.
const DENIALS_IN_WINDOW_MAX: u32 = 1000;
const WINDOW: Duration = Duration::from_secs(60);
/// A caller chooses the names in an object.
const OBJECT_CHARS_MAX: usize = 1000;

/// The start of the window, and the denials of all services since then.
static DENIALS: Mutex<Option<(Instant, u32)>> = Mutex::new(None);

/// Counts a denial, and tells whether the log has room for it.
pub(super) fn has_room_for_denial() -> bool {
    let mut denials = DENIALS.lock();
    denials.take_if(|(began, _)| began.elapsed() >= WINDOW);
    let (_, count) = denials.get_or_insert_with(|| (Instant::now(), 0));
    *count = count.saturating_add(1);
    if *count == DENIALS_IN_WINDOW_MAX + 1 {
        tracing::warn!(target: TARGET, "only headwater_http_requests_total counts the further denials of this minute");
    }
    *count <= DENIALS_IN_WINDOW_MAX
}

pub(super) fn shortened(object: &str) -> &str {
    let end = object.char_indices().nth(OBJECT_CHARS_MAX);
    end.and_then(|(end, _)| object.get(..end)).unwrap_or(object)
}

/// The line leaves out the user's name, because that may be a password in the wrong field.
pub fn failed_login(service: &str, address: IpAddr, reason: &str) {
    if has_room_for_denial() {
        tracing::info!(target: TARGET, service, %address, action = "log in", outcome = "denied", reason, "request");
    }
}

/// An admitted request that awaits its status.
pub(crate) struct Entry {
    permissions: Permissions,
    route: &'static Route,
    path: String,
}

impl Entry {
    pub(super) fn new(permissions: Permissions, route: &'static Route, path: &str) -> Entry {
        Entry { permissions, route, path: path.to_owned() }
    }

    pub fn write(self, status: StatusCode) {
        // `Permissions::need` has logged its denial.
        if status == StatusCode::FORBIDDEN && self.permissions.was_denied() {
            return;
        }
        // A handler may reject a request before it checks a permission.
        if self.route.is_change && status.is_client_error() && !has_room_for_denial() {
            return;
        }
        let object = self.permissions.first_needed().unwrap_or(&self.path);
        let outcome = match status.as_u16() {
            ..400 => "succeeded".to_owned(),
            code => format!("failed with {code}"),
        };
        self.permissions.log(self.route.is_change, self.route.action, object, &outcome);
    }
}
