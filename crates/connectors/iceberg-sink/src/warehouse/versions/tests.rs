//! Writers that race, pause and crash, on a store that loses, repeats and delays writes.
//!
//! Each version lists the ids of all commits so far. The oracle is the first file that the store has got under each name.

use super::*;
use futures_util::FutureExt;
use headwater_types::SplitMix64;
use parking_lot::{Mutex, MutexGuard};
use std::task::Poll;

const HINT: &str = "/version-hint.text";

#[derive(Default)]
struct State {
    files: BTreeMap<String, (Bytes, i64)>,
    firsts: BTreeMap<String, Bytes>,
    /// The writes that have failed for their callers, and may still arrive.
    delayed: Vec<(String, Bytes)>,
    now_ms: i64,
    /// The fate of the next request.
    fate: u64,
    /// The commits with a certain outcome, and whether they were applied.
    answers: BTreeMap<u64, bool>,
    recreated: usize,
    is_bucket: bool,
    /// The versions that the writers have committed.
    known: Vec<Version>,
}

impl State {
    fn write(&mut self, location: &str, bytes: Bytes) -> bool {
        if location != HINT {
            if self.files.contains_key(location) {
                return false;
            }
            self.recreated += usize::from(self.firsts.contains_key(location));
            self.firsts.entry(location.to_owned()).or_insert(bytes.clone());
        }
        self.files.insert(location.to_owned(), (bytes, self.now_ms));
        true
    }
}

#[derive(Default)]
struct Faulty(Mutex<State>);

impl Faulty {
    /// Lets the other writers run first.
    async fn request(&self) -> Result<MutexGuard<'_, State>, Error> {
        let mut polls = [Poll::Pending, Poll::Ready(())].into_iter();
        std::future::poll_fn(|_| polls.next().unwrap()).await;
        Some(self.0.lock()).filter(|it| it.fate != 1).ok_or_else(|| Error::transient("down"))
    }
}

#[async_trait]
impl Objects for Faulty {
    async fn describe(&self, _: &str, _: &'static str) -> Result<Vec<Listed>, Error> {
        let listed = |(name, (_, time)): (&String, &(Bytes, i64))| Listed {
            name: name[1..].to_owned(),
            modified_ms: *time,
            tag: time.to_string(),
        };
        Ok(self.request().await?.files.iter().map(listed).collect())
    }

    async fn is_last(&self, file: &str, tag: &str, next: &str) -> Result<bool, Error> {
        let has_next = self.request().await?.files.contains_key(next);
        let state = self.request().await?;
        let is_same = state.files.get(file).is_some_and(|it| it.1.to_string() == tag);
        Ok(!state.is_bucket && !has_next && is_same)
    }

    async fn read(&self, location: &str) -> Result<Option<Vec<u8>>, Error> {
        Ok(self.request().await?.files.get(location).map(|it| it.0.to_vec()))
    }

    async fn create(&self, location: &str, bytes: Bytes) -> Result<bool, Error> {
        let mut state = self.request().await?;
        match state.fate {
            2 | 3 => state.delayed.push((location.to_owned(), bytes)),
            4 | 5 => _ = state.write(location, bytes),
            _ => return Ok(state.write(location, bytes)),
        }
        // The client gives up, or its second request is refused.
        if matches!(state.fate, 2 | 4) { Err(Error::transient("timeout")) } else { Ok(false) }
    }

    async fn replace(&self, location: &str, bytes: Bytes) -> Result<(), Error> {
        self.create(location, bytes).await.map(drop)
    }

    async fn remove(&self, location: &str) -> Result<(), Error> {
        self.request().await?.files.remove(location);
        Ok(())
    }
}

async fn append(store: &Faulty, id: u64) -> Result<(), Error> {
    let versions = Versions { objects: store, directory: String::new() };
    let count = store.0.lock().firsts.len() as u64;
    let known = store.0.lock().known.iter().rev().nth([0, 0, 1, 12][id as usize % 4]).cloned();
    let (base, mut bytes) = match versions.current(known.as_ref()).await? {
        Some(Current { version, bytes, .. }) => {
            let first = store.0.lock().firsts[&versions.location(version.number)].to_vec();
            assert!(bytes.map_or(known.as_ref() == Some(&version), |it| it == first));
            (Some(version), first)
        }
        None => (None, Vec::new()),
    };
    assert!(base.as_ref().map_or(0, |it| it.number) >= count, "the version is outdated");
    bytes.extend(id.to_le_bytes());
    let committed = versions.commit(base.as_ref(), bytes.into()).await?;
    let mut state = store.0.lock();
    state.answers.insert(id, committed.is_some());
    state.known.extend(committed);
    Ok(())
}

/// Returns how often a removed version was created again.
fn run(seed: u64) -> usize {
    let (store, mut random) = (Faulty::default(), SplitMix64::new(seed));
    let mut writers = [0, 1, 2].map(|id| (append(&store, id).boxed_local(), 0));
    let step_ms = if seed % 4 == 3 { 1 } else { AGE_MIN_MS };
    store.0.lock().is_bucket = seed.is_multiple_of(3);
    for step in 3..3000 {
        let mut state = store.0.lock();
        (state.fate, state.now_ms) = (random.draw() % 30, state.now_ms + step_ms);
        if random.draw() % 100 == 1 && !state.delayed.is_empty() {
            let index = random.draw() as usize % state.delayed.len();
            let (location, bytes) = state.delayed.swap_remove(index);
            state.write(&location, bytes);
        }
        drop(state);
        let (writer, paused_until) = &mut writers[random.draw() as usize % 3];
        match random.draw() % 200 {
            _ if step < *paused_until => {}
            0 => *paused_until = step + random.draw() % 800,
            // The writer has crashed, or has ended.
            draw if draw == 1 || writer.now_or_never().is_some() => {
                *writer = append(&store, step).boxed_local();
            }
            _ => {}
        }
    }
    store.0.lock().fate = 0;
    let mut last = append(&store, u64::MAX).boxed_local();
    std::iter::repeat_with(|| last.as_mut().now_or_never()).flatten().next().unwrap().unwrap();
    let state = store.0.lock();
    let count = state.firsts.len();
    assert_eq!(state.files[HINT].0, count.to_string(), "seed {seed}");
    let ids = &state.files[&format!("/v{count}.metadata.json")].0;
    assert!(state.firsts.values().all(|it| ids.starts_with(it)), "seed {seed}: the history forks");
    for (id, is_applied) in &state.answers {
        assert_eq!(ids.chunks(8).any(|it| it == id.to_le_bytes()), *is_applied, "seed {seed}");
    }
    let kept = if step_ms == 1 { KEPT_MAX } else { KEPT_MIN };
    assert_eq!(state.files.len() - 1, count.min(kept as usize), "seed {seed}");
    state.recreated
}

#[test]
fn each_certain_answer_is_true_and_the_history_never_forks() {
    assert!((0..100).map(run).sum::<usize>() > 100);
}
