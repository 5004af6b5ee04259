//! Decides from a plug-in's list which Nodes have lost their machines. No I/O.

/// A node that the provider has listed before.
#[derive(Clone, Copy, Debug)]
pub struct Claimed<'a> {
    pub name: &'a str,
    /// It sends no heartbeats.
    pub is_silent: bool,
    /// Two lists in a row have lacked it. One is not enough, as a cloud may show a new machine late.
    pub is_missing: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Verdict<'a> {
    /// The nodes to delete.
    Gone(Vec<&'a str>),
    /// Why the list cannot be trusted.
    Implausible(String),
}

pub fn judge<'a>(nodes: &[Claimed<'a>]) -> Verdict<'a> {
    let missing: Vec<&Claimed<'a>> = nodes.iter().filter(|node| node.is_missing).collect();
    if missing.len() * 2 > nodes.len() {
        return Verdict::Implausible(format!(
            "the plugin does not list the machines of {} of its {} nodes, so no node is removed; \
             if they are gone, delete their Nodes",
            missing.len(),
            nodes.len()
        ));
    }
    match missing.iter().find(|node| !node.is_silent) {
        Some(alive) => Verdict::Implausible(format!(
            "the plugin does not list {}, which counts as running, so no node is removed",
            alive.name
        )),
        None => Verdict::Gone(missing.iter().map(|node| node.name).collect()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A letter for each node: `r` runs, `s` is silent. A capital letter is missing from the list.
    fn gone(letters: &str) -> Option<usize> {
        let node = |letter: char| Claimed { name: "n", is_silent: "sS".contains(letter), is_missing: letter.is_uppercase() };
        match judge(&letters.chars().map(node).collect::<Vec<_>>()) {
            Verdict::Gone(nodes) => Some(nodes.len()),
            Verdict::Implausible(_) => None,
        }
    }

    #[test]
    fn only_silent_nodes_go_and_only_after_a_believable_list() {
        let cases = [("", Some(0)), ("rrs", Some(0)), ("rrS", Some(1)), ("rrSS", Some(2))];
        let refused = ["RRR", "SSS", "S", "rSS", "rrrRS"].map(|letters| (letters, None));
        for (letters, expected) in cases.into_iter().chain(refused) {
            assert_eq!(gone(letters), expected, "{letters}");
        }
    }
}
