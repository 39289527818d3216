//! The causes of failed handshakes, in words.
//!
//! The words depend on the alert and on the text of rustls, because QUIC reports no more than those.

use std::io;

use tokio_rustls::rustls::{AlertDescription as Alert, Error, InvalidMessage};

use crate::transport::refusal::Explained;

/// Returns the cause and the remedy of an error of TLS.
#[must_use]
pub fn explain(error: &Error) -> Explained {
    match error {
        Error::AlertReceived(alert) => by_peer(*alert),
        Error::InvalidCertificate(why) => by_this_node(why.clone().into(), &error.to_string()),
        Error::NoCertificatesPresented => by_this_node(Alert::CertificateRequired, ""),
        Error::PeerIncompatible(_) | Error::NoApplicationProtocol => Explained::new(INCOMPATIBLE),
        Error::InvalidMessage(
            InvalidMessage::InvalidContentType | InvalidMessage::UnknownProtocolVersion,
        ) => Explained::new(
            "the peer does not use TLS, and this node does; check the port, and give all members \
             the same transport",
        ),
        other => detailed(BROKEN, &other.to_string()),
    }
}

/// Replaces an error of TLS by its cause and remedy. Errors of the network stay as they are.
pub(super) fn in_words(error: io::Error) -> io::Error {
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(inner) => explain(inner).into_error(error.kind()),
        None => error,
    }
}

const INCOMPATIBLE: &str = "the peer and this node have no version, cipher or protocol of TLS in \
                            common; check that the address leads to a member, or to a proxy with \
                            TLS 1.2 or 1.3";
const BROKEN: &str = "TLS has failed; check that the address leads to a member, and that nothing \
                      in between changes the traffic";

/// Explains an alert that the peer has sent.
pub(in crate::transport) fn by_peer(alert: Alert) -> Explained {
    Explained::own_fault(match alert {
        Alert::CertificateExpired => {
            "the peer rejects this node's certificate, because it or an intermediate one has \
             expired or is not valid yet; renew it, or correct the peer's clock"
        }
        Alert::UnknownCA | Alert::DecryptError => {
            "the peer does not trust the CA of this node's certificate; use a certificate from \
             the peer's CA, including all intermediates, or add this CA to the peer's CA file"
        }
        Alert::UnsupportedCertificate => {
            "the peer rejects the extended key usage of this node's certificate; issue one with \
             serverAuth and clientAuth"
        }
        Alert::BadCertificate | Alert::CertificateUnknown | Alert::AccessDenied => {
            "the peer rejects this node's certificate; check that it has the host of this node's \
             URL, and read the peer's log"
        }
        Alert::CertificateRevoked => {
            "the peer rejects this node's certificate, because it or an intermediate one is \
             revoked; issue a new certificate with a new key"
        }
        Alert::CertificateRequired => {
            "the peer requires a certificate, and this node has none; give it one from the peer's \
             CA"
        }
        Alert::UnrecognisedName => {
            return Explained::new("the peer has no certificate for this host; check the URL");
        }
        Alert::HandshakeFailure
        | Alert::ProtocolVersion
        | Alert::InsufficientSecurity
        | Alert::NoApplicationProtocol => return Explained::new(INCOMPATIBLE),
        other => return detailed(BROKEN, &format!("the peer sent the alert {other:?}")),
    })
}

