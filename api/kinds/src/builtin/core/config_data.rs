//! ConfigMap and Secret: configuration that pods get as files and environment variables.

use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::Value;
use trireme_primitives::names;
use trireme_schema::{json::Json, normalize::decode_base64, parse::parse_json};

use crate::{
    cells::{self, TableColumn},
    kind::Kind,
    registry::Context,
    validation::Field,
};

const DATA_LIMIT_BYTES: usize = 1 << 20;

pub fn config_map() -> Kind {
    Kind::new("v1", "ConfigMap").validate(validate_config_map).columns([cells::name(), entry_count(), cells::age()])
}

pub fn secret() -> Kind {
    Kind::new("v1", "Secret")
        .defaults(|secret| {
            secret.set_default("type", "Opaque");
            for (key, text) in secret.remove_at("stringData").unwrap_or_default().entries() {
                secret.set_entry("data", key, STANDARD.encode(text.text()));
            }
        })
        .validate(validate_secret)
        .selectable(&["type"])
        .columns([cells::name(), cells::text("Type", "type"), entry_count(), cells::age()])
}

fn entry_count() -> TableColumn {
    cells::column("Data", "Number of entries.", |object| object["data"].entries().chain(object["binaryData"].entries()).count())
}

fn validate_config_map(config_map: &Field, old: Option<&Value>, _: &Context) {
    validate_immutable(config_map, old);
    let texts = config_map.at("data");
    let binary = config_map.at("binaryData");
    validate_keys(&texts);
    for (key, _) in binary.entries().filter(|(key, _)| texts.get(key).is_some()) {
        texts.key(key).invalid_value(key.as_str(), "duplicate of key present in binaryData");
    }
    validate_keys(&binary);
    if texts.entries().map(|(_, text)| text.text().len()).sum::<usize>() + decoded_size(&binary) > DATA_LIMIT_BYTES {
        config_map.key("").too_long(DATA_LIMIT_BYTES);
    }
}

fn validate_secret(secret: &Field, old: Option<&Value>, _: &Context) {
    if let Some(old) = old {
        secret.immutable(old, &["type"]);
    }
    validate_immutable(secret, old);
    let data = secret.at("data");
    validate_keys(&data);
    if decoded_size(&data) > DATA_LIMIT_BYTES {
        data.too_long(DATA_LIMIT_BYTES);
    }
    let lacks = |key: &&str| data.get(key).is_none();
    let require = |keys: [&'static str; 2]| {
        for key in keys.into_iter().filter(lacks) {
            data.key(key).missing("");
        }
    };
    match secret["type"].text().strip_prefix("kubernetes.io/").unwrap_or_default() {
        "service-account-token" => _ = secret.at("metadata.annotations").key("kubernetes.io/service-account.name").require(),
        "dockercfg" => validate_json_entry(&data.key(".dockercfg")),
        "dockerconfigjson" => validate_json_entry(&data.key(".dockerconfigjson")),
        "basic-auth" if lacks(&"username") && lacks(&"password") => require(["username", "password"]),
        "ssh-auth" => _ = data.key("ssh-privatekey").require(),
        "tls" => {
            require(["tls.crt", "tls.key"]);
            warn_without_pem(secret);
        }
        _ => {}
    }
}

fn validate_immutable(object: &Field, old: Option<&Value>) {
    let Some(old) = old.filter(|old| old["immutable"].flag()) else { return };
    for name in ["immutable", "data", "binaryData"].into_iter().filter(|name| object[name] != old[name]) {
        object.at(name).forbidden("field is immutable when `immutable` is set");
    }
}

fn validate_keys(map: &Field) {
    for (key, entry) in map.each_entry() {
        entry.syntax_of(key, names::is_config_map_key);
    }
}

/// The size of a map's values, which are in base64.
fn decoded_size(map: &Value) -> usize {
    map.entries().map(|(_, encoded)| encoded.text().trim_end_matches('=').len() * 3 / 4).sum()
}

fn validate_json_entry(entry: &Field) {
    if entry.is_null() {
        return entry.missing("");
    }
    let parsed = parse_json(&decode_base64(entry.text()).unwrap_or_default());
    // The parser's message could quote the secret.
    if !parsed.is_ok_and(|parsed| parsed.value.is_object() || parsed.value.is_null()) {
        entry.invalid_value("<secret contents redacted>", "must be a JSON object");
    }
}

fn warn_without_pem(secret: &Field) {
    let has_pem =
        |key| String::from_utf8_lossy(&decode_base64(secret["data"][key].text()).unwrap_or_default()).contains("-----BEGIN ");
    if let Some((_, input)) = [("tls.crt", "certificate"), ("tls.key", "key")].into_iter().find(|(key, _)| !has_pem(*key)) {
        secret.warn(format!("tls: failed to find any PEM data in {input} input"));
    }
}
