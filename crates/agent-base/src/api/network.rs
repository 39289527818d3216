//! Round-trip times and direct ways between members.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::MissingMember;

/// The round-trip time between two members.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct RttView {
    /// The name of one member.
    pub member: String,
    /// The name of the other one.
    pub other: String,
    /// The time in milliseconds.
    pub rtt_ms: f64,
    /// `true` if one of the two has measured it, and `false` for an estimate from their coordinates.
    pub measured: bool,
}

/// The network coordinates of the members.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct CoordinatesView {
    /// The coordinates by name. A member that has just joined may lack one.
    pub coordinates: BTreeMap<String, CoordinateView>,
}

/// A position whose distances are round-trip times in seconds: that of the vectors, plus both heights and
/// both adjustments.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct CoordinateView {
    /// The position in eight dimensions.
    pub vector: Vec<f64>,
    /// The time that the member's own link adds.
    pub height: f64,
    /// A correction. Leave out both if the sum would not be positive.
    pub adjustment: f64,
    /// The relative error of recent estimates, at most 1.5.
    pub error: f64,
}

/// The live members that the agent can reach directly.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ReachabilityView {
    /// The names of those that have responded, this agent included.
    pub reached: Vec<String>,
    /// Those that have not.
    pub missing: Vec<MissingMember>,
    /// The names of those that cannot be asked, because they run mingle 0.1 or another program.
    pub untested: Vec<String>,
}
