use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use mingle_proto::{Config, ConfigError, Local, Node, Room, Rules, check_name};
use mingle_serf_core::{Serf, Snapshot};
use mingle_wire::{
    Address, Ciphers, Delegate, Envelope, EnvelopeError, Incarnation, Keyring, Label, MAX_LABEL,
    MAX_META, Mark, TagsError, Versions, memberlist,
};
use serde::Serialize;
use tokio::runtime::Handle;
use tokio::sync::Mutex;
use tracing::error_span;
use tracing::warn;

use super::layers::Layers;
use crate::addresses::bind::{BindAddress, DEFAULT_PORT};
use crate::addresses::resolver::Resolver;
use crate::cluster::Cluster;
use crate::disk::clocks::{self, ClockFile};
use crate::disk::recorder::{self, Folder};
use crate::disk::state::{Opened, Plan};
use crate::driver::{self, Launch};
#[cfg(feature = "passphrase")]
use crate::encryption::{EmptyPassphrase, Passphrase};
use crate::error::{MetadataError, StartError};
use crate::history::roll::{Entries, Entry};
use crate::host::runtime::Runtime;
use crate::host::{self, Clock};
use crate::join::admission::{self, AppVersion};
use crate::join::advertise::{self, Advertise};
use crate::join::hold::Hold;
use crate::messaging::Compression;
use crate::meta::EPHEMERAL;
use crate::packets::PACKET_SIZE;
use crate::packets::sealer::Sealer;
use crate::random::entropy;
use crate::registry::Registry;
use crate::registry::asking::AnyRegistry;
use crate::registry::lookup::Lookup;
use crate::registry::peers::Peers;
use crate::replication;
use crate::serf_layer::SerfLayer;
use crate::tags::{self, Fields, TagValue};
use crate::transport::{AnyTransport, NetTransport, SimulatedNetwork, Transport, directory};

/// The target of log lines. It stays when the module moves, because operators filter by it.
const TARGET: &str = "mingle::builder";

/// Configures a node, and starts it.
///
/// The defaults suit a cluster in one data centre: port 7946 on all addresses, the timing of
/// [`Config::lan`], no tags, and no encryption.
#[derive(Clone, Debug)]
#[must_use]
pub struct Builder {
    name: Option<String>,
    bind: String,
    advertise: Option<Advertise>,
    config: Config,
    delegate: Delegate,
    snapshot: Snapshot,
    mark: Mark,
    tags: BTreeMap<String, String>,
    metadata: Option<Result<Fields, MetadataError>>,
    app: Option<AppVersion>,
    meta: Option<Vec<u8>>,
    grace: Option<Duration>,
    label: String,
    /// Everything about the envelope except its label, its ciphers and the keys of passphrases.
    envelope: Envelope,
    ciphers: Option<Ciphers>,
    #[cfg(feature = "passphrase")]
    passphrases: Vec<Result<Passphrase, EmptyPassphrase>>,
    compression: Compression,
    packet_size: usize,
    relays: bool,
    seeds: Vec<String>,
    registries: Vec<AnyRegistry>,
    retry_interval: Duration,
    rng_seed: Option<u64>,
    incarnation: Option<Incarnation>,
    record: Option<Record>,
    state: Option<PathBuf>,
    resolver: Resolver,
    hold: Option<tokio::sync::watch::Receiver<()>>,
    features: Option<Handle>,
    network: Option<Arc<dyn SimulatedNetwork>>,
}

/// The folder for recordings, and their limit in bytes.
#[derive(Clone, Debug)]
struct Record {
    folder: PathBuf,
    bytes: u64,
}

/// The largest payload of a UDP datagram over IPv4.
const MAX_PACKET_SIZE: usize = 65_507;
/// The default of [`Builder::retry_interval`].
const RETRY_INTERVAL: Duration = Duration::from_secs(30);
/// The range of [`Builder::ephemeral`].
const GRACE_PERIODS: RangeInclusive<Duration> =
    Duration::from_secs(1)..=Duration::from_secs(30 * 24 * 60 * 60);
/// 2020-01-01 00:00 UTC in Unix seconds. First incarnations are counted from there.
const YEAR_2020: u64 = 1_577_836_800;

