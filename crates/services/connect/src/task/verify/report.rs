//! Counts the outcomes of keys, chooses those that get another round, and writes the report. It has no I/O.

use super::compare::{Outcome, Reason};
use super::digest::{Digester, shown};
use headwater_connector::{ByteString, Difference, Json, ScanTable, json};
use std::collections::{BTreeMap, BTreeSet};

/// A key that still changes in this round is not judged.
const ROUNDS_MAX: u32 = 3;
/// A further round looks at so many keys, and beyond that at [`NAMED_MAX`] of each topic.
const SUSPECTS_MAX: usize = 100_000;
/// A report names so many differing keys of a topic, and so many keys that were not judged.
const NAMED_MAX: usize = 100;
const NAMED_NOT_JUDGED_MAX: usize = 10;
/// A report names no more keys in all, and no more fields of one key.
const ALL_NAMED_MAX: usize = 10_000;
const FIELDS_MAX: usize = 20;

const CHANGING: &str = "the key changed during each attempt";
const DIFFERENCES: [Difference; 3] =
    [Difference::Missing, Difference::Extra, Difference::Different];

#[derive(Default)]
pub(super) struct Report {
    pub topics: Vec<Topic>,
    /// The number of the current round, from 0.
    round: u32,
    /// The digests of the keys that this round looks at, unless it is the first, and of those for the next.
    focus: BTreeSet<u64>,
    suspects: BTreeSet<u64>,
    named: usize,
}

#[derive(Default)]
pub(super) struct Topic {
    pub name: ByteString,
    pub tables: Vec<ScanTable>,
    /// The comparison of this topic is not finished.
    pub is_pending: bool,
    /// Differences that have an explanation, so that their keys are not judged.
    pub expected: BTreeMap<Difference, String>,
    pub has_expired: bool,
    equal: u64,
    differences: BTreeMap<Difference, u64>,
    /// The differences for which the next round had no room.
    unconfirmed: BTreeMap<Difference, u64>,
    suspects: usize,
    /// The number of keys or records by reason. It is 0 if the reason covers the whole topic.
    not_judged: BTreeMap<String, u64>,
    /// Each key with its problem and the digests of the differing fields.
    keys: Vec<(String, Difference, Vec<u64>)>,
    keys_not_judged: Vec<Json>,
}

impl Topic {
    pub fn new(name: ByteString) -> Self {
        Self { name, is_pending: true, ..Self::default() }
    }

    pub fn give_up(&mut self, reason: &str) {
        self.is_pending = false;
        self.skip(reason, 0);
    }

    /// Counts keys or records that are not judged.
    pub fn skip(&mut self, reason: &str, count: u64) {
        match self.not_judged.get_mut(reason) {
            Some(known) => *known += count,
            None => drop(self.not_judged.insert(reason.to_owned(), count)),
        }
    }

    pub fn explain(&mut self, differences: &[Difference], reason: &str) {
        for difference in differences {
            self.expected.entry(*difference).or_insert_with(|| reason.to_owned());
        }
    }

    fn verdict(&self) -> Verdict {
        match (self.differences.is_empty(), self.not_judged.is_empty()) {
            (false, _) => Verdict::Different,
            (true, false) => Verdict::NotJudged,
            (true, true) => Verdict::Equal,
        }
    }

    fn json(&self, digester: &Digester) -> Json {
        let count = |difference| self.differences.get(&difference).copied().unwrap_or(0);
        let keys = self.keys.iter().map(|(key, difference, fields)| {
            let fields = BTreeSet::from_iter(fields.iter().map(|it| digester.name(*it)));
            json!({"key": key, "problem": word(*difference), "fields": fields})
        });
        let reasons =
            self.not_judged.iter().map(|(it, count)| json!({"reason": it, "count": count}));
        let hints = self.tables.iter().flat_map(|table| &table.hints);
        let hints = hints.filter(|(difference, _)| count(*difference) > 0).map(|(_, hint)| hint);
        let [missing, extra, different] = DIFFERENCES.map(count);
        json!({
            "topic": Some(&*self.name).filter(|it| !it.is_empty()),
            "tables": Vec::from_iter(self.tables.iter().map(|it| &it.name)),
            "verdict": self.verdict().word(),
            "equal": self.equal, "missing": missing, "extra": extra, "different": different,
            "not_judged": self.not_judged.values().sum::<u64>(),
            "keys": Vec::from_iter(keys.chain(self.keys_not_judged.iter().cloned())),
            "reasons": Vec::from_iter(reasons),
            "hints": BTreeSet::from_iter(hints),
        })
    }
}

impl Report {
    pub fn is_first_round(&self) -> bool {
        self.round == 0
    }

    /// Whether this round compares the key with this digest.
    pub fn looks_at(&self, digest: u64) -> bool {
        self.is_first_round() || self.focus.contains(&digest)
    }

