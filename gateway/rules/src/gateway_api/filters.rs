//! The filters of routes that name no other object.

use http::{HeaderValue, uri::PathAndQuery};
use serde_json::Value;
use trireme_schema::json::Json;

use crate::{
    error::{RuleError, ValueError},
    table::{Cors, Filter, HeaderChanges, PathChange, Redirect, changeable_header},
};

const CORS_MAX_AGE_SECONDS: u32 = 5;

/// `None` for a type that is not among these.
pub fn read(filter: &Value) -> Option<Result<Filter, RuleError>> {
    Some(match filter["type"].text() {
        "RequestHeaderModifier" => header_changes(&filter["requestHeaderModifier"]).map(Filter::RequestHeaders),
        "ResponseHeaderModifier" => header_changes(&filter["responseHeaderModifier"]).map(Filter::ResponseHeaders),
        "RequestRedirect" => redirect(&filter["requestRedirect"]),
        "URLRewrite" => {
            let rewrite = &filter["urlRewrite"];
            path_change(&rewrite["path"]).map(|path| Filter::Rewrite { hostname: text(&rewrite["hostname"]), path })
        }
        "CORS" => Ok(cors(&filter["cors"])),
        _ => return None,
    })
}

fn text(value: &Value) -> Option<String> {
    value.as_str().map(str::to_owned)
}

fn header(header: &Value) -> Result<(String, String), ValueError> {
    let name = changeable_header(header["name"].text())?;
    let value = header["value"].text();
    if HeaderValue::try_from(value).is_err() {
        return Err(ValueError::ControlCharacterInHeader(name));
    }
    Ok((name, value.to_owned()))
}

fn header_changes(changes: &Value) -> Result<HeaderChanges, RuleError> {
    Ok(HeaderChanges {
        set: changes["set"].items().iter().map(header).collect::<Result<_, _>>()?,
        add: changes["add"].items().iter().map(header).collect::<Result<_, _>>()?,
        remove: changes["remove"].texts().map(changeable_header).collect::<Result<_, _>>()?,
    })
}

fn redirect(redirect: &Value) -> Result<Filter, RuleError> {
    Ok(Filter::Redirect(Redirect {
        scheme: text(&redirect["scheme"]),
        hostname: text(&redirect["hostname"]),
        port: redirect["port"].as_u64().and_then(|port| port.try_into().ok()),
        path: path_change(&redirect["path"])?,
        code: redirect["statusCode"].as_u64().and_then(|code| code.try_into().ok()).unwrap_or(302),
    }))
}

fn valid_path(path: &str) -> Result<String, RuleError> {
    let is_valid =
        path.is_empty() || (path.starts_with('/') && PathAndQuery::try_from(path).is_ok_and(|parsed| parsed.path() == path));
    if is_valid { Ok(path.to_owned()) } else { Err(RuleError::InvalidPath(path.to_owned())) }
}

fn path_change(change: &Value) -> Result<Option<PathChange>, RuleError> {
    match change["type"].text() {
        "" => Ok(None),
        "ReplaceFullPath" => Ok(Some(PathChange::Whole(valid_path(change["replaceFullPath"].text())?))),
        "ReplacePrefixMatch" => Ok(Some(PathChange::Prefix(valid_path(change["replacePrefixMatch"].text())?))),
        other => Err(RuleError::Unsupported { feature: "path modifier", name: other.to_owned() }),
    }
}

fn cors(cors: &Value) -> Filter {
    Filter::Cors(Cors {
        origins: cors["allowOrigins"].texts().map(str::to_lowercase).collect(),
        methods: cors["allowMethods"].texts().map(str::to_owned).collect(),
        headers: cors["allowHeaders"].texts().map(str::to_owned).collect(),
        exposed_headers: cors["exposeHeaders"].texts().map(str::to_owned).collect(),
        allows_credentials: cors["allowCredentials"].flag(),
        max_age_seconds: cors["maxAge"].as_u64().and_then(|seconds| seconds.try_into().ok()).unwrap_or(CORS_MAX_AGE_SECONDS),
        is_like_nginx: false,
    })
}
