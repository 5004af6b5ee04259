//! Sends the spans of requests, reconciles and pods to an OpenTelemetry collector.

use anyhow::{Context, Result, ensure};
use clap::Args;
use opentelemetry::trace::TracerProvider;
use opentelemetry_otlp::{SpanExporter, WithExportConfig};
use opentelemetry_sdk::{
    Resource,
    trace::{Sampler, SdkTracerProvider},
};
use serde::Serialize;
use tracing_subscriber::{Layer, Registry, filter::filter_fn};

pub const DEFAULT_RATIO: f64 = 0.01;

#[derive(Clone, Debug, Args, Serialize)]
#[serde(rename_all = "kebab-case")]
pub struct SpanArgs {
    /// Send spans to the OpenTelemetry collector at this address, with OTLP over gRPC and without TLS.
    #[arg(long, env = "TRIREME_TRACING_ENDPOINT", value_name = "HOST:PORT")]
    pub tracing_endpoint: Option<String>,
    /// The share of traces to sample, from 0 to 1.
    #[arg(long, env = "TRIREME_TRACING_RATIO", value_name = "SHARE", default_value_t = DEFAULT_RATIO)]
    pub tracing_ratio: f64,
}

/// `None` without an endpoint. Spans that the collector does not take in time are dropped.
pub fn layer(args: &SpanArgs) -> Result<Option<impl Layer<Registry> + use<>>> {
    ensure!((0.0..=1.0).contains(&args.tracing_ratio), "--tracing-ratio must be between 0 and 1");
    let Some(endpoint) = &args.tracing_endpoint else { return Ok(None) };
    let address = endpoint.strip_prefix("http://").unwrap_or(endpoint);
    let has_port = address.parse::<http::uri::Authority>().is_ok_and(|address| address.port().is_some());
    ensure!(has_port, "--tracing-endpoint must be a host and a port, such as localhost:4317, not `{endpoint}`");
    let exporter = SpanExporter::builder().with_tonic().with_endpoint(format!("http://{address}")).build();
    let provider = SdkTracerProvider::builder()
        .with_batch_exporter(exporter.context("cannot set up the export of spans")?)
        .with_sampler(Sampler::ParentBased(Box::new(Sampler::TraceIdRatioBased(args.tracing_ratio))))
        .with_resource(Resource::builder().with_service_name("trireme").build())
        .build();
    let is_own_span = filter_fn(|metadata| metadata.is_span() && metadata.target().starts_with("trireme"));
    Ok(Some(tracing_opentelemetry::layer().with_tracer(provider.tracer("trireme")).with_filter(is_own_span)))
}
