//! The rules of kinds and admission name fields by texts such as `spec.nodeName`, and a misspelt one would read as zero. So each
//! path must follow the table of types.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
};

use syn::{
    Expr, ExprLit, ExprMethodCall, ItemMod, Lit,
    visit::{self, Visit},
};

use crate::{sources::project_files, workspace};

/// The code in here works on built-in kinds only.
const DIRS: [&str; 5] = [
    "api/kinds/src/builtin/",
    "api/server/src/admission/",
    "api/server/src/loops/",
    "api/server/src/verbs/",
    "api/server/src/write/",
];
/// The methods of `Json` and `Field` whose first argument is a path.
const METHODS: [&str; 11] =
    ["at", "at_mut", "given", "has", "items_mut", "place", "remove_at", "set", "set_default", "set_entry", "set_if_zero"];

/// Stands for the type of every map. A path may end with any key of one.
const MAP: &str = "map";

/// For each struct, the types of its fields by their names. Structs with one name in several packages count as one.
struct Types(BTreeMap<String, BTreeMap<String, BTreeSet<String>>>);

impl Types {
    fn parse(table: &str) -> Self {
        let mut structs = BTreeMap::<String, BTreeMap<String, BTreeSet<String>>>::new();
        let mut current = "";
        for line in table.lines() {
            match line.split_whitespace().collect::<Vec<_>>()[..] {
                [field, _, field_type, ..] if line.starts_with(' ') => {
                    let name = if field_type.starts_with("map<") {
                        MAP
                    } else {
                        field_type.rsplit(['.', '*']).next().unwrap_or_default()
                    };
                    structs.entry(current.to_owned()).or_default().entry(field.to_owned()).or_default().insert(name.to_owned());
                }
                ["struct", name, ..] => current = name,
                _ => {}
            }
        }
        Self(structs)
    }

    /// Whether the struct has the path, also through the structs that it embeds.
    fn has_path(&self, name: &str, path: &[&str]) -> bool {
        let Some((first, rest)) = path.split_first() else { return true };
        if name == MAP {
            return rest.is_empty();
        }
        self.0.get(name).into_iter().flatten().any(|(field, types)| {
            let left = if field.starts_with('@') { path } else { rest };
            (field.starts_with('@') || field == first) && types.iter().any(|inner| self.has_path(inner, left))
        })
    }

    /// The code does not say at which struct a path starts.
    fn knows(&self, path: &str) -> bool {
        let path: Vec<&str> = path.split('.').collect();
        self.0.keys().any(|name| self.has_path(name, &path))
    }
}

#[derive(Default)]
struct Paths(Vec<String>);

impl Visit<'_> for Paths {
    fn visit_item_mod(&mut self, module: &ItemMod) {
        if module.ident != "tests" {
            visit::visit_item_mod(self, module);
        }
    }

    fn visit_expr_method_call(&mut self, call: &ExprMethodCall) {
        if let Some(Expr::Lit(ExprLit { lit: Lit::Str(path), .. })) = call.args.first()
            && METHODS.iter().any(|method| call.method == method)
        {
            self.0.push(path.value());
        }
        visit::visit_expr_method_call(self, call);
    }
}

fn types() -> Types {
    Types::parse(&fs::read_to_string(workspace::root().join("api/schema/data/types.txt")).unwrap())
}

#[test]
fn every_path_of_a_field_is_in_the_table_of_types() {
    let root = workspace::root();
    let types = types();
    let mut checked = 0;
    let mut unknown = Vec::new();
    for name in project_files(&root) {
        if !name.ends_with(".rs") || !DIRS.iter().any(|dir| name.starts_with(dir)) {
            continue;
        }
        // A deleted file can still be in git's index.
        let Ok(text) = fs::read_to_string(root.join(&name)) else { continue };
        let mut paths = Paths::default();
        paths.visit_file(&syn::parse_file(&text).unwrap());
        checked += paths.0.len();
        unknown.extend(paths.0.iter().filter(|path| !types.knows(path)).map(|path| format!("{name}: {path}")));
    }
    assert!(checked > 1000, "only {checked} paths were checked");
    assert!(unknown.is_empty(), "misspelt, or only for an error (use `shown_as`):\n{}", unknown.join("\n"));
}

#[test]
fn a_misspelt_or_misplaced_field_is_unknown() {
    let types = types();
    assert!(types.knows("spec.template.spec.nodeName") && types.knows("spec.hostPath.path") && types.knows("data.token"));
    assert!(!types.knows("spec.nodename") && !types.knows("metadata.nodeName"));
}
