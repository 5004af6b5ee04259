//! Does what the kernel does with the scripts, and refuses what it refuses.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    items::{Name, version_keyword},
    script::{Existing, TABLE},
};

/// The tables for IPv4 and IPv6. Names start with `ip ` or `ip6 `.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KernelModel {
    /// The rules of each chain.
    chains: BTreeMap<String, Vec<String>>,
    /// The elements of each set and map.
    sets: BTreeMap<String, BTreeMap<String, String>>,
    /// The sets of recent clients, and their declaration.
    clients: BTreeMap<String, String>,
}

impl KernelModel {
    pub fn run(&mut self, script: &str) {
        let mut lines = script.lines();
        while let Some(line) = lines.next() {
            let words: Vec<&str> = line.splitn(6, ' ').collect();
            match words[..] {
                ["add" | "flush", "table", _, TABLE] => self.flush_table(words[0], words[2]),
                ["table", version, TABLE, "{"] => {
                    let block: Vec<&str> = lines.by_ref().take_while(|line| *line != "}").collect();
                    self.declare(version, &block);
                }
                [verb, kind, version, TABLE, ref rest @ ..] => {
                    let name = format!("{version} {}", rest[0]);
                    self.change(verb, kind, &name, rest.get(1).copied().unwrap_or_default());
                }
                _ => panic!("unknown command: {line}"),
            }
        }
        self.check_references();
    }

    fn flush_table(&mut self, verb: &str, version: &str) {
        if verb == "flush" {
            let own = self.chains.iter_mut().filter(|(name, _)| name.starts_with(&format!("{version} ")));
            for (_, rules) in own {
                rules.clear();
            }
        }
    }

    fn declare(&mut self, version: &str, block: &[&str]) {
        let mut chain = None;
        for line in block {
            match line.split_whitespace().collect::<Vec<_>>()[..] {
                ["set" | "map", name, ..] => drop(self.sets.entry(format!("{version} {name}")).or_default()),
                ["chain", name, "{"] => chain = Some(format!("{version} {name}")),
                ["}"] => chain = None,
                _ => self.chains.entry(chain.clone().unwrap()).or_default().push(line.trim().to_owned()),
            }
        }
    }

    fn change(&mut self, verb: &str, kind: &str, name: &str, rest: &str) {
        match (verb, kind) {
            ("add", "chain") => drop(self.chains.entry(name.to_owned()).or_default()),
            ("flush", "chain") => self.chains.get_mut(name).unwrap().clear(),
            ("delete", "chain") => assert_eq!(self.chains.remove(name), Some(Vec::new()), "{name} is deleted"),
            ("add", "rule") => self.chains.get_mut(name).unwrap().push(rest.to_owned()),
            ("flush", "set" | "map") => self.sets.get_mut(name).unwrap().clear(),
            ("add", "set") => {
                let declaration = self.clients.entry(name.to_owned()).or_insert_with(|| rest.to_owned());
                assert_eq!(declaration, rest, "{name} exists");
            }
            ("delete", "set") => assert!(self.clients.remove(name).is_some(), "{name} is deleted"),
            ("add" | "delete", "element") => {
                let set = self.sets.get_mut(name).unwrap();
                for element in rest.trim_matches(['{', '}', ' ']).split(", ") {
                    let (key, value) = element.split_once(" : ").unwrap_or((element, ""));
                    let before = if verb == "add" { set.insert(key.to_owned(), value.to_owned()) } else { set.remove(key) };
                    assert_eq!(before.is_some(), verb == "delete", "{verb} {key} in {name}");
                }
            }
            _ => panic!("unknown command: {verb} {kind} {name} {rest}"),
        }
    }

    /// What rules and elements mention exists.
    fn check_references(&self) {
        for chain in self.used_chains() {
            assert!(self.chains.contains_key(&chain), "{chain} is used");
        }
        for (version, rule) in self.rules() {
            for set in rule.split(' ').filter_map(|word| word.strip_prefix('@')) {
                let name = format!("{version} {set}");
                assert!(self.sets.contains_key(&name) || self.clients.contains_key(&name), "{name} is used");
            }
        }
    }

    fn rules(&self) -> impl Iterator<Item = (&str, &str)> {
        let version = |name: &'_ String| if name.starts_with("ip6 ") { "ip6" } else { "ip" };
        let rules =
            self.chains.iter().flat_map(move |(name, rules)| rules.iter().map(move |rule| (version(name), rule.as_str())));
        let elements =
            self.sets.iter().flat_map(move |(name, set)| set.values().map(move |value| (version(name), value.as_str())));
        rules.chain(elements)
    }

    fn used_chains(&self) -> BTreeSet<String> {
        let mut used = BTreeSet::new();
        for (version, rule) in self.rules() {
            let words: Vec<&str> = rule.split([' ', ',']).collect();
            let targets = words.windows(2).filter(|pair| matches!(pair[0], "goto" | "jump"));
            used.extend(targets.map(|pair| format!("{version} {}", pair[1])));
        }
        used
    }

    /// Without chains that wait to be deleted or used again.
    pub fn without_unused_chains(mut self) -> KernelModel {
        let used = self.used_chains();
        self.chains.retain(|name, rules| used.contains(name) || rules.iter().any(|rule| rule.starts_with("type ")));
        self
    }

    /// What a new process reads from the kernel.
    pub fn existing(&self) -> Existing {
        let name = |name: &String| {
            let (version, name) = name.split_once(' ').unwrap();
            Name { is_ipv4: version == version_keyword(true), name: name.into() }
        };
        Existing { chains: self.chains.keys().map(name).collect(), clients: self.clients.keys().map(name).collect() }
    }
}
