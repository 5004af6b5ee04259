//! The volumes whose files come from the API: ConfigMaps, Secrets, the downward API, tokens and certificates.

use std::collections::HashSet;

use trireme_schema::json::Json;

use super::environment;
use crate::validation::Field;

const DAY_SECONDS: i64 = 24 * 3600;
const CERTIFICATE_PATHS: &[&str] = &["credentialBundlePath", "keyPath", "certificateChainPath"];

/// The keys of the ConfigMap or Secret whose name is in this field.
pub fn keys(source: &Field, name_field: &str) {
    source.at(name_field).require();
    source.at("defaultMode").file_mode();
    for item in source.at("items").each() {
        item.at("key").require();
        item.at("path").projected_path();
        item.at("mode").file_mode();
    }
}

pub fn downward_api(source: &Field) {
    source.at("defaultMode").file_mode();
    for file in source["items"].items().iter().map(|item| source.with(item)) {
        file.at("path").projected_path();
        for selector in file.given("fieldRef").iter() {
            environment::pod_field(selector, environment::FILE_FIELDS);
        }
        match (file.has("fieldRef"), file.given("resourceFieldRef")) {
            (true, None) => {}
            (true, Some(_)) => {
                file.invalid_value("resource", "fieldRef and resourceFieldRef can not be specified simultaneously")
            }
            (false, Some(selector)) if selector.has("containerName") => environment::resource_field(&selector),
            (false, Some(selector)) => selector.at("containerName").missing(""),
            (false, None) => file.missing("one of fieldRef and resourceFieldRef is required"),
        }
        file.at("mode").file_mode();
    }
}

pub fn projected(volume: &Field) {
    volume.at("defaultMode").file_mode();
    let mut seen = HashSet::new();
    for item in volume.at("sources").each() {
        for name in ["secret", "configMap", "downwardAPI", "serviceAccountToken", "clusterTrustBundle", "podCertificate"] {
            let Some(source) = item.given(name) else { continue };
            match name {
                "secret" | "configMap" => keys(&source, "name"),
                "downwardAPI" => downward_api(&source),
                "clusterTrustBundle" => trust_bundle(&source),
                "podCertificate" => certificate(&source),
                _ => token(&source, volume),
            }
            let own_paths = source.each_given(if name == "clusterTrustBundle" { &["path"] } else { CERTIFICATE_PATHS });
            let paths =
                source.value()["items"].items().iter().map(|file| file["path"].text()).chain(own_paths.map(|path| path.text()));
            for path in paths.filter(|path| !path.is_empty() && !seen.insert(*path)) {
                let shown = if matches!(name, "secret" | "configMap") { source["name"].text() } else { path };
                volume.invalid_value(shown, "conflicting duplicate paths");
            }
        }
        if item.entries().count() > 1 {
            item.forbidden("may not specify more than 1 volume type per source");
        }
    }
}

fn token(token: &Field, volume: &Field) {
    let seconds = token.at("expirationSeconds");
    seconds.not_below(600, "may not specify a duration less than 10 minutes");
    seconds.not_above(1 << 32, "may not specify a duration larger than 2^32 seconds");
    volume.with(token).at("path").projected_path();
}

fn trust_bundle(source: &Field) {
    match (source.given("name"), source.given("signerName")) {
        (None, None) => source.missing("either name or signerName must be specified"),
        (Some(_), Some(_)) => source.invalid("only one of name and signerName may be used"),
        (Some(name), None) => {
            name.trust_bundle_name(name.text().rsplit_once(':').map_or("", |(signer, _)| signer));
            for it in source.given("labelSelector").iter() {
                it.invalid("labelSelector must be unset if name is specified");
            }
        }
        (None, Some(signer)) => {
            signer.signer_name();
            source.at("labelSelector").label_selector();
        }
    }
    source.at("path").projected_path();
}

fn certificate(source: &Field) {
    source.at("signerName").signer_name();
    source.at("userAnnotations").user_annotations();
    source.at("keyType").one_of(&["RSA3072", "RSA4096", "ECDSAP256", "ECDSAP384", "ECDSAP521", "ED25519"]);
    if let Some(seconds) = source.given("maxExpirationSeconds") {
        let domain = source["signerName"].text().split('/').next().unwrap_or_default();
        let limit = if domain == "kubernetes.io" || domain.ends_with(".kubernetes.io") { DAY_SECONDS } else { 91 * DAY_SECONDS };
        seconds.not_below(3600, "if provided, maxExpirationSeconds must be >= 3600");
        seconds.not_above(limit, &format!("if provided, maxExpirationSeconds must be <= {limit}"));
    }
    for path in source.each_given(CERTIFICATE_PATHS) {
        path.projected_path();
    }
    if source.each_given(CERTIFICATE_PATHS).next().is_none() {
        source.missing("specify at least one of credentialBundlePath, keyPath, and certificateChainPath");
    }
}
