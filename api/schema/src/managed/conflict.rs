//! The report of an apply that would change the fields of other managers.

use super::{
    element,
    entry::Identity,
    set::{FieldSet, Fields},
};

/// Conflicts beyond this much text are counted, but not listed.
const REPORT_LIMIT_BYTES: usize = 1 << 20;

#[derive(Debug, Default)]
pub struct Conflicts {
    pub message: String,
    pub causes: Vec<Conflict>,
    listed_bytes: usize,
}

#[derive(Debug)]
pub struct Conflict {
    /// `conflict with "kubectl-edit" using apps/v1`
    pub message: String,
    /// `.spec.containers[name="web"].image`
    pub path: String,
}

impl Conflicts {
    pub(super) fn new(contested: &[(Identity, Fields)]) -> Self {
        let mut report = Self::default();
        let mut lines = Vec::new();
        for (identity, fields) in contested {
            let owner = describe(identity);
            let first = report.causes.len();
            report.list(&format!("conflict with {owner}"), "", fields);
            lines.push(format!("conflicts with {owner}:"));
            lines.extend(report.causes[first..].iter().map(|conflict| format!("- {}", conflict.path)));
        }
        let count: usize = contested.iter().map(|(_, fields)| fields.count()).sum();
        report.message = match &report.causes[..] {
            [Conflict { message, path }] => format!("Apply failed with 1 conflict: {message}: {path}"),
            _ => format!("Apply failed with {count} conflicts: {}", lines.join("\n")),
        };
        report
    }

    /// Lists the members of a node before the paths below them.
    fn list(&mut self, message: &str, parent: &str, fields: &Fields) {
        let mut children: Vec<_> = fields.children().collect();
        children.sort_by_cached_key(|(element, _)| element::sort_key(element));
        let members = children.iter().filter(|(_, child)| child.is_member()).map(|(element, _)| (element, None));
        let branches = children.iter().filter(|(_, child)| !child.is_empty()).map(|(element, child)| (element, Some(child)));
        for (element, below) in members.chain(branches) {
            if self.listed_bytes > REPORT_LIMIT_BYTES {
                return;
            }
            let path = parent.to_owned() + &element::shown(element);
            if let Some(below) = below {
                self.list(message, &path, below);
            } else {
                self.listed_bytes += message.len() + path.len();
                self.causes.push(Conflict { message: message.to_owned(), path });
            }
        }
    }
}

fn describe(Identity { manager, api_version, subresource, .. }: &Identity) -> String {
    let through = if subresource.is_empty() { "" } else { &format!(" with subresource {subresource:?}") };
    let using = if api_version.is_empty() { "" } else { " using " };
    format!("{manager:?}{through}{using}{api_version}")
}
