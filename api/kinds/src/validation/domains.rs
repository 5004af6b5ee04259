//! Names that start with the domain of their owner: `example.com/name`.

use trireme_primitives::names;
use trireme_schema::json::Json;

use super::Field;

const DOMAIN_LIMIT_BYTES: usize = 253;
/// A domain, and a path that has room for `namespace.name`.
const SIGNER_NAME_LIMIT_BYTES: usize = 571;
const USER_ANNOTATIONS_LIMIT_BYTES: usize = 256 * 1024;

impl Field<'_> {
    /// The value is required.
    pub fn domain_prefixed_path(&self) {
        if !self.require() {
            return;
        }
        let Some((domain, path)) = self.text().split_once('/').filter(|(domain, path)| !domain.is_empty() && !path.is_empty())
        else {
            return self.invalid("must be a domain-prefixed path (such as \"acme.io/foo\")");
        };
        self.syntax_of(domain, names::is_dns1123_subdomain);
        if !path.chars().all(|letter| letter.is_ascii_alphanumeric() || "/-._~%!$&'()*+,;=:".contains(letter)) {
            self.invalid_value(path, r"Invalid path (regex used for validation is '[A-Za-z0-9/\-._~%!$&'()*+,;=:]+')");
        }
    }

    /// The value is required.
    pub fn signer_name(&self) {
        if !self.require() {
            return;
        }
        let Some((domain, path)) = self.text().split_once('/').filter(|(_, path)| !path.contains('/')) else {
            return self.invalid("must be a fully qualified domain and path of the form 'example.com/signer-name'");
        };
        if domain.len() > DOMAIN_LIMIT_BYTES {
            self.too_long(DOMAIN_LIMIT_BYTES);
        }
        self.syntax_of(domain, |domain| first_wrong_label(domain, names::is_dns1123_label));
        if !domain.contains('.') {
            self.invalid_value(domain, "should be a domain with at least two segments separated by dots");
        }
        self.syntax_of(path, |path| first_wrong_label(path, names::is_dns1123_subdomain));
        self.max_bytes(SIGNER_NAME_LIMIT_BYTES);
    }

    /// The name of a ClusterTrustBundle starts with the name of its signer, which may be empty.
    pub fn trust_bundle_name(&self, signer: &str) {
        let prefix = if signer.is_empty() { String::new() } else { signer.replace('/', ":") + ":" };
        self.syntax(|name| match name.strip_prefix(&prefix) {
            _ if signer.is_empty() && name.contains(':') => {
                vec!["ClusterTrustBundle without signer name must not have \":\" in its name".to_owned()]
            }
            Some(rest) => names::is_dns1123_subdomain(rest),
            None => vec![format!("ClusterTrustBundle for signerName {signer} must be named with prefix {prefix}")],
        });
    }

    /// What a pod passes to the signer of its certificate.
    pub fn user_annotations(&self) {
        for key in self.entries().map(|(key, _)| key.to_lowercase()) {
            match names::is_qualified_name(&key) {
                _ if key.is_empty() => self.missing(""),
                wrong if wrong.is_empty() && !key.contains('/') => {
                    self.invalid_value(key, "must be a domain-prefixed key (such as \"acme.io/foo\")");
                }
                wrong => {
                    for why in wrong {
                        self.invalid_value(key.as_str(), why);
                    }
                }
            }
        }
        if self.entries().map(|(key, value)| key.len() + value.text().len()).sum::<usize>() > USER_ANNOTATIONS_LIMIT_BYTES {
            self.too_long(USER_ANNOTATIONS_LIMIT_BYTES);
        }
    }
}

fn first_wrong_label(name: &str, rule: fn(&str) -> Vec<String>) -> Vec<String> {
    let wrong = name.split('.').find(|label| !rule(label).is_empty());
    wrong.map(|label| rule(label).iter().map(|why| format!("validating label {label:?}: {why}")).collect()).unwrap_or_default()
}
