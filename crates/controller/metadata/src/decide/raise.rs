//! Raises `headwater.version` to the newest level, once all nodes have run a release that supports it for
//! `version.raise.delay.ms`.
//!
//! A raise rules out a downgrade, so it may come late, but never early. The wait therefore compares no timestamps. The
//! active controller adds up the time that it has watched all nodes run, and stores the sum in the metadata, from
//! which the next active controller continues. Start at [`RaiseWait::advance`].

use super::{Decision, Emitter, Policy, features};
use crate::command::{CommandError, CommandReply};
use crate::image::{BrokerImage, ConfigResource, Image, MemberImage};
use crate::version::{self, RAISE_DELAY, RAISE_HOLD};
use headwater_types::BrokerId;
use std::time::Duration;

/// The bounds of the time between two stores of the sum. The interval doubles, so a controller that often restarts
/// loses at most half of its time, and one that keeps running writes little.
const STORE_INTERVAL_MIN: Duration = Duration::from_secs(60);
const STORE_INTERVAL_MAX: Duration = Duration::from_secs(1_800);

/// The state of the automatic raise.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RaiseStatus {
    /// There is nothing to raise.
    Done,
    /// The setting holds the level back. The wait begins when that ends.
    Held,
    /// This node is registered with an older release. The wait begins after its upgrade or removal.
    OlderNode(BrokerId),
    /// The wait pauses, because this node is down.
    NodeDown(BrokerId),
    /// All nodes run the release.
    Waiting {
        /// The time until the raise.
        left: Duration,
    },
}

/// One active controller's part of the wait. Each newly active controller begins with the default.
#[derive(Debug, Default)]
pub struct RaiseWait {
    /// The time that this controller has added to the sum in the metadata.
    stored: Duration,
    /// The time that it has counted since then.
    unstored: Duration,
}

impl RaiseWait {
    /// Counts `elapsed` towards the raise, and returns the records to propose, if any. `image` must include all
    /// earlier proposals. `is_up` says whether a quorum member responds.
    ///
    /// A newly active controller must call this before it decides anything else, with no elapsed time. Its predecessor
    /// may have been of an older release, which leaves the sum in place when a node goes back.
    ///
    /// # Errors
    /// A record cannot be applied.
    pub fn advance(
        &mut self,
        image: &Image,
        policy: &Policy,
        elapsed: Duration,
        is_up: impl Fn(&MemberImage) -> bool,
    ) -> Result<(RaiseStatus, Option<Decision>), CommandError> {
        let Some(level) = newest_level(policy) else { return Ok((RaiseStatus::Done, None)) };
        if !features::is_below(image, level) {
            return self.restart(image, RaiseStatus::Done);
        }
        let Some(delay) = delay(image, policy) else {
            return self.restart(image, RaiseStatus::Held);
        };
        if let Some(node) = older_node(image, level) {
            return self.restart(image, RaiseStatus::OlderNode(node));
        }
        if let Some(node) = down_node(image, is_up) {
            return Ok((RaiseStatus::NodeDown(node), None));
        }
        self.unstored = self.unstored.saturating_add(elapsed);
        let waited = match image.raise_wait() {
            Some((awaited, sum)) if awaited == level => sum.saturating_add(self.unstored),
            Some(_) | None => self.unstored,
        };
        if waited >= delay && !elapsed.is_zero() {
            let mut out = Emitter::new(image);
            features::require(&mut out, level)?;
            if image.raise_wait().is_some() {
                out.emit(Image::raise_wait_record(None))?;
            }
            return Ok((RaiseStatus::Done, Some(decision(out))));
        }
        let status = RaiseStatus::Waiting { left: delay.saturating_sub(waited) };
        if self.unstored < self.stored.clamp(STORE_INTERVAL_MIN, STORE_INTERVAL_MAX) {
            return Ok((status, None));
        }
        self.stored = self.stored.saturating_add(std::mem::take(&mut self.unstored));
        Ok((status, Some(store(image, Some((level, waited)))?)))
    }

    /// Forgets all counted time.
    fn restart(
        &mut self,
        image: &Image,
        status: RaiseStatus,
    ) -> Result<(RaiseStatus, Option<Decision>), CommandError> {
        *self = Self::default();
        match image.raise_wait() {
            Some(_) => Ok((status, Some(store(image, None)?))),
            None => Ok((status, None)),
        }
    }
}

/// Whether the setting holds the level back.
pub(super) fn is_held(image: &Image, policy: &Policy) -> bool {
    policy.raises_version && delay(image, policy).is_none()
}

fn newest_level(policy: &Policy) -> Option<i16> {
    let (_, levels) = policy.features.iter().find(|(name, _)| **name == *version::FEATURE)?;
    policy.raises_version.then_some(levels.max_level)
}

/// The longest delay that the cluster or any of its brokers has, or `None` for never. An older release stores any text
/// for this setting, and an invalid one also means never.
fn delay(image: &Image, policy: &Policy) -> Option<Duration> {
    let set = |resource: &ConfigResource| image.configs(resource)?.get(RAISE_DELAY);
    let parse = |text: &str| text.trim().parse().ok().map(Duration::from_millis);
    let cluster = ConfigResource::all_brokers();
    let mut longest = match (set(&cluster), policy.configs.set_at_start(RAISE_DELAY)) {
        (Some(dynamic), _) => parse(dynamic)?,
        (None, Some(at_start)) => parse(&at_start)?,
        (None, None) => parse(&policy.configs.default_value(&cluster, RAISE_DELAY)?)?,
    };
    for broker in image.brokers() {
        match set(&ConfigResource::broker(broker.id)) {
            Some(text) => longest = longest.max(parse(text)?),
            // A dynamic value replaces the one in the broker's file.
            None if set(&cluster).is_none() && broker.features.contains_key(RAISE_HOLD) => {
                return None;
            }
            None => {}
        }
    }
    Some(longest)
}

fn older_node(image: &Image, level: i16) -> Option<BrokerId> {
    let supports = |broker: &BrokerImage| {
        broker.features.get(version::FEATURE).is_some_and(|levels| levels.contains(level))
    };
    match image.brokers().find(|one| !supports(one)) {
        Some(broker) => Some(broker.id),
        None => image.members().find(|one| one.version_max < level).map(|one| one.node),
    }
}

fn down_node(image: &Image, is_up: impl Fn(&MemberImage) -> bool) -> Option<BrokerId> {
    match image.brokers().find(|one| !one.is_active()) {
        Some(broker) => Some(broker.id),
        None => image.members().find(|one| !is_up(one)).map(|one| one.node),
    }
}

fn store(image: &Image, wait: Option<(i16, Duration)>) -> Result<Decision, CommandError> {
    let mut out = Emitter::new(image);
    out.emit(Image::raise_wait_record(wait))?;
    Ok(decision(out))
}

fn decision(out: Emitter) -> Decision {
    Decision { records: out.records, reply: CommandReply::Done, after: out.image }
}
