//! ACLs by their host, in binary radix trees whose clones share their nodes. One walk passes all subnets of an address.
//!
//! A tree has at most 129 levels, so recursion is safe here.

use super::host::{Hosts, bits, mask};
use super::trie::Trie;
use super::{Acl, Operation, Permission};
use std::net::IpAddr;
use std::sync::Arc;

#[derive(Clone, Default)]
pub(super) struct ByHost(Option<Arc<Roots>>);

#[derive(Clone, Default)]
struct Roots {
    all: Link,
    v4: Link,
    v6: Link,
    none: Link,
}

type Link = Option<Arc<Node>>;

/// A subnet. A node without ACLs has two children.
#[derive(Clone)]
struct Node {
    first: u128,
    length: u8,
    /// The bit that follows the first `length`, or 0 for a single address of IPv6.
    next_bit: u128,
    /// The effects of `rules`.
    own: Effects,
    /// The effects in this subtree. A walk ends where they cannot change its result.
    within: Effects,
    /// Sorted by permission and operation.
    rules: Vec<Rule>,
    /// By `next_bit`.
    children: [Link; 2],
}

/// The ACLs of a subnet with one permission and operation. It is never empty.
#[derive(Clone)]
struct Rule {
    kind: (Permission, Operation),
    effects: Effects,
    acls: Trie<Acl>,
}

/// A bit for each pair of a permission and an operation.
type Effects = u32;

fn effect(permission: Permission, operation: Operation) -> Effects {
    // The codes of the operations are below 16.
    (if permission == Permission::Deny { 1 << 16 } else { 1 }) << operation.code()
}

impl ByHost {
    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// Finds an ACL that covers an operation from a host. It prefers one that denies, and allocates nothing.
    #[inline(never)]
    pub fn decide(&self, operation: Operation, host: IpAddr) -> Option<&Acl> {
        let denial = effect(Permission::Deny, operation);
        let (mut wanted, mut found) = (denial | effect(Permission::Allow, operation), None);
        let address = bits(host);
        for root in self.0.as_deref()?.of(host) {
            let mut next = root;
            while let Some(node) = next.filter(|node| node.within & wanted != 0) {
                // Most nodes only branch, so the walk compares the address only where that decides.
                if node.own & wanted != 0 {
                    if !node.has(address) {
                        break;
                    } else if node.own & denial != 0 {
                        return node.with(denial).next()?.first();
                    }
                    (found, wanted) = (node.with(wanted).next(), denial);
                }
                next = node.towards(address);
            }
        }
        found?.first()
    }

    /// All ACLs that allow an operation from a host.
    pub fn allowing(&self, operation: Operation, host: IpAddr) -> impl Iterator<Item = &Acl> {
        let (wanted, address) = (effect(Permission::Allow, operation), bits(host));
        let roots = self.0.iter().flat_map(move |roots| roots.of(host));
        roots
            .flat_map(move |root| std::iter::successors(root, move |node| node.towards(address)))
            .filter(move |node| node.own & wanted != 0 && node.has(address))
            .flat_map(move |node| node.with(wanted))
            .flat_map(Trie::values)
    }

    /// The ACL that was stored with `key`, and with the host, permission and operation of `like`.
    pub fn get(&self, like: &Acl, key: &str) -> Option<&Acl> {
        let (roots, (first, length)) = (self.0.as_deref()?, place(like));
        let root = match like.hosts() {
            Hosts::All => &roots.all,
            Hosts::Within(subnet) if subnet.first().is_ipv4() => &roots.v4,
            Hosts::Within(_) => &roots.v6,
            Hosts::None => &roots.none,
        };
        let mut path = std::iter::successors(root.as_deref(), |node| node.towards(first));
        let node = path.find(|node| (node.first, node.length) == (first, length))?;
        node.rules.iter().find(|rule| rule.kind == kind(like))?.acls.get(key)
    }

    /// The order depends only on the content.
    pub fn iter(&self) -> impl Iterator<Item = &Acl> {
        let roots = self.0.iter().flat_map(|it| [&it.none, &it.v6, &it.v4, &it.all]);
        let mut pending: Vec<&Arc<Node>> = roots.flatten().collect();
        std::iter::from_fn(move || {
            let node = pending.pop()?;
            pending.extend(node.children.iter().rev().flatten());
            Some(&node.rules)
        })
        .flatten()
        .flat_map(|rule| rule.acls.values())
    }