impl Builder {
    pub(crate) fn new(name: Option<String>) -> Self {
        Self {
            name,
            bind: format!(":{DEFAULT_PORT}"),
            advertise: None,
            config: Config::lan(),
            delegate: Delegate::SERF,
            snapshot: Snapshot::default(),
            mark: Mark::Mingle,
            tags: BTreeMap::new(),
            metadata: None,
            app: None,
            meta: None,
            grace: None,
            label: String::new(),
            envelope: Envelope { compress: false, ..Envelope::default() },
            ciphers: None,
            #[cfg(feature = "passphrase")]
            passphrases: Vec::new(),
            compression: Compression::default(),
            packet_size: PACKET_SIZE,
            relays: true,
            seeds: Vec::new(),
            registries: Vec::new(),
            retry_interval: RETRY_INTERVAL,
            rng_seed: None,
            incarnation: None,
            record: None,
            state: None,
            resolver: Resolver::default(),
            hold: None,
            features: None,
            network: None,
        }
    }

    /// Sets the address to listen on, for packets and streams. Default: `:7946`, which is port 7946
    /// on all addresses. It can be `IP:port`, `[IPv6]:port`, `:port`, or an IP alone for port 7946.
    /// With port 0 the system chooses a free port. `[::]` and `:port` cover IPv4 and IPv6 if the
    /// host has both.
    #[expect(clippy::needless_pass_by_value, reason = "callers pass text and addresses by value")]
    pub fn bind(mut self, address: impl ToString) -> Self {
        self.bind = address.to_string();
        self
    }

    /// Sets the address at which other members reach this node: an IP, or an IP and a port. Set it
    /// behind NAT, or if the machine has several addresses. Default: the bound IP. If all addresses
    /// are bound, it is the only usable IP, or else the private IP with the default route.
    pub fn advertise(mut self, address: impl Into<Advertise>) -> Self {
        self.advertise = Some(address.into());
        self
    }

    /// Sets the protocol's timing and rules. Default: [`Config::lan`]. Use [`Config::wan`] between
    /// data centres, and [`Config::local`] for nodes on one machine.
    pub fn config(mut self, config: Config) -> Self {
        self.config = config;
        self
    }

    /// Sets the protocol versions of the application. Default: [`Delegate::SERF`], which Serf
    /// agents require. Use [`Delegate::NONE`] in a cluster of plain memberlist applications.
    pub fn delegate(mut self, delegate: Delegate) -> Self {
        self.delegate = delegate;
        self
    }

    /// Sets whether the version bytes identify this node as mingle. Default: [`Mark::Mingle`]. With
    /// [`Mark::Plain`], members treat it as a node that runs memberlist.
    pub fn mark(mut self, mark: Mark) -> Self {
        self.mark = mark;
        self
    }

    /// Adds a tag that all members see. All tags together take at most 512 bytes when encoded.
    pub fn tag(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.tags.insert(key.into(), value.into());
        self
    }

    /// Adds several tags.
    pub fn tags<K, V>(mut self, tags: impl IntoIterator<Item = (K, V)>) -> Self
    where
        K: Into<String>,
        V: Into<String>,
    {
        self.tags.extend(tags.into_iter().map(|(key, value)| (key.into(), value.into())));
        self
    }

    /// Adds a tag with a number, a boolean, a time or another value. [`crate::Member::tag`] reads it.
    pub fn typed_tag(self, key: impl Into<String>, value: &impl TagValue) -> Self {
        self.tag(key, value.to_tag())
    }

    /// Adds a tag for each field of [a struct](crate::tags#metadata-as-a-type), instead of those
    /// from an earlier call. [`crate::Member::metadata`] reads it. If the value cannot be stored as
    /// tags, the node does not start.
    pub fn metadata(mut self, value: &impl Serialize) -> Self {
        let (earlier, fields) = (self.metadata_fields(), Fields::of(value));
        if let Ok(fields) = &fields {
            fields.replace(&earlier, &mut self.tags);
        }
        self.metadata = Some(fields);
        self
    }

    fn metadata_fields(&self) -> Fields {
        self.metadata.clone().and_then(Result::ok).unwrap_or_default()
    }

