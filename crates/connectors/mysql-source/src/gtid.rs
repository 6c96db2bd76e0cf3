//! The ids of transactions, and sets of them, in the forms of MySQL and of MariaDB.

use std::collections::BTreeMap;
use std::fmt::{self, Display};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Gtid {
    Mysql { source: u128, number: u64 },
    Mariadb { domain: u32, server: u32, number: u64 },
}

/// The transactions up to some point. Only one of the two maps has entries.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct GtidSet {
    /// MySQL's ranges for each source, with both ends. They are sorted and do not touch.
    sources: BTreeMap<u128, Vec<(u64, u64)>>,
    /// MariaDB's last server and number for each domain.
    domains: BTreeMap<u32, (u32, u64)>,
}

impl GtidSet {
    /// A set with the tags of MySQL 8.3 gives `None` too.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let mut set = Self::default();
        let number = |text: &str| text.parse::<u64>().ok().filter(|it| *it < 1 << 63);
        for part in text.split(',').map(str::trim).filter(|it| !it.is_empty()) {
            if let Some((source, ranges)) = part.split_once(':') {
                let source = u128::from_str_radix(&source.replace('-', ""), 16).ok()?;
                for range in ranges.split(':') {
                    let (first, last) = range.split_once('-').unwrap_or((range, range));
                    let range = Some((number(first)?, number(last)?));
                    set.add_range(source, range.filter(|it| (1..=it.1).contains(&it.0))?);
                }
            } else {
                let (domain, rest) = part.split_once('-')?;
                let (server, last) = rest.split_once('-')?;
                let new = (server.parse().ok()?, last.parse().ok()?);
                // Debezium may keep an entry for each server of a domain.
                let known = set.domains.entry(domain.parse().ok()?).or_insert(new);
                *known = if new.1 > known.1 { new } else { *known };
            }
        }
        Some(set)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.sources.is_empty() && self.domains.is_empty()
    }

    pub(crate) fn add(&mut self, gtid: Gtid) {
        match gtid {
            Gtid::Mysql { source, number } => self.add_range(source, (number, number)),
            Gtid::Mariadb { domain, server, number } => {
                self.domains.insert(domain, (server, number));
            }
        }
    }

    fn add_range(&mut self, source: u128, range: (u64, u64)) {
        let ranges = self.sources.entry(source).or_default();
        ranges.insert(ranges.partition_point(|it| *it < range), range);
        ranges.dedup_by(|next, kept| {
            let touches = next.0 <= kept.1.saturating_add(1);
            kept.1 = if touches { kept.1.max(next.1) } else { kept.1 };
            touches
        });
    }

    pub(crate) fn contains(&self, other: &Self) -> bool {
        let has_range = |source, (first, last): (u64, u64)| {
            self.sources.get(source).into_iter().flatten().any(|it| it.0 <= first && last <= it.1)
        };
        let has_domain = |(domain, it): (_, &(u32, u64))| {
            self.domains.get(domain).is_some_and(|own| own.1 >= it.1)
        };
        other.sources.iter().all(|(source, all)| all.iter().all(|it| has_range(source, *it)))
            && other.domains.iter().all(has_domain)
    }

    /// MySQL's part, for the request of the log.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut bytes = (self.sources.len() as u64).to_le_bytes().to_vec();
        for (source, ranges) in &self.sources {
            bytes.extend(source.to_be_bytes());
            let ends = ranges.iter().flat_map(|it| [it.0, it.1.saturating_add(1)]);
            bytes.extend(
                std::iter::once(ranges.len() as u64).chain(ends).flat_map(u64::to_le_bytes),
            );
        }
        bytes
    }
}

impl From<Gtid> for GtidSet {
    fn from(gtid: Gtid) -> Self {
        let mut set = Self::default();
        set.add(gtid);
        set
    }
}

pub(crate) fn uuid(bits: u128) -> String {
    let mut text = format!("{bits:032x}");
    for place in [20, 16, 12, 8] {
        text.insert(place, '-');
    }
    text
}

impl Display for Gtid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Mysql { source, number } => write!(f, "{}:{number}", uuid(*source)),
            Self::Mariadb { domain, server, number } => write!(f, "{domain}-{server}-{number}"),
        }
    }
}

impl Display for GtidSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sources = self.sources.iter().map(|(source, ranges)| {
            ranges.iter().fold(uuid(*source), |text, it| format!("{text}:{}-{}", it.0, it.1))
        });
        let domains = self.domains.iter().map(|(domain, it)| format!("{domain}-{}-{}", it.0, it.1));
        f.write_str(&sources.chain(domains).collect::<Vec<_>>().join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SOURCE: &str = "6b523ffd-0331-11f2-b169-02fc00000001";

    fn set(ranges: &str) -> GtidSet {
        GtidSet::parse(&format!("{SOURCE}:{ranges}")).unwrap()
    }

    #[test]
    fn ranges_join_when_a_gap_closes() {
        let mut all = set("7-9:1-3:5");
        let source = *all.sources.keys().next().unwrap();
        all.add(Gtid::Mysql { source, number: 4 });
        assert_eq!(all.to_string(), format!("{SOURCE}:1-5:7-9"));
        assert!(all.contains(&set("2-5:8")) && !all.contains(&set("5-7")));
    }

    #[test]
    fn a_domain_keeps_its_newest_transaction() {
        let all = GtidSet::parse("0-2-9,\n0-1-7,3-1-1").unwrap();
        assert_eq!(all.to_string(), "0-2-9,3-1-1");
        assert!(!all.contains(&GtidSet::parse("4-1-1").unwrap()) && !all.contains(&set("1")));
    }

    #[test]
    fn a_bad_set_is_refused() {
        for text in
            ["x", "0-1", "0-1-2'", "ab:0", "ab:3-2", "ab:tag:1", "ab:1-18446744073709551615"]
        {
            assert_eq!(GtidSet::parse(text), None, "{text}");
        }
    }
}
