//! Stands in for the certificates in a build without listeners.

use std::sync::Arc;

use stator_machine::socket::Dialer;
use stator_proto::v1::NodeSecurity;

use crate::config::NodeConfig;
use crate::dir::Identity;
use crate::errors::StartError;
use crate::metrics::Metrics;

pub(crate) enum Security {}

impl Security {
    pub(crate) fn open(_: &NodeConfig, _: &Identity) -> Result<Option<Arc<Self>>, StartError> {
        Ok(None)
    }

    pub(crate) fn dialer(_: Option<&Arc<Self>>, _: Option<&str>) -> Dialer {
        Dialer::default()
    }

    pub(crate) fn report(&self, _: &Metrics) -> NodeSecurity {
        match *self {}
    }
}