    /// Adds tags that describe this machine: `os`, `arch`, `cpus`, and on Linux `memory`, in MiB.
    pub fn host_tags(self) -> Self {
        self.tags(tags::of_host())
    }

    /// Sets the name of the application, and the versions of its own protocol that it understands.
    /// Default: none.
    ///
    /// This node then refuses members whose application has no version in common with it, when they
    /// join through this node. They get the reason. Members without a version may join. The version
    /// takes up some bytes of the tags.
    pub fn application(mut self, name: impl Into<String>, versions: RangeInclusive<u32>) -> Self {
        let app = AppVersion::new(name.into(), versions);
        self.tags.insert(admission::TAG.to_owned(), app.to_string());
        self.app = Some(app);
        self
    }

    /// Sets opaque bytes that all members see, at most 512, instead of tags. Combine them with
    /// [`Delegate::NONE`]; otherwise members decode them as tags.
    pub fn meta(mut self, meta: impl Into<Vec<u8>>) -> Self {
        self.meta = Some(meta.into());
        self
    }

    /// Declares that this node may vanish for good, as a spot instance does. Default: it is permanent,
    /// so commands for [all members](crate::join::Census) wait for it until an operator removes it.
    ///
    /// Once the node has been dead for `grace`, each member drops it from its own view and stops waiting
    /// for it. A node that was only partitioned rejoins, unless it has missed a key rotation.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use std::time::Duration;
    /// use mingle::Cluster;
    ///
    /// let grace = Duration::from_secs(300);
    /// let db = Cluster::builder("db-1").bind("127.0.0.1:0").start().await?;
    /// let worker = Cluster::builder_unnamed().bind("127.0.0.1:0").ephemeral(grace).start().await?;
    /// assert!(db.join([worker.local_addr()]).await.succeeded());
    /// assert_eq!(db.member(worker.name()).unwrap().grace_period(), Some(grace));
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// The grace period is between 1 s and 30 days, rounded up to seconds. It takes about 25 bytes of
    /// the tags. An ephemeral node cannot be a voter, and mingle 0.4 or older treats it as permanent.
    pub fn ephemeral(mut self, grace: Duration) -> Self {
        self.grace = Some(grace);
        self
    }

    /// Sets the label of the cluster. Nodes with different labels ignore each other, so that
    /// several clusters can share a network. Default: none.
    pub fn label(mut self, label: impl Into<String>) -> Self {
        self.label = label.into();
        self
    }

    /// Encrypts with the first of these keys, and accepts all of them. Default: no encryption.
    pub fn keyring(mut self, keyring: Keyring) -> Self {
        self.envelope.keyring = keyring;
        self
    }

    /// Adds the key that a [`Passphrase`] and the label give, after those of [`Builder::keyring`] and
    /// of earlier passphrases. The first key encrypts. The start fails if the passphrase is empty.
    /// For a file with several lines, as the agent takes it, call this once for each line.
    #[cfg(feature = "passphrase")]
    pub fn passphrase(mut self, passphrase: &str) -> Self {
        self.passphrases.push(Passphrase::new(passphrase));
        self
    }

    /// Sets the cipher that encrypts, and others that are accepted. Default: AES-GCM alone. See
    /// [`encryption`](crate::encryption#ciphers) for how to choose and to change it.
    pub fn ciphers(mut self, ciphers: Ciphers) -> Self {
        self.ciphers = Some(ciphers);
        self
    }

    /// Sets whether a node with keys rejects unencrypted messages. Default: `true`. To encrypt a
    /// running cluster without downtime, first give every node the keys, with this option and
    /// [`Builder::verify_outgoing`] off. Then turn outgoing on everywhere, and incoming last.
    pub fn verify_incoming(mut self, verify: bool) -> Self {
        self.envelope.verify_incoming = verify;
        self
    }

    /// Sets whether a node with keys encrypts what it sends. Default: `true`. Turn it off only as
    /// described at [`Builder::verify_incoming`].
    pub fn verify_outgoing(mut self, verify: bool) -> Self {
        self.envelope.verify_outgoing = verify;
        self
    }

