use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use mingle_proto::Node;
use tokio::sync::{mpsc, watch};

use super::ephemeral::Ephemerals;
use super::seeds::{LocalAddresses, Seeds};
use super::{Driver, Handle, Hooks, Reported, WeakCommands};
use crate::disk::recorder::{self, Recorder};
use crate::disk::state::{self, StateSaver};
use crate::history::roll::{Entries, Entry};
use crate::history::stop::StopReason;
use crate::host::Clock;
use crate::host::runtime::{JoinSet, spawn};
use crate::join::admission::{Admission, AppVersion};
use crate::packets::nonces::Nonces;
use crate::packets::sealer::Sealer;
use crate::registry::peers::Peers;
use crate::shared::{Lifetime, Published, Shared, Traffic};
use crate::streams::exchange::Detail;
use crate::transport::{AnyTransport, Transport as _};

/// The components and settings that a node starts with.
pub(crate) struct Launch {
    pub(crate) node: Node,
    pub(crate) clock: Clock,
    pub(crate) sealer: Sealer,
    pub(crate) packet_size: usize,
    pub(crate) relays: bool,
    pub(crate) app: Option<AppVersion>,
    pub(crate) seeds: Peers,
    pub(crate) retry_interval: Duration,
    pub(crate) record: Option<recorder::Plan>,
    pub(crate) state: Option<state::Plan>,
    /// The members from before the restart, the most promising first.
    pub(crate) remembered: Vec<(String, Entry)>,
    /// All members from before the restart, including departed and expired ones.
    pub(crate) roll: Entries,
    /// The node is silent until this closes.
    pub(crate) hold: Option<watch::Receiver<()>>,
}

/// Ends all subscriptions and pending calls when the driver ends, even after a panic.
pub(super) struct OnEnd {
    shared: Arc<Shared>,
    hooks: Arc<dyn Hooks>,
}

impl Drop for OnEnd {
    fn drop(&mut self) {
        let mut reason = StopReason::RuntimeEnded;
        if std::thread::panicking() {
            tracing::error!(target: "mingle::driver::launch", "the node has stopped because of a panic; its message has the cause");
            reason = StopReason::Panicked;
        }
        self.shared.lifetime.reason.get_or_init(|| reason);
        self.shared.published.close();
        self.hooks.close();
        self.shared.admission.joiners.close();
        self.shared.lifetime.joined.settle(false);
        self.shared.lifetime.stopped.settle(true);
    }
}

/// The most waiting commands. They are boxed, because the channel reserves memory for several.
const MAX_COMMANDS: usize = 256;

/// Starts the driver. Returns the first handle, and the hooks that `attach` created before the node
/// got its first input.
pub(crate) fn launch<H: Hooks>(
    transport: AnyTransport,
    launch: Launch,
    attach: impl FnOnce(&Arc<Shared>, WeakCommands) -> H,
) -> (Handle, Arc<H>) {
    let Launch { node, clock, sealer, packet_size, record, state, .. } = launch;
    let local = node.local();
    transport.advertise(local.address().socket_addr());
    let transport = Arc::new(transport);
    let given = Arc::new(launch.seeds);
    let published = Published::new(&transport, &local, &clock);
    for (name, entry) in &launch.roll {
        published.timeline.enrol(name, *entry);
    }
    let remembered: Vec<_> = launch.remembered.iter().map(|(_, entry)| entry.address).collect();
    let traffic = Traffic::new(sealer, &transport, packet_size, node.config(), launch.relays);
    let lifetime = Lifetime::new(Arc::clone(&given));
    let admission = Admission { app: launch.app, ..Admission::default() };
    let shared = Arc::new(Shared { published, traffic, admission, lifetime, clock: clock.clone() });
    let (sender, commands) = mpsc::channel(MAX_COMMANDS);
    let hooks = Arc::new(attach(&shared, sender.downgrade()));
    let seeds = Seeds {
        given,
        remembered: &remembered,
        interval: launch.retry_interval,
        local_addresses: LocalAddresses::new(shared.published.local_addr, &local),
    };
    let mut helpers = seeds.start(node.config().rules.reconnects, sender.downgrade());
    helpers.spawn(hooks.run());
    let start = |plan| Recorder::start(plan, &shared.published.name, &clock, Arc::clone(&shared));
    // Boxed, because a task reserves memory for its arguments in addition to its variables.
    let driver = Box::new(Driver {
        recorder: record.map(start),
        remembered,
        ephemerals: Ephemerals::default(),
        reported: Reported::default(),
        state_file: state.as_ref().map(state::Plan::status),
        state_saver: state.map(|plan| StateSaver::start(plan, &shared)),
        extension: hooks.extension(),
        has_ack_payload: false,
        goodbyes: Vec::new(),
        node,
        clock,
        transport,
        shared: Arc::clone(&shared),
        hooks: Arc::<H>::clone(&hooks),
        commands,
        packet_size,
        exchanges: BTreeMap::new(),
        steps: JoinSet::new(),
        helpers,
        replies: Vec::new(),
        failures: Vec::new(),
        requests: BTreeMap::new(),
        next_request: 0,
        next_theirs: 0,
        open_permits: Vec::new(),
        detail: Detail::None,
        user_state: Vec::new(),
        nonces: Nonces::default(),
        newest_ticket: None,
    });
    let on_end = OnEnd { shared: Arc::clone(&shared), hooks: Arc::clone(&driver.hooks) };
    spawn(driver.run(launch.hold, launch.remembered, on_end));
    (Handle { commands: sender, shared }, hooks)
}
