//! Lists the files of `bundle/assets` for `src/bundle.rs`, which embeds them.

use std::{env, fs, io, path::Path};

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed=bundle/assets");
    let mut names = Vec::new();
    for entry in fs::read_dir("bundle/assets")? {
        names.push(entry?.file_name().to_string_lossy().into_owned());
    }
    names.sort();
    let row = |name: &String| {
        format!("({name:?}, include_bytes!(concat!(env!(\"CARGO_MANIFEST_DIR\"), \"/bundle/assets/\", {name:?}))),\n")
    };
    let rows: String = names.iter().map(row).collect();
    fs::write(Path::new(&env::var_os("OUT_DIR").unwrap_or_default()).join("assets.rs"), format!("&[\n{rows}]"))
}
