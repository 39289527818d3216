//! The requests between agents.

use std::sync::Mutex;

use mingle::Cluster;
use mingle::messaging::{CodecRequest, OnlyPostcard, Requests};
use mingle::sync::lock;
use serde::{Deserialize, Serialize};

/// The questions of members. They wait while the agent starts, so that it is not taken for another program.
pub struct Questions(Mutex<Option<(Requests<Examine>, Requests<Diagnose>)>>);

impl Questions {
    pub fn new(cluster: &Cluster) -> Self {
        Self(Mutex::new(Some((cluster.requests(), cluster.requests()))))
    }

    pub(super) fn take(&self) -> Option<(Requests<Examine>, Requests<Diagnose>)> {
        lock(&self.0).take()
    }
}

#[derive(Serialize, Deserialize)]
pub(super) struct Examine {
    /// Selects the members whose paths each agent tests.
    pub(super) seed: u64,
}

impl CodecRequest for Examine {
    const NAME: &'static str = "mingle/examine";
    /// A report in JSON, so that it can get new fields.
    type Response = String;
    type Codec = OnlyPostcard;
}

#[derive(Serialize, Deserialize)]
pub(super) struct Diagnose;

impl CodecRequest for Diagnose {
    const NAME: &'static str = "mingle/diagnose";
    /// A `DiagnosticsView` in JSON, so that it can get new fields.
    type Response = String;
    type Codec = OnlyPostcard;
}
