//! The protocols that carry gossip.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::SystemTime;

use clap::{ArgAction, Args, ValueEnum};
use mingle::transport::unstable::Authority;
use mingle::transport::{
    AnyTransport, Dialer as _, Directory, Framed, Identity, NetTransport, Tcp, Tls,
};
use mingle::{BindAddress, Builder, Cluster, IpVersion, Resolver, StartError};

use crate::exit::Failure;
use crate::settings::heading;
use crate::settings::websocket::{WebSocketArgs, WebSocketSettings};
use crate::settings::{access, secret_files};

/// The transport of gossip, and its files.
#[derive(Clone, Debug, Args)]
pub struct TransportArgs {
    /// Transport protocol for gossip
    ///
    /// All members need the same transport. Use tcp or tls if a firewall or a service mesh blocks
    /// UDP, and websocket if only HTTP is allowed. Serf and memberlist need udp. Only udp and
    /// io-uring can be mixed.
    #[arg(
        long,
        value_enum,
        default_value_t = Protocol::Udp,
        env = "MINGLE_TRANSPORT",
        help_heading = heading::GOSSIP,
        hide_short_help = true
    )]
    transport: Protocol,
    /// This member's TLS certificate, in a PEM file
    ///
    /// Append intermediate certificates to the same file. If the certificate has an extended key
    /// usage, it must include serverAuth and clientAuth. By default, --transport tls ignores the
    /// certificate's names. With websocket, the agent serves HTTPS, so the certificate must cover
    /// the host of --websocket-url; omit it behind a proxy. The agent reloads the file when it
    /// changes, and warns from 7 days before any certificate in it expires.
    #[arg(
        long,
        value_name = "FILE",
        env = "MINGLE_TLS_CERT",
        help_heading = heading::GOSSIP,
        hide_short_help = true
    )]
    tls_cert: Option<PathBuf>,
    /// Private key for --tls-cert, in a PEM file
    ///
    /// The file must not be world-readable.
    #[arg(
        long,
        value_name = "FILE",
        env = "MINGLE_TLS_KEY",
        help_heading = heading::GOSSIP,
        hide_short_help = true
    )]
    tls_key: Option<PathBuf>,
    /// CA certificate for verifying other members, in a PEM file
    ///
    /// Clusters that share a CA need different labels. With websocket, the default is the system
    /// trust store. The file may contain several CAs. Removing a CA closes the connections of
    /// members that use it. To evict a member, append a certificate revocation list (CRL) that lists
    /// its certificate. The agent rereads the file within 20 seconds of a change.
    #[arg(
        long,
        value_name = "FILE",
        visible_alias = "tls-ca",
        env = "MINGLE_TLS_AUTHORITY",
        help_heading = heading::GOSSIP,
        hide_short_help = true
    )]
    tls_authority: Option<PathBuf>,
    /// Require that each member's certificate lists its --name as a DNS name
    ///
    /// The agent then exchanges nothing with a peer whose certificate lacks its name. Set it on all
    /// agents, because each one trusts the data that members forward. Needs --transport tls or quic.
    /// With quic, members must see each other's real addresses, so the check does not work behind
    /// NAT.
    #[arg(
        long,
        value_name = "BOOL",
        num_args = 0..=1,
        require_equals = true,
        default_value_t = false,
        default_missing_value = "true",
        action = ArgAction::Set,
        env = "MINGLE_TLS_NAMES",
        help_heading = heading::GOSSIP,
        hide_short_help = true
    )]
    tls_names: bool,
    #[command(flatten)]
    websocket: WebSocketArgs,
    /// Preferred IP version when both are available
    #[arg(
        long,
        value_enum,
        env = "MINGLE_PREFER_IP",
        help_heading = heading::GOSSIP,
        hide_short_help = true
    )]
    prefer_ip: Option<Version>,
}

/// A version of the Internet Protocol.
#[derive(Clone, Copy, Debug, ValueEnum)]
enum Version {
    /// IPv4
    #[value(name = "4", aliases = ["v4", "ipv4"])]
    V4,
    /// IPv6
    #[value(name = "6", aliases = ["v6", "ipv6"])]
    V6,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Protocol {
    /// UDP for packets, and TCP for streams
    Udp,
    /// Like udp, through io_uring; needs Linux 6.0 and a build with the feature io-uring
    IoUring,
    /// TCP for everything
    Tcp,
    /// Mutual TLS (mTLS) for everything, with a certificate for each member
    Tls,
    /// QUIC for everything, with a certificate for each member; needs a build with the feature quic
    Quic,
    /// WebSocket for everything, through proxies and load balancers
    #[value(name = "websocket")]
    WebSocket,
}

/// A transport that is ready to start.
#[derive(Clone, Debug, Default)]
pub enum Transport {
    #[default]
    Udp,
    IoUring,
    Tcp,
    Tls(Certified),
    Quic(Certified),
    WebSocket(WebSocketSettings),
}

/// The certificate of a member.
#[derive(Clone, Debug)]
pub struct Certified {
    identity: Identity,
    /// `true` if the certificates of others must have their names.
    by_name: bool,
}

impl TransportArgs {
    /// Returns the resolver for the names of other members.
    pub fn resolver(&self) -> Resolver {
        match self.prefer_ip {
            None => Resolver::default(),
            Some(Version::V4) => Resolver::default().prefer(IpVersion::V4),
            Some(Version::V6) => Resolver::default().prefer(IpVersion::V6),
        }
    }

