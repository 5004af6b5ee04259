//! The probes and life-cycle hooks of a container.

use serde_json::Value;
use trireme_schema::{
    json::Json,
    types::{self, Scalar, Type},
};

use crate::validation::Field;

const GRACE: &str = "terminationGracePeriodSeconds";
const COUNTS: &[&str] = &["initialDelaySeconds", "timeoutSeconds", "periodSeconds", "successThreshold", "failureThreshold"];

pub fn validate(container: &Field, spec: &Value) {
    for hook in container.each_given(&["lifecycle.postStart", "lifecycle.preStop"]) {
        handler(&hook, spec);
    }
    for signal in container.given("lifecycle.stopSignal").iter() {
        stop_signal(signal, spec);
    }
    for name in ["livenessProbe", "readinessProbe", "startupProbe"] {
        let Some(probe) = container.given(name) else { continue };
        handler(&probe, spec);
        probe.all_non_negative(COUNTS);
        probe.at(GRACE).not_below(1, "must be greater than 0");
        if name == "readinessProbe" {
            for grace in probe.given(GRACE).iter() {
                grace.invalid("must not be set for readinessProbes");
            }
        } else if probe["successThreshold"] != 1 {
            probe.at("successThreshold").invalid("must be 1");
        }
    }
}

fn handler(handler: &Field, spec: &Value) {
    let mut given =
        ["exec", "httpGet", "tcpSocket", "grpc", "sleep"].into_iter().filter_map(|name| Some((name, handler.given(name)?)));
    match given.next() {
        None => handler.missing("must specify a handler type"),
        Some(("exec", action)) => _ = action.at("command").require(),
        Some(("httpGet", action)) => http_get(&action),
        Some(("sleep", action)) => {
            let seconds = action["seconds"].int();
            let grace = spec[GRACE].int();
            if !(0..=grace).contains(&seconds) {
                action.invalid_value(seconds, format!("must be non-negative and less than {GRACE} ({grace})"));
            }
        }
        Some((_, action)) => action.at("port").port(),
    }
    for (_, action) in given {
        action.forbidden("may not specify more than 1 handler type");
    }
}

fn http_get(action: &Field) {
    action.at("port").port();
    action.at("scheme").one_of(&["HTTP", "HTTPS"]);
    for name in action["httpHeaders"].items().iter().map(|header| header["name"].text()) {
        if name.is_empty() || !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-') {
            let why = "a valid HTTP header must consist of alphanumeric characters or '-' (e.g. 'X-Header-Name', regex used for \
                       validation is '[-A-Za-z0-9]+')";
            action.at("httpHeaders").invalid_value(name, why);
        }
    }
}

fn stop_signal(signal: &Field, spec: &Value) {
    match (spec.at("os.name").as_str(), types::named("core.v1.Lifecycle").unwrap_or_default().child("stopSignal")) {
        (None, _) => signal.forbidden("may not be set for containers with empty `spec.os.name`"),
        (Some("windows"), _) => signal.one_of(&["SIGKILL", "SIGTERM"]),
        (Some("linux"), Some(Type::Scalar(Scalar::Enum(signals)))) => signal.one_of(&signals.values),
        _ => {}
    }
}
