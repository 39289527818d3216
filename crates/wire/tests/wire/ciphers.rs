//! Ciphers, and the keys of streams.

use mingle_wire::messaging::{Keying, Opening, RecordReader, RecordWriter};
use mingle_wire::{
    AesGcm, Checksum, Cipher, CipherError, Ciphers, Envelope, Key, KeyError, Label, OpenError,
    Scratch, Side, StreamError,
};

use crate::samples::{encrypting, hex, k16, k32, second_key};

/// Test cases 4, 10 and 16 of "The Galois/Counter Mode of Operation" by McGrew and Viega, on which
/// NIST SP 800-38D is based.
#[test]
fn the_official_vectors_of_aes_gcm_hold() {
    let key = hex("feffe9928665731c6d6a8f9467308308").repeat(2);
    let (nonce, aad) =
        (hex("cafebabefacedbaddecaf888"), hex("feedfacedeadbeeffeedfacedeadbeefabaddad2"));
    let plain = hex("d9313225f88406e5a55909c5aff5269a86a7a9531534f7da2e4c303d8a318a72\
         1c3c0c95956809532fcf0e2449a6b525b16aedf5aa0de657ba637b39");
    let sealed = [
        "42831ec2217774244b7221b784d0d49ce3aa212f2c02a4e035c17e2329aca12e21d514b25466\
         931c7d8f6a5aac84aa051ba30b396a0aac973d58e091 5bc94fbc3221a5db94fae95ae7121a47",
        "3980ca0b3c00e841eb06fac4872a2757859e1ceaa6efd984628593b40ca1e19c7d773d00c144\
         c525ac619d18c84a3f4718e2448b2fe324d9ccda2710 2519498e80f1478f37ba55bd6d27618c",
        "522dc1f099567d07f47f37a32a84427d643a8cdcbfe5c0c97598a2bd2555d1aa8cb08e48590d\
         bb3da7b08b1056828838c5f61e6393ba7a0abcc9f662 76fc6ece0f4e1768cddf8853bb2d551b",
    ];
    for (length, sealed) in [16, 24, 32].into_iter().zip(sealed) {
        let (cipher, mut message) = (AesGcm::new(&key[..length]).expect("a key"), plain.clone());
        let tag = cipher.seal(&nonce, &aad, &mut message);
        assert_eq!([&message[..], &tag].concat(), hex(sealed));
        assert!(cipher.open(&nonce, &aad, &mut message, &tag));
        assert_eq!(message, plain);
    }
}

/// A cipher of a program, for keys of 32 bytes. It forgets the associated data unless it is `SOUND`.
struct Own<const SOUND: bool>(AesGcm);

impl<const SOUND: bool> Cipher for Own<SOUND> {
    const NAME: &'static str = "own";
    const NONCE: usize = 32;

    fn new(key: &[u8]) -> Option<Self> {
        AesGcm::new(key).filter(|_| key.len() == 32).map(Self)
    }

    fn seal(&self, nonce: &[u8], aad: &[u8], message: &mut [u8]) -> [u8; 16] {
        self.0.seal(&nonce[..12], if SOUND { aad } else { &[] }, message)
    }

    fn open(&self, nonce: &[u8], aad: &[u8], message: &mut [u8], tag: &[u8; 16]) -> bool {
        self.0.open(&nonce[..12], if SOUND { aad } else { &[] }, message, tag)
    }
}

fn with(keys: &[Key], ciphers: Ciphers) -> Envelope {
    let mut envelope = encrypting(keys.to_vec());
    envelope.set_ciphers(ciphers).expect("the keys fit");
    envelope
}

/// Returns the ciphers before, during and after a change.
fn steps() -> [Envelope; 4] {
    let (old, new) = (Ciphers::default(), Ciphers::new::<Own<true>>());
    [old.clone(), old.accept::<Own<true>>(), new.clone().accept::<AesGcm>(), new]
        .map(|ciphers| with(&[k32()], ciphers))
}

