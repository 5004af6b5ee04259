//! Finds the flags that would be accepted and have no effect: those that a later one overrides, and those that a tie-breaker ignores.

use std::ffi::{OsStr, OsString};

use clap::{Arg, ArgAction, ArgMatches, Command, parser::ValueSource};
use trireme_machine::TIE_BREAKER_SETTINGS;

/// Flags with one value that is a map. As in Kubernetes, such a flag has the entries of all its occurrences.
pub const MAPS: [&str; 9] = [
    "capacity",
    "eviction-hard",
    "eviction-minimum-reclaim",
    "eviction-soft",
    "eviction-soft-grace-period",
    "feature-gates",
    "kube-reserved",
    "runtime-config",
    "system-reserved",
];
/// What a tie-breaker reads besides [`TIE_BREAKER_SETTINGS`].
const OF_ANY_MEMBER: [&str; 15] = [
    "advertise-api",
    "cluster-id",
    "config",
    "data-dir",
    "initial-members",
    "kept-entries",
    "listen-peer",
    "log-file",
    "managed",
    "member-id",
    "name",
    "pki-dir",
    "snapshot-entries",
    "tie-breaker",
    "zone",
];

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Review {
    /// To be added at the end of the command line: for each map that is given more than once, a flag with all its entries.
    pub merged: Vec<OsString>,
    pub warnings: Vec<String>,
}

/// Finds nothing in a command line that is invalid.
pub fn review(definition: &Command, arguments: &[OsString]) -> Review {
    let mut review = Review::default();
    let Ok(matches) = keeping_all_values(definition.clone()).try_get_matches_from(arguments) else { return review };
    let (command, matches) = innermost(definition, &matches);
    let is_tie_breaker = command.get_name() == "master" && matches!(matches.try_get_one("tie_breaker"), Ok(Some(true)));
    for argument in command.get_arguments() {
        let id = argument.get_id().as_str();
        let Some(name) = argument.get_long() else { continue };
        if matches.value_source(id).is_none_or(|from| from == ValueSource::DefaultValue) {
            continue;
        }
        if is_tie_breaker && !OF_ANY_MEMBER.contains(&name) && !TIE_BREAKER_SETTINGS.contains(&name) {
            review.warnings.push(format!("{name} has no effect on a tie-breaker"));
        }
        let mut values: Vec<OsString> =
            matches.get_raw_occurrences(id).into_iter().flatten().map(|values| joined(values.collect())).collect();
        values.dedup();
        if !has_one_value(argument) || values.len() < 2 {
            continue;
        }
        if MAPS.contains(&name) {
            review.merged.extend([format!("--{name}").into(), values.join(OsStr::new(","))]);
        } else {
            review.warnings.push(format!("--{name} is given more than once; only the last value counts"));
        }
    }
    review
}

fn joined(values: Vec<&OsStr>) -> OsString {
    values.join(OsStr::new(","))
}

fn has_one_value(argument: &Arg) -> bool {
    argument.get_long().is_some() && matches!(argument.get_action(), ArgAction::Set)
}

fn keeping_all_values(command: Command) -> Command {
    command.mut_args(keep_all_values).mut_subcommands(keeping_all_values)
}

fn innermost<'a>(command: &'a Command, matches: &'a ArgMatches) -> (&'a Command, &'a ArgMatches) {
    match matches.subcommand().and_then(|(name, matches)| Some((command.find_subcommand(name)?, matches))) {
        Some((command, matches)) => innermost(command, matches),
        None => (command, matches),
    }
}

fn keep_all_values(argument: Arg) -> Arg {
    if has_one_value(&argument) { argument.action(ArgAction::Append) } else { argument }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MASTER: &str =
        "master --name m --zone z --data-dir d --pki-dir p --cluster-id c --initial-members m=a:1 --advertise-api 192.0.2.1:1";

    fn review_of(line: &str) -> Review {
        review(&crate::cli::definition(), &format!("trireme {line}").split(' ').map(OsString::from).collect::<Vec<_>>())
    }

    #[test]
    fn a_flag_that_a_later_one_overrides_is_named() {
        for (line, name) in [
            ("init --zone a --zone=b", "zone"),
            ("token list -o json --output table", "output"),
            (&format!("config {MASTER} --name n"), "name"),
        ] {
            assert_eq!(review_of(line).warnings, [format!("--{name} is given more than once; only the last value counts")]);
        }
        for line in [
            "init --zone a --zone a --set a=1 --set b=2",
            &format!("{MASTER} --disable dns --disable services"),
            "init --unknown",
        ] {
            assert_eq!(review_of(line), Review::default(), "{line}");
        }
    }

    #[test]
    fn a_map_that_is_given_twice_has_all_entries() {
        let review = review_of(&format!("{MASTER} --feature-gates A=true --feature-gates=B=false,C=true"));
        assert_eq!(
            review,
            Review { merged: vec!["--feature-gates".into(), "A=true,B=false,C=true".into()], warnings: Vec::new() }
        );
    }

    #[test]
    fn a_tie_breaker_names_the_settings_that_it_ignores() {
        let review = review_of(&format!("{MASTER} --tie-breaker --log-level debug --snapshot-to /backups"));
        assert_eq!(review.warnings, ["snapshot-to has no effect on a tie-breaker"]);
    }

    #[test]
    fn all_listed_settings_exist() {
        let names = crate::cli::setting_names();
        for name in MAPS.iter().chain(&OF_ANY_MEMBER).chain(&TIE_BREAKER_SETTINGS) {
            assert!(names.master.iter().chain(&names.node).any(|known| known == name), "{name}");
        }
    }
}
