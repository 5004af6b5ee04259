//! Which images a key of a pull secret or of a credential provider stands for (`pkg/credentialprovider/keyring.go`). No I/O.

use std::{cmp::Reverse, collections::BTreeMap};

use trireme_containers::image::ImageReference;

/// Host, port and the start of a path. A `*` in the host stands for any characters between two dots.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub struct ImagePattern<'a> {
    host: &'a str,
    port: &'a str,
    path: &'a str,
}

impl<'a> ImagePattern<'a> {
    pub fn parse(key: &'a str) -> Self {
        let key = key.strip_prefix("https://").or_else(|| key.strip_prefix("http://")).unwrap_or(key);
        let (registry, path) = key.split_once('/').unwrap_or((key, ""));
        // Older versions of Docker wrote the version of the API into the key.
        let path = ["v1/", "v2/"].iter().find_map(|version| path.strip_prefix(version)).unwrap_or(path);
        let (host, port) = split_port(if registry == "index.docker.io" { "docker.io" } else { registry });
        Self { host, port, path }
    }

    pub fn matches(&self, image: &ImageReference) -> bool {
        let (host, port) = split_port(&image.registry);
        let patterns = self.host.split('.');
        let labels = host.split('.');
        port == self.port
            && image.repository.starts_with(self.path)
            && patterns.clone().count() == labels.clone().count()
            && patterns.zip(labels).all(|(pattern, label)| matches_label(pattern, label))
    }
}

/// The entries for an image. Exact hosts come before wildcards, and long paths before short ones.
pub fn matching<'a, T>(entries: &'a BTreeMap<String, T>, image: &ImageReference) -> Vec<&'a T> {
    let mut found: Vec<_> = entries.iter().filter(|(key, _)| ImagePattern::parse(key).matches(image)).collect();
    found.sort_by_cached_key(|&(key, _)| Reverse(ImagePattern::parse(key)));
    found.into_iter().map(|(_, entry)| entry).collect()
}

fn split_port(registry: &str) -> (&str, &str) {
    // The colons of an IPv6 address in brackets do not start a port.
    if registry.ends_with(']') {
        return (registry, "");
    }
    registry.rsplit_once(':').unwrap_or((registry, ""))
}

fn matches_label(pattern: &str, label: &str) -> bool {
    let mut chunks = pattern.split('*');
    let (Some(first), Some(last)) = (chunks.next(), chunks.next_back()) else { return pattern == label };
    let middle = label.strip_prefix(first).and_then(|rest| rest.strip_suffix(last));
    middle.and_then(|middle| chunks.try_fold(middle, |rest, chunk| Some(rest.split_once(chunk)?.1))).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_match_by_host_port_and_path() {
        for (key, reference, expected) in [
            ("r.example/team", "r.example/team/web:1", true),
            ("r.example/team", "r.example/other/web:1", false),
            ("r.example/team/", "r.example/teams/web", false),
            ("r.example/v1apps", "r.example/apps/web", false),
            ("https://r.example/v2/", "r.example/other/web:1", true),
            ("r.example", "r.example.org/web", false),
            ("r.example", "r.example:5000/web", false),
            ("r.*", "r.example:5000/web", false),
            ("r.*:5000", "r.example:5000/web", true),
            ("*.example", "r.example/web", true),
            ("*.example", "a.r.example/web", false),
            ("eu-*-*1.example", "eu-west-21.example/web", true),
            ("eu-*-*1.example", "eu-21.example/web", false),
            ("https://index.docker.io/v1/", "nginx", true),
            ("docker.io/library", "library/nginx", true),
            ("docker.io/library", "nginx", true),
            ("docker.io/other", "library/nginx", false),
        ] {
            assert_eq!(
                ImagePattern::parse(key).matches(&ImageReference::parse(reference).unwrap()),
                expected,
                "{key} {reference}"
            );
        }
    }

    #[test]
    fn specific_keys_come_first() {
        let keys = ["r.example/team", "https://r.example/v2/", "*.example/team/web"];
        let entries = keys.map(|key| (key.to_owned(), key)).into();
        assert_eq!(matching(&entries, &ImageReference::parse("r.example/team/web").unwrap()), keys.each_ref());
    }
}
