use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use mingle_wire::{Ciphers, Envelope, Key, Keyring};

use super::Rumors;
use super::sockets::Sockets;
use crate::addresses::resolver::Resolver;
use crate::cluster::Cluster;
use crate::disk::files::{FileLock, create_folder, lock_file, refused};
use crate::error::StartError;
use crate::host;
use crate::packets::PACKET_SIZE;
use crate::packets::sealer::Sealer;
use crate::registry::Registry;
use crate::registry::asking::AnyRegistry;
use crate::registry::lookup::Lookup;
use crate::registry::peers::Peers;
use crate::replication::{Core, DEFAULT_LIMIT, OpenError, Replicator, Settings, check_name, spawn};
use crate::transport::{NetTransport, Transport};

/// Configures a peer of [`Rumors`], and starts it.
#[derive(Clone, Debug)]
#[must_use]
pub struct RumorsBuilder {
    name: String,
    bind: Option<String>,
    peers: Vec<String>,
    registries: Vec<AnyRegistry>,
    resolver: Option<Resolver>,
    /// `None` until the caller has decided, and empty for no encryption.
    keyring: Option<Keyring>,
    ciphers: Option<Ciphers>,
    state: Option<PathBuf>,
    keep: Duration,
    limit: usize,
}

const KIND: &str = "rumors";
/// The default address. The port is next to that of a cluster, so that a program can have both.
const BIND: &str = ":7945";
/// The default of [`RumorsBuilder::keep`].
const KEEP: Duration = Duration::from_secs(24 * 3600);

impl RumorsBuilder {
    pub(super) const fn new(name: String) -> Self {
        Self {
            name,
            bind: None,
            peers: Vec::new(),
            registries: Vec::new(),
            resolver: None,
            keyring: None,
            ciphers: None,
            state: None,
            keep: KEEP,
            limit: DEFAULT_LIMIT,
        }
    }

    /// Sets the address for UDP and TCP, as [`Builder::bind`](crate::Builder::bind). Default: `:7945`.
    #[expect(clippy::needless_pass_by_value, reason = "callers pass text and addresses by value")]
    pub fn bind(mut self, address: impl ToString) -> Self {
        self.bind = Some(address.to_string());
        self
    }

    /// Adds peers: addresses, host names or `srv+NAME`. The default port is this peer's own. Names
    /// are resolved again every 30 s. It is enough if one of two peers lists the other.
    pub fn peers(mut self, peers: impl IntoIterator<Item = impl ToString>) -> Self {
        self.peers.extend(peers.into_iter().map(|peer| peer.to_string()));
        self
    }

    /// Adds a [registry](crate::registry) that supplies peers, besides those of
    /// [`RumorsBuilder::peers`] and of other registries.
    pub fn registry(mut self, registry: impl Registry) -> Self {
        self.registries.push(AnyRegistry::new(registry));
        self
    }

    /// Sets the resolver for the names of peers. Default: the system.
    pub fn resolver(mut self, resolver: Resolver) -> Self {
        self.resolver = Some(resolver);
        self
    }

    /// Adds a key. The peer encrypts with the first one, and accepts all of them.
    pub fn key(mut self, key: Key) -> Self {
        let earlier = self.keyring.iter().flat_map(Keyring::iter).cloned();
        self.keyring = Some(Keyring::new(earlier.chain([key]).collect()));
        self
    }

    /// Adds the key that Argon2id derives from a passphrase and the name. It takes 19 MiB and some
    /// milliseconds. An empty passphrase adds no key. Unlike with a cluster, white space
    /// counts, so trim one that comes from a file. Needs the feature `passphrase`.
    #[cfg(feature = "passphrase")]
    pub fn passphrase(self, passphrase: &str) -> Self {
        if passphrase.is_empty() {
            return self;
        }
        let salt = format!("mingle rumors {}", self.name);
        self.key(crate::encryption::passphrase::derive(passphrase, &salt))
    }

    /// Sets the ciphers, as [`Builder::ciphers`](crate::Builder::ciphers). Default: AES-GCM alone.
    pub fn ciphers(mut self, ciphers: Ciphers) -> Self {
        self.ciphers = Some(ciphers);
        self
    }

    /// Turns encryption off, so that every host that reaches the port can read and publish.
    pub fn unencrypted(mut self) -> Self {
        self.keyring = Some(Keyring::default());
        self
    }

    /// Stores the messages and the duplicate filter in this folder, so that no message is delivered
    /// again after a restart. Each delivery then waits for the disk. Default: memory only.
    pub fn state(mut self, folder: impl Into<PathBuf>) -> Self {
        self.state = Some(folder.into());
        self
    }

