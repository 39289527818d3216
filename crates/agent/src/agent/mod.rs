//! The core: the state of a running agent, and everything that clients can do with it.
//!
//! Front ends parse a request, call the core, and format its answer or its error. The core
//! knows none of them. Only operations that span several parts take the whole [`Agent`].

pub(crate) mod cluster_keys;
pub(crate) mod council;
pub(crate) mod doctor;
pub(crate) mod feed;
pub(crate) mod findings;
pub(crate) mod followers;
pub(crate) mod handlers;
mod health;
#[cfg(all(feature = "count-allocations", not(test)))]
mod heap;
mod hints;
pub(crate) mod invitation;
pub(crate) mod jobs;
pub(crate) mod joining;
pub(crate) mod keys;
pub(crate) mod logs;
pub(crate) mod members;
pub(crate) mod messages;
pub(crate) mod metrics;
pub(crate) mod moved;
pub(crate) mod network;
pub(crate) mod reload;
pub(crate) mod services;
mod start;
mod status;
pub(crate) mod stores;
mod tags;
pub(crate) mod views;
pub(crate) mod why;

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
pub(crate) struct Agent {
    pub(crate) cluster: Cluster,
    /// The node's runtime, if the node has its own.
    pub(crate) gossip: Option<Handle>,
    /// The time of the node's last answer to a health check.
    pub(crate) health_check: HealthCheck,
    /// The recent values of the counters that cause findings.
    pub(crate) counters: findings::Counters,
    /// The findings about the disk and the certificates on it.
    pub(crate) files: findings::Files,
    pub(crate) last_test: findings::LastTest,
    pub(crate) paths: Paths,
    pub(crate) questions: doctor::Questions,
    pub(crate) http: ListenAddress,
    pub(crate) dns: Option<SocketAddr>,
    pub(crate) consul_api: Option<ListenAddress>,
    pub(crate) serf_rpc: Option<SocketAddr>,
    pub(crate) rpc_has_key: bool,
    /// The number of its connections that the agent has closed.
    pub(crate) rpc_dropped: AtomicU64,
    pub(crate) access: Arc<Access>,
    pub(crate) transport: Transport,
    pub(crate) profile: Profile,
    pub(crate) timing: Timing,
    pub(crate) label: String,
    pub(crate) ciphers: Ciphers,
    pub(crate) security: Security,
    pub(crate) recording: Option<Recording>,
    pub(crate) started: Instant,
    /// The events for clients.
    pub(crate) feed: Arc<Feed>,
    /// The log lines for clients.
    pub(crate) logs: Arc<Logs>,
    /// The user events and queries.
    pub(crate) messages: Arc<Messages>,
    /// The services of all members.
    pub(crate) catalogue: Arc<Catalogue>,
    /// The services of this agent.
    pub(crate) offers: Arc<Offers>,
    pub(crate) stores: Stores,
    pub(crate) council: Council,
    /// The clients that follow a store or a lock.
    pub(crate) followers: Followers,
    /// The commands that react to events.
    pub(crate) handlers: Arc<Handlers>,
    /// `true` if the agent advertises tags, as Serf agents do.
    pub(crate) advertises_tags: bool,
    /// The file that stores each change of them.
    pub(crate) tags_file: Option<PathBuf>,
    /// The advertised IP, if this machine had it at startup. A NAT address is never local.
    pub(crate) own_ip: Option<IpAddr>,
    /// The state for changing settings and keys at run time. Lock it during each change.
    pub(crate) changing: tokio::sync::Mutex<Changing>,
    pub(crate) has_reload_failed: AtomicBool,
    /// Requests to leave the cluster. Each is answered when the agent has left.
    pub(crate) leave: mpsc::Sender<oneshot::Sender<LeaveAnswer>>,
}

/// The hosts that can take part in gossip.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Security {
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
    pub(crate) const fn is_encrypted(self) -> bool {
        matches!(self, Self::Encrypted | Self::Certified)
    }
}

impl Agent {
    /// Creates an agent with defaults for everything else. Clients cannot make it leave.
    pub(crate) fn new(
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
            paths: Paths::open(&cluster),
            questions: doctor::Questions::new(&cluster),
            cluster,
            gossip: None,
            health_check: HealthCheck::default(),
            http,
            dns: None,
            consul_api: None,
            serf_rpc: None,
            rpc_has_key: false,
            rpc_dropped: AtomicU64::new(0),
            access: Arc::new(Access::loopback()),
            transport: Transport::default(),
            profile,
            timing: Timing::default(),
            label: String::new(),
            ciphers: Ciphers::default(),
            security,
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
            leave,
        }
    }

    /// Ends the streams of all clients.
    pub(crate) fn end_streams(&self) {
        self.messages.journal.flush();
        self.feed.end();
        self.logs.end();
        self.followers.end();
        self.messages.end();
    }
}
