//! Decides from repeated reads of the store whether its owner runs. It has no clock, and compares only this broker's
//! own times.

use headwater_tier::Liveness;

/// A change counts as a sign of life only if the read before it is this recent. The owner may have died since.
const CHANGE_AGE_MS_MAX: u64 = 5_000;
/// A longer pause between two reads begins a new watch, because the store may have been down meanwhile.
const PAUSE_MS_MAX: u64 = 60_000;

/// Watches signs of the type `S`. Replace it with a new one after a failed read, because an outage silences the owner.
pub(super) struct Watch<S>(Option<Silence<S>>);

struct Silence<S> {
    signs: S,
    since_ms: u64,
    last_read_ms: u64,
    /// When the store was known to take writes.
    writable_ms: Option<u64>,
}

/// The times before and after one read.
#[derive(Clone, Copy)]
pub(super) struct Read {
    pub began_ms: u64,
    pub ended_ms: u64,
}

impl<S> Default for Watch<S> {
    fn default() -> Self {
        Self(None)
    }
}

impl<S: PartialEq> Watch<S> {
    /// Takes a read. Returns for how long the signs have not changed, or `None` if they have just changed.
    pub fn silent_ms(&mut self, signs: S, read: Read) -> Option<u64> {
        let pause_ms = |it: &Silence<S>| read.began_ms.saturating_sub(it.last_read_ms);
        match self.0.take().filter(|it| pause_ms(it) <= PAUSE_MS_MAX) {
            Some(known) if known.signs == signs => {
                let silent_ms = read.began_ms.saturating_sub(known.since_ms);
                self.0 = Some(Silence { last_read_ms: read.ended_ms, ..known });
                Some(silent_ms)
            }
            // The next watch begins anew, so that this change does not count for it.
            Some(known) if pause_ms(&known) <= CHANGE_AGE_MS_MAX => None,
            _ => {
                let (since_ms, last_read_ms) = (read.ended_ms, read.ended_ms);
                self.0 = Some(Silence { signs, since_ms, last_read_ms, writable_ms: None });
                Some(0)
            }
        }
    }

    /// Takes a read for a take-over, which needs `needed_ms` of silence. A full store silences the owner too, so half
    /// of that time must follow a successful write. `None` asks the caller to try one, and to call [`Watch::wrote`].
    pub fn liveness(&mut self, signs: S, read: Read, needed_ms: u64) -> Option<Liveness> {
        let Some(silent_ms) = self.silent_ms(signs, read) else { return Some(Liveness::Running) };
        let half_ms = needed_ms / 2;
        match self.0.as_ref().and_then(|it| it.writable_ms) {
            _ if needed_ms == 0 => Some(Liveness::Gone),
            None if silent_ms >= half_ms => None,
            Some(ms) if read.began_ms >= ms + half_ms => Some(Liveness::Gone),
            _ => Some(Liveness::Unknown),
        }
    }

    pub fn wrote(&mut self, now_ms: u64) {
        if let Some(silence) = &mut self.0 {
            silence.writable_ms.get_or_insert(now_ms);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Liveness::{Gone, Running, Unknown};

    fn look(watch: &mut Watch<u8>, signs: u8, ms: u64) -> Option<Liveness> {
        watch.liveness(signs, Read { began_ms: ms, ended_ms: ms }, 20_000)
    }

    #[test]
    fn an_owner_is_gone_only_after_silence_in_a_store_that_takes_writes() {
        let watch = &mut Watch::default();
        let early = [0, 9_999, 10_000, 50_000].map(|ms| look(watch, 1, ms));
        assert_eq!(early, [Some(Unknown), Some(Unknown), None, None]);
        watch.wrote(50_000);
        assert_eq!([59_999, 60_000].map(|ms| look(watch, 1, ms)), [Some(Unknown), Some(Gone)]);
        assert_eq!(look(watch, 1, 60_001 + PAUSE_MS_MAX), Some(Unknown));
    }

    #[test]
    fn only_a_change_during_the_watch_is_a_sign_of_life() {
        let watch = &mut Watch::default();
        let reads = [(1, 0), (2, CHANGE_AGE_MS_MAX), (3, 5_001), (4, 5_002 + CHANGE_AGE_MS_MAX)];
        let found = reads.map(|(signs, ms)| look(watch, signs, ms).unwrap());
        assert_eq!(found, [Unknown, Running, Unknown, Unknown]);
    }
}
