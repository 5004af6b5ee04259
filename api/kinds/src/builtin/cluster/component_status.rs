//! ComponentStatus: the health of the control plane. The API server finds it out for each request.

use serde_json::Value;
use trireme_schema::json::Json;

use crate::{cells, kind::Kind};

pub fn kind() -> Kind {
    let text = |name: &'static str| move |component: &Value| component["conditions"][0][name].text().to_owned();
    Kind::new("v1", "ComponentStatus").deprecated("v1 ComponentStatus is deprecated in v1.19+").columns([
        cells::name(),
        cells::column("Status", "Whether the component works.", health_cell),
        cells::column("Message", "The result of the health check.", text("message")),
        cells::column("Error", "Why the health check could not be made.", text("error")),
    ])
}

fn health_cell(component: &Value) -> &'static str {
    if component["conditions"][0]["status"] == "True" { "Healthy" } else { "Unhealthy" }
}
