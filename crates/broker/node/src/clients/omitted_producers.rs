//! Counts the producers that DescribeProducers leaves out of a full response, which has no field to say so.

use crate::node::Node;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

#[derive(Default)]
pub(crate) struct OmittedProducers {
    total: AtomicU64,
    /// Those that the shell has not logged yet.
    unlogged: AtomicU64,
}

impl OmittedProducers {
    /// Returns the producers that fit a response's remaining `capacity`, and counts the others.
    pub fn cut<'a, T>(&self, producers: &'a [T], capacity: &mut usize) -> &'a [T] {
        let (kept, omitted) = producers.split_at(producers.len().min(*capacity));
        *capacity -= kept.len();
        self.total.fetch_add(omitted.len() as u64, Relaxed);
        self.unlogged.fetch_add(omitted.len() as u64, Relaxed);
        kept
    }
}

impl Node {
    /// The number of producers that DescribeProducers has left out since the broker started.
    pub fn omitted_producers(&self) -> u64 {
        self.clients.omitted_producers.total.load(Relaxed)
    }

    /// Takes the number of producers that were left out since the last call, for the broker's log.
    pub fn take_omitted_producers(&self) -> u64 {
        self.clients.omitted_producers.unlogged.swap(0, Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_producers_beyond_the_capacity_are_counted() {
        let (omitted, mut capacity) = (OmittedProducers::default(), 4);
        for (kept, total) in [(&[1, 2, 3][..], 0), (&[1], 2), (&[], 5)] {
            assert_eq!(omitted.cut(&[1, 2, 3], &mut capacity), kept);
            assert_eq!([&omitted.total, &omitted.unlogged].map(|it| it.load(Relaxed)), [total; 2]);
        }
    }
}
