//! The files of a crate must not import each other in a circle, because they could only be understood together. Neither must its
//! top-level modules, each with all the files in its directory.
//!
//! Only real uses count: neither a `pub use`, which re-exports a name, nor the imports of tests.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

use proc_macro2::{TokenStream, TokenTree};
use syn::{
    Attribute, ItemMod, ItemUse, Macro, Meta, UseTree, Visibility,
    visit::{self, Visit},
};

type ModulePath = Vec<String>;

/// One source file of a crate.
#[derive(Default)]
struct Source {
    /// The items of the crate that it uses, as paths from the crate's root.
    imports: BTreeSet<ModulePath>,
    /// The names that it exports with `pub use`, and their paths.
    exports: BTreeMap<String, ModulePath>,
}

/// Collects the imports of one file.
struct Reader {
    module: ModulePath,
    /// The first segments of paths in this file: its child modules and its imports.
    names: BTreeMap<String, ModulePath>,
    children: Vec<String>,
    source: Source,
}

fn is_for_tests(attributes: &[Attribute]) -> bool {
    attributes.iter().any(|attribute| is_test_cfg(&attribute.meta))
}

/// The leaves of a `use` tree: the path of each, and its name in this file.
fn leaves(tree: &UseTree, path: &ModulePath, found: &mut Vec<(ModulePath, String)>) {
    let with = |name: String| path.iter().cloned().chain([name]).collect::<ModulePath>();
    match tree {
        UseTree::Path(one) => leaves(&one.tree, &with(one.ident.to_string()), found),
        UseTree::Group(group) => {
            for tree in &group.items {
                leaves(tree, path, found);
            }
        }
        UseTree::Name(name) if name.ident == "self" => found.push((path.clone(), path.last().cloned().unwrap_or_default())),
        UseTree::Name(name) => found.push((with(name.ident.to_string()), name.ident.to_string())),
        UseTree::Rename(name) => found.push((with(name.ident.to_string()), name.rename.to_string())),
        UseTree::Glob(_) => found.push((path.clone(), "*".to_owned())),
    }
}

impl Reader {
    /// Converts a path in this file to a path from the crate's root. `None` if it belongs to another crate.
    fn absolute(&self, path: &[String]) -> Option<ModulePath> {
        let (first, rest) = path.split_first()?;
        let mut start = match first.as_str() {
            "crate" => Vec::new(),
            "self" => self.module.clone(),
            "super" => self.module[..self.module.len().checked_sub(1)?].to_vec(),
            name => self.names.get(name)?.clone(),
        };
        for segment in rest {
            if segment == "super" {
                start.pop()?;
            } else {
                start.push(segment.clone());
            }
        }
        Some(start)
    }

    fn import(&mut self, path: &[String]) {
        self.source.imports.extend(self.absolute(path));
    }

    /// Collects the paths in the arguments of a macro.
    fn tokens(&mut self, tokens: TokenStream) {
        let mut path: ModulePath = Vec::new();
        let mut colons = 0;
        for token in tokens {
            match token {
                TokenTree::Ident(name) if path.is_empty() || colons == 2 => {
                    path.push(name.to_string());
                    colons = 0;
                    continue;
                }
                TokenTree::Punct(punct) if punct.as_char() == ':' && !path.is_empty() && colons < 2 => {
                    colons += 1;
                    continue;
                }
                TokenTree::Ident(name) => {
                    self.import(&std::mem::replace(&mut path, vec![name.to_string()]));
                    colons = 0;
                    continue;
                }
                TokenTree::Group(group) => self.tokens(group.stream()),
                TokenTree::Punct(_) | TokenTree::Literal(_) => {}
            }
            self.import(&std::mem::take(&mut path));
            colons = 0;
        }
        self.import(&path);
    }
}

impl<'ast> Visit<'ast> for Reader {
    fn visit_item(&mut self, item: &'ast syn::Item) {
        let attributes: &[Attribute] = match item {
            syn::Item::Mod(one) => &one.attrs,
            syn::Item::Use(one) => &one.attrs,
            syn::Item::Fn(one) => &one.attrs,
            syn::Item::Impl(one) => &one.attrs,
            _ => &[],
        };
        if !is_for_tests(attributes) {
            visit::visit_item(self, item);
        }
    }

