//! The certificate revocation lists (CRLs) in a CA file.
//!
//! rustls can check CRLs, but it consults only the first one with the issuer's name, and verifies
//! that one during each handshake. An appended CRL would have no effect, and a corrupt CRL, or one of
//! another CA with the same name, would lock out every member. It also rejects the version 1 that
//! `openssl ca -gencrl` writes by default.
//!
//! Here a CRL is verified when it is read, and can only take trust away. So all CRLs count, whatever
//! their dates and their scope.

use std::collections::BTreeSet;
use std::iter;

use tokio_rustls::rustls::pki_types::{CertificateDer, CertificateRevocationListDer};
use tokio_rustls::rustls::{CertificateError, Error};
use x509_cert::crl::RevokedCert;
use x509_cert::der::asn1::{AnyRef, BitStringRef};
use x509_cert::der::{Decode as _, Encode as _, Tag, Tagged as _};
use x509_cert::name::Name;

use super::provider;

/// The CAs in a file that have revoked certificates, or are revoked themselves.
#[derive(Debug)]
pub(super) struct Revocations(Vec<Issuer>);

#[derive(Debug)]
struct Issuer {
    name: Vec<u8>,
    key: PublicKey,
    serials: BTreeSet<Vec<u8>>,
    /// Set for an intermediate CA that a CRL lists. rustls trusts all that are in the file.
    is_revoked: bool,
}

impl Revocations {
    /// Assigns each CRL to the CA that has signed it. An error is a sentence about the file.
    pub(super) fn new(
        authorities: &[CertificateDer<'_>],
        lists: &[CertificateRevocationListDer<'_>],
    ) -> Result<Self, String> {
        let authorities =
            Vec::from_iter(authorities.iter().filter_map(|it| Certificate::parse(it)));
        let mut issuers = Vec::from_iter(authorities.iter().map(|it| Issuer {
            name: it.subject.to_vec(),
            key: it.key.clone(),
            serials: BTreeSet::new(),
            is_revoked: false,
        }));
        for list in lists {
            List::parse(list)
                .ok_or("contains a corrupt CRL; copy it again, or create a new one")?
                .add_to(&mut issuers)?;
        }
        // Repeat, because a revoked CA takes the CAs below it along.
        while let Some(index) = iter::zip(&authorities, &issuers).position(|(authority, own)| {
            !own.is_revoked && issuers.iter().any(|it| it.revokes(authority))
        }) {
            issuers[index].is_revoked = true;
        }
        issuers.retain(|it| it.is_revoked || !it.serials.is_empty());
        Ok(Self(issuers))
    }

    /// Fails if a peer's own certificate or one of its intermediate certificates is revoked.
    pub(super) fn check(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
    ) -> Result<(), Error> {
        if self.0.is_empty() {
            return Ok(());
        }
        for shown in iter::once(&**own).chain(intermediates.iter().map(|it| &**it)) {
            let shown = Certificate::parse(shown).ok_or(CertificateError::BadEncoding)?;
            if self.0.iter().any(|issuer| issuer.revokes(&shown)) {
                return Err(CertificateError::Revoked.into());
            }
        }
        Ok(())
    }
}

impl Issuer {
    fn revokes(&self, certificate: &Certificate<'_>) -> bool {
        certificate.issuer == self.name
            && (self.is_revoked || self.serials.contains(certificate.serial))
            // A root is often numbered apart from what it issues, so its serial number may repeat.
            && certificate.key != self.key
            // Two CAs may have the same name, and count from the same number.
            && certificate.signed.is_by(&self.key)
    }
}

/// The fields of a CRL (RFC 5280, section 5.1). `x509_cert::crl` cannot read version 1.
struct List<'a> {
    signed: Signed<'a>,
    issuer: AnyRef<'a>,
    entries: Vec<RevokedCert>,
}

impl<'a> List<'a> {
    fn parse(der: &'a [u8]) -> Option<Self> {
        let signed = Signed::parse(der)?;
        let fields = fields(signed.content)?;
        let has_version = fields.first()?.tag() == Tag::Integer;
        let [_algorithm, issuer, rest @ ..] = &fields[usize::from(has_version)..] else {
            return None;
        };
        // The other fields are dates and extensions.
        let entries = rest.iter().find(|it| it.tag() == Tag::Sequence);
        let entries = entries.map(|it| it.decode_as()).transpose().ok()?.unwrap_or_default();
        Some(Self { signed, issuer: *issuer, entries })
    }

