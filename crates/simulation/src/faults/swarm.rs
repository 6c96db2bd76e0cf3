//! Generates the faults of a run. Each seed has different kinds and rates.
//!
//! Runs with all kinds of faults find fewer bugs than runs that each lack some, so every kind is sometimes left out.
//! Storms of faults alternate with quiet periods, so that recovery is tested too.

use super::{Fault, FaultKind};
use crate::agenda::{MS, Micros, SECOND};
use crate::network::Side;
use crate::random::Random;

/// Each kind of fault, and how often it occurs per hour in a run that enables it.
const RATES: [(Kind, u64); 24] = [
    (Kind::Kill, 110),
    (Kind::PowerCut, 60),
    (Kind::Stop, 20),
    (Kind::Pause, 80),
    (Kind::Clock, 45),
    (Kind::SlowDisk, 20),
    (Kind::FullDisk, 10),
    (Kind::FailedSync, 15),
    (Kind::Rot, 15),
    (Kind::Cut, 60),
    (Kind::Clog, 40),
    (Kind::Reset, 120),
    (Kind::Link, 60),
    (Kind::Island, 40),
    (Kind::Blackout, 20),
    (Kind::Split, 60),
    (Kind::Roll, 15),
    (Kind::Emptied, 90),
    (Kind::Elect, 60),
    (Kind::Reassign, 90),
    (Kind::Drain, 15),
    (Kind::Demote, 40),
    (Kind::Decay, 90),
    (Kind::DamagedMetadata, 45),
];

/// The fraction of faults, per mille, that strike before the cluster has recovered from the previous fault. They follow
/// it within `BURST_GAP_MAX`.
const BURSTS_PER_MILLE: u64 = 400;
const BURST_GAP_MAX: Micros = 1_500 * MS;

const HOUR: Micros = 3_600 * SECOND;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Kill,
    PowerCut,
    Stop,
    Pause,
    Clock,
    SlowDisk,
    FullDisk,
    FailedSync,
    Rot,
    Cut,
    Clog,
    Reset,
    Link,
    Island,
    Blackout,
    Split,
    Roll,
    Emptied,
    Elect,
    Reassign,
    Drain,
    Demote,
    Decay,
    DamagedMetadata,
}

impl Kind {
    /// Whether this kind of fault needs more than one machine.
    fn needs_machines(self) -> bool {
        matches!(
            self,
            Self::Link
                | Self::Island
                | Self::Blackout
                | Self::Split
                | Self::Roll
                | Self::Emptied
                | Self::Elect
                | Self::Reassign
                | Self::Drain
                | Self::Demote
                | Self::Decay
                | Self::DamagedMetadata
        )
    }
}

/// Generates a seed's faults between `from` and `until`, sorted by time.
pub fn draw(seed: u64, machines: usize, from: Micros, until: Micros) -> Vec<Fault> {
    let mut random = Random::named(seed, "faults");
    let mut places = Random::named(seed, "places of faults");
    let kinds: Vec<(Kind, u64)> = RATES
        .into_iter()
        .filter(|(kind, _)| machines > 1 || !kind.needs_machines())
        .filter(|(kind, _)| match kind {
            // These are the most important faults, so most runs have them.
            Kind::Kill | Kind::PowerCut => random.per_mille(850),
            // Always enable these kinds of faults here. They are rare enough already, because `Fault::within` drops
            // them unless the run has the matching hazard.
            Kind::Emptied | Kind::Decay | Kind::DamagedMetadata => true,
            _ => random.per_mille(550),
        })
        .collect();
    let all: u64 = kinds.iter().map(|(_, rate)| rate).sum();
    let mut faults = Vec::new();
    let mut at = from;
    if all == 0 {
        return faults;
    }
    let mut storm_until = from + random.between(15 * SECOND, 60 * SECOND);
    loop {
        let is_burst = machines > 1 && random.per_mille(BURSTS_PER_MILLE);
        at += if is_burst { random.below(BURST_GAP_MAX) } else { random.around(HOUR / all) };
        if at >= storm_until {
            // The storm of faults is over, so insert a quiet period before the next one. Because of these periods, the
            // fault rate during storms is about 1.5 times the overall average.
            at = storm_until + random.between(5 * SECOND, 25 * SECOND);
            storm_until = at + random.between(15 * SECOND, 60 * SECOND);
        }
        if at >= until {
            return faults;
        }
        let mut number = random.below(all);
        for (kind, rate) in &kinds {
            if number < *rate {
                let machine = usize::try_from(places.below(machines as u64)).unwrap_or(0);
                faults.push(Fault { at, machine, kind: make(*kind, &mut random) });
                break;
            }
            number -= rate;
        }
    }
}

