use super::payload::Aad;
use super::{Checksum, Envelope, Label, Scratch, Side};
use crate::cipher::{Nonce, widen};
use crate::lzw;
use crate::memberlist::{kind, write_compressed_head};

impl Envelope {
    /// Appends the datagram for a body. Depending on the settings, the body is compressed if that
    /// makes it shorter, then gets a checksum, encryption and a label. Take the nonce from the
    /// operating system's random source, because it must never be used twice with the same key.
    pub fn seal_packet(
        &self,
        body: &[u8],
        checksum: Checksum,
        nonce: [u8; 12],
        scratch: &mut Scratch,
        out: &mut Vec<u8>,
    ) {
        self.seal_packet_with(body, checksum, &widen(nonce), scratch, out);
    }

    /// Works like [`Envelope::seal_packet`], with a nonce that is long enough for any cipher.
    pub fn seal_packet_with(
        &self,
        body: &[u8],
        checksum: Checksum,
        nonce: &Nonce,
        scratch: &mut Scratch,
        out: &mut Vec<u8>,
    ) {
        let body = self.compress_if_shorter(body, &mut scratch.compressed);
        self.label.write(out);
        let write = |out: &mut Vec<u8>| write_checked(body, checksum, out);
        match self.encrypting() {
            None => write(out),
            Some(cipher) => {
                let aad = Aad::new(&[], self.label.as_bytes());
                self.encrypt(cipher, aad.as_slice(), nonce, out, write);
            }
        }
    }

    /// Appends a message as it is sent on a stream: compressed and encrypted if the settings say
    /// so, and with the label in front if `side` is the dialer. The nonce must be unique, as for
    /// [`Envelope::seal_packet`].
    ///
    /// # Panics
    ///
    /// Panics if the message has 4 GiB or more.
    pub fn seal_stream(&self, message: &[u8], side: Side, nonce: [u8; 12], out: &mut Vec<u8>) {
        self.seal_stream_with(message, side, &widen(nonce), out);
    }

    /// Works like [`Envelope::seal_stream`], with a nonce that is long enough for any cipher.
    ///
    /// # Panics
    ///
    /// Panics if the message has 4 GiB or more.
    pub fn seal_stream_with(&self, message: &[u8], side: Side, nonce: &Nonce, out: &mut Vec<u8>) {
        let mut compressed = Vec::new();
        let message = if self.compress {
            compress(message, &mut compressed);
            &compressed
        } else {
            message
        };
        if side == Side::Dialer {
            self.label.write(out);
        }
        let Some(cipher) = self.encrypting() else { return out.extend_from_slice(message) };
        let length = u32::try_from(self.payload_length(message.len()))
            .expect("messages are shorter than 4 GiB");
        let [a, b, c, d] = length.to_be_bytes();
        let head = [kind::ENCRYPT, a, b, c, d];
        out.extend_from_slice(&head);
        let aad = Aad::new(&head, self.label.as_bytes());
        self.encrypt(cipher, aad.as_slice(), nonce, out, |out| out.extend_from_slice(message));
    }

    fn compress_if_shorter<'b>(&self, body: &'b [u8], buffer: &'b mut Vec<u8>) -> &'b [u8] {
        if !self.compress {
            return body;
        }
        buffer.clear();
        compress(body, buffer);
        if buffer.len() < body.len() { buffer } else { body }
    }
}

impl Label {
    /// Appends the label header, unless the label is empty.
    fn write(&self, out: &mut Vec<u8>) {
        if self.is_empty() {
            return;
        }
        out.push(kind::LABEL);
        out.push(u8::try_from(self.as_bytes().len()).expect("a label has at most 255 bytes"));
        out.extend_from_slice(self.as_bytes());
    }
}

fn write_checked(body: &[u8], checksum: Checksum, out: &mut Vec<u8>) {
    match checksum {
        Checksum::Add => {
            out.push(kind::CHECKSUM);
            out.extend_from_slice(&crc32fast::hash(body).to_be_bytes());
        }
        Checksum::Omit => {}
    }
    out.extend_from_slice(body);
}

/// Appends the compressed form of a message. The wrapper in front contains the compressed length,
/// so it is written last and then rotated to the start.
fn compress(message: &[u8], out: &mut Vec<u8>) {
    let start = out.len();
    lzw::compress(message, out);
    let length = out.len() - start;
    write_compressed_head(length, out);
    out.get_mut(start..).unwrap_or_default().rotate_left(length);
}
