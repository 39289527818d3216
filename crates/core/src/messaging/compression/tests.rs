use super::*;

const NOBODY: [Option<Arc<Member>>; 0] = [];

fn zeros(length: usize) -> Payload {
    Payload::raw(vec![0; length].into())
}

/// Has the name of LZ4, and fails the test if it is used.
struct Unused;

impl Compressor for Unused {
    fn name(&self) -> &str {
        LZ4
    }

    fn compress(&self, _: &[u8]) -> io::Result<Vec<u8>> {
        Err(io::Error::other("it was used"))
    }

    fn decompress(&self, _: &[u8], _: &mut [u8]) -> io::Result<usize> {
        Err(io::Error::other("it was used"))
    }
}

#[test]
fn the_default_writes_and_reads_the_messages_of_version_0_2() {
    let default = Compression::default();
    for length in [4096_u32, 1 << 20] {
        let plain = zeros(length as usize);
        let bytes = lz4_flex::block::compress(&plain.bytes).into();
        let released = Payload { codec: 0, plain: length, bytes };
        assert_eq!(default.pack(plain.clone(), [None]).as_ref(), Ok(&released));
        assert_eq!(default.unpack(released), Ok(plain));
    }
    for length in [0, 4095, (1 << 20) + 1] {
        assert_eq!(default.pack(zeros(length), NOBODY), Ok(zeros(length)));
    }
}

#[test]
fn a_message_that_would_grow_stays_as_it_is() {
    let compression = Compression::default().min_size(0);
    for bytes in ["", "abcdefgh"] {
        let payload = Payload::raw(bytes.into());
        assert_eq!(compression.pack(payload.clone(), NOBODY), Ok(payload));
    }
}

#[test]
fn a_claim_above_the_limit_is_refused_before_the_compressor_runs() {
    let claiming = |plain| Compression::with(Unused).unpack(Payload { plain, ..zeros(1) });
    assert_eq!(claiming(1 << 20).unwrap_err(), "the compressor `lz4` failed: it was used");
    assert_eq!(
        claiming((1 << 20) + 1).unwrap_err(),
        "it claims 1048577 bytes after decompression, and at most 1048576 are allowed"
    );
}

#[test]
fn a_wrong_claim_is_refused() {
    let compressions = [
        Compression::default(),
        #[cfg(feature = "snappy")]
        Compression::with(Snappy),
    ];
    for compression in compressions {
        let packed = compression.pack(zeros(5000), NOBODY).unwrap();
        let claiming = |plain| compression.unpack(Payload { plain, ..packed.clone() });
        assert_eq!(claiming(packed.plain), Ok(zeros(5000)));
        let error = claiming(packed.plain + 1).unwrap_err();
        assert!(error.ends_with("returned 5000 bytes instead of 5001"), "{error}");
        let error = claiming(packed.plain - 1).unwrap_err();
        assert!(error.contains("` failed: "), "{error}");
    }
}

#[test]
fn a_compressor_that_the_receiver_lacks_is_named() {
    let packed = zeros(5000).with_compressed("zstd\n", vec![1]);
    let error = Compression::default().unpack(packed).unwrap_err();
    assert_eq!(error, r"the receiver lacks the compressor `zstd\n`");
}

/// The format: the length 20, a literal of one byte, and a copy of 19 bytes from 1 byte before.
#[cfg(feature = "snappy")]
#[test]
fn snappy_is_the_raw_format() {
    let mut plain = [0; 20];
    assert_eq!(Snappy.decompress(b"\x14\x00a\x4a\x01\x00", &mut plain).unwrap(), 20);
    assert_eq!(plain, [b'a'; 20]);
}