    fn visit_item_mod(&mut self, item: &'ast ItemMod) {
        if item.content.is_none() {
            self.children.push(item.ident.to_string());
        }
        visit::visit_item_mod(self, item);
    }

    fn visit_item_use(&mut self, item: &'ast ItemUse) {
        let mut found = Vec::new();
        leaves(&item.tree, &Vec::new(), &mut found);
        for (path, name) in found {
            let Some(path) = self.absolute(&path) else { continue };
            if matches!(item.vis, Visibility::Inherited) {
                self.names.insert(name, path.clone());
                self.source.imports.insert(path);
            } else {
                self.source.exports.insert(name, path);
            }
        }
    }

    fn visit_path(&mut self, path: &'ast syn::Path) {
        let segments: ModulePath = path.segments.iter().map(|segment| segment.ident.to_string()).collect();
        if segments.len() > 1 {
            self.import(&segments);
        }
        visit::visit_path(self, path);
    }

    fn visit_macro(&mut self, call: &'ast Macro) {
        self.tokens(call.tokens.clone());
    }
}

/// Reads the files of a module and of its child modules.
fn read(file: &Path, module: ModulePath, sources: &mut BTreeMap<ModulePath, (PathBuf, Source)>) {
    let text = std::fs::read_to_string(file).unwrap();
    let parsed = syn::parse_file(&text).unwrap_or_else(|error| panic!("{}: {error}", file.display()));
    let mut reader = Reader { module: module.clone(), names: BTreeMap::new(), children: Vec::new(), source: Source::default() };
    for item in &parsed.items {
        if let syn::Item::Mod(child) = item {
            reader.names.insert(child.ident.to_string(), [&module[..], &[child.ident.to_string()]].concat());
        }
    }
    reader.visit_file(&parsed);
    let is_dir = ["mod.rs", "lib.rs", "main.rs"].iter().any(|name| file.ends_with(name));
    let dir = if is_dir { file.parent().unwrap().to_owned() } else { file.with_extension("") };
    sources.insert(module.clone(), (file.to_owned(), reader.source));
    for child in reader.children {
        let files = [dir.join(format!("{child}.rs")), dir.join(&child).join("mod.rs")];
        if let Some(file) = files.iter().find(|file| file.exists()) {
            read(file, [&module[..], &[child]].concat(), sources);
        }
    }
}

/// The module that defines the item at `path`. Follows at most `steps` re-exports.
fn defining_module(path: &[String], sources: &BTreeMap<ModulePath, (PathBuf, Source)>, steps: usize) -> Option<ModulePath> {
    let length = (0..=path.len()).rev().find(|length| sources.contains_key(&path[..*length]))?;
    let (module, rest) = path.split_at(length);
    let exported = rest.first().and_then(|name| sources[module].1.exports.get(name));
    match exported {
        Some(exported) if steps > 0 => defining_module(&[&exported[..], &rest[1..]].concat(), sources, steps - 1),
        _ => Some(module.to_vec()),
    }
}

/// Groups of at least two modules that all reach each other through imports.
fn circles(imports: &BTreeMap<ModulePath, BTreeSet<ModulePath>>) -> BTreeSet<BTreeSet<ModulePath>> {
    let reach: BTreeMap<&ModulePath, BTreeSet<ModulePath>> =
        imports.keys().map(|module| (module, reachable_from(module, imports))).collect();
    let circle = |module: &ModulePath| -> BTreeSet<ModulePath> {
        reach[module].iter().filter(|other| reach.get(other).is_some_and(|reach| reach.contains(module))).cloned().collect()
    };
    imports.keys().map(circle).filter(|circle| circle.len() > 1).collect()
}

/// The circles in the crate whose root is `file`, each as a list of files. Modules deeper than `depth` count as their parent.
fn circles_of(file: &Path, depth: usize) -> Vec<Vec<PathBuf>> {
    let mut sources = BTreeMap::new();
    read(file, Vec::new(), &mut sources);
    let outer = |module: &ModulePath| module[..module.len().min(depth)].to_vec();
    let mut imports = BTreeMap::<ModulePath, BTreeSet<ModulePath>>::new();
    for (module, (_, source)) in &sources {
        let needed = source.imports.iter().filter_map(|path| defining_module(path, &sources, 8)).map(|other| outer(&other));
        imports.entry(outer(module)).or_default().extend(needed.filter(|other| *other != outer(module)));
    }
    circles(&imports).into_iter().map(|circle| circle.into_iter().map(|module| sources[&module].0.clone()).collect()).collect()
}

