//! Metrics of the authorizer.

use super::Page;
use crate::shared::Shared;

pub(super) fn render(page: &mut Page, shared: &Shared) {
    page.add("headwater_acl_denials_total", &[], shared.node.denied_accesses().total());
    page.add("headwater_acls", &[], shared.node.view().image.acls().len());
}
