//! Every link, anchor and path of the project in a Markdown file exists, and the manual's table of contents is complete.

use std::{collections::BTreeSet, fs, path::Path};

use crate::{sources::project_files, workspace};

/// The targets of `[text](target)` in the project.
fn links(text: &str) -> impl Iterator<Item = &str> {
    let targets = text.split("](").skip(1).filter_map(|rest| rest.split(')').next());
    targets.filter(|target| !target.is_empty() && !target.contains("://"))
}

/// The words in backticks that look like a path into the sources.
fn source_paths(text: &str) -> impl Iterator<Item = &str> {
    text.split('`')
        .filter(|word| has_only_path_characters(word))
        .filter(|word| !word.starts_with(['/', '.']) && (word.contains("/src/") || word.contains("/tests/")))
}

/// The anchors that GitHub and mdBook give to the headings of a page.
fn anchors(text: &str) -> BTreeSet<String> {
    let mut anchors = BTreeSet::new();
    for outside_code in text.split("```").step_by(2) {
        for heading in outside_code.lines().filter(|line| line.starts_with('#')) {
            let title = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
            anchors.insert(title.chars().filter(|letter| letter.is_alphanumeric() || "-_".contains(*letter)).collect());
        }
    }
    anchors
}

fn link_exists(page: &Path, link: &str) -> bool {
    let (path, anchor) = link.split_once('#').unwrap_or((link, ""));
    let file = if path.is_empty() { page.to_owned() } else { page.with_file_name(path) };
    if anchor.is_empty() {
        return file.exists();
    }
    fs::read_to_string(file).is_ok_and(|text| anchors(&text).contains(anchor))
}

/// The path from the root and the text of each Markdown file.
fn pages() -> Vec<(String, String)> {
    let root = workspace::root();
    let mut pages = Vec::new();
    for name in project_files(&root).into_iter().filter(|name| name.ends_with(".md")) {
        let text = fs::read_to_string(root.join(&name)).unwrap();
        pages.push((name, text));
    }
    assert!(pages.len() > 50, "only {} pages were found", pages.len());
    pages
}

#[test]
fn links_and_paths_in_the_docs_exist() {
    let root = workspace::root();
    let mut broken = Vec::new();
    for (name, text) in pages() {
        let page = root.join(&name);
        broken.extend(links(&text).filter(|link| !link_exists(&page, link)).map(|link| format!("{name}: {link}")));
        broken.extend(source_paths(&text).filter(|path| !root.join(path).exists()).map(|path| format!("{name}: {path}")));
    }
    assert!(broken.is_empty(), "{}", broken.join("\n"));
}

/// The site has only the pages that the table of contents lists, and nothing from outside `docs/`.
#[test]
fn the_site_has_every_page_and_every_target_of_a_link() {
    let contents = fs::read_to_string(workspace::root().join("docs/SUMMARY.md")).unwrap();
    let listed: BTreeSet<&str> = links(&contents).chain(["SUMMARY.md"]).collect();
    let mut missing = Vec::new();
    for (name, text) in pages() {
        let Some(path) = name.strip_prefix("docs/") else { continue };
        if !listed.contains(path) {
            missing.push(format!("{name} is not in docs/SUMMARY.md"));
        }
        let depth = path.matches('/').count();
        // mdBook renames a README.md to index.html, but does not follow that in links.
        for link in links(&text).filter(|link| link.matches("../").count() > depth || link.contains("README.md")) {
            if path != "SUMMARY.md" {
                missing.push(format!("{name}: the site has no {link}"));
            }
        }
    }
    assert!(missing.is_empty(), "{}", missing.join("\n"));
}

#[test]
fn anchors_come_from_headings_outside_code() {
    let text = "# `trireme up`, and 1,000 nodes\n```sh\n# a comment\n```\n## Dual-stack\n";
    assert_eq!(anchors(text), ["dual-stack", "trireme-up-and-1000-nodes"].map(str::to_owned).into());
}

fn has_only_path_characters(word: &str) -> bool {
    word.chars().all(|letter| letter.is_ascii_alphanumeric() || "/_-.".contains(letter))
}