    /// Sets whether to compress gossip and push/pulls with memberlist's LZW. Default: `false`, because
    /// on a LAN that costs more CPU time than it saves. Compressed messages from others are always
    /// accepted. Typed messages have a setting of their own, [`Builder::message_compression`].
    pub fn compress(mut self, compress: bool) -> Self {
        self.envelope.compress = compress;
        self
    }

    /// Sets the compression of requests, answers and published messages. Default: LZ4 from 4 KiB on.
    /// It is independent of [`Builder::compress`].
    ///
    /// Any other compressor takes up some bytes of the tags, so it excludes [`Builder::meta`].
    pub fn message_compression(mut self, compression: Compression) -> Self {
        self.compression = compression;
        self
    }

    /// Sets the largest packet, in bytes. Default: 1400, which fits most networks unfragmented.
    /// Lower it on paths with a smaller MTU.
    pub fn packet_size(mut self, bytes: usize) -> Self {
        self.packet_size = bytes;
        self
    }

    /// Sets whether connections may pass through a third member when the direct link between two members
    /// is [broken](Cluster::broken_links). Default: `true`. With `false`, this node uses no relay, is no
    /// relay, and accepts no relayed connection. The same holds if the transport checks the names in
    /// certificates.
    pub const fn relays(mut self, is_on: bool) -> Self {
        self.relays = is_on;
        self
    }

    /// Adds seeds: addresses of other members, in the form that [`Cluster::join`] accepts.
    ///
    /// The node contacts them in the background, at once and whenever no live member is at one of
    /// them. [`Cluster::joined`] waits for the first that answers. An invalid seed is logged and
    /// ignored, and counts in the metric `missing_seeds`.
    pub fn seeds<I>(mut self, addresses: I) -> Self
    where
        I: IntoIterator,
        I::Item: ToString,
    {
        self.seeds.extend(addresses.into_iter().map(|address| address.to_string()));
        self
    }

    /// Adds a [registry](crate::registry) that supplies seeds, besides those of [`Builder::seeds`] and
    /// of other registries. A member that is removed from a registry stays in the cluster.
    pub fn registry(mut self, registry: impl Registry) -> Self {
        self.registries.push(AnyRegistry::new(registry));
        self
    }

    /// Sets how often the host names of seeds are resolved. Default: 30 s. After a failure, the
    /// node retries after 1 s, 2 s, 4 s and so on, up to this interval. If [`Rules::reconnects`]
    /// leaves reconnects to the application, it is the pause between attempts to join.
    pub fn retry_interval(mut self, interval: Duration) -> Self {
        self.retry_interval = interval;
        self
    }

    /// Sets who looks up the names of seeds and of addresses to join, and which IP version to prefer.
    /// Default: the system, and no preference. The names in URLs use `WebSocket::resolver` instead.
    pub fn resolver(mut self, resolver: Resolver) -> Self {
        self.resolver = resolver;
        self
    }

    /// Sets the seed of the random generator, for tests. Default: chosen by the system.
    pub fn rng_seed(mut self, seed: u64) -> Self {
        self.rng_seed = Some(seed);
        self
    }

    /// Sets the first incarnation, for applications that store the last one themselves. It
    /// overrides the one from [`Builder::state`], even if it is lower. By default it comes from the
    /// wall clock, so that it is higher than in earlier runs; the protocol works even if it is not.
    pub fn incarnation(mut self, incarnation: Incarnation) -> Self {
        self.incarnation = Some(incarnation);
        self
    }

    /// Records all inputs of the node in files, from which `mingle-sim replay` shows what the node
    /// decided and why. Default: off.
    ///
    /// The folder is created if it is missing, and belongs to this node alone. The files take at
    /// most `bytes` in all, which must be at least 1 MiB. The oldest file is deleted first, and
    /// each file can be replayed alone. They contain messages in plain text, but no keys. The node
    /// never waits for the disk. A slow disk leaves gaps in the recording, which are counted.
    pub fn record(mut self, folder: impl Into<PathBuf>, bytes: u64) -> Self {
        self.record = Some(Record { folder: folder.into(), bytes });
        self
    }

