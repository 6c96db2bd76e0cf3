//! TLS certificate metrics for each listener.

use super::Page;
use crate::shared::Shared;

const DAYS_LEFT: &str = "headwater_tls_certificate_days_left";
const RELOAD_FAILED: &str = "headwater_tls_reload_failed";

pub(super) fn render(page: &mut Page, shared: &Shared) {
    let family = page.family(DAYS_LEFT);
    for stores in &shared.certificates.listeners {
        if let Some(days) = stores.days_left() {
            family.add(&[("listener", &stores.name)], format_args!("{days:.3}"));
        }
    }
    let family = page.family(RELOAD_FAILED);
    for stores in &shared.certificates.listeners {
        family.add(&[("listener", &stores.name)], u8::from(stores.is_outdated()));
    }
}
