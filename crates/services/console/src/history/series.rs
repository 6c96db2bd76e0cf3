//! The past of the numbers that pages plot, in bounded memory.

use super::Sample;
use serde::Serialize;
use std::collections::{BTreeMap, VecDeque};
use ts_rs::TS;

/// The most points of one series: half an hour at the usual pace.
const POINTS_MAX: usize = 900;
/// The most values of all topics and groups together. A large cluster has a shorter past for each.
const VALUES_MAX: usize = 1_000_000;

#[derive(Clone, Copy)]
pub(crate) enum Series<'a> {
    /// [`Sample::rate`].
    ClusterRate,
    /// [`Sample::lag`].
    ClusterLag,
    TopicRate(&'a str),
    GroupLag(&'a str),
}

#[derive(Clone, Copy, Serialize, TS)]
pub(crate) struct Point {
    /// Milliseconds since 1970.
    pub time: f64,
    /// `None` where the cluster gave no answer.
    pub value: Option<f64>,
}

/// The last value of each track belongs to the last time. An unknown value is NaN, which halves the memory.
type Track = VecDeque<f64>;

#[derive(Default)]
pub(super) struct Past {
    times: Track,
    rate: Track,
    lag: Track,
    topics: BTreeMap<String, Track>,
    groups: BTreeMap<String, Track>,
}

impl Past {
    /// Adds a sample, or a gap for one that has failed.
    pub fn push(&mut self, sample: Option<&Sample>) {
        push(&mut self.times, Some(jiff::Timestamp::now().as_millisecond() as f64), POINTS_MAX);
        push(&mut self.rate, sample.and_then(Sample::rate), POINTS_MAX);
        push(&mut self.lag, sample.and_then(Sample::lag).map(|lag| lag as f64), POINTS_MAX);
        let Some(sample) = sample else {
            for track in self.topics.values_mut().chain(self.groups.values_mut()) {
                push(track, None, track.len());
            }
            return;
        };
        let values_max = crate::memory::history_values_max(VALUES_MAX);
        let most =
            (values_max / (sample.topics.len() + sample.groups.len()).max(1)).min(POINTS_MAX);
        push_each(&mut self.topics, &sample.topics, most, |topic| topic.rate);
        let missing = push_each(&mut self.groups, &sample.groups, most, |group| {
            Some(group.lag.total()? as f64)
        });
        // A group keeps its history during a failover, as long as any of it is left.
        for (name, mut track) in missing.into_iter().filter(|_| sample.may_lack_groups) {
            let length = track.len().min(most);
            push(&mut track, None, length);
            if track.iter().any(|value| !value.is_nan()) {
                self.groups.insert(name, track);
            }
        }
    }

    pub fn points(&self, series: Series<'_>) -> Vec<Point> {
        let track = match series {
            Series::ClusterRate => Some(&self.rate),
            Series::ClusterLag => Some(&self.lag),
            Series::TopicRate(name) => self.topics.get(name),
            Series::GroupLag(name) => self.groups.get(name),
        };
        let Some(track) = track else { return Vec::new() };
        let times = self.times.iter().skip(self.times.len().saturating_sub(track.len()));
        let point = |(&time, &value): (&f64, &f64)| Point {
            time,
            value: Some(value).filter(|value| !value.is_nan()),
        };
        times.zip(track).map(point).skip_while(|point| point.value.is_none()).collect()
    }
}

fn push(track: &mut Track, value: Option<f64>, most: usize) {
    track.drain(..(track.len() + 1).saturating_sub(most.max(1)));
    track.push_back(value.unwrap_or(f64::NAN));
    track.shrink_to(most);
}

/// Returns the tracks that have no item any more.
fn push_each<T>(
    tracks: &mut BTreeMap<String, Track>,
    items: &BTreeMap<String, T>,
    most: usize,
    value: impl Fn(&T) -> Option<f64>,
) -> BTreeMap<String, Track> {
    let mut old = std::mem::take(tracks);
    let pushed = items.iter().map(|(name, item)| {
        let (name, mut track) =
            old.remove_entry(name).unwrap_or_else(|| (name.clone(), Track::new()));
        push(&mut track, value(item), most);
        (name, track)
    });
    *tracks = pushed.collect();
    old
}
