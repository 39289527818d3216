//! Repeats published experiments with our nodes, and some of them with [guests](crate::guest).

mod contestants;
pub mod grid;
pub mod lifeguard;
pub mod loss;
pub mod plan;
pub mod rapid;
pub mod scale;
pub mod swim;
mod text;

use crate::network::Carrier;
use crate::scenario::{Disturbance, Everywhere, Standing};

pub use crate::base::statistics::{Interval, mean_with_interval, quantile, sum_with_interval};
pub use contestants::Contestant;

/// Returns a network that loses this share of everything that the carrier transports.
pub(crate) fn lossy(share: f64, carrier: Carrier) -> Standing {
    let loss = Everywhere { carrier, disturbance: Disturbance::Loss { share } };
    let disturbances = if share > 0.0 { vec![loss] } else { Vec::new() };
    Standing { disturbances, ..Standing::default() }
}
