//! Finds certificates and keys in files, and says what a file has instead.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::Path;

use mingle_proto::{TextError, decode_text};
use tokio_rustls::rustls::pki_types::pem::{self, PemObject};
use tokio_rustls::rustls::pki_types::{
    CertificateDer, CertificateRevocationListDer, PrivateKeyDer,
};

use super::IdentityError;

/// Returns the certificates in the content of a file; at least one.
///
/// # Errors
///
/// Fails if the file has none, or if one is damaged.
pub fn certificates(
    path: &Path,
    content: &[u8],
) -> Result<Vec<CertificateDer<'static>>, IdentityError> {
    sections(path, content, "certificate", &INSTEAD_OF_CERTIFICATES)
}

/// Returns the certificate revocation lists in the content of a file, if it has any.
pub(super) fn revocation_lists(
    path: &Path,
    content: &[u8],
) -> Result<Vec<CertificateRevocationListDer<'static>>, IdentityError> {
    // Many CAs publish their CRLs in DER, and the parser would skip an appended one as a comment.
    if content.split(|&byte| byte == b'\n').any(|line| matches!(line, [SEQUENCE, 0x81..=0x83, ..]))
    {
        let why = "contains binary data, such as a CRL in DER format; convert a CRL with \
                   \"openssl crl -inform DER -in FILE\" before you append it";
        return Err(IdentityError::unfit(path, why));
    }
    match sections(path, content, "CRL", &[]) {
        Err(IdentityError::Missing { .. }) => Ok(Vec::new()),
        found => found,
    }
}

/// Returns the first private key in the content of a file.
pub(super) fn key(path: &Path, content: &[u8]) -> Result<PrivateKeyDer<'static>, IdentityError> {
    Ok(sections(path, content, "private key", &INSTEAD_OF_KEYS)?.swap_remove(0))
}

/// The mark of something that people mistake for the right file, and the words for it.
type Mistake = (&'static str, &'static str);

const INSTEAD_OF_CERTIFICATES: [Mistake; 3] = [
    (
        "CERTIFICATE REQUEST-----",
        "contains a certificate signing request; give the certificate that the CA issued for it",
    ),
    (
        "BEGIN TRUSTED CERTIFICATE",
        "has a certificate in OpenSSL's own form; convert it with \"openssl x509 -in FILE -out NEW\"",
    ),
    (
        "BEGIN PKCS7",
        "has certificates in PKCS #7; convert them with \"openssl pkcs7 -print_certs -in FILE -out NEW\"",
    ),
];

const ENCRYPTED: &str = "has a private key that is encrypted; remove its passphrase with \
                         \"openssl pkey -in FILE -out NEW\"";

const INSTEAD_OF_KEYS: [Mistake; 4] = [
    ("BEGIN ENCRYPTED PRIVATE KEY", ENCRYPTED),
    ("Proc-Type: 4,ENCRYPTED", ENCRYPTED),
    ("BEGIN OPENSSH PRIVATE KEY", "has a key for SSH; give the private key of the certificate"),
    ("PUBLIC KEY-----", "has a public key; give the private key of the certificate"),
];

fn sections<T: PemObject>(
    path: &Path,
    content: &[u8],
    what: &'static str,
    mistakes: &[Mistake],
) -> Result<Vec<T>, IdentityError> {
    // Comments between the sections may have any encoding, and YAML leaves lines indented.
    let text = String::from_utf8_lossy(content);
    let lines = text.lines().map(|line| line.trim_start_matches('\u{feff}').trim());
    let text = lines.flat_map(unglue).collect::<Vec<_>>().join("\n");
    let found: Result<Vec<T>, pem::Error> = T::pem_slice_iter(text.as_bytes()).collect();
    let is_damaged = match found {
        Ok(found) if !found.is_empty() => return Ok(found),
        other => other.is_err(),
    };
    let why = if let Some((_, why)) = mistakes.iter().find(|(mark, _)| text.contains(mark)) {
        why
    } else if is_damaged {
        "has corrupt PEM; copy it again, with each line from -----BEGIN to -----END"
    } else if decode_text(content) == Err(TextError::Utf16) {
        "is UTF-16, not UTF-8; save it as UTF-8"
    } else if content.first() == Some(&SEQUENCE) && decode_text(content).is_err() {
        "is in a binary format such as DER or PKCS #12; convert it to PEM"
    } else {
        return Err(IdentityError::Missing { path: path.to_owned(), what });
    };
    Err(IdentityError::unfit(path, why))
}

/// Splits the line in which `cat` has joined two files, the first of them without a last line end.
/// The parser would skip the second one in silence.
fn unglue(line: &str) -> impl Iterator<Item = &str> {
    let next = line.find("-----BEGIN ").filter(|_| line.starts_with("-----END "));
    let (end, begin) = line.split_at(next.unwrap_or(line.len()));
    [end].into_iter().chain(next.map(|_| begin))
}

/// The first byte of everything in DER.
const SEQUENCE: u8 = 0x30;

/// Reads a file.
pub(super) fn read(path: &Path) -> Result<Vec<u8>, IdentityError> {
    let mut content = Vec::new();
    let read = File::open(path).and_then(|file| file.take(MAX_FILE + 1).read_to_end(&mut content));
    let error = match read {
        Ok(length) if length as u64 <= MAX_FILE => return Ok(content),
        Ok(_) => io::ErrorKind::FileTooLarge.into(),
        Err(error) => error,
    };
    Err(IdentityError::Unreadable { path: path.to_owned(), error })
}

/// The most bytes to read from a file, far above any bundle of certificates.
const MAX_FILE: u64 = 16 << 20;

/// Returns `true` for a pipe or a device, which can be read only once.
pub(super) fn is_pipe(path: &Path) -> bool {
    fs::metadata(path).is_ok_and(|found| !found.is_file() && !found.is_dir())
}
