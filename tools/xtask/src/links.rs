//! Every link and every path of the project in a Markdown file leads to a file that exists.

use std::fs;

use crate::{sources::project_files, workspace};

/// The targets of `[text](target)` in the project, without their anchors.
fn links(text: &str) -> impl Iterator<Item = &str> {
    let targets = text.split("](").skip(1).filter_map(|rest| rest.split([')', '#']).next());
    targets.filter(|target| !target.is_empty() && !target.contains("://"))
}

/// The words in backticks that look like a path into the sources.
fn source_paths(text: &str) -> impl Iterator<Item = &str> {
    let is_plain = |word: &&str| word.chars().all(|letter| letter.is_ascii_alphanumeric() || "/_-.".contains(letter));
    text.split('`')
        .filter(is_plain)
        .filter(|word| !word.starts_with(['/', '.']) && (word.contains("/src/") || word.contains("/tests/")))
}

#[test]
fn links_and_paths_in_the_docs_exist() {
    let root = workspace::root();
    let mut checked = 0;
    let mut broken = Vec::new();
    for name in project_files(&root).into_iter().filter(|name| name.ends_with(".md")) {
        let page = root.join(&name);
        // A deleted file can still be in git's index.
        let Ok(text) = fs::read_to_string(&page) else { continue };
        let linked = links(&text).map(|target| (target, page.with_file_name(target)));
        for (target, file) in linked.chain(source_paths(&text).map(|path| (path, root.join(path)))) {
            checked += 1;
            if !file.exists() {
                broken.push(format!("{name}: {target}"));
            }
        }
    }
    assert!(checked > 200, "only {checked} links were checked");
    assert!(broken.is_empty(), "{}", broken.join("\n"));
}
