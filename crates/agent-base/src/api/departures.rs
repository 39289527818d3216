//! Removing several dead members in one request.

use serde::{Deserialize, Serialize};

use super::{ForceLeaveAnswer, MissingMember};

/// The most names in one request.
pub const MAX_NAMES: usize = 1000;

/// A request to mark several dead members as left. It needs either `names` or `dead_for_ms`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct ForceLeaveBatchRequest {
    /// The names of up to 1,000 members.
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(max_items = 1000))]
    pub names: Vec<String>,
    /// Selects all members that have been dead for at least this many milliseconds, including those that
    /// the agent no longer lists.
    #[cfg_attr(feature = "openapi", schema(format = "uint64"))]
    pub dead_for_ms: Option<u64>,
    /// `true` to also remove the members from the lists of all members.
    #[serde(default)]
    pub prune: bool,
}

/// The result for each member, ordered by name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ForceLeaveBatchAnswer {
    /// The members that were marked as left.
    pub left: Vec<ForceLeaveAnswer>,
    /// The members for which that failed, for example because they are alive.
    pub failed: Vec<MissingMember>,
}
