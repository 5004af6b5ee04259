//! What no file of the project may contain: paths of a developer's machine, and quaint phrases.

use std::{path::Path, process::Command};

use crate::{process, workspace};

/// The prefixes of paths that exist only on one machine. They are split, so that this file does not contain them.
const MACHINE_PATHS: &[&str] = &[concat!("/wo", "rk/"), concat!("/ho", "me/"), concat!("/ro", "ot/."), concat!("/Us", "ers/")];

/// Quaint phrases, and what to write in their place. Split for the same reason.
const PHRASES: &[(&str, &str)] = &[
    (concat!("so ", "many"), "a number, or \"how many\""),
    (concat!("an", "ew"), "again"),
    (concat!("told", " of"), "informed about, or log, report, notify"),
    (concat!("for good", "."), "permanently"),
    (concat!("who", "ever"), "who, or the subject's name"),
    (concat!("any", " more"), "no longer"),
    (concat!("in", " vain"), "without success, or useless"),
    (concat!("me", "nds"), "repairs"),
];

/// The lines of a text that contain such a path, with their numbers.
fn lines_with_machine_paths(text: &str) -> Vec<(usize, &str)> {
    text.lines().enumerate().filter(|(_, line)| has_machine_path(line)).map(|(index, line)| (index + 1, line)).collect()
}

/// The phrases in a text, each with the number of its line and what to write in its place.
fn phrases(text: &str) -> Vec<(usize, &'static str, &'static str)> {
    let mut found = Vec::new();
    for (index, line) in text.lines().enumerate() {
        let line = line.to_lowercase();
        found.extend(
            PHRASES
                .iter()
                .filter(|(phrase, _)| contains_whole_words(&line, phrase))
                .map(|(phrase, better)| (index + 1, *phrase, *better)),
        );
    }
    found
}

/// The files that git does not ignore. A source tarball has no repository, so git gets an empty one.
pub fn project_files(root: &Path) -> Vec<String> {
    let repository = tempfile::tempdir().unwrap();
    process::output(Command::new("git").args(["init", "--quiet", "--bare"]).arg(repository.path())).unwrap();
    let mut list = Command::new("git");
    list.arg("--git-dir").arg(repository.path()).args(["--work-tree=.", "ls-files", "--others", "--exclude-standard", "-z"]);
    let listed = process::output(list.current_dir(root)).unwrap();
    listed.split('\0').filter(|name| !name.is_empty()).map(str::to_owned).collect()
}

mod tests {
    use super::*;

    /// Every text file of the project, with its name.
    fn texts() -> Vec<(String, String)> {
        let root = workspace::root();
        let read = |name: String| std::fs::read_to_string(root.join(&name)).ok().map(|text| (name, text));
        let texts: Vec<(String, String)> = project_files(&root).into_iter().filter_map(read).collect();
        assert!(texts.len() > 100, "only {} files were checked", texts.len());
        texts
    }

    #[test]
    fn no_file_contains_a_path_of_a_developers_machine() {
        let mut found = Vec::new();
        for (name, text) in texts() {
            found.extend(lines_with_machine_paths(&text).into_iter().map(|(line, content)| format!("{name}:{line}: {content}")));
        }
        assert_eq!(found, Vec::<String>::new());
    }

    /// Cargo does not compile again after a move. It starts each test in the directory of its package.
    #[test]
    fn no_program_remembers_where_it_was_compiled() {
        let remembered = concat!("env!(\"CARGO_", "MANIFEST_DIR\")");
        let found: Vec<String> =
            texts().into_iter().filter(|(_, text)| text.contains(remembered)).map(|(name, _)| name).collect();
        assert_eq!(found, Vec::<String>::new());
    }

    #[test]
    fn only_absolute_paths_are_found() {
        let home = MACHINE_PATHS[1];
        let text = format!("fine\nlet x = \"{home}alice/src\";\ncd overlay{home}x\n$DIR{home}\n");
        let found: Vec<usize> = lines_with_machine_paths(&text).into_iter().map(|(line, _)| line).collect();
        assert_eq!(found, [2]);
    }

    #[test]
    fn the_project_uses_plain_words() {
        // The words of others.
        let is_ours = |name: &str| {
            let kinds = [".rs", ".md", ".proto", ".toml", "Makefile"];
            !name.starts_with("tools/stand-ins/") && name != "LICENSE" && kinds.iter().any(|kind| name.ends_with(kind))
        };
        let mut found = Vec::new();
        for (name, text) in texts().into_iter().filter(|(name, _)| is_ours(name)) {
            let described = |(line, phrase, better)| format!("{name}:{line}: \"{phrase}\"; write: {better}");
            found.extend(phrases(&text).into_iter().map(described));
        }
        assert!(found.is_empty(), "{}", found.join("\n"));
    }

    #[test]
    fn phrases_are_found_as_whole_words() {
        let (phrase, better) = PHRASES[1];
        let text = format!("// {phrase}\n// x{phrase}\n// {phrase}s\n// Read {}.\n", phrase.to_uppercase());
        assert_eq!(phrases(&text), [(1, phrase, better), (4, phrase, better)]);
    }
}

fn has_machine_path(line: &str) -> bool {
    MACHINE_PATHS.iter().any(|path| line.match_indices(path).any(|(at, _)| starts_word(line, at)))
}

fn starts_word(line: &str, at: usize) -> bool {
    line[..at].chars().next_back().is_none_or(|before| !before.is_alphanumeric() && !"_}>~.".contains(before))
}

/// Whether `phrase` occurs in `line` without a letter or digit directly before or after it.
fn contains_whole_words(line: &str, phrase: &str) -> bool {
    line.match_indices(phrase).any(|(at, _)| {
        let before = line[..at].chars().next_back();
        let after = line[at + phrase.len()..].chars().next();
        !before.is_some_and(char::is_alphanumeric) && !after.is_some_and(char::is_alphanumeric)
    })
}
