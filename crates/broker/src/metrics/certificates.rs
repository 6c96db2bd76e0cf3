//! Metrics of the certificates, by listener.

use super::Page;
use crate::shared::Shared;

const DAYS_LEFT: &str = "headwater_tls_certificate_days_left";
const RELOAD_FAILED: &str = "headwater_tls_reload_failed";

pub(super) fn render(page: &mut Page, shared: &Shared) {
    page.head(DAYS_LEFT, "gauge");
    for stores in &shared.certificates.listeners {
        if let Some(days) = stores.days_left() {
            page.line(DAYS_LEFT, &[("listener", &stores.name)], format_args!("{days:.3}"));
        }
    }
    page.head(RELOAD_FAILED, "gauge");
    for stores in &shared.certificates.listeners {
        page.line(RELOAD_FAILED, &[("listener", &stores.name)], u8::from(stores.is_outdated()));
    }
}
