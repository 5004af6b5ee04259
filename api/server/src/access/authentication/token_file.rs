//! The file of static tokens: lines of `token,user,uid,"group1,group2"`. Spaces around the commas do not count.

use std::{collections::HashMap, sync::Arc};

use crate::{
    caller::user::UserInfo,
    expiring_cache::{Digest, digest},
};

/// By the hash of the token, so that the time of a lookup tells nothing about it.
pub struct TokenFile(pub(super) HashMap<Digest, Arc<UserInfo>>);

/// It does not quote the line, which has a secret.
#[derive(Debug, thiserror::Error)]
#[error("line {number} must have the form token,user,uid or token,user,uid,\"group1,group2\"")]
pub struct InvalidTokenLine {
    pub number: usize,
}

impl TokenFile {
    /// # Errors
    /// With the number of the first wrong line.
    pub fn parse(text: &str) -> Result<Self, InvalidTokenLine> {
        let mut users = HashMap::new();
        for (number, line) in (1..).zip(text.lines().map(str::trim)) {
            // Kubernetes has no comments here: `#secret,ann,1` would make `#secret` a token.
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            match columns(line).as_deref() {
                Some([token, _, _, ..]) if token.is_empty() => {}
                Some([token, name, uid, rest @ ..]) if !name.is_empty() => {
                    let groups = rest.iter().take(1).flat_map(|groups| groups.split_terminator(','));
                    let groups = groups.map(|group| group.trim().to_owned()).collect();
                    let user = UserInfo { name: name.clone(), uid: uid.clone(), groups, ..UserInfo::default() };
                    users.insert(digest(token.as_bytes()), Arc::new(user.authenticated()));
                }
                _ => return Err(InvalidTokenLine { number }),
            }
        }
        Ok(Self(users))
    }
}

/// A line of CSV (RFC 4180). `None` if its quotes are wrong.
fn columns(line: &str) -> Option<Vec<String>> {
    let mut is_quoted = false;
    let columns = line.split(|one| {
        is_quoted ^= one == '"';
        one == ',' && !is_quoted
    });
    columns.map(str::trim).map(unquote).collect()
}

fn unquote(column: &str) -> Option<String> {
    match column.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) {
        Some(inner) if inner.replace("\"\"", "").contains('"') => None,
        Some(inner) => Some(inner.replace("\"\"", "\"")),
        None if column.contains('"') => None,
        None => Some(column.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spaces_around_commas_change_nothing() {
        let file = TokenFile::parse("  # old,ann,1\n secret , bob, 2, \"dev, ops\" \n").unwrap();
        assert_eq!(file.0.len(), 1);
        let bob = &file.0[&digest(b"secret")];
        assert_eq!((bob.name.as_str(), bob.uid.as_str()), ("bob", "2"));
        assert_eq!(bob.groups, ["dev", "ops", "system:authenticated"]);
    }
}