mod tests {
    use super::*;
    use crate::workspace;

    const FILES: usize = usize::MAX;
    const TOP_LEVEL: usize = 1;

    #[test]
    fn no_crate_has_circular_imports() {
        let root = workspace::root();
        let mut found = Vec::new();
        let metadata = workspace::metadata(&["--no-deps"]).unwrap();
        let packages = metadata["packages"].as_array().unwrap();
        assert!(packages.len() > 20, "only {} crates were checked", packages.len());
        for package in packages {
            for name in ["src/lib.rs", "src/main.rs"] {
                let file = Path::new(package["manifest_path"].as_str().unwrap()).with_file_name(name);
                if file.exists() {
                    found.extend(circles_of(&file, FILES));
                    found.extend(circles_of(&file, TOP_LEVEL));
                }
            }
        }
        let name = |file: &PathBuf| file.strip_prefix(&root).unwrap().display().to_string();
        let found: Vec<String> = found.iter().map(|circle| circle.iter().map(name).collect::<Vec<_>>().join(" ")).collect();
        assert!(found.is_empty(), "{} circles:\n{}", found.len(), found.join("\n"));
    }

    #[test]
    fn a_circle_through_a_re_export_is_found() {
        let dir = std::env::temp_dir().join(format!("trireme-circles-{}", std::process::id()));
        std::fs::create_dir_all(&dir).unwrap();
        let write = |name: &str, text: &str| std::fs::write(dir.join(name), text).unwrap();
        write("lib.rs", "mod a; mod b; mod c; pub use a::A; pub use c::C;");
        write("a.rs", "use crate::b::B; pub struct A(B);");
        write("b.rs", "pub struct B; impl B { fn f() { println!(\"{}\", crate::A::new()) } }");
        write("c.rs", "use super::A; pub struct C(A); #[cfg(test)] mod tests { use crate::b; }");
        let found = circles_of(&dir.join("lib.rs"), FILES);
        assert_eq!(found, [[dir.join("a.rs"), dir.join("b.rs")]]);
        std::fs::remove_dir_all(dir).unwrap();
    }

    #[test]
    fn a_circle_between_directories_is_found_although_their_files_have_none() {
        let dir = std::env::temp_dir().join(format!("trireme-folder-circles-{}", std::process::id()));
        std::fs::create_dir_all(dir.join("a")).unwrap();
        let write = |name: &str, text: &str| std::fs::write(dir.join(name), text).unwrap();
        write("lib.rs", "mod a; mod b;");
        write("a/mod.rs", "pub mod top; pub mod bottom;");
        write("a/top.rs", "use crate::b::B;");
        write("a/bottom.rs", "pub struct A;");
        write("b.rs", "use crate::a::bottom::A; pub struct B(A);");
        assert_eq!(circles_of(&dir.join("lib.rs"), FILES).len(), 0);
        assert_eq!(circles_of(&dir.join("lib.rs"), TOP_LEVEL), [[dir.join("a/mod.rs"), dir.join("b.rs")]]);
        std::fs::remove_dir_all(dir).unwrap();
    }
}

fn is_test_cfg(meta: &Meta) -> bool {
    match meta {
        Meta::List(list) if list.path.is_ident("cfg") => list.tokens.to_string().contains("test"),
        _ => false,
    }
}

/// The modules that `start` imports, directly or through other modules.
fn reachable_from(start: &ModulePath, imports: &BTreeMap<ModulePath, BTreeSet<ModulePath>>) -> BTreeSet<ModulePath> {
    let mut seen = BTreeSet::new();
    let mut to_visit = vec![start];
    while let Some(module) = to_visit.pop() {
        for import in imports.get(module).into_iter().flatten() {
            if seen.insert(import.clone()) {
                to_visit.push(import);
            }
        }
    }
    seen
}
