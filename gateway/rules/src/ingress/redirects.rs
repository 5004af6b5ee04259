//! The annotations that rewrite a path or redirect a client.

use http::uri::PathAndQuery;

use super::entries::PathEntry;
use crate::{
    annotations::{Annotations, template},
    error::ValueError,
    table::{Filter, PathChange},
};

/// What nginx puts before a path in a redirect.
const OWN_ORIGIN: &str = "$pass_access_scheme://$best_http_host";

pub struct Redirects<'a> {
    /// As it is written, even if it is invalid.
    written_target: Option<&'a str>,
    rewrite: Vec<Filter>,
    /// For all requests.
    pub redirect: Option<Filter>,
    /// For the path `/` of the hosts.
    pub app_root: Option<Filter>,
    pub with_tls_to_https: bool,
    pub always_to_https: bool,
    origin: &'static str,
}

impl<'a> Redirects<'a> {
    pub fn read(annotations: &mut Annotations<'a>) -> Redirects<'a> {
        let origin = if annotations.is_on("relative-redirects") { "" } else { OWN_ORIGIN };
        let written_target = annotations.peek("rewrite-target");
        let mut rewrite = Vec::from_iter(annotations.try_read("rewrite-target", rewrite_filter));
        match annotations.template("x-forwarded-prefix") {
            Some(_) if written_target.is_none() => annotations.unused("x-forwarded-prefix", "it needs rewrite-target"),
            Some(prefix) => rewrite.push(Filter::SetRequestHeaders(vec![("x-forwarded-prefix".to_owned(), prefix)])),
            None => {}
        }
        let temporal = redirect(annotations, "temporal-redirect", 302, origin);
        let permanent = redirect(annotations, "permanent-redirect", 301, origin);
        let app_root = annotations.try_read("app-root", |path| match path {
            "/" => Err(ValueError::RootRedirectsToItself),
            _ if path.starts_with('/') => template(&format!("{OWN_ORIGIN}{path}")),
            _ => Err(ValueError::RelativePath),
        });
        Redirects {
            written_target,
            rewrite,
            redirect: temporal.or(permanent),
            app_root: app_root.map(|url| Filter::RedirectTo { url, code: 302, keeps_query: false }),
            with_tls_to_https: annotations.flag("ssl-redirect").unwrap_or(true),
            always_to_https: annotations.is_on("force-ssl-redirect"),
            origin,
        }
    }

    /// ingress-nginx rewrites nothing if the path equals the target. Even a target that is invalid makes the other paths
    /// expressions.
    pub fn rewrites(&self, entry: &PathEntry<'_>) -> bool {
        entry.path.is_some() && self.written_target.is_some_and(|target| target != entry.written())
    }

    pub fn rewrite_to_url(&self) -> Option<&Filter> {
        self.rewrite.iter().find(|filter| matches!(filter, Filter::RedirectTo { .. }))
    }

    pub fn all_filters(&self) -> Vec<&Filter> {
        self.rewrite.iter().chain(&self.redirect).chain(&self.app_root).collect()
    }

    pub fn rewrite_filters(&self, entry: &PathEntry<'_>) -> &[Filter] {
        if self.rewrites(entry) { &self.rewrite } else { &[] }
    }

    /// nginx's response to `/docs` if there is only the path `/docs/`.
    pub fn to_directory(&self) -> Filter {
        Filter::RedirectTo { url: format!("{}$uri/", self.origin), code: 301, keeps_query: true }
    }
}

/// A target that is a URL redirects.
fn rewrite_filter(target: &str) -> Result<Filter, ValueError> {
    let target = template(target)?;
    if ["http://", "https://", "$scheme"].iter().any(|start| target.starts_with(start)) {
        return Ok(Filter::RedirectTo {
            keeps_query: !target.ends_with('?'),
            url: target.trim_end_matches('?').to_owned(),
            code: 302,
        });
    }
    if !target.starts_with(['/', '$']) || PathAndQuery::try_from(format!("/{target}")).is_err() {
        return Err(ValueError::InvalidRewriteTarget(target));
    }
    Ok(Filter::Rewrite { hostname: None, path: Some(PathChange::Template(target)) })
}

fn redirect(annotations: &mut Annotations<'_>, name: &str, usual_code: u16, origin: &str) -> Option<Filter> {
    let url = annotations.template(name)?;
    let code = annotations.code(&format!("{name}-code"), 300, 308).unwrap_or(usual_code);
    let url = if url.starts_with('/') { format!("{origin}{url}") } else { url };
    Some(Filter::RedirectTo { url, code, keeps_query: false })
}