    /// A difference counts only if a second round finds it too, because a server may log a commit before it shows it.
    pub fn add(&mut self, topic: u32, (key, digest): (&[u8], u64), outcome: Outcome) {
        let Some(topic) = self.topics.get_mut(topic as usize) else { return };
        let has_expired = topic.has_expired && outcome == Outcome::Missing { has_records: false };
        let mut fields = Vec::new();
        let mut finding = match outcome {
            Outcome::Equal => return topic.equal += 1,
            Outcome::Deleted => return,
            Outcome::Missing { .. } if has_expired => {
                Err("the topic lacks the key, but its oldest records have expired".to_owned())
            }
            Outcome::Missing { .. } => Ok(Difference::Missing),
            Outcome::Extra => Ok(Difference::Extra),
            Outcome::Different(names) => {
                fields.extend(names.into_iter().take(FIELDS_MAX));
                Ok(Difference::Different)
            }
            Outcome::NotJudged(reason) => Err(describe(reason).to_owned()),
        };
        if let Ok(difference) = finding
            && let Some(reason) = topic.expected.get(&difference)
        {
            finding = Err(format!("the key is {}, but {reason}", word(difference)));
        }
        let is_suspect = match &finding {
            Ok(_) => self.round == 0,
            Err(reason) => reason == CHANGING && self.round + 1 < ROUNDS_MAX,
        };
        if is_suspect && (self.suspects.len() < SUSPECTS_MAX || topic.suspects < NAMED_MAX) {
            self.suspects.insert(digest);
            return topic.suspects += 1;
        }
        let (key, has_room) = (|| shown(&String::from_utf8_lossy(key)), self.named < ALL_NAMED_MAX);
        match finding {
            Ok(difference) if is_suspect => *topic.unconfirmed.entry(difference).or_default() += 1,
            Ok(difference) => {
                *topic.differences.entry(difference).or_default() += 1;
                if has_room && topic.keys.len() < NAMED_MAX {
                    topic.keys.push((key(), difference, fields));
                    self.named += 1;
                }
            }
            Err(reason) => {
                topic.skip(&reason, 1);
                if has_room && topic.keys_not_judged.len() < NAMED_NOT_JUDGED_MAX {
                    let named = json!({"key": key(), "problem": "not_judged", "reason": reason});
                    topic.keys_not_judged.push(named);
                    self.named += 1;
                }
            }
        }
    }

    pub fn end_round(&mut self) {
        (self.round, self.focus) = (self.round + 1, std::mem::take(&mut self.suspects));
        for topic in &mut self.topics {
            topic.is_pending = std::mem::take(&mut topic.suspects) > 0;
        }
    }

    /// Ends the comparison of the unfinished topics.
    pub fn give_up(&mut self, reason: &str) {
        self.topics.iter_mut().filter(|it| it.is_pending).for_each(|it| it.give_up(reason));
    }

    pub fn finish(mut self, connector: &str, digester: &Digester) -> Json {
        for topic in &mut self.topics {
            let is_confirmed = !topic.differences.is_empty();
            for (difference, count) in std::mem::take(&mut topic.unconfirmed) {
                match is_confirmed {
                    true => *topic.differences.entry(difference).or_default() += count,
                    false => topic.skip("too many keys differed to check each again", count),
                }
            }
        }
        let verdict = self.topics.iter().map(Topic::verdict).max().unwrap_or(Verdict::NotJudged);
        let topics = Vec::from_iter(self.topics.iter().map(|it| it.json(digester)));
        json!({"connector": connector, "verdict": verdict.word(), "topics": topics})
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Verdict {
    Equal,
    NotJudged,
    Different,
}

impl Verdict {
    fn word(self) -> &'static str {
        match self {
            Self::Equal => "equal",
            Self::NotJudged => "not_judged",
            Self::Different => "different",
        }
    }
}

fn word(difference: Difference) -> &'static str {
    match difference {
        Difference::Missing => "missing",
        Difference::Extra => "extra",
        _ => "different",
    }
}

fn describe(reason: Reason) -> &'static str {
    match reason {
        Reason::Changing => CHANGING,
        Reason::Duplicate => "several rows have the key",
        Reason::Unreadable => {
            "the key's last record shows no whole row that the converter can read"
        }
        Reason::Unavailable => "a field has only the placeholder for an unavailable value",
        Reason::OtherColumns => {
            "a column was added or dropped after the key's last record; the other columns are equal"
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `outcome` gets the round and the key.
    fn run(keys: u64, outcome: impl Fn(u32, u64) -> Outcome) -> Json {
        let mut report = Report { topics: vec![Topic::new("t".into())], ..Report::default() };
        while report.topics[0].is_pending {
            for key in 0..keys {
                if report.looks_at(key) {
                    report.add(0, (b"k", key), outcome(report.round, key));
                }
            }
            assert!(report.suspects.len() <= SUSPECTS_MAX);
            report.end_round();
        }
        report.finish("c", &Digester::default())["topics"][0].take()
    }

    #[test]
    fn a_difference_must_last_and_a_changing_key_gets_more_rounds() {
        let changing = Outcome::NotJudged(Reason::Changing);
        let topic = run(4, |round, key| match (key, round) {
            (0, 0) | (1, _) => Outcome::Extra,
            (2, 0 | 1) | (3, _) => changing.clone(),
            _ => Outcome::Equal,
        });
        assert_eq!([&topic["equal"], &topic["extra"], &topic["not_judged"]], [2, 1, 1]);
    }

    #[test]
    fn more_differences_than_suspects_are_counted_and_never_equal() {
        let keys = SUSPECTS_MAX as u64 + 7;
        let topic = run(keys, |_, _| Outcome::Extra);
        assert_eq!(topic["extra"], keys);
        assert_eq!(topic["keys"].as_array().unwrap().len(), NAMED_MAX);
        let topic = run(keys, |round, _| if round == 0 { Outcome::Extra } else { Outcome::Equal });
        assert_eq!((&topic["verdict"], &topic["not_judged"]), (&json!("not_judged"), &json!(7)));
    }
}
