//! The keys of objects in the store: `/registry/<group or "core">/<plural>/[<namespace>/]<name>`.

use trireme_kinds::registry::Resource;

/// The prefix of all keys that the API server writes.
pub const ROOT: &str = "/registry/";

/// The prefix of all keys of a resource, with a slash at the end.
pub fn resource_prefix(resource: &Resource) -> String {
    format!("{ROOT}{}/", resource.storage.as_ref().map_or("", |storage| &storage.segment))
}

/// The key of an object without the prefix of its resource: `default/web` or `node-1`.
pub fn object_path(namespace: Option<&str>, name: &str) -> String {
    match namespace {
        Some(namespace) => format!("{namespace}/{name}"),
        None => name.to_owned(),
    }
}

pub fn object_key(resource: &Resource, namespace: Option<&str>, name: &str) -> String {
    format!("{}{}", resource_prefix(resource), object_path(namespace, name))
}

/// Splits a key into the segments of the resource (`core/pods`) and the path of the object (`default/web`).
pub fn split(key: &[u8]) -> Option<(&str, &str)> {
    let rest = std::str::from_utf8(key).ok()?.strip_prefix(ROOT)?;
    let group_end = rest.find('/')?;
    let plural_end = group_end + 1 + rest[group_end + 1..].find('/')?;
    let segment = &rest[..plural_end];
    let path = &rest[plural_end + 1..];
    (!path.is_empty()).then_some((segment, path))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_split() {
        assert_eq!(split(b"/registry/core/pods/default/web"), Some(("core/pods", "default/web")));
        assert_eq!(split(b"/registry/core/nodes/n1"), Some(("core/nodes", "n1")));
        assert_eq!(split(b"/registry/apps/deployments/a/b"), Some(("apps/deployments", "a/b")));
        assert_eq!(split(b"/registry/core/nodes/"), None);
        assert_eq!(split(b"/registry/core"), None);
        assert_eq!(split(b"/elsewhere/core/nodes/n1"), None);
    }
}
