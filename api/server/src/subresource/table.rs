//! The subresources that the server knows. A new one needs a row here, an entry in the table of types, which describes
//! it for discovery, and usually a file with its handler.

use futures::FutureExt;
use http::Method;
use trireme_kinds::registry::{Part, Resource};

use super::{binding, eviction, handler::Handler, log, pod_streams, proxy, scale, token};

/// The methods by which a client can ask for an upgrade. SPDY clients use POST, WebSocket clients GET.
static UPGRADES: &[Method] = &[Method::GET, Method::POST];

/// The resource (`*` for all), the name of the subresource, and its handler.
static SUBRESOURCES: &[(&str, &str, Handler)] = &[
    ("*", "status", Handler::Part(Part::Status)),
    (
        "*",
        "scale",
        Handler::Document(&[
            (Method::GET, |server, request| scale::get(server, request).boxed()),
            (Method::PUT, |server, request| scale::update(server, request).boxed()),
            (Method::PATCH, |server, request| scale::patch(server, request).boxed()),
        ]),
    ),
    ("certificatesigningrequests", "approval", Handler::Part(Part::Approval)),
    ("namespaces", "finalize", Handler::Part(Part::Finalize)),
    ("nodes", "proxy", Handler::Proxy(|server, request, body| proxy::node(server, request, body).boxed())),
    ("serviceaccounts", "token", Handler::Document(&[(Method::POST, |server, request| token::create(server, request).boxed())])),
    ("services", "proxy", Handler::Proxy(|server, request, body| proxy::service(server, request, body).boxed())),
    ("pods", "proxy", Handler::Proxy(|server, request, body| proxy::pod(server, request, body).boxed())),
    ("pods", "attach", Handler::Stream(UPGRADES, |server, request, _| pod_streams::attach(server, request).boxed())),
    ("pods", "exec", Handler::Stream(UPGRADES, |server, request, _| pod_streams::exec(server, request).boxed())),
    ("pods", "portforward", Handler::Stream(UPGRADES, |server, request, _| pod_streams::port_forward(server, request).boxed())),
    ("pods", "log", Handler::Stream(&[Method::GET], |server, request, _| log::log(server, request).boxed())),
    ("pods", "binding", Handler::Document(&[(Method::POST, |server, request| binding::bind(server, request).boxed())])),
    ("pods", "eviction", Handler::Document(&[(Method::POST, |server, request| eviction::evict(server, request).boxed())])),
    ("pods", "ephemeralcontainers", Handler::Part(Part::EphemeralContainers)),
    ("pods", "resize", Handler::Part(Part::Resize)),
];

/// The handler of a subresource, if the kind has it.
pub fn find(resource: &Resource, name: &str) -> Option<&'static Handler> {
    resource.subresource(name)?;
    let matches = |plural: &str| plural == "*" || resource.plural == plural;
    SUBRESOURCES.iter().find(|(plural, subresource, _)| *subresource == name && matches(plural)).map(|(_, _, handler)| handler)
}

#[cfg(test)]
mod tests {
    use trireme_kinds::builtin;

    use super::*;
    use crate::http::router::path::verb_of;

    /// The verbs of discovery must be those that the server carries out.
    #[test]
    fn every_subresource_of_a_kind_has_a_handler() {
        for resource in builtin::default_registry().iter() {
            for subresource in &resource.subresources {
                let name = format!("{}/{}", resource.plural, subresource.name);
                let handler = find(resource, subresource.name).unwrap_or_else(|| panic!("{name} has no handler"));
                let verbs: Vec<&str> = subresource.verbs.iter().map(AsRef::as_ref).collect();
                let expected = match handler {
                    Handler::Part(Part::Finalize) => vec!["update"],
                    Handler::Part(_) => vec!["get", "patch", "update"],
                    Handler::Proxy(_) => vec!["create", "delete", "get", "patch", "update"],
                    Handler::Stream(methods, _) => verbs_of(methods.iter()),
                    Handler::Document(methods) => verbs_of(methods.iter().map(|(method, _)| method)),
                };
                assert_eq!(verbs, expected, "{name}");
            }
        }
    }

    fn verbs_of<'a>(methods: impl Iterator<Item = &'a Method>) -> Vec<&'static str> {
        let mut verbs: Vec<&str> = methods.map(verb_of).collect();
        verbs.sort_unstable();
        verbs
    }
}
