//! The licences of the libraries in the binary, most of which ask to be passed on with it.

use std::{collections::BTreeMap, fmt::Write, fs, path::Path, process::Command};

use anyhow::Result;

use crate::{portable::Processor, process, workspace};

/// Names each crate that the workspace uses with its licence, then has each text once, with the crates that contain it.
pub fn of_libraries(processor: Processor) -> Result<String> {
    let metadata = workspace::metadata(&["--filter-platform", &processor.triple()])?;
    let mut document = String::from("Trireme is built with these libraries.\n\n");
    let mut crates_by_text = BTreeMap::<String, Vec<&str>>::new();
    for package in metadata["packages"].as_array().into_iter().flatten().filter(|package| !package["source"].is_null()) {
        let field = |name: &str| package[name].as_str().unwrap_or_default();
        writeln!(document, "{} {}: {}", field("name"), field("version"), field("license"))?;
        for text in texts(&Path::new(field("manifest_path")).with_file_name(""))? {
            crates_by_text.entry(text).or_default().push(field("name"));
        }
    }
    for (text, mut crates) in crates_by_text {
        crates.dedup();
        write!(document, "\n======== {}\n\n{text}", crates.join(", "))?;
    }
    Ok(document)
}

/// The licences of a crate and of the C libraries in its directories.
fn texts(dir: &Path) -> Result<Vec<String>> {
    let named = ["(", "-iname", "licen[cs]e*", "-o", "-iname", "copying*", "-o", "-iname", "notice*", ")"];
    let found = process::output(Command::new("find").arg(dir).args(["-maxdepth", "3", "-type", "f"]).args(named))?;
    found.lines().map(|path| Ok(String::from_utf8_lossy(&fs::read(path)?).into_owned())).collect()
}
