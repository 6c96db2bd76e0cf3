//! The kinds of seeded faults, and the user's choice among them.

use crate::schedule::FAULTS;
use clap::{Args, ValueEnum};
use headwater_protocol::ApiKey;
use std::fmt;

#[derive(Args, Clone)]
pub(crate) struct FaultOptions {
    /// The kinds of seeded faults, such as `refuse,move_leader` or `all,-restart,-lose_response:OffsetCommit`
    #[arg(long, value_name = "LIST", value_parser = Kinds::parse, allow_hyphen_values = true)]
    pub fault_kinds: Option<Kinds>,
    /// When an automatically created topic appears
    #[arg(long, value_name = "WHEN", default_value = "kafka")]
    pub auto_topics: AutoTopics,
}

#[derive(Clone, Copy, PartialEq, ValueEnum)]
pub(crate) enum AutoTopics {
    /// After the first Metadata response, so the client must ask again
    Kafka,
    /// In the first Metadata response
    Instant,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    LoseResponse,
    Refuse,
    ExpelMember,
    MoveLeader,
    Restart,
}

impl Kind {
    const ALL: [Self; 5] =
        [Self::LoseResponse, Self::Refuse, Self::ExpelMember, Self::MoveLeader, Self::Restart];

    pub fn name(self) -> &'static str {
        match self {
            Self::LoseResponse => "lose_response",
            Self::Refuse => "refuse",
            Self::ExpelMember => "expel_member",
            Self::MoveLeader => "move_leader",
            Self::Restart => "restart",
        }
    }

    fn brokers_min(self) -> u8 {
        match self {
            Self::LoseResponse | Self::Refuse | Self::ExpelMember => 1,
            Self::MoveLeader => 2,
            // The others must keep a majority.
            Self::Restart => 3,
        }
    }

    /// The APIs whose requests can get this kind.
    fn apis(self) -> impl Iterator<Item = ApiKey> {
        let rows = FAULTS.into_iter().filter(move |(_, all)| all.iter().any(|it| it.has(self)));
        rows.map(|(api, _)| api)
    }
}

/// The kinds that each API's requests may get.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Kinds(Vec<(Kind, ApiKey)>);

impl Kinds {
    pub fn all() -> Self {
        Self(
            Kind::ALL
                .into_iter()
                .flat_map(|kind| kind.apis().map(move |api| (kind, api)))
                .collect(),
        )
    }

    /// Reads a list of `all`, `KIND` and `KIND:API`. A leading minus removes the item.
    pub fn parse(list: &str) -> Result<Self, String> {
        let mut chosen = Vec::new();
        for word in list.split(',').map(str::trim) {
            let item = word.strip_prefix('-').unwrap_or(word);
            let named = Self::named(item)?;
            chosen.retain(|it| !named.contains(it));
            if item == word {
                chosen.extend(named);
            }
        }
        if chosen.is_empty() {
            return Err("the list leaves no kind of fault: begin it with `all,`".to_owned());
        }
        Ok(Self(chosen))
    }

    fn named(item: &str) -> Result<Vec<(Kind, ApiKey)>, String> {
        if item == "all" {
            return Ok(Self::all().0);
        }
        let (name, wanted) = item.split_once(':').map_or((item, None), |(it, api)| (it, Some(api)));
        let kind = Kind::ALL.into_iter().find(|it| it.name() == name).ok_or_else(|| {
            let names = Kind::ALL.map(Kind::name).join(", ");
            format!("unknown kind of fault `{name:.40}`: choose among all, {names}")
        })?;
        let apis = kind.apis().filter(|api| wanted.is_none_or(|it| it == api.name()));
        let named: Vec<_> = apis.map(|api| (kind, api)).collect();
        if named.is_empty() {
            let apis: Vec<_> = kind.apis().map(ApiKey::name).collect();
            return Err(format!("the kind {name} applies only to {}", apis.join(", ")));
        }
        Ok(named)
    }

    /// Drops the kinds that need more brokers. It fails if none is left.
    pub fn for_brokers(mut self, brokers: u8) -> Result<Self, String> {
        let needed = self.0.iter().map(|(kind, _)| kind.brokers_min()).min().unwrap_or(1);
        if brokers < needed {
            return Err(format!("the faults {self} need {needed} or more brokers"));
        }
        self.0.retain(|(kind, _)| kind.brokers_min() <= brokers);
        Ok(self)
    }

    pub fn contains(&self, kind: Kind, api: ApiKey) -> bool {
        self.0.contains(&(kind, api))
    }
}

/// A list that `parse` reads.
impl fmt::Display for Kinds {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut items = Vec::new();
        for kind in Kind::ALL {
            if kind.apis().all(|api| self.contains(kind, api)) {
                items.push(kind.name().to_owned());
            } else {
                let apis = kind.apis().filter(|api| self.contains(kind, *api));
                items.extend(apis.map(|api| format!("{}:{}", kind.name(), api.name())));
            }
        }
        formatter.write_str(&items.join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_adds_and_removes_kinds_in_order() {
        for (list, brokers, expected) in [
            ("all", 3, "lose_response,refuse,expel_member,move_leader,restart"),
            ("all", 1, "lose_response,refuse,expel_member"),
            ("restart, refuse,refuse", 3, "refuse,restart"),
            ("refuse,-refuse:Fetch,-restart", 1, "refuse:OffsetCommit,refuse:EndTxn"),
            ("move_leader,-all,lose_response:Produce", 2, "lose_response:Produce"),
            ("restart", 2, "the faults restart need 3 or more brokers"),
            ("-restart", 3, "the list leaves no kind of fault"),
            ("", 3, "unknown kind of fault ``"),
            ("refuse:Produce", 3, "the kind refuse applies only to Fetch, OffsetCommit, EndTxn"),
        ] {
            match Kinds::parse(list).and_then(|it| it.for_brokers(brokers)) {
                Ok(kinds) => assert_eq!(kinds.to_string(), expected),
                Err(error) => assert!(error.starts_with(expected), "{error}"),
            }
        }
    }
}
