//! Reads an `EncryptionConfiguration`. Errors name fields and never quote the file, because a secret can be in the wrong field.

use std::sync::Arc;

use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::Value;
use trireme_primitives::names::is_dns1123_subdomain;
use trireme_schema::json::Json;
use trireme_text::yaml;

use super::providers::{IDENTITY, KEY_NAME_LIMIT_BYTES, Key, Provider, Providers};

const API_VERSION: &str = "apiserver.config.k8s.io/v1";

#[derive(Debug, thiserror::Error)]
pub enum EncryptionConfigError {
    #[error("invalid YAML in line {line}")]
    Yaml { line: u32 },
    #[error("the file must have `apiVersion: {API_VERSION}` and `kind: EncryptionConfiguration`")]
    WrongType,
    #[error("unknown field; allowed are {}", .allowed.join(", "))]
    UnknownField { allowed: &'static [&'static str] },
    #[error("{field} must be a list with at least one item")]
    EmptyList { field: &'static str },
    #[error("{field}[{index}]: {error}")]
    InItem { field: &'static str, index: usize, error: Box<Self> },
    #[error("{0} is not supported; use aesgcm with a key of 32 bytes")]
    UnsupportedProvider(String),
    #[error("each item must have exactly one of aesgcm and identity")]
    NotOneProvider,
    #[error("name must be a word without colons and quotes, such as key1, and not identity")]
    KeyName,
    #[error("secret must be 32 or 16 bytes in base64; make one with `head -c 32 /dev/urandom | base64`")]
    Secret,
    #[error("must look like secrets, deployments.apps, '*.' (the core group), '*.apps' or '*.*'")]
    ResourceName,
    #[error("the Events of all groups are stored as `events`; use that name")]
    EventsGroup,
    #[error("an earlier wildcard matches this resource; put the wildcard last")]
    AfterWildcard,
    /// The file is valid, but the stored objects still need a key that it lacks.
    #[error("{count} {resource} are stored with {key:?}; keep it in the file, unchanged, until they are rewritten")]
    KeyInUse { count: i64, resource: String, key: String },
}

pub fn parse(text: &str) -> Result<Providers, EncryptionConfigError> {
    let file: Value = yaml::from_str(text).map_err(|error| EncryptionConfigError::Yaml { line: error.line.unwrap_or(1) })?;
    if file["apiVersion"] != API_VERSION || file["kind"] != "EncryptionConfiguration" {
        return Err(EncryptionConfigError::WrongType);
    }
    check_fields(&file, &["apiVersion", "kind", "resources"])?;
    let mut all = Providers::default();
    read_list(&file, "resources", |entry| {
        check_fields(entry, &["resources", "providers"])?;
        let providers = read_list(entry, "providers", read_provider)?.concat();
        read_list(entry, "resources", |name| add(&mut all, name.text(), &providers))
    })?;
    Ok(all)
}

fn check_fields(object: &Value, known: &'static [&'static str]) -> Result<(), EncryptionConfigError> {
    let are_known = object.entries().all(|(field, _)| known.contains(&field.as_str()));
    if are_known { Ok(()) } else { Err(EncryptionConfigError::UnknownField { allowed: known }) }
}

/// Reads the items of a list that must not be empty.
fn read_list<T>(
    object: &Value,
    field: &'static str,
    mut read: impl FnMut(&Value) -> Result<T, EncryptionConfigError>,
) -> Result<Vec<T>, EncryptionConfigError> {
    let items = object[field].items();
    if items.is_empty() {
        return Err(EncryptionConfigError::EmptyList { field });
    }
    let mut results = Vec::new();
    for (index, item) in items.iter().enumerate() {
        results.push(read(item).map_err(|error| EncryptionConfigError::InItem { field, index, error: Box::new(error) })?);
    }
    Ok(results)
}

fn read_provider(provider: &Value) -> Result<Vec<Provider>, EncryptionConfigError> {
    match provider.entries().map(|(name, settings)| (name.as_str(), settings)).collect::<Vec<_>>()[..] {
        [(IDENTITY, _)] => Ok(vec![Provider::Identity]),
        [("aesgcm", settings)] => check_fields(settings, &["keys"]).and_then(|()| read_list(settings, "keys", read_key)),
        [(name @ ("aescbc" | "secretbox" | "kms"), _)] => Err(EncryptionConfigError::UnsupportedProvider(name.to_owned())),
        _ => Err(EncryptionConfigError::NotOneProvider),
    }
}

