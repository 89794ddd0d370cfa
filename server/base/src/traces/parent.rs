//! Reads the caller's span from W3C's `traceparent`, or from X-Ray's `X-Amzn-Trace-Id`.

use opentelemetry::trace::{SpanContext, SpanId, SpanKind, TraceFlags, TraceId, TraceState};
use opentelemetry_sdk::trace::{SamplingDecision, ShouldSample};

/// `None` if neither header is valid. `sampler` decides about a trace if the caller has not.
pub(super) fn of_headers<'a>(
    header: impl Fn(&str) -> Option<&'a str>,
    sampler: &dyn ShouldSample,
) -> Option<SpanContext> {
    header("traceparent").and_then(of_w3c).or_else(|| of_x_ray(header("x-amzn-trace-id")?, sampler))
}

/// Reads `00-TRACE-SPAN-FLAGS`.
fn of_w3c(text: &str) -> Option<SpanContext> {
    let mut parts = text.trim().split('-');
    let [version, trace, span, flags] = std::array::from_fn(|_| parts.next().unwrap_or_default());
    hex(version, 2).filter(|version| *version != 0xff)?;
    context(hex(trace, 32)?, hex(span, 16)?, hex(flags, 2)? & 1 == 1)
}

/// Reads `Root=1-TIME-RANDOM;Parent=SPAN;Sampled=1`. A load balancer sends only the root, whose
/// random part then stands for the missing span.
fn of_x_ray(text: &str, sampler: &dyn ShouldSample) -> Option<SpanContext> {
    let field = |name| text.split(';').find_map(|field| field.trim().strip_prefix(name));
    let (time, random) = field("Root=1-")?.split_once('-')?;
    let (time, random) = (hex(time, 8)?, hex(random, 24)?);
    let span = field("Parent=").map_or(Some(random), |span| hex(span, 16))?;
    let trace = time << 96 | random;
    let is_sampled = match field("Sampled=") {
        Some(flag @ ("0" | "1")) => flag == "1",
        _ => {
            let as_root =
                sampler.should_sample(None, trace.into(), "", &SpanKind::Server, &[], &[]);
            as_root.decision == SamplingDecision::RecordAndSample
        }
    };
    context(trace, span, is_sampled)
}

fn hex(text: &str, digits: usize) -> Option<u128> {
    let is_hex = text.len() == digits && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    u128::from_str_radix(text, 16).ok().filter(|_| is_hex)
}

fn context(trace: u128, span: u128, is_sampled: bool) -> Option<SpanContext> {
    let flags = TraceFlags::default().with_sampled(is_sampled);
    let (trace, span) = (TraceId::from(trace), SpanId::from(span as u64));
    Some(SpanContext::new(trace, span, flags, true, TraceState::NONE)).filter(SpanContext::is_valid)
}

#[cfg(test)]
mod tests {
    use opentelemetry_sdk::trace::Sampler;
    use proptest::prelude::*;

    use super::*;

    fn read(name: &str, value: &str) -> Option<(String, String, bool)> {
        let sampler = Sampler::ParentBased(Box::new(Sampler::TraceIdRatioBased(0.25)));
        let span = of_headers(|wanted| (wanted == name).then_some(value), &sampler)?;
        Some((span.trace_id().to_string(), span.span_id().to_string(), span.is_sampled()))
    }

    #[test]
    fn the_sampler_decides_about_the_traces_of_a_load_balancer() {
        for rest in ["", ";Sampled=?", ";Parent=53995c3f42cd8ad8"] {
            let headers =
                (0..16_u64).map(|n| format!("Root=1-67891233-{:024x}{rest}", n << 60 | 9));
            let sampled = headers.filter(|it| read("x-amzn-trace-id", it).expect("a span").2);
            assert_eq!(sampled.count(), 4, "{rest}");
        }
    }

    proptest! {
        #[test]
        fn both_headers_name_the_same_span(trace in 1..u128::MAX, span in 1..u64::MAX, is_sampled: bool) {
            let (trace, span, flag) = (format!("{trace:032x}"), format!("{span:016x}"), u8::from(is_sampled));
            let x_ray = format!("Self=1-0-0; Root=1-{}-{};Parent={span};Sampled={flag}", &trace[..8], &trace[8..]);
            let w3c = format!("00-{trace}-{span}-0{flag}");
            prop_assert_eq!(read("traceparent", &w3c), Some((trace, span, is_sampled)));
            prop_assert_eq!(read("x-amzn-trace-id", &x_ray), read("traceparent", &w3c));
        }

        #[test]
        fn other_texts_name_no_span(text in "(Root=1-|00-)?[-+;=0aé]{0,30}") {
            prop_assert_eq!(read("traceparent", &text).or(read("x-amzn-trace-id", &text)), None);
        }
    }
}