    fn add_to(&self, issuers: &mut [Issuer]) -> Result<(), String> {
        let name = self.issuer.decode_as::<Name>().map(|name| name.to_string()).unwrap_or_default();
        // The only critical extension of an entry says that another CA has issued the certificate.
        let extensions = self.entries.iter().filter_map(|it| it.crl_entry_extensions.as_ref());
        if extensions.flatten().any(|it| it.critical) {
            return Err(format!(
                "contains an indirect CRL of {name:?}, which lists certificates of other CAs; use \
                 the CRL of each CA instead"
            ));
        }
        let (mut is_named, mut is_signed) = (false, false);
        for issuer in issuers.iter_mut().filter(|it| it.name == self.issuer.value()) {
            is_named = true;
            if self.signed.is_by(&issuer.key) {
                is_signed = true;
                let serials = self.entries.iter().map(|it| serial(it.serial_number.as_bytes()));
                issuer.serials.extend(serials.map(<[u8]>::to_vec));
            }
        }
        match (is_named, is_signed) {
            (_, true) => Ok(()),
            (true, false) => Err(format!(
                "contains a CRL of {name:?} whose signature does not match the CA with that name; \
                 remove the CRL if it is from a former CA, or else create it again with the CA's \
                 key and with SHA-256"
            )),
            (false, false) => Err(format!(
                "contains a CRL of {name:?}, but not the certificate of that CA; add the \
                 certificate to the file, even if the CA is an intermediate one, or remove the CRL"
            )),
        }
    }
}

/// The fields of a certificate (RFC 5280, section 4.1). They stay encoded, because rustls compares
/// names that way, and accepts certificates that `x509_cert` does not.
struct Certificate<'a> {
    signed: Signed<'a>,
    serial: &'a [u8],
    issuer: &'a [u8],
    subject: &'a [u8],
    key: PublicKey,
}

impl<'a> Certificate<'a> {
    fn parse(der: &'a [u8]) -> Option<Self> {
        let signed = Signed::parse(der)?;
        let all = fields(signed.content)?;
        let has_version = all.first()?.tag() != Tag::Integer;
        let [number, _algorithm, issuer, _validity, subject, key] =
            *all[usize::from(has_version)..].first_chunk()?;
        let [algorithm, key] = *fields(key)?.first_chunk()?;
        Some(Self {
            signed,
            serial: serial(number.value()),
            issuer: issuer.value(),
            subject: subject.value(),
            key: PublicKey { algorithm: algorithm.value().to_vec(), bits: bits(key)?.to_vec() },
        })
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct PublicKey {
    algorithm: Vec<u8>,
    bits: Vec<u8>,
}

/// The envelope of both certificates and CRLs.
struct Signed<'a> {
    content: AnyRef<'a>,
    algorithm: &'a [u8],
    signature: &'a [u8],
}

impl<'a> Signed<'a> {
    fn parse(der: &'a [u8]) -> Option<Self> {
        let [content, algorithm, signature] =
            *fields(AnyRef::from_der(der).ok()?)?.first_chunk()?;
        Some(Self { content, algorithm: algorithm.value(), signature: bits(signature)? })
    }

    fn is_by(&self, key: &PublicKey) -> bool {
        let Ok(content) = self.content.to_der() else { return false };
        provider().signature_verification_algorithms.all.iter().any(|it| {
            *it.signature_alg_id() == *self.algorithm
                && *it.public_key_alg_id() == *key.algorithm
                && it.verify_signature(&key.bits, &content, self.signature).is_ok()
        })
    }
}

fn fields(sequence: AnyRef<'_>) -> Option<Vec<AnyRef<'_>>> {
    sequence.decode_as().ok()
}

fn bits(field: AnyRef<'_>) -> Option<&[u8]> {
    field.decode_as::<BitStringRef<'_>>().ok()?.as_bytes()
}

/// Removes the padding of a serial number, which some CAs get wrong in their certificates.
fn serial(mut bytes: &[u8]) -> &[u8] {
    while let [0, rest @ ..] = bytes {
        bytes = rest;
    }
    bytes
}
