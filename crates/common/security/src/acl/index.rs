//! The ACLs of a cluster, indexed by resource, then by principal, and then by host.

use super::by_host::ByHost;
use super::host::Hosts;
use super::trie::Trie;
use super::{
    Access, Acl, AclFilter, Decision, EVERYONE, Operation, PatternType, Permission, Resource,
    ResourceType, WILDCARD,
};
use std::fmt;
use std::sync::Arc;

/// A set of ACLs. A clone shares all memory with the original, and a change copies little of it.
#[derive(Clone, Default)]
pub struct Acls {
    by_type: Arc<[Trie<Named>; ResourceType::ALL.len()]>,
    /// The ACLs that allow WRITE on topics once more, by principal. Each idempotent producer asks whether it has one.
    writers: Trie<ByHost>,
    count: usize,
}

/// The ACLs with one resource type and name.
#[derive(Clone, Default)]
struct Named {
    literal: ByPrincipal,
    prefixed: ByPrincipal,
}

type ByPrincipal = Trie<List>;

/// The ACLs of one resource and principal. It is never empty.
#[derive(Clone, Default)]
struct List {
    /// Those with the host `*`, sorted. There is at most one for each permission and operation.
    everywhere: Vec<Acl>,
    others: ByHost,
}

impl Acls {
    /// The number of ACLs.
    pub fn len(&self) -> usize {
        self.count
    }

    /// Whether there is no ACL.
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Whether one set is an unchanged clone of the other. It compares no ACLs.
    pub fn is_same(&self, other: &Acls) -> bool {
        Arc::ptr_eq(&self.by_type, &other.by_type)
    }

    /// Whether the set has this ACL.
    pub fn contains(&self, acl: &Acl) -> bool {
        let resource = acl.resource();
        let named = self.of(resource.kind).get(resource.name);
        let list = named.and_then(|named| match resource.pattern {
            PatternType::Literal => named.literal.get(acl.principal()),
            PatternType::Prefixed => named.prefixed.get(acl.principal()),
        });
        list.is_some_and(|list| list.contains(acl))
    }

    /// Adds an ACL, and says whether it is new.
    pub fn insert(&mut self, acl: Acl) -> bool {
        let is_new = !self.contains(&acl);
        if is_new {
            self.count += 1;
            self.set(&acl, true);
        }
        is_new
    }

    /// Removes an ACL, and says whether it was there.
    pub fn remove(&mut self, acl: &Acl) -> bool {
        let is_there = self.contains(acl);
        if is_there {
            self.count -= 1;
            self.set(acl, false);
        }
        is_there
    }

    /// All ACLs, ordered by resource and then by principal.
    pub fn iter(&self) -> impl Iterator<Item = &Acl> {
        self.by_type
            .iter()
            .flat_map(Trie::values)
            .flat_map(Named::both)
            .flat_map(Trie::values)
            .flat_map(List::iter)
    }

