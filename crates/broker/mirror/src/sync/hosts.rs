//! Finds the source's ACLs whose hosts would match other clients here than they do there.
//!
//! Kafka before 4.4 stores a subnet and matches nobody with it, and no Kafka matches `::1`. The copy of such an ACL must
//! not open a topic. An unknown kind of broker may enforce it after all, so a DENY is never weakened, and a subnet's ALLOW
//! blocks the cut-over.

use super::findings::Findings;
use headwater_client::{AdminClient, AdminError};
use headwater_metadata::decide::check_nodes_support;
use headwater_metadata::image::Image;
use headwater_metadata::version;
use headwater_protocol::extension::mirror::finding;
use headwater_security::acl::{Acl, AclFilter, HostRules, Permission};

/// Lists the source's ACLs as this cluster must store them.
pub(super) async fn source_acls(
    source: &AdminClient,
    image: &Image,
    findings: &mut Findings,
) -> Result<Vec<Acl>, AdminError> {
    let acls = source.describe_acls(AclFilter::default()).await?;
    let rules = source.acl_host_rules().await?;
    Ok(acls.into_iter().map(|acl| copy_of(acl, rules, image, findings)).collect())
}

fn copy_of(acl: Acl, rules: HostRules, image: &Image, findings: &mut Findings) -> Acl {
    let is_ignored = rules.ignore(&acl);
    if is_ignored && acl.has_cidr_host() && acl.permission() == Permission::Allow {
        if !image.acls().contains(&acl) {
            let text = format!(
                "The ACL '{acl}' opens nothing here, because the source does not report that it enforces subnets. If it \
                 does, add the ACL here. Otherwise remove it there."
            );
            findings.differ("", text);
        }
        return acl.unmatched();
    }
    let cannot_be_created = acl.check_host().is_err() && !image.acls().contains(&acl);
    if cannot_be_created || (is_ignored && acl.permission() == Permission::Allow) {
        let copy = acl.unmatched();
        let text = format!(
            "The ACL '{acl}' matches no client at the source, so its copy has the host {}, which matches none here.",
            copy.host().escape_debug()
        );
        findings.warn(finding::UNSUPPORTED, "", text);
        return copy;
    }
    if is_ignored {
        let text = format!(
            "The ACL '{acl}' matches no client at the source, but applies here. To deny nobody, remove it there."
        );
        findings.differ("", text);
    } else if rules.apply_by_zone(&acl) {
        let text = format!(
            "The ACL '{acl}' matches no client here, because its address has a zone. Add it here without the zone."
        );
        findings.differ("", text);
    }
    if acl.has_cidr_host() && check_nodes_support(image, version::SUBNET_ACLS).is_err() {
        let text = "The source has ACLs for subnets, which nodes of 0.1.4 do not enforce. Upgrade all nodes here.";
        findings.block(finding::UNSUPPORTED, "", text.to_owned());
    }
    acl
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_security::acl::{Operation, Resource};

    #[test]
    fn a_copy_opens_nothing_and_a_doubtful_acl_blocks_the_cut_over() {
        for (has_subnets, denies, host, expected, blocks) in [
            (true, false, "10.0.0.0/8", "10.0.0.0/8", false),
            (true, true, "10.0.0.0/8", "10.0.0.0/8", false),
            (false, false, "10.0.0.0/8", "unmatched:10.0.0.0_8", true),
            (false, true, "10.0.0.0/8", "10.0.0.0/8", true),
            (true, false, "::1", "unmatched:::1", false),
            (true, true, "::1", "::1", true),
            (true, true, "10.0.0.0/33", "unmatched:10.0.0.0_33", false),
            (true, true, "fe80:0:0:0:0:0:0:1%2", "fe80:0:0:0:0:0:0:1%2", true),
            (false, false, "*", "*", false),
        ] {
            let make = if denies { Acl::deny } else { Acl::allow };
            let acl = make("User:a", Operation::Alter, Resource::CLUSTER).unwrap();
            let kafka = HostRules { has_subnets, has_all_spellings: false };
            let findings = &mut Findings::default();
            let copy = copy_of(acl.with_host(host).unwrap(), kafka, &Image::default(), findings);
            assert_eq!((copy.host(), findings.has_blocker()), (expected, blocks), "{host}");
        }
    }
}
