//! Live tests of mingle with the programs it must interoperate with: two releases of Serf, and
//! gopeer, a small Go program on hashicorp/memberlist.
//!
//! Nothing is simulated. The peers are processes on loopback addresses, each with its own log file.
//! A *scenario* starts peers, disturbs them, and waits until the survivors see the expected
//! members. No test sleeps for a fixed time and then checks: everything polls with a deadline. A
//! scenario gets what it needs from its [`Context`].
//!
//! A *chaos case* puts each process into its own network namespace and drops packets between them.
//! [`run_chaos`] runs these cases.
//!
//! A *soak* uses every feature of five agents in a loop, and watches their costs: [`run_soak`].
//!
//! [`install`] downloads the peers from Debian's archive and unpacks them into a directory. It
//! installs nothing on the system.

mod chaos;
mod context;
mod hex;
mod interrupt;
mod peers;
mod poll;
mod runner;
mod scenarios;
mod soak;
mod view;

pub use chaos::{
    ChaosOptions, CouncilOptions, Length, MemberOptions, Results, run_chaos, run_councils,
    run_member, unmet_needs,
};
pub use context::Context;
pub use peers::{
    Ack, Compression, Crowd, CrowdProgram, DelegateVersions, GoEvent, GoMember, GoPeer,
    GoPeerOptions, Key, Metrics, MingleAgent, MingleMember, MingleNode, MingleOptions, NodeMessage,
    NodeOptions, Peers, Process, Profile, Release, SerfAgent, SerfMember, SerfOptions,
    SerfProtocol, SerfVersion, Transport, UserState, Way, crowds, free_address, install,
    install_released, loopback_v4, loopback_v6,
};
pub use poll::{Attempt, wait_until};
pub use runner::{LogKeeping, RunOptions, Tally, run};
pub use scenarios::{MOVES, RELEASED, SCENARIOS, Scenario};
pub use soak::{CountOptions, SoakOptions, run_count, run_soak};
pub use view::{
    Attributes, Expectation, Fate, MemberSeen, MemberState, View, wait_until_views_agree,
};