/// Explains an alert that this node has sent for an error with this text.
pub(in crate::transport) fn by_this_node(alert: Alert, text: &str) -> Explained {
    Explained::new(match alert {
        Alert::CertificateExpired if text.contains("not valid yet") => {
            "the peer's certificate is not valid yet; correct the clock of this node, or of the CA"
        }
        Alert::CertificateExpired => {
            "the peer's certificate or an intermediate one has expired; renew it, or correct the \
             clock of this node"
        }
        Alert::UnknownCA | Alert::DecryptError => {
            "this node does not trust the CA of the peer's certificate; give the peer a \
             certificate from this node's CA, including all intermediates, or add the peer's CA \
             to this node's CA file"
        }
        Alert::CertificateRevoked => {
            "the peer's certificate or an intermediate one is revoked by a CRL in this node's CA \
             file; if the peer belongs in the cluster, give it a new certificate with a new key"
        }
        Alert::UnsupportedCertificate => {
            "the extended key usage of the peer's certificate is too narrow; issue one with \
             serverAuth and clientAuth"
        }
        Alert::CertificateRequired => {
            "the peer shows no certificate; give it one from this node's CA"
        }
        Alert::BadCertificate if text.contains("not valid for name") => {
            let remedy = "the peer's certificate is for another host; correct the URL, or issue a \
                          certificate with its host as a subject alternative name";
            return detailed(remedy, text);
        }
        Alert::BadCertificate | Alert::CertificateUnknown => {
            let remedy =
                "the peer's certificate has a form that TLS does not accept; issue a new one";
            return Explained::with_text(remedy, format!("the peer {}", form(text)));
        }
        Alert::HandshakeFailure | Alert::ProtocolVersion | Alert::NoApplicationProtocol => {
            INCOMPATIBLE
        }
        _ => return detailed(BROKEN, text),
    })
}

/// Explains why peers would refuse the node's own certificate, as a sentence about its file.
pub(super) fn own(error: &Error) -> String {
    let text = error.to_string();
    let Error::InvalidCertificate(why) = error else { return form(&text) };
    let words = match Alert::from(why.clone()) {
        _ if text.contains("UnsupportedSignatureAlgorithm") => return form(&text),
        Alert::UnknownCA | Alert::DecryptError => {
            "has a certificate that the CA has not issued; append the intermediate certificates \
             to it, or add its issuer to the CA file"
        }
        Alert::CertificateRevoked => {
            "has a certificate that is revoked by a CRL in the CA file, or whose intermediate CA \
             is; issue a new certificate with a new key"
        }
        Alert::UnsupportedCertificate => {
            "has a certificate whose extended key usage lacks clientAuth, which members need to \
             dial each other; issue one with serverAuth and clientAuth"
        }
        _ => return form(&text),
    };
    words.to_owned()
}

pub(super) const NOT_FOR_SERVERS: &str = "has a certificate whose extended key usage lacks \
                                          serverAuth, which a node needs to accept connections; \
                                          issue one with it";

/// Explains a fault in the form of a certificate. rustls has only webpki's names for these.
pub(super) fn form(text: &str) -> String {
    let known = [
        (
            "CaUsedAsEndEntity",
            "has a CA certificate (CA:TRUE) as its own; issue one with basicConstraints=CA:FALSE",
        ),
        (
            "EndEntityUsedAsCa",
            "has an intermediate certificate that may not issue others; issue that one with \
             basicConstraints=CA:TRUE",
        ),
        (
            "UnsupportedCertVersion",
            "has a certificate of X.509 version 1; issue one with an extension, such as \
             basicConstraints=CA:FALSE",
        ),
        (
            "UnsupportedSignatureAlgorithm",
            "has a certificate with an unsupported signature, such as one with SHA-1; sign it with \
             SHA-256 or SHA-384, by a key of Ed25519, P-256, P-384 or RSA",
        ),
        (
            "CriticalExtension",
            "has a certificate with an unknown critical extension; issue one without it",
        ),
        (
            "ConstraintViolat",
            "has a certificate that its issuer may not issue; compare its names and the length of \
             its chain with the constraints of the CA",
        ),
    ];
    match known.into_iter().find(|(name, _)| text.contains(name)) {
        Some((_, words)) => words.to_owned(),
        None => {
            format!("has a certificate that TLS does not accept ({}); issue a new one", plain(text))
        }
    }
}

fn detailed(remedy: &'static str, detail: &str) -> Explained {
    Explained::with_text(remedy, format!("{remedy} ({})", plain(detail)))
}

/// Makes text with parts of a peer's certificate safe for logs and terminals.
fn plain(text: &str) -> String {
    let printable = |it: char| if it.is_ascii_graphic() { it } else { ' ' };
    text.chars().take(300).map(printable).collect()
}