#[test]
fn a_node_opens_only_the_ciphers_that_it_lists() {
    for (from, sender) in steps().iter().enumerate() {
        let (scratch, mut packet) = (&mut Scratch::default(), Vec::new());
        sender.seal_packet_with(b"\x08x", Checksum::Omit, &[9; 32], scratch, &mut packet);
        assert_eq!(packet.len(), 2 + sender.overhead());
        for (to, receiver) in steps().iter().enumerate() {
            let is_refused = (from < 2 && to == 3) || (from >= 2 && to == 0);
            let opened = receiver.open_packet(&packet, scratch, |body| assert_eq!(body, b"\x08x"));
            assert_eq!(opened.err(), is_refused.then_some(OpenError::VersionUnsupported));
            assert_eq!(receiver.has_other_cipher(&packet), is_refused, "{from} to {to}");
        }
    }
}

#[test]
fn no_key_is_used_with_two_ciphers() {
    let [old, .., new] = steps().map(|envelope| {
        let (scratch, mut packet) = (&mut Scratch::default(), Vec::new());
        envelope.seal_packet_with(b"\x08x", Checksum::Omit, &[9; 32], scratch, &mut packet);
        packet.split_off(packet.len() - 16)
    });
    assert_ne!(old, new, "both are AES-GCM inside");
}

#[test]
fn a_key_of_the_wrong_length_is_refused_and_changes_nothing() {
    let own = Ciphers::default().accept::<Own<true>>();
    let mut envelope = encrypting(vec![k32(), k16()]);
    let error = envelope.set_ciphers(own.clone()).expect_err("one key is short");
    let expected = format!(
        "the key {:08x} has 16 bytes, but the cipher own needs 32; replace the key first",
        k16().fingerprint()
    );
    assert_eq!((error.to_string(), envelope.ciphers()), (expected, &Ciphers::default()));
    let mut envelope = with(&[k32()], own);
    assert_eq!(envelope.keyring.add(k16()), Err(KeyError::Length(16)));
    assert_eq!(envelope.keyring.iter().len(), 1);
}

#[test]
fn a_cipher_that_does_not_authenticate_is_refused() {
    let result = Ciphers::new::<Own<false>>().check(&k32());
    assert!(matches!(result, Err(CipherError::SelfTest { cipher: "own", .. })), "{result:?}");
}

#[test]
fn a_cipher_that_ignores_its_key_is_refused() {
    struct Keyless(AesGcm);

    impl Cipher for Keyless {
        const NAME: &'static str = "keyless";
        const NONCE: usize = 12;

        fn new(_: &[u8]) -> Option<Self> {
            AesGcm::new(&[0; 32]).map(Self)
        }

        fn seal(&self, nonce: &[u8], aad: &[u8], message: &mut [u8]) -> [u8; 16] {
            self.0.seal(nonce, aad, message)
        }

        fn open(&self, nonce: &[u8], aad: &[u8], message: &mut [u8], tag: &[u8; 16]) -> bool {
            self.0.open(nonce, aad, message, tag)
        }
    }

    let result = Ciphers::new::<Keyless>().check(&k32());
    assert!(matches!(result, Err(CipherError::SelfTest { .. })), "{result:?}");
}

#[test]
fn the_keying_is_a_suffix_that_dialect_1_ignores() {
    let (salt, opening) = ([7; 16], Opening::Bytes { name: "a" });
    for (keying, suffix) in [(Keying::Shared, &[][..]), (Keying::Derived, &[1])] {
        let proposal = opening.encode_with(&salt, keying);
        assert_eq!(proposal, [&opening.encode(&salt), suffix].concat());
        assert_eq!(Opening::decode_with(&proposal), Ok((opening, salt, keying)));
        assert_eq!(Keying::decode_answer(&[&salt, suffix].concat()), Ok((keying, salt)));
    }
}

const SALTS: [&[u8]; 2] = [b"d", b"l"];

fn stream(envelope: &Envelope) -> (RecordWriter, RecordReader) {
    let writer = RecordWriter::new(Side::Dialer, SALTS, envelope).keying(Keying::Derived);
    (writer, RecordReader::new(Side::Dialer, SALTS, envelope).keying(Keying::Derived))
}