    /// Adds or removes an ACL. `key` tells it from the others with the same subnet, permission and operation.
    pub fn set(&mut self, acl: &Acl, key: &str, is_present: bool) {
        let roots = Arc::make_mut(self.0.get_or_insert_default());
        let root = match acl.hosts() {
            Hosts::All => &mut roots.all,
            Hosts::Within(subnet) if subnet.first().is_ipv4() => &mut roots.v4,
            Hosts::Within(_) => &mut roots.v6,
            Hosts::None => &mut roots.none,
        };
        update(root, place(acl), |rules| {
            let index = rules.partition_point(|rule| rule.kind < kind(acl));
            if rules.get(index).is_none_or(|rule| rule.kind != kind(acl)) {
                rules.reserve_exact(1);
                rules.insert(index, Rule::like(acl));
            }
            if let Some(rule) = rules.get_mut(index) {
                rule.acls.update(key, |entry| *entry = is_present.then(|| acl.clone()));
            }
            rules.retain(|rule| !rule.acls.is_empty());
        });
        if [&roots.all, &roots.v4, &roots.v6, &roots.none].iter().all(|root| root.is_none()) {
            self.0 = None;
        }
    }
}

impl Roots {
    /// The trees that can apply to a client.
    fn of(&self, host: IpAddr) -> [Option<&Node>; 2] {
        [self.all.as_deref(), if host.is_ipv4() { &self.v4 } else { &self.v6 }.as_deref()]
    }
}

impl Node {
    fn new(first: u128, length: u8) -> Node {
        let (first, next_bit) = (first & mask(length), mask(length + 1) ^ mask(length));
        Node {
            first,
            length,
            next_bit,
            own: 0,
            within: 0,
            rules: Vec::new(),
            children: [None, None],
        }
    }

    fn has(&self, address: u128) -> bool {
        (self.first ^ address).leading_zeros() >= self.length.into()
    }

    fn towards(&self, address: u128) -> Option<&Node> {
        let [lower, upper] = &self.children;
        if address & self.next_bit == 0 { lower } else { upper }.as_deref()
    }

    fn towards_mut(&mut self, address: u128) -> &mut Link {
        let [lower, upper] = &mut self.children;
        if address & self.next_bit == 0 { lower } else { upper }
    }

    fn with(&self, wanted: Effects) -> impl Iterator<Item = &Trie<Acl>> {
        self.rules.iter().filter(move |rule| rule.effects & wanted != 0).map(|rule| &rule.acls)
    }
}

impl Rule {
    fn like(acl: &Acl) -> Rule {
        let covered = Operation::ALL.iter().filter(|wanted| acl.covers(**wanted));
        let effects = covered.fold(0, |all, wanted| all | effect(acl.permission(), *wanted));
        Rule { kind: kind(acl), effects, acls: Trie::default() }
    }
}

fn kind(acl: &Acl) -> (Permission, Operation) {
    (acl.permission(), acl.operation())
}

/// The first address and the length of an ACL's node.
fn place(acl: &Acl) -> (u128, u8) {
    acl.subnet().map_or((0, 0), |subnet| (bits(subnet.first()), subnet.length()))
}

/// Changes the rules of a subnet. Only shared nodes on the way to it are copied.
fn update(link: &mut Link, (first, length): (u128, u8), change: impl FnOnce(&mut Vec<Rule>)) {
    let mut top = link.take().unwrap_or_else(|| Arc::new(Node::new(first, length)));
    let shared = u8::try_from((top.first ^ first).leading_zeros()).unwrap_or(length).min(length);
    if shared < top.length {
        let (mut parent, below) = (Node::new(first, shared), top.first);
        *parent.towards_mut(below) = Some(top);
        top = Arc::new(parent);
    }
    let node = Arc::make_mut(&mut top);
    if node.length == length {
        change(&mut node.rules);
        node.own = node.rules.iter().fold(0, |all, rule| all | rule.effects);
    } else {
        update(node.towards_mut(first), (first, length), change);
    }
    node.within = node.children.iter().flatten().fold(node.own, |all, child| all | child.within);
    *link = match &mut node.children {
        [None, only] | [only, None] if node.rules.is_empty() => only.take(),
        _ => Some(top),
    };
}
