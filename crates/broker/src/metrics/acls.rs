//! Metrics of the authorizer.

use super::Page;
use crate::shared::Shared;

pub(super) fn render(page: &mut Page, shared: &Shared) {
    for (name, kind, value) in [
        ("headwater_acl_denials_total", "counter", shared.node.denied_accesses().total()),
        ("headwater_acls", "gauge", shared.node.view().image.acls().len() as u64),
    ] {
        page.head(name, kind);
        page.line(name, &[], value);
    }
}