    /// Stores the node's incarnation and the members it knows for the next start. Default: off.
    ///
    /// A restarted node continues above its last incarnation, keeps its generated name, and rejoins
    /// the members it knew, even without [`Builder::seeds`]. It remembers up to 10,000 members,
    /// live ones first, and as many that have left. Stores and kept messages are saved in the same
    /// folder.
    ///
    /// The folder is created if it is missing. It belongs to one node, which locks it while it
    /// runs. The file is replaced atomically: before the start, when the incarnation rises, and at
    /// most every 10 s when members change. A damaged file is renamed, with a warning. A running
    /// node never waits for the disk, and retries failed writes: see [`Cluster::state_file`].
    pub fn state(mut self, folder: impl Into<PathBuf>) -> Self {
        self.state = Some(folder.into());
        self
    }

    /// Continues the run of a Serf agent that this node replaces. Default: none.
    ///
    /// The node joins the members in it, unless it remembers some itself. It gets the events that the agent
    /// has not run. Use it with [`Builder::state`], because each start would otherwise repeat those.
    pub fn serf_snapshot(mut self, snapshot: Snapshot) -> Self {
        self.snapshot = snapshot;
        self
    }

    /// Starts the node on UDP and TCP. It joins its seeds in the background.
    ///
    /// # Errors
    ///
    /// Fails if a setting is invalid, or if a socket or folder can't be used.
    pub async fn start(self) -> Result<Cluster, StartError> {
        let network = self.network.clone();
        self.start_with(async move |address| match network {
            Some(network) => network.bind(address),
            None => NetTransport::bind(address).await.map(AnyTransport::new),
        })
        .await
    }

    /// Makes [`Builder::start`] use the network of `mingle-test`. It may change with any version.
    #[doc(hidden)]
    pub fn simulated_network(mut self, network: Arc<dyn SimulatedNetwork>) -> Self {
        self.network = Some(network);
        self
    }

