//! The transports of mingle.

use std::sync::OnceLock;

use anyhow::Result;
use clap::ValueEnum;
use mingle::transport::{
    AnyTransport, Framed, Identity, IoUring, Quic, Tcp, Tls, Tokens, WebSocket,
};
use mingle::{Builder, Cluster, StartError};
use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair, PKCS_ED25519};

use crate::place::Place;

/// The transport of all nodes of mingle.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum Transport {
    #[default]
    Udp,
    IoUring,
    Tcp,
    Tls,
    Quic,
    /// With TLS and a token, as between nodes without a proxy.
    #[value(name = "websocket")]
    WebSocket,
}

/// The transport of this process.
pub(crate) static CHOSEN: OnceLock<Transport> = OnceLock::new();
/// The folder with the certificate of all nodes.
static FOLDER: OnceLock<tempfile::TempDir> = OnceLock::new();

/// Returns the URL of a node.
fn url(place: Place) -> String {
    format!("https://{}/gossip", place.address())
}

/// Returns the address at which a node is joined.
pub(crate) fn address(place: Place) -> String {
    match CHOSEN.get() {
        Some(Transport::WebSocket) => url(place),
        _ => place.address().to_string(),
    }
}

/// Starts a node on the chosen transport.
pub(crate) async fn start(builder: Builder, place: Place) -> Result<Cluster> {
    let transport = CHOSEN.get().copied().unwrap_or_default();
    if transport == Transport::Udp {
        return Ok(builder.start().await?);
    }
    let folder = FOLDER.get_or_init(|| issue().expect("certificates can be made")).path();
    let read = |name: &str| folder.join(name);
    // Each node has its own settings and sessions, as in a process of its own.
    let identity = Identity::read(read("cert.pem"), read("key.pem"), read("authority.pem"))?;
    let url = url(place).parse()?;
    let started = builder.start_with(async |at| {
        Ok::<_, StartError>(match transport {
            Transport::Udp | Transport::Tcp => AnyTransport::new(Framed::new(Tcp::bind(at).await?)),
            Transport::IoUring => AnyTransport::new(IoUring::bind(at).await?),
            Transport::Tls => {
                AnyTransport::new(Framed::new(Tls::new(Tcp::bind(at).await?, identity)))
            }
            Transport::Quic => AnyTransport::new(Quic::bind(at, identity).await?),
            Transport::WebSocket => {
                let listener = Tls::new(Tcp::bind(at).await?, identity.clone());
                let transport = WebSocket::new(url).tokens(&Tokens::new(["secret"]));
                AnyTransport::new(Framed::new(transport.identity(identity).listen(listener)))
            }
        })
    });
    Ok(started.await?)
}

/// Creates an authority, and a certificate for the addresses of all nodes.
fn issue() -> Result<tempfile::TempDir> {
    let mut params = CertificateParams::new(Vec::new())?;
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let key = KeyPair::generate_for(&PKCS_ED25519)?;
    let folder = tempfile::tempdir()?;
    let write = |name: &str, text: String| std::fs::write(folder.path().join(name), text);
    write("authority.pem", params.self_signed(&key)?.pem())?;
    let (issuer, key) = (Issuer::new(params, key), KeyPair::generate_for(&PKCS_ED25519)?);
    let addresses = (0..250).map(|index| Place { network: 77, index }.address().ip().to_string());
    let member = CertificateParams::new(addresses.collect::<Vec<_>>())?.signed_by(&key, &issuer)?;
    write("cert.pem", member.pem())?;
    write("key.pem", key.serialize_pem())?;
    Ok(folder)
}