    fn files(&self) -> [(&'static str, &Option<PathBuf>); 3] {
        [
            ("--tls-cert", &self.tls_cert),
            ("--tls-key", &self.tls_key),
            ("--tls-authority", &self.tls_authority),
        ]
    }

    /// Reads all files of an identity. `user` needs it.
    fn identity(&self, user: &str) -> Result<Identity, Failure> {
        let needed = |(flag, file): (&str, &Option<PathBuf>)| {
            file.clone().ok_or_else(|| Failure::Invalid(format!("{user} needs {flag}")))
        };
        let [cert, key, authority] = self.files().map(needed);
        let (cert, key, authority) = (cert?, key?, authority?);
        secret_files::secret("key", &key)?;
        let identity = Identity::read(cert, key, authority);
        let identity = identity.and_then(|identity| identity.check_serves().map(|()| identity));
        identity.map_err(|error| access::failure(&error))
    }

    /// Reads the certificate of the member with this name.
    fn certified(&self, user: &str, name: &str) -> Result<Certified, Failure> {
        let identity = self.identity(user)?;
        if self.tls_names && !identity.is_for(name) {
            return Err(Failure::Invalid(format!(
                "the certificate of --tls-cert is not for the name {name:?}, which --tls-names \
                 requires; create one with that host name, or change --name"
            )));
        }
        if self.tls_names {
            identity.keep_name(name);
        }
        Ok(Certified { identity, by_name: self.tls_names })
    }
}

impl Transport {
    /// Reads the files of the transport.
    pub fn new(args: &TransportArgs, name: &str) -> Result<Self, Failure> {
        let only_for = |flag: &str, transport: &str| {
            Err(Failure::Invalid(format!("{flag} needs --transport {transport}")))
        };
        if args.transport != Protocol::WebSocket
            && let Some(flag) = args.websocket.flag()
        {
            return only_for(flag, "websocket");
        }
        match args.transport {
            Protocol::IoUring if cfg!(not(all(feature = "io-uring", target_os = "linux"))) => {
                Err(Failure::Invalid(
                    "this agent was built without io_uring; use --transport udp, or build for Linux \
                     with --features io-uring"
                        .to_owned(),
                ))
            }
            Protocol::Udp | Protocol::IoUring | Protocol::Tcp => {
                let files = args.files();
                if let Some((flag, _)) = files.iter().find(|(_, file)| file.is_some()) {
                    return only_for(flag, "tls");
                }
                if args.tls_names {
                    return only_for("--tls-names", "tls or quic");
                }
                Ok(match args.transport {
                    Protocol::Udp => Self::Udp,
                    Protocol::IoUring => Self::IoUring,
                    _ => Self::Tcp,
                })
            }
            Protocol::Tls => args.certified("--transport tls", name).map(Self::Tls),
            Protocol::Quic if cfg!(not(feature = "quic")) => Err(Failure::Invalid(
                "this agent was built without QUIC; use another --transport, or build with \
                 --features quic"
                    .to_owned(),
            )),
            Protocol::Quic => args.certified("--transport quic", name).map(Self::Quic),
            Protocol::WebSocket if args.tls_names => only_for("--tls-names", "tls or quic"),
            Protocol::WebSocket => {
                let serves = args.tls_cert.is_some() || args.tls_key.is_some();
                let identity = serves.then(|| args.identity("HTTPS")).transpose()?;
                let authority = args.tls_authority.as_deref();
                WebSocketSettings::new(&args.websocket, identity, authority, args.resolver())
                    .map(Self::WebSocket)
            }
        }
    }

    /// Starts a node on the transport.
    pub async fn start(self, builder: Builder) -> Result<Cluster, StartError> {
        builder.start_with(async |at| self.bind(at).await).await
    }

