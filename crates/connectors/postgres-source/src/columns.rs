//! Finds today's column for each column of an older change. It does no I/O.
//!
//! The log has names and types, but no column numbers. Columns keep their order, and a new column comes last.

use crate::catalog::{Known, Streamed};
use crate::pgoutput::Attribute;

/// A column that was dropped has none. Neither has a renamed column whose place is in doubt.
pub(crate) fn align<'a>(then: &[Attribute], now: &'a [Known]) -> Vec<Option<&'a Known>> {
    let is_logged = |it: &&Known| {
        (!it.is_generated && it.streamed == Streamed::Yes)
            || then.iter().any(|own| own.name == it.attribute.name)
    };
    let logged: Vec<_> = now.iter().filter(is_logged).collect();
    let by_name = |(place, column): (usize, &Attribute)| {
        // Drops move a column to the front, and nothing moves it to the back.
        logged.iter().take(place + 1).find(|it| it.attribute.name == column.name).copied()
    };
    // Without an earlier drop each column has its old place, even if two have swapped their names.
    let by_place = |(place, column): (usize, &Attribute)| {
        let own = *logged.get(place)?;
        let is_unmoved = now.iter().take_while(|it| it.number <= own.number).count() == own.number;
        (is_unmoved && own.attribute.type_oid == column.type_oid).then_some(Some(own))
    };
    if let Some(found) = then.iter().enumerate().map(by_place).collect() {
        return found;
    }
    let named: Vec<_> = then.iter().enumerate().map(by_name).collect();
    let mut found = Vec::with_capacity(named.len());
    for run in named.split_inclusive(Option::is_some) {
        let next = run.last().copied().flatten();
        let count = run.len() - usize::from(next.is_some());
        let after = found.last().copied().flatten().map_or(0, |it: &Known| it.number);
        let is_between = |it: &&Known| {
            it.number > after
                && next.is_none_or(|next| it.number < next.number)
                && !named.contains(&Some(*it))
        };
        let between: Vec<_> = logged.iter().copied().filter(is_between).collect();
        let has_all = next.is_some() && between.len() == count;
        found.extend((0..count).map(|index| {
            between.get(index).copied().filter(|it| has_all || it.number == after + index + 1)
        }));
        found.extend(next.map(Some));
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn attribute(name: char) -> Attribute {
        Attribute { name: name.into(), type_oid: 23, modifier: -1, is_identity: false }
    }

    /// Each letter is a column. In `now`, `-` is a dropped column.
    fn aligned(then: &str, now: &str) -> String {
        let known = |(index, name): (usize, char)| Known {
            attribute: attribute(name),
            number: index + 1,
            is_required: false,
            default: None,
            key_place: None,
            is_generated: false,
            streamed: Streamed::Yes,
        };
        let now: Vec<_> = now.chars().enumerate().filter(|it| it.1 != '-').map(known).collect();
        let found = align(&then.chars().map(attribute).collect::<Vec<_>>(), &now);
        found.iter().map(|it| it.map_or("?", |it| &it.attribute.name)).collect()
    }

    #[test]
    fn a_column_is_found_where_its_place_is_certain() {
        let cases = [
            ("abc", "abcd", "abc"),
            ("abc", "bac", "bac"),
            ("ab", "axb", "ax"),
            ("abc", "a-c", "a?c"),
            ("abc", "x-c", "x?c"),
            ("abc", "a-xc", "axc"),
            ("ab", "-axb", "ax"),
            ("ab", "a-x", "a?"),
            ("abcd", "a-xd", "a??d"),
            ("ab", "", "??"),
        ];
        for (then, now, found) in cases {
            assert_eq!(aligned(then, now), found, "{then} and then {now}");
        }
    }
}