    /// Starts the node on the transport that `bind` creates at the address of [`Builder::bind`]. It
    /// joins its seeds in the background.
    ///
    /// ```
    /// use mingle::Cluster;
    /// use mingle::transport::{Framed, Tcp};
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), mingle::StartError> {
    /// // For networks that do not let UDP through. All members must do the same.
    /// let node = Cluster::builder("a")
    ///     .bind("127.0.0.1:0")
    ///     .start_with(async |address| Ok(Framed::new(Tcp::bind(address).await?)))
    ///     .await?;
    /// # node.stop().await;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// Fails if a setting is invalid, or if a socket or folder can't be used.
    pub async fn start_with<T: Transport>(
        self,
        bind_at: impl AsyncFnOnce(BindAddress) -> Result<T, StartError>,
    ) -> Result<Cluster, StartError> {
        let bind = self.bind_address()?;
        let sealer = self.check()?;
        let transport = bind_at(bind).await?;
        let default_port = if bind.port == 0 { DEFAULT_PORT } else { bind.port };
        let bound = transport.local_addr();
        if sealer.keys().is_empty()
            && !transport.is_encrypted()
            && !bound.ip().to_canonical().is_loopback()
        {
            warn!(
                target: TARGET,
                "gossip on {bound} is not encrypted, so any host that reaches it can read and change the \
                 membership: give all nodes the same key (`Builder::keyring`, or `--encrypt` of the agent)"
            );
        }
        self.launch(AnyTransport::new(transport), sealer, default_port)
    }

    /// Starts the node on a transport other than UDP and TCP. [`Builder::bind`] has no effect.
    ///
    /// # Errors
    ///
    /// Fails if a setting is invalid, or if a folder can't be used.
    pub fn start_on<T: Transport>(self, transport: T) -> Result<Cluster, StartError> {
        let sealer = self.check()?;
        let default_port = transport.local_addr().port();
        self.launch(AnyTransport::new(transport), sealer, default_port)
    }

    /// Keeps the node from answering and from contacting its seeds until the [`Hold`] is dropped. After a quick
    /// restart, other members then never see it without the tags or the services that it sets first.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let (builder, hold) = mingle::Cluster::builder("a").bind("127.0.0.1:0").held();
    /// let node = builder.start().await?;
    /// node.set_tags([("shards", "1-7")]).await?;
    /// drop(hold);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// The node looks like a paused process meanwhile, so drop it within a second, and before [`Cluster::join`].
    pub fn held(self) -> (Self, Hold) {
        let (hold, released) = Hold::new();
        (Self { hold: Some(released), ..self }, hold)
    }

    /// Runs the tasks of features on another runtime, which must outlive the node. The agent keeps the
    /// merges of large stores away from gossip with this. It may change with any version.
    #[doc(hidden)]
    pub fn features_on(self, runtime: Handle) -> Self {
        Self { features: Some(runtime), ..self }
    }

    /// Checks the settings without opening any socket or folder.
    ///
    /// # Errors
    ///
    /// Fails if a setting is invalid, with the same error as [`Builder::start`].
    pub fn validate(&self) -> Result<(), StartError> {
        let _: BindAddress = self.bind_address()?;
        self.check().map(drop)
    }

    fn bind_address(&self) -> Result<BindAddress, StartError> {
        self.bind.parse().map_err(|_| StartError::BindAddress { text: self.bind.clone() })
    }

    /// Checks everything that needs neither the network nor the disk.
    fn check(&self) -> Result<Sealer, StartError> {
        self.config.check()?;
        if let Some(name) = &self.name {
            check_name(name)?;
        }
        self.compression.check()?;
        if let Some(metadata) = &self.metadata {
            let versions = Versions::current(self.delegate, self.mark);
            metadata.clone().and(tags::require(versions)).map_err(StartError::Metadata)?;
        }
        self.check_ephemeral()?;
        self.meta_bytes()?;
        if let Some(AppVersion { versions, .. }) = &self.app
            && versions.is_empty()
        {
            let (first, last) = (*versions.start(), *versions.end());
            return Err(StartError::ApplicationVersions { first, last });
        }
        if let Some(Record { bytes, .. }) = self.record
            && bytes < recorder::MIN_BYTES
        {
            return Err(StartError::RecordSize { bytes, low: recorder::MIN_BYTES });
        }
        let label =
            Label::new(self.label.as_str()).map_err(|EnvelopeError::LabelTooLong { length }| {
                StartError::LabelTooLong { length, limit: MAX_LABEL }
            })?;
        let envelope = Envelope { label, ..self.envelope.clone() };
        #[cfg(feature = "passphrase")]
        let envelope = Envelope { keyring: self.keyring_with_passphrases()?, ..envelope };
        let sealer = Sealer::new(envelope, self.ciphers.clone())?;
        let low = Room::LEAST + sealer.largest_overhead();
        if self.packet_size < low || self.packet_size > MAX_PACKET_SIZE {
            return Err(StartError::PacketSize {
                size: self.packet_size,
                low,
                high: MAX_PACKET_SIZE,
            });
        }
        Ok(sealer)
    }

    fn check_ephemeral(&self) -> Result<(), StartError> {
        let Some(grace) = self.grace else { return Ok(()) };
        if !GRACE_PERIODS.contains(&grace) {
            return Err(StartError::GracePeriod { grace });
        }
        let has_tags = tags::require(Versions::current(self.delegate, self.mark)).is_ok();
        if has_tags && self.meta.is_none() { Ok(()) } else { Err(StartError::EphemeralWithoutTags) }
    }

    #[cfg(feature = "passphrase")]
    fn keyring_with_passphrases(&self) -> Result<Keyring, EmptyPassphrase> {
        let mut keys: Vec<_> = self.envelope.keyring.iter().cloned().collect();
        for passphrase in &self.passphrases {
            keys.push(passphrase.clone()?.key(&self.label));
        }
        Ok(Keyring::new(keys))
    }

    fn launch(
        mut self,
        transport: AnyTransport,
        sealer: Sealer,
        default_port: u16,
    ) -> Result<Cluster, StartError> {
        let local_addr = transport.local_addr();
        let seed = match self.rng_seed {
            Some(seed) => seed,
            None => u64::from_le_bytes(entropy()?),
        };
        let directory = transport.directory();
        let place = directory.as_ref().and_then(|directory| directory.own());
        if let Some(place) = &place {
            self.tags.insert(directory::TAG.to_owned(), place.text.clone());
            self.advertise = Some(place.address.into());
        }
        let state = self.open_state()?;
        let has_run = state.as_ref().and_then(Opened::name).is_some();
        let local = self.local(local_addr, state.as_ref())?;
        let (name, incarnation) = (local.name.clone(), local.incarnation);
        // The highest level, so that it accompanies the lines of any level.
        let span = error_span!(target: "mingle::node", parent: None, "node", name);
        let runtime =
            Runtime::new(self.features.take().unwrap_or_else(Handle::current), span.clone());
        let (_span, clock) = (span.enter(), Clock::start());
        let node = Node::new(self.config.clone(), local, seed, clock.now())?;
        let state = state.map(|state| state.begin(&name, &self.label, incarnation)).transpose()?;
        if let (Some(state), Some(directory)) = (&state, &directory) {
            state.teach(&**directory);
        }
        let inherited = &self.snapshot;
        let opened = self.state.as_deref().map(|it| ClockFile::open(it, inherited)).transpose()?;
        let (clock_file, resumed) = opened
            .map_or_else(|| (None, clocks::resume(None, inherited)), |(file, it)| (Some(file), it));
        let serf = Serf::new(&node, resumed, seed);
        let (remembered, roll) = self.recall(state.as_ref(), &name, has_run);
        let room = self.packet_size - sealer.largest_overhead();
        let replicas = replication::Plan::new(&name, room, self.state.clone())?;
        // Nothing can fail after this, so a failed start leaves no empty recording.
        let record = self.record.as_ref().map(|record| record.open(&name)).transpose()?;
        let state_file = state.as_ref().map(Plan::status);
        let metadata = Arc::new(Mutex::new(self.metadata_fields()));
        let lookup = Lookup { default_port, resolver: self.resolver, directory };
        let (node, layers) = driver::launch(
            transport,
            Launch {
                node,
                clock,
                sealer,
                packet_size: self.packet_size,
                relays: self.relays,
                app: self.app,
                seeds: Peers::new(lookup, self.seeds, self.registries),
                retry_interval: self.retry_interval,
                record,
                remembered,
                roll,
                hold: self.hold,
                state,
            },
            |shared, driver| {
                let serf = SerfLayer::new(serf, clock_file, resumed, shared);
                Layers::new((shared, driver), replicas, self.compression, serf, runtime)
            },
        );
        let (changing_meta, member_state) = Default::default();
        Ok(Cluster { node, layers, state_file, metadata, changing_meta, member_state })
    }

    /// Returns the members to dial, and all members that the node knew before this run.
    fn recall(
        &self,
        state: Option<&Plan>,
        name: &str,
        has_run: bool,
    ) -> (Vec<(String, Entry)>, Entries) {
        let mut remembered = state.map(Plan::remembered).unwrap_or_default();
        let mut roll = state.map(Plan::roll).unwrap_or_default();
        if remembered.is_empty() {
            let inherited = self.snapshot.members.iter().filter(|(member, _)| *member != name);
            remembered.extend(
                inherited.map(|(member, &at)| (member.clone(), Entry::new(at, Incarnation::FIRST))),
            );
            // In a later run, the snapshot would bring back members that have left since.
            if !has_run {
                roll.extend(
                    remembered.iter().map(|(member, entry)| (member.as_str().into(), *entry)),
                );
            }
        }
        (remembered, roll)
    }

    fn open_state(&self) -> Result<Option<Opened>, StartError> {
        let open = |folder: &PathBuf| Opened::open(folder, self.name.as_deref(), &self.label);
        self.state.as_ref().map(open).transpose()
    }

    fn local(&self, bound: SocketAddr, state: Option<&Opened>) -> Result<Local, StartError> {
        let name = match self.name.as_deref().or(state.and_then(Opened::name)) {
            Some(name) => name.to_owned(),
            None => generated_name(u32::from_le_bytes(entropy()?)),
        };
        let last = state.and_then(Opened::incarnation);
        let first = || first_incarnation(self.config.rules, last);
        let address =
            advertise::choose(self.advertise, bound, &self.seeds, self.resolver.preferred())?;
        Ok(Local {
            bind_port: bound.port(),
            meta: self.meta_bytes()?,
            versions: Versions::current(self.delegate, self.mark),
            incarnation: self.incarnation.unwrap_or_else(first),
            ..Local::new(name, Address::from(address))
        })
    }

    /// Returns the opaque meta, or the encoded tags. Without either, the meta is empty, unless Serf
    /// expects an encoded empty map.
    fn meta_bytes(&self) -> Result<Vec<u8>, StartError> {
        let mut tags = self.tags.clone();
        self.compression.announce(&mut tags);
        if let Some(grace) = self.grace {
            tags.insert(EPHEMERAL.to_owned(), grace.as_nanos().div_ceil(1_000_000_000).to_string());
        }
        match &self.meta {
            Some(_) if !tags.is_empty() => Err(StartError::TagsAndMeta),
            Some(meta) if meta.len() > MAX_META => {
                Err(ConfigError::MetaTooLong { length: meta.len() }.into())
            }
            Some(meta) => Ok(meta.clone()),
            None if tags.is_empty() && self.delegate == Delegate::NONE => Ok(Vec::new()),
            None => {
                memberlist::tags::encode(&tags).map_err(|TagsError::TooLong { length, limit }| {
                    StartError::TagsTooLong { length, limit }
                })
            }
        }
    }
}