    /// Sets how long all peers keep the messages that this one publishes. Default: one day.
    pub const fn keep(mut self, time: Duration) -> Self {
        self.keep = time;
        self
    }

    /// Sets the most bytes of kept messages, with 256 more for each. Default: 64 MiB. At the limit,
    /// publishing fails, and messages from peers replace those that expire next. A peer that lacks
    /// those gets ten seconds to find them elsewhere, before this one gives it the rest with a gap.
    pub const fn limit(mut self, bytes: usize) -> Self {
        self.limit = bytes;
        self
    }

    /// Starts the peer on UDP and TCP.
    ///
    /// # Errors
    ///
    /// Fails if a setting is invalid, if there is no key, or if the address or folder can't be used.
    pub async fn start(self) -> Result<Rumors, OpenError> {
        let text = self.bind.as_deref().unwrap_or(BIND);
        let bind = text.parse().map_err(|_| StartError::BindAddress { text: text.to_owned() })?;
        self.start_on(NetTransport::bind(bind).await?).await
    }

    /// Starts the peer on another transport that uses IP addresses.
    ///
    /// # Errors
    ///
    /// Fails if a setting is invalid, if there is no key, if the transport checks the names of
    /// members, or if the folder can't be used.
    pub async fn start_on(self, transport: impl Transport) -> Result<Rumors, OpenError> {
        check_name(&self.name)?;
        if transport.directory().is_some_and(|directory| directory.checks_names()) {
            return Err(OpenError::NoMemberNames);
        }
        let keyring = self.keyring.or(transport.is_encrypted().then(Keyring::default));
        let keyring = keyring.ok_or(OpenError::NoKey)?;
        let envelope = Envelope { keyring, compress: false, ..Envelope::default() };
        let sealing = Sealer::new(envelope, self.ciphers)?.current();
        let local_addr = transport.local_addr();
        let (default_port, resolver) = (local_addr.port(), self.resolver.unwrap_or_default());
        let lookup = Lookup { default_port, resolver, directory: None };
        let peers = Arc::new(Peers::new(lookup, Vec::new(), self.registries));
        peers.set(self.peers)?;
        let node = if local_addr.ip().is_unspecified() {
            format!("{:.60}:{default_port}", host::name())
        } else {
            local_addr.to_string()
        };
        let (name, room) =
            (format!("{KIND}.{}", self.name), PACKET_SIZE - sealing.envelope.overhead());
        let reading = host::blocking(move || {
            let folder = self.state.as_deref();
            open(&Settings { name: &name, node: &node, limit: self.limit, room, folder })
        });
        let (core, lock) = reading.await.map_err(|_| OpenError::Stopped)??;
        spawn(&core, Sockets::new(transport, sealing, &core.name, Arc::clone(&peers), lock));
        let replicator = Replicator::new(core, None);
        Ok(Rumors { replicator, local_addr, keep: self.keep, peers: Some(peers) })
    }

    /// Starts the peer with the members, transport, keys and state folder of a cluster.
    ///
    /// # Errors
    ///
    /// Fails if one of those was set here too, or if the name is invalid or already open.
    pub async fn among(self, cluster: &Cluster) -> Result<Rumors, OpenError> {
        let settings = [
            ("bind", self.bind.is_some()),
            ("peers", !self.peers.is_empty()),
            ("registry", !self.registries.is_empty()),
            ("resolver", self.resolver.is_some()),
            ("key", self.keyring.is_some()),
            ("ciphers", self.ciphers.is_some()),
            ("state", self.state.is_some()),
        ];
        if let Some((setting, _)) = settings.into_iter().find(|(_, is_set)| *is_set) {
            return Err(OpenError::SetByCluster { setting });
        }
        let replicator = Replicator::open(cluster, KIND, &self.name, self.limit).await?;
        Ok(Rumors { replicator, local_addr: cluster.local_addr(), keep: self.keep, peers: None })
    }
}

/// Locks the replica's file against other processes, and reads it.
fn open(settings: &Settings<'_>) -> Result<(Arc<Core>, Option<FileLock>), StartError> {
    let lock = settings.folder.map(|folder| {
        let lock = || lock_file(&folder.join(format!("{}.lock", settings.name)));
        create_folder(folder).and_then(|()| lock()).map_err(|error| refused(folder, &error))
    });
    let lock = lock.transpose()?;
    Ok((Arc::new(Core::open(settings)?), lock))
}
