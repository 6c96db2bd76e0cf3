//! Decides which number of replicas a broker registers as its limit.
//!
//! Each change is a metadata record. So the number stays somewhat below the pool's room, and falls at once, but rises
//! only in large steps.

/// The margin, and a step up, is at most this fraction of `max.replicas`.
const STEP_DIVISOR: usize = 16;
/// A registration that has not arrived is repeated after this time, in ms.
const REPEAT_MS: u64 = 3_000;
/// The number rises at the earliest this long after its last change, in ms.
const RISE_PAUSE_MS: u64 = 5_000;

/// A broker's numbers of replicas.
#[derive(Clone, Copy)]
pub(super) struct Replicas {
    pub hosted: usize,
    /// The further ones that the pool can hold.
    pub room: usize,
    /// `max.replicas`.
    pub max: usize,
    /// The limit that the controller applies.
    pub registered: usize,
}

#[derive(Default)]
pub(super) struct ReplicaRoom {
    /// The last number that was sent, and its time on the monotonic clock.
    sent: Option<(usize, u64)>,
}

impl ReplicaRoom {
    /// The number to register now, if it must change.
    pub fn next(&mut self, replicas: Replicas, now_ms: u64) -> Option<usize> {
        let Replicas { hosted, room, max, registered } = replicas;
        let step = max / STEP_DIVISOR;
        let wanted = hosted.saturating_add(room - step.min(room / 2)).min(max);
        let (is_pending, age_ms) = match self.sent {
            Some((count, at_ms)) => (count != registered, now_ms.saturating_sub(at_ms)),
            None => (false, u64::MAX),
        };
        let is_due = if registered > hosted.saturating_add(room).min(max) {
            !is_pending || age_ms >= REPEAT_MS
        } else if wanted > registered && age_ms >= RISE_PAUSE_MS {
            wanted == max || wanted - registered >= step.min(registered.saturating_sub(hosted))
        } else {
            false
        };
        if !is_due || wanted == registered {
            return None;
        }
        self.sent = Some((wanted, now_ms));
        Some(wanted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAX: usize = 1_600;

    #[test]
    fn the_limit_never_exceeds_the_room_and_changes_rarely() {
        let (mut state, mut registered, mut changes) = (ReplicaRoom::default(), MAX, 0);
        let rooms = (0..2_000).rev().chain(0..2_000);
        for (second, room) in (0..).zip(rooms) {
            let replicas = Replicas { hosted: 200, room, max: MAX, registered };
            if let Some(count) = state.next(replicas, second * 1_000) {
                (registered, changes) = (count, changes + 1);
            }
            assert!((200..=200 + room).contains(&registered), "{registered} with {room}");
        }
        assert_eq!(registered, MAX);
        assert!(changes < 50, "{changes}");
    }

    #[test]
    fn a_lost_registration_is_repeated_after_a_pause() {
        let mut state = ReplicaRoom::default();
        let replicas = Replicas { hosted: 200, room: 0, max: MAX, registered: MAX };
        let sent = [0, 1_000, REPEAT_MS].map(|now_ms| state.next(replicas, now_ms));
        assert_eq!(sent, [Some(200), None, Some(200)]);
    }
}