impl Record {
    fn open(&self, name: &str) -> Result<recorder::Plan, StartError> {
        let Self { folder: path, bytes } = self;
        let folder = Folder::open(path, name, *bytes)
            .map_err(|error| StartError::Record { folder: path.clone(), kind: error.kind() })?;
        Ok(recorder::Plan { folder, bytes: *bytes })
    }
}

/// Returns an incarnation above the stored one. With mingle's rules it also follows the wall clock,
/// which works without a stored one.
fn first_incarnation(rules: Rules, last: Option<Incarnation>) -> Incarnation {
    let next = last.map_or(Incarnation::FIRST, Incarnation::next);
    if rules == Rules::MINGLE { next.max(seconds_since_2020()) } else { next }
}

fn seconds_since_2020() -> Incarnation {
    let now = host::wall_clock().duration_since(UNIX_EPOCH).unwrap_or_default();
    let seconds = now.as_secs().saturating_sub(YEAR_2020).clamp(1, 1 << 31);
    u32::try_from(seconds).ok().and_then(Incarnation::new).unwrap_or(Incarnation::FIRST)
}

fn generated_name(suffix: u32) -> String {
    let host: String = host::name().chars().filter(|c| !c.is_control()).take(64).collect();
    let host = if host.is_empty() { "node" } else { &host };
    format!("{host}-{suffix:08x}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generated_names_are_valid() {
        assert_eq!(check_name(&generated_name(7)), Ok(()));
        assert_ne!(generated_name(7), generated_name(8));
    }

    #[test]
    fn first_incarnations_come_from_the_clock_only_with_mingle_rules() {
        assert_eq!(first_incarnation(Rules::MEMBERLIST, None), Incarnation::FIRST);
        assert!(first_incarnation(Rules::MINGLE, None).get() > 100_000_000);
    }

    #[test]
    fn first_incarnations_are_above_the_last_one() {
        let first = |rules, last| first_incarnation(rules, Incarnation::new(last)).get();
        let high = (1 << 31) + 5;
        for rules in [Rules::MINGLE, Rules::MEMBERLIST] {
            assert_eq!(first(rules, high), high + 1);
            assert_eq!(first(rules, Incarnation::LAST.get()), Incarnation::LAST.get());
        }
        assert_eq!(first(Rules::MEMBERLIST, 7), 8);
        assert!(first(Rules::MINGLE, 7) > 100_000_000);
    }

    #[test]
    fn an_empty_tag_map_is_encoded_for_serf_but_not_for_memberlist() {
        let serf = Builder::new(None);
        assert_eq!(serf.meta_bytes().unwrap(), [0xff, 0x80]);
        let bare = Builder::new(None).delegate(Delegate::NONE);
        assert!(bare.meta_bytes().unwrap().is_empty());
    }
}
