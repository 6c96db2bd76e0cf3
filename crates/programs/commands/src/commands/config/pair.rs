//! `NAME=VALUE` in an option.

use clap::{Arg, ArgMatches, Command};
use headwater_types::properties::repeats;
use std::collections::BTreeMap;

/// Reads `NAME=VALUE`; the value may be empty and hold further `=`.
pub fn parse_pair(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((name, value)) if !name.trim().is_empty() => {
            Ok((name.trim().to_owned(), value.to_owned()))
        }
        _ => Err("must be NAME=VALUE".to_owned()),
    }
}

/// The error for a name that one option gives two different values, at any level of the command line.
pub fn repeated_option(command: &Command, matches: &ArgMatches) -> Option<String> {
    let mut by_option = BTreeMap::<String, Vec<_>>::new();
    let mut level = Some((command, matches));
    while let Some((command, matches)) = level {
        for option in command.get_arguments().filter(|it| takes_settings(it)) {
            let values = matches.try_get_raw(option.get_id().as_str()).ok().flatten();
            let pairs = values.into_iter().flatten().filter_map(|it| it.to_str()?.split_once('='));
            let spelling = match option.get_long() {
                Some(long) if option.get_short() != Some('X') => format!("--{long}"),
                _ => "-X".to_owned(),
            };
            let items = pairs.map(|(name, value)| (name.trim(), value, None));
            by_option.entry(spelling).or_default().extend(items);
        }
        let below = matches.subcommand();
        level = below.and_then(|(name, matches)| Some((command.find_subcommand(name)?, matches)));
    }
    let mut options = by_option.into_iter();
    options.find_map(|(option, items)| Some(format!("{option}: {}", repeats(items).first()?)))
}

/// A record may have several headers with one name.
fn takes_settings(option: &Arg) -> bool {
    let names = option.get_value_names().unwrap_or_default();
    names.iter().any(|it| ["NAME=VALUE", "KEY=VALUE"].contains(&it.as_str()))
        && option.get_short() != Some('H')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_option_gives_a_name_only_one_value() {
        let error = |line: &str| {
            let mut shape = crate::arguments::Arguments::shape();
            let matches = shape.try_get_matches_from_mut(line.split(' ')).unwrap();
            repeated_option(&shape, &matches).unwrap_or_default()
        };
        for (line, start) in [
            ("headwater topic create t -c a=1 -c a=2", "--config: a has two values"),
            ("headwater connector create f --set a=1 --set a=2", "--set: a has two values"),
            ("headwater -X a=1 topic list -X a=2", "-X: a has two values"),
        ] {
            assert!(error(line).starts_with(start), "{line}: {}", error(line));
        }
        assert_eq!(error("headwater topic create t -c a=1 -c a=1 -X a=2"), "");
        assert_eq!(error("headwater produce t -H a=1 -H a=2"), "");
    }

    #[test]
    fn a_value_may_be_empty_and_hold_equals_signs() {
        let pair = |name: &str, value: &str| Ok((name.to_owned(), value.to_owned()));
        assert_eq!(parse_pair("a=b=c"), pair("a", "b=c"));
        assert_eq!(parse_pair(" a="), pair("a", ""));
        assert!(parse_pair("a").is_err());
        assert!(parse_pair("=b").is_err());
    }
}
