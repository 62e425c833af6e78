//! Exports spans to an OpenTelemetry collector, by OTLP over gRPC.

use std::collections::HashMap;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use opentelemetry::propagation::TextMapPropagator as _;
use opentelemetry::trace::{TraceContextExt as _, TracerProvider as _};
use opentelemetry::{Context, KeyValue};
use opentelemetry_otlp::WithExportConfig as _;
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::propagation::TraceContextPropagator;
use opentelemetry_sdk::trace::{Sampler, SdkTracerProvider, SpanData, SpanExporter};
use quorate_proto::trace::{self, Propagator, Span};
use tracing_opentelemetry::OpenTelemetrySpanExt as _;
use tracing_subscriber::filter::filter_fn;
use tracing_subscriber::{Layer, Registry};

/// How long a stopping process waits for the collector.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);
const TRACEPARENT: &str = "traceparent";

const INSTANCE: &str = "service.instance.id";

/// The node of this process, once it has started.
static NODE: OnceLock<String> = OnceLock::new();
static PROVIDER: OnceLock<SdkTracerProvider> = OnceLock::new();

/// Where traces go, and how many.
#[derive(Debug, Clone, PartialEq)]
pub struct TraceConfig {
    /// The URL of the collector.
    pub endpoint: String,
    /// The share of transactions that are traced if their client does not decide.
    pub sample: f64,
}

struct TraceContext;

impl Propagator for TraceContext {
    fn set_parent(&self, span: &Span, traceparent: &str) {
        let headers = HashMap::from([(TRACEPARENT.to_owned(), traceparent.to_owned())]);
        let parent = TraceContextPropagator::new().extract_with_context(&Context::new(), &headers);
        // Only a span that has been entered refuses a parent, and this one is new.
        let _ = span.set_parent(parent);
    }

    fn traceparent(&self, span: &Span) -> String {
        let (context, mut headers) = (span.context(), HashMap::new());
        if context.span().span_context().is_sampled() {
            TraceContextPropagator::new().inject_context(&context, &mut headers);
        }
        headers.remove(TRACEPARENT).unwrap_or_default()
    }
}

/// An exporter that logs when it begins to fail.
#[derive(Debug)]
struct Exporter {
    /// The exporter, and its resource until that names the node.
    otlp: tokio::sync::Mutex<(opentelemetry_otlp::SpanExporter, Option<Resource>)>,
    is_failing: AtomicBool,
}

impl SpanExporter for Exporter {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        let (otlp, unnamed) = &mut *self.otlp.lock().await;
        if let Some(node) = NODE.get()
            && let Some(resource) = unnamed.take()
        {
            // What the environment has set comes last, and stays.
            let named =
                Resource::builder_empty().with_attribute(KeyValue::new(INSTANCE, node.clone()));
            let given =
                resource.iter().map(|(key, value)| KeyValue::new(key.clone(), value.clone()));
            otlp.set_resource(&named.with_attributes(given).build());
        }
        let result = otlp.export(batch).await;
        if let (false, Err(error)) =
            (self.is_failing.swap(result.is_err(), Ordering::Relaxed), &result)
        {
            tracing::warn!(%error, "spans are dropped until --otlp-endpoint answers");
        }
        result
    }

    fn set_resource(&mut self, resource: &Resource) {
        let (otlp, unnamed) = self.otlp.get_mut();
        otlp.set_resource(resource);
        *unnamed = Some(resource.clone());
    }
}

/// Starts the export, within the runtime. The returned layer feeds it.
///
/// # Errors
/// The endpoint is no URL.
pub fn start(config: &TraceConfig) -> Result<impl Layer<Registry> + use<>, String> {
    let otlp = opentelemetry_otlp::SpanExporter::builder().with_tonic();
    let otlp = otlp.with_endpoint(&config.endpoint).build();
    let otlp = otlp.map_err(|error| format!("otlp-endpoint: {error}"))?;
    let service = std::env::var("OTEL_SERVICE_NAME").unwrap_or_else(|_| String::from("quorate"));
    let version = KeyValue::new("service.version", env!("CARGO_PKG_VERSION"));
    let provider = SdkTracerProvider::builder()
        .with_batch_exporter(Exporter {
            otlp: (otlp, None).into(),
            is_failing: AtomicBool::new(false),
        })
        .with_sampler(Sampler::ParentBased(Box::new(Sampler::TraceIdRatioBased(config.sample))))
        .with_resource(
            Resource::builder().with_service_name(service).with_attribute(version).build(),
        )
        .build();
    let tracer = PROVIDER.get_or_init(|| provider).tracer("quorate");
    trace::install(&TraceContext);
    let layer = tracing_opentelemetry::layer()
        .with_tracer(tracer)
        .with_context_activation(false)
        .with_tracked_inactivity(false)
        .with_location(false)
        .with_threads(false)
        .with_target(false);
    // Log events stay out, because they may quote keys and values.
    Ok(layer.with_filter(filter_fn(|metadata| metadata.target() == trace::TARGET)))
}

/// Names the node in the spans that are sent from now on.
pub fn name_node(node: quorate_proto::NodeId) {
    NODE.get_or_init(|| format!("node-{}", node.0));
}

/// Sends the spans that are still buffered.
pub fn flush() {
    if let Some(provider) = PROVIDER.get() {
        // The exporter has logged a failure.
        let _ = provider.shutdown_with_timeout(FLUSH_TIMEOUT);
    }
}
