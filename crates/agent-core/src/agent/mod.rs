//! The core: the state of a running agent, and everything that clients can do with it.
//!
//! Front ends parse a request, call the core, and format its answer or its error. The core
//! knows none of them. Only operations that span several parts take the whole [`Agent`].

pub mod audit;
pub mod cluster_keys;
pub mod council;
pub mod doctor;
pub mod feed;
pub mod findings;
pub mod followers;
pub mod handlers;
mod health;
#[cfg(feature = "count-allocations")]
mod heap;
mod hints;
pub mod invitation;
pub mod jobs;
pub mod joining;
pub mod key_check;
pub mod keys;
pub mod logs;
pub mod members;
pub mod messages;
pub mod metrics;
pub mod moved;
pub mod network;
mod readiness;
pub mod reload;
pub mod services;
mod start;
mod status;
pub mod stores;
mod tags;
pub mod targets;
pub mod views;
pub mod why;

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::{Instant, SystemTime};

use mingle::Cluster;
use mingle::encryption::Ciphers;
use mingle::monitoring::Paths;
use mingle_council::Council;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};

use self::audit::Audit;
use self::feed::Feed;
use self::followers::Followers;
use self::handlers::Handlers;
use self::health::HealthCheck;
use self::logs::Logs;
use self::messages::Messages;
use self::reload::Changing;
use self::services::{Catalogue, Offers};
use self::stores::Stores;
use crate::api::LeaveAnswer;
use crate::settings::access::Access;
use crate::settings::choices::Profile;
use crate::settings::endpoint::ListenAddress;
use crate::settings::plan::Recording;
use crate::settings::timing::Timing;
use crate::settings::transport::Transport;

/// A running agent, shared by the front ends and the background tasks.
pub struct Agent {
    pub cluster: Cluster,
    /// The node's runtime, if the node has its own.
    pub gossip: Option<Handle>,
    /// The time of the node's last answer to a health check.
    pub health_check: HealthCheck,
    /// The recent values of the counters that cause findings.
    pub counters: findings::Counters,
    /// The findings about the disk and the certificates on it.
    pub files: findings::Files,
    pub last_test: findings::LastTest,
    pub key_wear: findings::KeyWear,
    /// The largest users of the stores that are near a limit.
    pub usage: findings::Usage,
    pub paths: Paths,
    pub questions: doctor::Questions,
    pub http: ListenAddress,
    pub http_socket: Option<ListenAddress>,
    /// The address that serves only metrics.
    pub metrics: Option<SocketAddr>,
    pub dns: Option<SocketAddr>,
    pub consul_api: Option<ListenAddress>,
    pub serf_rpc: Option<SocketAddr>,
    pub rpc_has_key: bool,
    /// The number of its connections that the agent has closed.
    pub rpc_dropped: AtomicU64,
    pub access: Arc<Access>,
    pub audit: Arc<Audit>,
    pub transport: Transport,
    pub profile: Profile,
    pub timing: Timing,
    pub label: String,
    pub ciphers: Ciphers,
    pub security: Security,
    /// `true` if new members can join with an invitation.
    pub is_from_init: bool,
    pub recording: Option<Recording>,
    pub started: Instant,
    /// The events for clients.
    pub feed: Arc<Feed>,
    /// The log lines for clients.
    pub logs: Arc<Logs>,
    /// The user events and queries.
    pub messages: Arc<Messages>,
    /// The services of all members.
    pub catalogue: Arc<Catalogue>,
    /// The services of this agent.
    pub offers: Arc<Offers>,
    pub stores: Stores,
    pub council: Council,
    /// The clients that follow a store or a lock.
    pub followers: Followers,
    /// The commands that react to events.
    pub handlers: Arc<Handlers>,
    /// `true` if the agent advertises tags, as Serf agents do.
    pub advertises_tags: bool,
    /// The file that stores each change of them.
    pub tags_file: Option<PathBuf>,
    /// The advertised IP, if this machine had it at startup. A NAT address is never local.
    pub own_ip: Option<IpAddr>,
    /// The state for changing settings and keys at run time. Lock it during each change.
    pub changing: tokio::sync::Mutex<Changing>,
    pub has_reload_failed: AtomicBool,
    pub retired_keys: key_check::Retired,
    /// Requests to leave the cluster. Each is answered when the agent has left.
    pub leave: mpsc::Sender<oneshot::Sender<LeaveAnswer>>,
}

/// The hosts that can take part in gossip.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Security {
    /// Only hosts that have a key.
    Encrypted,
    /// Only hosts that have a certificate.
    Certified,
    /// Only programs on this machine.
    Loopback,
    /// Every host that can reach the port.
    Open,
}

impl Security {
    pub const fn is_encrypted(self) -> bool {
        matches!(self, Self::Encrypted | Self::Certified)
    }
}

impl Agent {
    /// Creates an agent with defaults for everything else. Clients cannot make it leave.
    pub fn new(
        cluster: Cluster,
        council: Council,
        http: ListenAddress,
        profile: Profile,
        security: Security,
    ) -> Self {
        let (leave, _) = mpsc::channel(1);
        let (contact, _) = mpsc::unbounded_channel();
        let feed = Feed::new(SystemTime::now());
        let messages = Messages::new(cluster.clone(), Arc::clone(&feed));
        let catalogue = Arc::new(Catalogue::open(&cluster));
        Self {
            handlers: Handlers::new(
                cluster.clone(),
                Arc::clone(&messages),
                Arc::clone(&catalogue),
                Stores::default(),
                contact,
            ),
            offers: Offers::new(&cluster, &catalogue),
            catalogue,
            counters: findings::Counters::default(),
            files: findings::Files::default(),
            last_test: findings::LastTest::default(),
            key_wear: findings::KeyWear::default(),
            usage: findings::Usage::default(),
            paths: Paths::open(&cluster),
            questions: doctor::Questions::new(&cluster),
            cluster,
            gossip: None,
            health_check: HealthCheck::default(),
            http,
            http_socket: None,
            metrics: None,
            dns: None,
            consul_api: None,
            serf_rpc: None,
            rpc_has_key: false,
            rpc_dropped: AtomicU64::new(0),
            access: Arc::new(Access::loopback()),
            audit: Arc::default(),
            transport: Transport::default(),
            profile,
            timing: Timing::default(),
            label: String::new(),
            ciphers: Ciphers::default(),
            security,
            is_from_init: false,
            recording: None,
            started: Instant::now(),
            feed,
            logs: Arc::default(),
            messages,
            stores: Stores::default(),
            council,
            followers: Followers::default(),
            advertises_tags: true,
            tags_file: None,
            own_ip: None,
            changing: tokio::sync::Mutex::default(),
            has_reload_failed: AtomicBool::new(false),
            retired_keys: key_check::Retired::default(),
            leave,
        }
    }

    /// Ends the streams of all clients.
    pub fn end_streams(&self) {
        self.messages.journal.flush();
        self.feed.end();
        self.logs.end();
        self.followers.end();
        self.messages.end();
    }
}
