//! Reads the member list of a cluster without joining it.
//!
//! A join would change the cluster even if the setup then fails, and could replace a dead member that
//! has the same name. So this sends a push/pull with an empty list, to which every member responds.

use std::net::SocketAddr;

use mingle::transport::{NetTransport, Transport as _};
use mingle::{BindAddress, Keyring, State};
use mingle_wire::memberlist::{PushPullWriter, decode_stream, tags};
use mingle_wire::{Envelope, Label, Side, StreamDecoder, StreamMessage};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::exit::Failure;
use crate::output;
use crate::settings::keys;
use crate::settings::plan::Plan;

pub(super) struct Listed {
    pub(super) name: String,
    pub(super) address: SocketAddr,
    pub(super) state: State,
    pub(super) is_ephemeral: bool,
}

pub(super) enum Miss {
    /// A retry may help, for this reason.
    Unreachable(String),
    /// The peer has other keys, ciphers or another label.
    Rejected,
}

pub(super) struct Peeker {
    transport: NetTransport,
    envelope: Envelope,
}

impl Peeker {
    /// Connects from the agent's address, which a firewall may require.
    pub(super) async fn new(plan: &Plan, keyring: Keyring) -> Result<Self, Failure> {
        let invalid = |error: &dyn std::error::Error| Failure::Invalid(error.to_string());
        let label = Label::new(plan.label.as_bytes()).map_err(|error| invalid(&error))?;
        let mut envelope = Envelope { label, keyring, ..Envelope::default() };
        let ciphers = plan.ciphers.clone().unwrap_or_default();
        envelope.set_ciphers(ciphers).map_err(|error| invalid(&error))?;
        let transport = NetTransport::bind(any_port(plan)).await;
        Ok(Self { transport: transport.map_err(|it| Failure::Failed(it.to_string()))?, envelope })
    }

    pub(super) async fn members(&self, at: SocketAddr) -> Result<Vec<Listed>, Miss> {
        let unreachable = |error| Miss::Unreachable(output::reason(&error));
        let random = keys::random(32).map_err(|it| Miss::Unreachable(it.sentence().to_owned()))?;
        let nonce = random.as_bytes().first_chunk().expect("no nonce is longer than a key");
        let (mut request, mut sealed) = (Vec::new(), Vec::new());
        PushPullWriter::new(&mut request, false, 0).finish();
        self.envelope.seal_stream_with(&request, Side::Dialer, nonce, &mut sealed);
        let mut stream = self.transport.dial(at).await.map_err(unreachable)?;
        stream.write_all(&sealed).await.map_err(unreachable)?;
        let (mut decoder, mut buffer) = (StreamDecoder::new(Side::Listener), vec![0; 16 << 10]);
        let message = loop {
            match stream.read(&mut buffer).await {
                // A node closes a stream that it cannot decrypt.
                Ok(0) | Err(_) => return Err(Miss::Rejected),
                Ok(length) => decoder.push(&buffer[..length]),
            }
            if let Some(message) = decoder.poll(&self.envelope).map_err(|_| Miss::Rejected)? {
                break message;
            }
        };
        let Ok(StreamMessage::PushPull(list)) = decode_stream(&message) else {
            return Err(Miss::Unreachable("it has the keys, but sends no member list".to_owned()));
        };
        let members = list.records().flatten().map(|record| Listed {
            name: record.alive.node.to_owned(),
            address: record.alive.address.socket_addr(),
            state: record.state,
            is_ephemeral: tags::decode(record.alive.meta).contains_key("mingle._ephemeral"),
        });
        Ok(members.collect())
    }
}

/// Returns the agent's address with a free port, because that agent may be running.
pub(super) fn any_port(plan: &Plan) -> BindAddress {
    let mut bind = plan.bind();
    bind.port = 0;
    bind
}