    /// Opens the sockets. All transports get one type, because the node is compiled for each type.
    async fn bind(self, at: BindAddress) -> Result<AnyTransport, StartError> {
        Ok(match self {
            Self::Udp => AnyTransport::new(NetTransport::bind(at).await?),
            #[cfg(not(all(feature = "io-uring", target_os = "linux")))]
            Self::IoUring => unreachable!("`Transport::new` refuses it"),
            #[cfg(all(feature = "io-uring", target_os = "linux"))]
            Self::IoUring => AnyTransport::new(mingle::transport::IoUring::bind(at).await?),
            Self::Tcp => AnyTransport::new(Framed::new(Tcp::bind(at).await?)),
            Self::Tls(Certified { identity, by_name }) => {
                let tls = Tls::new(Tcp::bind(at).await?, identity);
                AnyTransport::new(Framed::new(if by_name { tls.check_names() } else { tls }))
            }
            #[cfg(not(feature = "quic"))]
            Self::Quic(_) => unreachable!("`Transport::new` refuses it"),
            #[cfg(feature = "quic")]
            Self::Quic(Certified { identity, by_name }) => AnyTransport::new(if by_name {
                mingle::transport::Quic::bind_with_names(at, identity).await?
            } else {
                mingle::transport::Quic::bind(at, identity).await?
            }),
            Self::WebSocket(websocket) => {
                AnyTransport::new(Framed::new(websocket.listen(Tcp::bind(at).await?)))
            }
        })
    }

    /// Returns the directory that parses the addresses of members, if they are no IPs or hosts.
    pub fn directory(&self) -> Option<Arc<dyn Directory>> {
        let Self::WebSocket(websocket) = self else { return None };
        websocket.transport().directory()
    }

    /// Returns the name of the transport in settings and on HTTP.
    pub const fn as_str(&self) -> &'static str {
        match self {
            Self::Udp => "udp",
            Self::IoUring => "io-uring",
            Self::Tcp => "tcp",
            Self::Tls(_) => "tls",
            Self::Quic(_) => "quic",
            Self::WebSocket(_) => "websocket",
        }
    }

    /// Returns the protocols for people.
    pub const fn protocols(&self) -> &'static str {
        match self {
            Self::Udp | Self::IoUring => "UDP and TCP",
            Self::Tcp => "TCP",
            Self::Tls(_) => "TLS",
            Self::Quic(_) => "QUIC",
            Self::WebSocket(_) => "WebSocket",
        }
    }

    /// Returns the URL at which others reach this agent, if they do not use an IP.
    pub fn url(&self) -> Option<String> {
        Some(self.directory()?.own()?.text)
    }

    /// Returns the flags with which another agent uses the same transport.
    pub fn flags(&self) -> String {
        const FILES: &str = " --tls-cert CERT --tls-key KEY --tls-authority AUTHORITY";
        let files = if self.identity().is_some() { FILES } else { "" };
        match self {
            Self::Udp | Self::IoUring => String::new(),
            Self::Tcp | Self::Tls(_) | Self::Quic(_) => {
                format!(" --transport {}{files}", self.as_str())
            }
            Self::WebSocket(websocket) => {
                let token = if websocket.has_token() { " --websocket-token-file FILE" } else { "" };
                format!(" --transport websocket --websocket-url URL{token}{files}")
            }
        }
    }

    /// Returns `true` if packets travel on their own, and not in connections.
    pub const fn is_udp(&self) -> bool {
        matches!(self, Self::Udp | Self::IoUring)
    }

    pub fn is_encrypted(&self) -> bool {
        match self {
            Self::Udp | Self::IoUring | Self::Tcp => false,
            Self::Tls(_) | Self::Quic(_) => true,
            Self::WebSocket(websocket) => websocket.transport().is_encrypted(),
        }
    }

    pub fn identity(&self) -> Option<&Identity> {
        match self {
            Self::Udp | Self::IoUring | Self::Tcp => None,
            Self::Tls(certified) | Self::Quic(certified) => Some(&certified.identity),
            Self::WebSocket(websocket) => websocket.identity.as_ref(),
        }
    }

    fn authority(&self) -> Option<&Authority> {
        let Self::WebSocket(WebSocketSettings { authority: Some(authority), .. }) = self else {
            return self.identity().map(Identity::authority);
        };
        Some(authority)
    }

    /// Reads the files again, and returns the names of the secrets that have changed.
    pub fn reload(&self) -> Result<Vec<&'static str>, Failure> {
        let mut changed = Vec::new();
        let failure = |error| access::failure(&error);
        if let Some(authority) = self.authority() {
            changed.extend(authority.reload().map_err(failure)?.then_some("gossip authority"));
        }
        if let Some(identity) = self.identity() {
            let is_new = identity.reload_certificate().map_err(failure)?;
            changed.extend(is_new.then_some("gossip certificate"));
        }
        if let Self::WebSocket(websocket) = self {
            changed.extend(websocket.reload()?.then_some("gossip token"));
        }
        Ok(changed)
    }

    /// Returns a warning if the certificate has expired or will expire soon.
    pub fn expiry(&self, now: SystemTime) -> Option<access::Expiry> {
        let expires = self.identity()?.expires();
        access::Expiry::of("--tls-cert", "members reject this agent", expires, now)
    }

    /// Reads the files, and returns a warning if they have a new certificate that cannot be used.
    pub fn unused_certificate(&self) -> Option<String> {
        let error = self.identity()?.check_renewal().err()?;
        Some(format!("the files of --tls-cert have changed, but are not in use: {error}"))
    }
}
