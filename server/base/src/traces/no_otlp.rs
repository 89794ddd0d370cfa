//! Without the feature `otlp`, no tracer and no trace can exist.

use std::sync::Arc;

use crate::config::NodeConfig;
use crate::errors::{StartError, refused};
use crate::metrics::{Metrics, Outcome};

pub enum Tracer {}

impl Tracer {
    pub fn open(
        config: &NodeConfig,
        _: u64,
        _: &Arc<Metrics>,
    ) -> Result<Option<Arc<Self>>, StartError> {
        let why = "this build cannot send traces (otlp_endpoint): build it with `--features otlp`";
        config.otlp_endpoint.as_ref().map_or(Ok(None), |_| Err(refused(why)))
    }

    pub fn start<'a>(&self, _: impl Fn(&str) -> Option<&'a str>, _: u64) -> Option<Arc<Trace>> {
        match *self {}
    }

    pub fn problem(&self) -> Option<String> {
        match *self {}
    }

    pub fn close(&self) {
        match *self {}
    }
}

#[derive(Debug)]
pub enum Trace {}

impl Trace {
    pub fn describe(&self, _: &'static str, _: &str, _: &str, _: Outcome) {
        match *self {}
    }

    pub fn stage(&self, _: &'static str, _: u64, _: u64) {
        match *self {}
    }

    pub fn forward(&self, _: u64, _: String) -> Self {
        match *self {}
    }

    pub fn as_parent(&self) -> String {
        match *self {}
    }
}
