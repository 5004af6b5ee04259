//! Reads an `EncryptionConfiguration`. Errors name places and never quote the file, because a secret can be in the wrong place.

use std::sync::Arc;

use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::Value;
use trireme_primitives::names::is_dns1123_subdomain;
use trireme_schema::json::Json;
use trireme_text::yaml;

use super::providers::{IDENTITY, KEY_NAME_LIMIT_BYTES, Key, Provider, Providers};

const API_VERSION: &str = "apiserver.config.k8s.io/v1";

pub fn parse(text: &str) -> Result<Providers, String> {
    let file: Value = yaml::from_str(text).map_err(|error| format!("invalid YAML in line {}", error.line.unwrap_or(1)))?;
    if file["apiVersion"] != API_VERSION || file["kind"] != "EncryptionConfiguration" {
        return Err(format!("the file must have `apiVersion: {API_VERSION}` and `kind: EncryptionConfiguration`"));
    }
    check_fields(&file, &["apiVersion", "kind", "resources"])?;
    let mut all = Providers::default();
    each(&file, "resources", |entry| {
        check_fields(entry, &["resources", "providers"])?;
        let providers = each(entry, "providers", read_provider)?.concat();
        each(entry, "resources", |name| add(&mut all, name.text(), &providers))
    })?;
    Ok(all)
}

fn check_fields(object: &Value, known: &[&str]) -> Result<(), String> {
    let are_known = object.entries().all(|(field, _)| known.contains(&field.as_str()));
    if are_known { Ok(()) } else { Err(format!("unknown field; allowed are {}", known.join(", "))) }
}

/// Reads the items of a list that must not be empty.
fn each<T>(object: &Value, field: &str, mut read: impl FnMut(&Value) -> Result<T, String>) -> Result<Vec<T>, String> {
    let items = object[field].items();
    if items.is_empty() {
        return Err(format!("{field} must be a list with at least one item"));
    }
    items.iter().enumerate().map(|(index, item)| read(item).map_err(|why| format!("{field}[{index}]: {why}"))).collect()
}

fn read_provider(provider: &Value) -> Result<Vec<Provider>, String> {
    match provider.entries().map(|(name, settings)| (name.as_str(), settings)).collect::<Vec<_>>()[..] {
        [(IDENTITY, _)] => Ok(vec![Provider::Identity]),
        [("aesgcm", settings)] => check_fields(settings, &["keys"]).and_then(|()| each(settings, "keys", read_key)),
        [(name @ ("aescbc" | "secretbox" | "kms"), _)] => {
            Err(format!("{name} is not supported; use aesgcm with a key of 32 bytes"))
        }
        _ => Err("each item must have exactly one of aesgcm and identity".to_owned()),
    }
}

fn read_key(key: &Value) -> Result<Provider, String> {
    check_fields(key, &["name", "secret"])?;
    let name = key["name"].text();
    let is_allowed = |letter: char| letter.is_ascii_graphic() && !":\"\\".contains(letter);
    if name.is_empty() || name.len() > KEY_NAME_LIMIT_BYTES || name == IDENTITY || !name.chars().all(is_allowed) {
        return Err("name must be a word without colons and quotes, such as key1, and not identity".to_owned());
    }
    let key = STANDARD.decode(key["secret"].text().trim()).ok().and_then(|secret| Key::new(name, &secret));
    let key = key.ok_or("secret must be 32 or 16 bytes in base64; make one with `head -c 32 /dev/urandom | base64`")?;
    Ok(Provider::AesGcm(Arc::new(key)))
}

/// Adds providers for `secrets`, `deployments.apps`, `*.`, `*.apps` or `*.*`.
fn add(all: &mut Providers, name: &str, providers: &[Provider]) -> Result<(), String> {
    let (plural, group) = name.split_once('.').unwrap_or((name, ""));
    let group = if group.is_empty() { "core" } else { group };
    let is_valid = |part| part == "*" || is_dns1123_subdomain(part).is_empty();
    if name == "*" || group == "*" && plural != "*" || !is_valid(plural) || !is_valid(group) {
        return Err("must look like secrets, deployments.apps, '*.' (the core group), '*.apps' or '*.*'".to_owned());
    }
    if group == "events.k8s.io" {
        return Err("the Events of all groups are stored as `events`; use that name".to_owned());
    }
    if [group, "*"].into_iter().any(|group| all.0.get(group).is_some_and(|plurals| plurals.contains_key("*"))) {
        return Err("an earlier wildcard matches this resource; put the wildcard last".to_owned());
    }
    all.0.entry(group.to_owned()).or_default().entry(plural.to_owned()).or_default().extend_from_slice(providers);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECRET: &str = "c2VjcmV0IG9mIDE2IGIuLg==";

    fn parse_entries(entries: &[(&str, &str)]) -> Result<Providers, String> {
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
            let error = parse_entries(&[(resources, providers)]).map(drop).expect_err(expected);
            assert!(error.contains(expected) && !error.contains(SECRET) && !error.contains('\n'), "{error}");
        }
    }
}
