//! The file of static tokens, and anonymous requests.

use http::Method;
use serde_json::json;
use trireme_apiserver::{AuthenticationFile, RequestContext, TokenFile, WatchedFile, WatchedFiles};

use super::{file, server_with, token_review, user};

#[tokio::test]
async fn tokens_follow_their_file_unless_it_has_an_error() {
    let (tokens, files) = (file("one,ann,1,\"dev,\"\"ops\"\"\"\r\n\n,nobody,\n#old,bob,2\n"), WatchedFiles::default());
    let loaded = files.load(tokens.path(), TokenFile::parse).unwrap();
    let server = server_with(|config| (config.files, config.authentication.token_file) = (files.clone(), Some(loaded))).await;
    let ann = json!({ "username": "ann", "uid": "1", "groups": ["dev", "\"ops\"", "system:authenticated"] });
    assert_eq!(user(&server, "one").await, ann);
    for wrong in ["on", "one1", "ONE", "#old", "old", "ann"] {
        assert!(user(&server, wrong).await.is_null(), "{wrong}");
    }
    let accepted = json!({ "authenticated": true, "user": ann, "audiences": ["api"] });
    assert_eq!(token_review(&server, "one", &["vault", "api"]).await, accepted);
    assert_eq!(token_review(&server, "one", &["vault"]).await, json!({ "user": {}, "error": "invalid bearer token" }));

    for (content, valid, refused, metric) in [("two,bob,2\nthree", "one", "two", 1), ("two,bob,2", "two", "one", 0)] {
        // Renamed, because the server also reloads by itself.
        file(content).persist(tokens.path()).unwrap();
        files.reload();
        assert!(user(&server, valid).await.is_object() && user(&server, refused).await.is_null(), "{content}");
        assert!(
            server.api.metrics_text().contains(&format!("apiserver_config_file_invalid{{file={:?}}} {metric}", tokens.path()))
        );
    }
}

#[test]
fn errors_name_the_line_but_not_the_token() {
    for line in ["s3cret,ann", "s3cret,,1", "s3cret,ann,1,\"dev", "s3cret,a\"n\"n,1"] {
        let error = TokenFile::parse(&format!("a,b,c\n{line}")).err().expect(line).to_string();
        assert!(error.starts_with("line 2 ") && !error.contains("s3cret"), "{error}");
    }
}

#[tokio::test]
async fn anonymous_requests_can_be_limited_or_refused() {
    for (is_refused_by_flag, in_file, expected) in [
        (false, "null", [200, 200, 403]),
        (true, "{enabled: true}", [401, 401, 401]),
        (false, "{enabled: false}", [401, 401, 401]),
        (false, "{enabled: true, conditions: [{path: /livez}, {path: /api}]}", [200, 401, 401]),
    ] {
        let text = format!("apiVersion: apiserver.config.k8s.io/v1\nkind: AuthenticationConfiguration\nanonymous: {in_file}");
        let server = server_with(|config| {
            config.authentication.refuses_anonymous = is_refused_by_flag;
            config.authentication.file = Some(WatchedFile::fixed(AuthenticationFile::parser()(&text).unwrap()));
        })
        .await;
        for (path, code) in ["/livez", "/version", "/api/v1/pods"].into_iter().zip(expected) {
            assert_eq!(
                server.send_as(RequestContext::anonymous(), Method::GET, path, &[], "").await.code,
                code,
                "{in_file} {path}"
            );
            assert_eq!(server.get(path).await.code, 200);
        }
    }
}
