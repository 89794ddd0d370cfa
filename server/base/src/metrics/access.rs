//! The metrics of certificates, keys, limits and the audit log.

use prometheus_client::metrics::counter::Counter;
use stator_proto::v1::NodeSecurity;

use super::{Level, Registration};

/// Counts who is refused, and shows what needs an operator.
pub struct AccessMetrics {
    pub unrecognized: Counter,
    pub denied: Counter,
    pub insecure: Counter,
    pub over_rate: Counter,
    pub over_throughput: Counter,
    pub audit_lines: Counter,
    pub lost_audit_lines: Counter,
    requires_tls: Level,
    plain_connections: Level,
    expiry_seconds: Level,
    expires_soon: Level,
    problems: Level,
}

impl AccessMetrics {
    pub(super) fn register(t: &mut Registration<'_>) -> Self {
        let [over_rate, over_throughput] = t.labelled(
            "limited_requests",
            "Requests refused for the rate of their key, or for the throughput of their table",
            "limit",
            ["rate", "throughput"],
        );
        Self {
            unrecognized: t.counter(
                "unrecognized_requests",
                "Requests refused for lack of TLS, a valid key or a valid certificate",
            ),
            denied: t.counter("denied_requests", "Requests that their caller may not make"),
            insecure: t.counter(
                "insecure_requests",
                "Requests without TLS or without a key, served during the switch to TLS",
            ),
            over_rate,
            over_throughput,
            audit_lines: t.counter("audit_lines", "Lines written to the audit log"),
            lost_audit_lines: t.counter(
                "audit_lost_lines",
                "Lines left out of the audit log or its copy of changes, because they came too fast or the disk failed",
            ),
            requires_tls: t.level("tls_required", "Whether this node refuses plain connections"),
            plain_connections: t.level(
                "plain_connections",
                "Open connections without TLS, during the switch to TLS",
            ),
            expiry_seconds: t.level(
                "certificate_expiry_seconds",
                "When this node's first certificate expires, in seconds since the Unix epoch",
            ),
            expires_soon: t.level(
                "certificate_expires_soon",
                "Whether a certificate of this node expires within two weeks",
            ),
            problems: t.level(
                "security_problems",
                "Problems with certificates or keys, which `stator status` names",
            ),
        }
    }

    pub fn set(&self, report: &NodeSecurity, now_ms: u64) {
        self.requires_tls.set(report.requires_tls.into());
        self.plain_connections.set(report.plain_connections);
        self.expiry_seconds.set(report.first_expiry_ms / 1000);
        self.expires_soon.set(report.expires_soon(now_ms).into());
        self.problems.set(report.problems.len() as u64);
    }
}