fn write(writer: &mut RecordWriter, envelope: &Envelope, content: &str) -> Vec<u8> {
    let mut record = Vec::new();
    let nonce = || panic!("a derived key needs no random nonce");
    writer.write_with(envelope, nonce, &mut record, |out| out.extend(content.bytes()));
    record
}

fn read(
    reader: &mut RecordReader,
    envelope: &Envelope,
    record: &[u8],
) -> Result<String, StreamError> {
    let mut content = Vec::new();
    reader.push(record);
    assert!(reader.poll(envelope, &mut content)?);
    Ok(String::from_utf8_lossy(&content).into_owned())
}

const REFUSED: Result<String, StreamError> = Err(StreamError::Envelope(OpenError::Decrypt));

/// OpenSSL has computed these bytes from the description in `docs/internals/encryption.md`.
#[test]
fn records_have_the_documented_key_and_nonce() {
    let (key, label) = (Key::from_bytes(&[5; 32]).expect("a key"), Label::new("x").expect("short"));
    let envelope = Envelope { label, ..encrypting(vec![key]) };
    let (mut writer, _) = stream(&envelope);
    let records = ["one", "two"].map(|content| write(&mut writer, &envelope, content));
    let expected = [
        "80000013 e59b04 cfd9d4afa12a16d50b286971760432b8",
        "80000013 8a5f08 7363ff168811d70dac3fb4140e99c8a1",
    ];
    assert_eq!(records, expected.map(hex));
}

#[test]
fn a_record_opens_only_at_its_place_in_its_stream() {
    let envelope = encrypting(vec![k16()]);
    let (mut writer, mut reader) = stream(&envelope);
    let [one, two] = ["one", "two"].map(|content| write(&mut writer, &envelope, content));
    assert_eq!(read(&mut stream(&envelope).1, &envelope, &two), REFUSED, "one is missing");
    assert_eq!(read(&mut reader, &envelope, &one).as_deref(), Ok("one"));
    assert_eq!(read(&mut reader, &envelope, &one), REFUSED, "repeated");
    let others: [(_, [&[u8]; 2]); 3] =
        [(Side::Listener, SALTS), (Side::Dialer, [b"e", b"l"]), (Side::Dialer, [b"d", b"m"])];
    for (side, salts) in others {
        let mut reader = RecordReader::new(side, salts, &envelope).keying(Keying::Derived);
        assert_eq!(read(&mut reader, &envelope, &one), REFUSED, "{side:?} {salts:?}");
    }
}

#[test]
fn a_stream_follows_each_change_of_the_primary_key() {
    for ciphers in steps().map(|envelope| envelope.ciphers().clone()) {
        let both = with(&[k32(), second_key()], Ciphers::default().accept::<Own<true>>());
        let (mut writer, mut reader) = stream(&both);
        for primary in [k32(), k32(), second_key(), second_key(), k32()] {
            // The reader has no other key, so it refuses a writer that stays with an old one.
            let receiver = with(std::slice::from_ref(&primary), both.ciphers().clone());
            let record = write(&mut writer, &with(&[primary], ciphers.clone()), "same");
            assert_eq!(read(&mut reader, &receiver, &record).as_deref(), Ok("same"));
        }
    }
}

#[test]
fn a_removed_key_is_refused_unless_the_reader_keeps_it() {
    let [old, new] = [k32(), second_key()].map(|key| encrypting(vec![key]));
    for keeps in [false, true] {
        let (mut writer, mut reader) = stream(&old);
        if keeps {
            reader.keep_key(k32());
        }
        let [one, two] = ["one", "two"].map(|content| write(&mut writer, &old, content));
        assert_eq!(read(&mut reader, &old, &one).as_deref(), Ok("one"));
        let expected = if keeps { Ok("two".to_owned()) } else { REFUSED };
        assert_eq!(read(&mut reader, &new, &two), expected);
    }
}