fn make(kind: Kind, random: &mut Random) -> FaultKind {
    let operations = random.per_mille(600).then(|| random.below(200));
    let down = random.between(10 * MS, 3 * SECOND);
    let again = random.per_mille(250).then(|| random.below(400));
    let seed = random.draw();
    let time = random.between(100 * MS, 8 * SECOND);
    let client = usize::try_from(random.below(64)).unwrap_or(0);
    let to = if random.per_mille(500) { Side::Client } else { Side::Server };
    match kind {
        Kind::Kill => FaultKind::Kill { operations, down, again },
        Kind::PowerCut => FaultKind::PowerCut { operations, down, again, seed },
        Kind::Stop => FaultKind::Stop { down },
        Kind::Pause => FaultKind::Pause { time },
        Kind::Clock => {
            let minutes = i64::try_from(random.below(60)).unwrap_or(0) - 30;
            FaultKind::Clock { offset_ms: minutes * 60_000 }
        }
        Kind::SlowDisk => FaultKind::SlowDisk { time },
        Kind::FullDisk => FaultKind::FullDisk { room: random.below(300_000), time },
        Kind::FailedSync => {
            FaultKind::FailedSync { syncs: random.below(100), replaced_after: time, seed }
        }
        Kind::Rot => FaultKind::Rot { bits: random.between(1, 8), seed },
        Kind::Cut => FaultKind::Cut { client, to, time },
        Kind::Clog => FaultKind::Clog { client, to, time },
        Kind::Reset => FaultKind::Reset { client },
        Kind::Link => FaultKind::Link { other: client, time },
        Kind::Island => FaultKind::Island { time },
        Kind::Blackout => FaultKind::Blackout { down, seed },
        // Double the duration, so that the network partition often outlasts a broker's session timeout.
        Kind::Split => FaultKind::Split { further: client, time: 2 * time },
        Kind::Roll => FaultKind::Roll { down, gap: time / 2 },
        Kind::Emptied => FaultKind::Emptied { keeps_metadata: random.per_mille(500), down },
        Kind::Elect => FaultKind::Elect { is_unclean: random.per_mille(400) },
        Kind::Reassign => {
            let cancel_after = random.per_mille(400).then(|| random.below(2 * SECOND));
            FaultKind::Reassign { seed, cancel_after }
        }
        Kind::Drain => FaultKind::Drain,
        Kind::DamagedMetadata => FaultKind::DamagedMetadata { down, seed },
        Kind::Demote => FaultKind::Demote { time },
        Kind::Decay => FaultKind::Decay { bits: random.between(1, 8), seed },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_hour_has_the_expected_number_of_faults() {
        let faults: Vec<Fault> = (0..40).flat_map(|seed| draw(seed, 1, 0, HOUR / 20)).collect();
        let count = |wanted: fn(&FaultKind) -> bool| {
            faults.iter().filter(|fault| wanted(&fault.kind)).count()
        };
        // These minimum counts are for two hours in total: 40 seeds of three minutes each.
        assert!(count(|kind| matches!(kind, FaultKind::Kill { .. })) >= 120);
        assert!(count(|kind| matches!(kind, FaultKind::PowerCut { .. })) >= 40);
        assert!(faults.iter().all(|fault| fault.at < HOUR / 20));
    }

    #[test]
    fn seeds_leave_out_different_kinds_of_faults() {
        let lacks_kills = (0..40)
            .filter(|seed| {
                let faults = draw(*seed, 1, 0, HOUR);
                !faults.iter().any(|fault| matches!(fault.kind, FaultKind::Kill { .. }))
            })
            .count();
        assert!((1..20).contains(&lacks_kills), "{lacks_kills}");
        assert_eq!(draw(3, 1, 0, HOUR), draw(3, 1, 0, HOUR));
        assert_ne!(draw(3, 1, 0, HOUR), draw(4, 1, 0, HOUR));
    }
}
