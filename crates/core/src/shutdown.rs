//! Graceful shutdown: stop a node without losing requests, writes or locks.
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # async fn stop_http_server() {}
//! use std::time::Duration;
//!
//! let cluster = mingle::Cluster::builder("web-1").bind("127.0.0.1:0").start().await?;
//! let report = cluster.shutdown(Duration::from_secs(20)).finish(stop_http_server()).await;
//! if !report.is_complete() {
//!     eprintln!("{report}");
//! }
//! # assert!(report.is_complete());
//! # Ok(())
//! # }
//! ```
//!
//! [`Cluster::shutdown`](crate::Cluster::shutdown) takes these steps:
//!
//! 1. **Drain.** The node announces that it [is leaving](crate::Member::is_leaving), which drains its
//!    service instances, and waits until every live member has confirmed that.
//! 2. **Finish work.** The node rejects new requests, so that callers try another member. It waits for
//!    running request handlers, and for the future that you pass to [`Shutdown::finish`].
//! 3. **Deliver.** The node waits until callers have received their responses, until all readers have its
//!    [per-member state](crate::member_state), and until a member that stays has all writes made so far:
//!    those to open stores, and retained messages.
//! 4. **Release locks**, except for detached ones. A voter keeps voting until this step ends.
//! 5. **Leave** the cluster, and stop.
//!
//! A step that runs out of time is listed in the [`Report`], and the next step begins. Each of the last
//! two steps has a reserve of a fifth of the time limit, up to 3 s. Draining takes at most a quarter of
//! the limit, and gives up on silent members after about 2 s.
//!
//! Members that run mingle 0.4 or older cannot confirm the first step, and are not reported.

#[doc(hidden)]
pub use crate::cluster::features::{Delivery, Participant, Turn};
pub use crate::cluster::shutdown::Shutdown;
pub use crate::cluster::shutdown::report::{Report, Unfinished};
pub use crate::history::stop::StopReason;
