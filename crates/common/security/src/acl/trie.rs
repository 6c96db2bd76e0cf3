//! A radix tree whose clones share their nodes. One walk finds a key and all of its prefixes.
//!
//! No function here is recursive, because the keys decide how deep the tree is.

use std::mem;
use std::sync::Arc;

#[derive(Clone)]
pub(super) struct Trie<V>(Option<Arc<Node<V>>>);

/// A node without a value has at least two children.
#[derive(Clone)]
struct Node<V> {
    /// The bytes that all keys in this subtree share after the parent's edge byte.
    stem: Box<[u8]>,
    value: Option<V>,
    /// Sorted by the next byte of the keys.
    children: Vec<(u8, Arc<Node<V>>)>,
}

impl<V> Default for Trie<V> {
    fn default() -> Self {
        Trie(None)
    }
}

impl<V> Trie<V> {
    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    pub fn get(&self, key: &str) -> Option<&V> {
        self.prefixes(key).find_map(|(value, is_whole)| is_whole.then_some(value))
    }

    /// The values of the keys that `key` begins with, shortest first. The flag marks `key` itself.
    pub fn prefixes<'a>(&'a self, key: &str) -> impl Iterator<Item = (&'a V, bool)> {
        let mut next = self.0.as_deref().map(|root| (root, key.as_bytes()));
        std::iter::from_fn(move || {
            loop {
                let (node, key) = next.take()?;
                // Most stems are empty, and a comparison would still call `memcmp`.
                let rest = if node.stem.is_empty() { key } else { key.strip_prefix(&*node.stem)? };
                next = rest.split_first().and_then(|(byte, rest)| {
                    Some((&*node.children.get(node.place(*byte).ok()?)?.1, rest))
                });
                if let Some(value) = &node.value {
                    return Some((value, rest.is_empty()));
                }
            }
        })
    }

    /// The value of the lowest key. Unlike [`Trie::values`], it allocates nothing.
    pub fn first(&self) -> Option<&V> {
        std::iter::successors(self.0.as_ref(), |node| Some(&node.children.first()?.1))
            .find_map(|node| node.value.as_ref())
    }

    /// The values in the order of their keys.
    pub fn values(&self) -> impl Iterator<Item = &V> {
        let (mut root, mut pending) = (self.0.as_deref(), Vec::new());
        std::iter::from_fn(move || {
            let node = root.take().or_else(|| pending.pop())?;
            pending.extend(node.children.iter().rev().map(|(_, child)| &**child));
            Some(&node.value)
        })
        .flatten()
    }
}

impl<V: Clone> Trie<V> {
    /// Sets, changes or removes the value of a key. Only shared nodes on the way to it are copied.
    pub fn update(&mut self, key: &str, change: impl FnOnce(&mut Option<V>)) {
        let mut rest = key.as_bytes();
        let mut parents = Vec::new();
        let mut current = self.0.take().unwrap_or_else(|| Node::leaf(rest));
        loop {
            let node = Arc::make_mut(&mut current);
            let shared =
                node.stem.iter().zip(rest).take_while(|(ours, theirs)| ours == theirs).count();
            node.split(shared);
            let Some([byte, behind @ ..]) = rest.get(shared..) else {
                change(&mut node.value);
                break;
            };
            let (place, child) = match node.place(*byte) {
                Ok(place) => (place, node.children.remove(place).1),
                Err(place) => (place, Node::leaf(behind)),
            };
            parents.push((mem::replace(&mut current, child), place, *byte));
            rest = behind;
        }
        let mut subtree = Node::pruned(current);
        while let Some((mut parent, place, byte)) = parents.pop() {
            if let Some(child) = subtree {
                Arc::make_mut(&mut parent).children.insert(place, (byte, child));
            }
            subtree = Node::pruned(parent);
        }
        self.0 = subtree;
    }
}

impl<V> Node<V> {
    fn leaf(stem: &[u8]) -> Arc<Self> {
        Arc::new(Node { stem: stem.into(), value: None, children: Vec::new() })
    }

    fn place(&self, byte: u8) -> Result<usize, usize> {
        self.children.binary_search_by_key(&byte, |(first, _)| *first)
    }

    /// If the stem is longer than `length`, moves the rest of it and the content into a new child.
    fn split(&mut self, length: usize) {
        if let Some((kept, [byte, moved @ ..])) = self.stem.split_at_checked(length) {
            let (value, children) = (self.value.take(), mem::take(&mut self.children));
            self.children = vec![(*byte, Arc::new(Node { stem: moved.into(), value, children }))];
            self.stem = kept.into();
        }
    }

    /// Replaces a node that has no value and at most one child by that child.
    fn pruned(mut node: Arc<Self>) -> Option<Arc<Self>>
    where
        V: Clone,
    {
        if node.value.is_some() || node.children.len() > 1 {
            return Some(node);
        }
        let (byte, mut child) = Arc::make_mut(&mut node).children.pop()?;
        Arc::make_mut(&mut child).stem = [&*node.stem, &[byte], &*child.stem].concat().into();
        Some(child)
    }
}

impl<V> Drop for Node<V> {
    fn drop(&mut self) {
        while let Some((_, child)) = self.children.pop() {
            if let Some(mut child) = Arc::into_inner(child) {
                self.children.append(&mut child.children);
            }
        }
    }
}