    /// The ACLs that a filter selects. Those of one resource follow each other.
    pub fn matching<'a>(&'a self, filter: &AclFilter) -> impl Iterator<Item = &'a Acl> {
        let mut resources = Vec::new();
        for &kind in ResourceType::ALL {
            match &filter.name {
                _ if filter.resource_type.is_some_and(|wanted| wanted != kind) => {}
                Some(name) => resources.extend(self.applying(Resource::literal(kind, name))),
                None => resources.extend(self.of(kind).values().flat_map(Named::both)),
            }
        }
        let lists = resources.into_iter().flat_map(|acls| {
            let named = filter.principal.as_deref().and_then(|principal| acls.get(principal));
            let all = filter.principal.is_none().then(|| acls.values());
            all.into_iter().flatten().chain(named)
        });
        lists.flat_map(List::iter).filter(|acl| filter.matches(acl))
    }

    /// The verdict of the ACLs that apply to the whole of `resource`, or `None` if there is no such ACL.
    pub(super) fn decide(
        &self,
        access: &Access<'_>,
        resource: Resource<'_>,
    ) -> Option<Decision<'_>> {
        let mut decision = None;
        for acls in self.applying(resource) {
            decision.get_or_insert(Decision::NotAllowed);
            for list in acls.get(EVERYONE).into_iter().chain(acls.get(access.principal)) {
                let Some(acl) = list.decide(access) else { continue };
                decision = Some(Decision::Acl(acl));
                if acl.permission() == Permission::Deny {
                    return decision;
                }
            }
        }
        decision
    }

    /// Finds an ACL that allows the access for at least one resource name, and that no other ACL fully overrides.
    pub(super) fn allowing_some(&self, access: &Access<'_>) -> Option<Decision<'_>> {
        let principals = [EVERYONE, access.principal];
        let if_allowed =
            |acl: &Acl| self.decide(access, acl.resource()).filter(Decision::is_allowed);
        if (access.operation, access.resource_type) == (Operation::Write, ResourceType::Topic) {
            let writers = principals.iter().filter_map(|principal| self.writers.get(principal));
            let mut acls = writers.flat_map(|acls| acls.allowing(access.operation, access.host));
            return acls.find_map(if_allowed);
        }
        let resources = self.of(access.resource_type).values().flat_map(Named::both);
        resources
            .flat_map(|acls| principals.map(|principal| acls.get(principal)?.decide(access)))
            .flatten()
            .find_map(if_allowed)
    }

    /// The groups of ACLs that apply to the whole of `resource`, broadest first. No group is empty.
    fn applying<'a>(&'a self, resource: Resource<'_>) -> impl Iterator<Item = &'a ByPrincipal> {
        let names = self.of(resource.kind);
        let is_one = resource.pattern == PatternType::Literal && resource.name != WILDCARD;
        let mut prefixes = names.prefixes(resource.name);
        let mut literal = names.get(WILDCARD).map(|named| &named.literal);
        std::iter::from_fn(move || {
            literal.take().or_else(|| {
                let (named, is_whole) = prefixes.next()?;
                literal = (is_whole && is_one).then_some(&named.literal);
                Some(&named.prefixed)
            })
        })
        .filter(|acls| !acls.is_empty())
    }

    #[expect(clippy::indexing_slicing, reason = "each resource type has a place")]
    fn of(&self, kind: ResourceType) -> &Trie<Named> {
        &self.by_type[place(kind)]
    }

    /// Adds an absent ACL or removes a present one, and removes the entries that become empty.
    #[expect(clippy::indexing_slicing, reason = "each resource type has a place")]
    fn set(&mut self, acl: &Acl, is_present: bool) {
        let resource = acl.resource();
        Arc::make_mut(&mut self.by_type)[place(resource.kind)].update(resource.name, |entry| {
            let named = entry.get_or_insert_default();
            let acls = match resource.pattern {
                PatternType::Literal => &mut named.literal,
                PatternType::Prefixed => &mut named.prefixed,
            };
            acls.update(acl.principal(), |list| {
                list.get_or_insert_default().set(acl, is_present);
                list.take_if(|list| list.everywhere.is_empty() && list.others.is_empty());
            });
            entry.take_if(|named| named.literal.is_empty() && named.prefixed.is_empty());
        });
        if (resource.kind, acl.permission()) == (ResourceType::Topic, Permission::Allow)
            && acl.covers(Operation::Write)
            && acl.hosts() != Hosts::None
        {
            let pattern = if resource.pattern == PatternType::Literal { "=" } else { "^" };
            // The key is unique, because no valid host has two slashes or ends with one.
            let key = [acl.host(), "//", pattern, resource.name].concat();
            self.writers.update(acl.principal(), |acls| {
                acls.get_or_insert_default().set(acl, &key, is_present);
                acls.take_if(|acls| acls.is_empty());
            });
        }
    }
}

fn place(kind: ResourceType) -> usize {
    kind as usize - ResourceType::Topic as usize
}

impl List {
    /// Finds an ACL that covers the operation and the host of an access. It prefers one that denies.
    #[inline]
    fn decide(&self, access: &Access<'_>) -> Option<&Acl> {
        let mut found = None;
        for acl in self.everywhere.iter().filter(|acl| acl.covers(access.operation)) {
            found = Some(acl);
            if acl.permission() == Permission::Deny {
                return found;
            }
        }
        if self.others.is_empty() {
            return found;
        }
        self.others.decide(access.operation, access.host).or(found)
    }

    fn contains(&self, acl: &Acl) -> bool {
        match acl.hosts() {
            Hosts::All => self.everywhere.binary_search(acl).is_ok(),
            Hosts::Within(_) | Hosts::None => self.others.get(acl, acl.host()).is_some(),
        }
    }

    fn iter(&self) -> impl Iterator<Item = &Acl> {
        self.everywhere.iter().chain(self.others.iter())
    }

    fn set(&mut self, acl: &Acl, is_present: bool) {
        let list = &mut self.everywhere;
        if acl.hosts() != Hosts::All {
            self.others.set(acl, acl.host(), is_present);
        } else if is_present {
            // Most lists stay at one or two ACLs.
            list.reserve_exact(1);
            list.insert(list.partition_point(|other| other < acl), acl.clone());
        } else {
            list.retain(|other| other != acl);
        }
    }
}

impl Named {
    fn both(&self) -> [&ByPrincipal; 2] {
        [&self.literal, &self.prefixed]
    }
}

impl FromIterator<Acl> for Acls {
    fn from_iter<I: IntoIterator<Item = Acl>>(acls: I) -> Acls {
        let mut set = Acls::default();
        for acl in acls {
            set.insert(acl);
        }
        set
    }
}

impl PartialEq for Acls {
    fn eq(&self, other: &Acls) -> bool {
        self.is_same(other) || (self.count == other.count && self.iter().eq(other.iter()))
    }
}

impl Eq for Acls {}

impl fmt::Debug for Acls {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_set().entries(self.iter()).finish()
    }
}