fn read_key(key: &Value) -> Result<Provider, EncryptionConfigError> {
    check_fields(key, &["name", "secret"])?;
    let name = key["name"].text();
    if name.is_empty() || name.len() > KEY_NAME_LIMIT_BYTES || name == IDENTITY || !name.chars().all(is_key_name_letter) {
        return Err(EncryptionConfigError::KeyName);
    }
    let key = STANDARD.decode(key["secret"].text().trim()).ok().and_then(|secret| Key::new(name, &secret));
    let key = key.ok_or(EncryptionConfigError::Secret)?;
    Ok(Provider::AesGcm(Arc::new(key)))
}

/// Adds providers for `secrets`, `deployments.apps`, `*.`, `*.apps` or `*.*`.
fn add(all: &mut Providers, name: &str, providers: &[Provider]) -> Result<(), EncryptionConfigError> {
    let (plural, group) = name.split_once('.').unwrap_or((name, ""));
    let group = if group.is_empty() { "core" } else { group };
    if name == "*" || group == "*" && plural != "*" || !is_name_or_wildcard(plural) || !is_name_or_wildcard(group) {
        return Err(EncryptionConfigError::ResourceName);
    }
    if group == "events.k8s.io" {
        return Err(EncryptionConfigError::EventsGroup);
    }
    if [group, "*"].into_iter().any(|group| all.0.get(group).is_some_and(|plurals| plurals.contains_key("*"))) {
        return Err(EncryptionConfigError::AfterWildcard);
    }
    all.0.entry(group.to_owned()).or_default().entry(plural.to_owned()).or_default().extend_from_slice(providers);
    Ok(())
}

fn is_key_name_letter(letter: char) -> bool {
    letter.is_ascii_graphic() && !":\"\\".contains(letter)
}

fn is_name_or_wildcard(part: &str) -> bool {
    part == "*" || is_dns1123_subdomain(part).is_empty()
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECRET: &str = "c2VjcmV0IG9mIDE2IGIuLg==";

    fn parse_entries(entries: &[(&str, &str)]) -> Result<Providers, EncryptionConfigError> {
        let entry = |(resources, providers): &(&str, &str)| format!("- {{resources: [{resources}], providers: [{providers}]}}\n");
        let entries = entries.iter().map(entry).collect::<String>().replace('$', SECRET);
        parse(&format!("apiVersion: {API_VERSION}\nkind: EncryptionConfiguration\nresources:\n{entries}"))
    }

    #[test]
    fn the_first_entry_that_matches_a_resource_decides() {
        let providers = parse_entries(&[
            ("events, jobs.batch", "identity: {}"),
            ("'*.', '*.batch'", "aesgcm: {keys: [{name: a, secret: $}, {name: b, secret: $}]}, identity: {}"),
            ("'*.*'", "aesgcm: {keys: [{name: c, secret: $}]}"),
        ]);
        let providers = providers.expect("a valid file");
        for (segment, expected) in [
            ("core/events", "identity"),
            ("batch/jobs", "identity"),
            ("batch/cronjobs", "a b identity"),
            ("core/secrets", "a b identity"),
            ("example.com/events", "c"),
        ] {
            assert_eq!(providers.of_segment(segment).iter().map(Provider::name).collect::<Vec<_>>().join(" "), expected);
        }
    }

    #[test]
    fn errors_are_one_line_without_the_secret() {
        for (resources, providers, expected) in [
            (
                "secrets",
                "aescbc: {keys: [{name: a, secret: $}]}",
                "resources[0]: providers[0]: aescbc is not supported; use aesgcm",
            ),
            ("secrets", "kms: {}", "kms is not supported"),
            ("secrets", "", "providers must be a list"),
            ("secrets", "{identity: {}, aesgcm: {}}", "exactly one"),
            ("secrets", "aesgcm: {keys: $}", "keys must be a list"),
            ("secrets", "aesgcm: {keys: [{name: a, $}]}", "unknown field"),
            ("secrets", "aesgcm: {keys: [{name: 'a:b', secret: $}]}", "name must be"),
            ("secrets", "aesgcm: {keys: [{name: a, secret: AAAA$}]}", "32 or 16 bytes"),
            ("secrets", "aesgcm: {keys: [{name: a, secret: $", "invalid YAML"),
            ("Secrets", "identity: {}", "must look like"),
            ("'*'", "identity: {}", "must look like"),
            ("secrets.*", "identity: {}", "must look like"),
            ("events.events.k8s.io", "identity: {}", "stored as `events`"),
            ("'*.', secrets", "identity: {}", "resources[1]: an earlier wildcard"),
        ] {
            let error = parse_entries(&[(resources, providers)]).map(drop).expect_err(expected).to_string();
            assert!(error.contains(expected) && !error.contains(SECRET) && !error.contains('\n'), "{error}");
        }
    }
}
