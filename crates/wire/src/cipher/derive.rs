//! Derives keys from the cluster's key.

use hkdf::Hkdf;
use sha2::Sha256;
use zeroize::Zeroizing;

/// Returns a key that is as long as `secret`, by HKDF with SHA-256 (RFC 5869). `info` is the
/// concatenation of its parts.
pub(crate) fn derive(secret: &[u8], salt: &[u8], info: &[&[u8]]) -> Zeroizing<Vec<u8>> {
    let mut key = Zeroizing::new(vec![0; secret.len()]);
    let hkdf = Hkdf::<Sha256>::new(Some(salt), secret);
    hkdf.expand_multi_info(info, &mut key).expect("keys are shorter than 8,160 bytes");
    key
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hex(bytes: &[u8]) -> String {
        bytes.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    /// The cases of appendix A for SHA-256, with as many bytes of the output as the input has.
    #[test]
    fn the_vectors_of_rfc_5869_hold() {
        let range = |first: u8, last: u8| Vec::from_iter(first..=last);
        let info = range(0xf0, 0xf9);
        let first = derive(&[0x0b; 22], &range(0, 0x0c), &[&info[..3], &info[3..]]);
        assert_eq!(hex(&first), "3cb25f25faacd57a90434f64d0362f2a2d2d0a90cf1a");
        let second = derive(&range(0, 0x4f), &range(0x60, 0xaf), &[&range(0xb0, 0xff)]);
        assert_eq!(
            hex(&second),
            "b11e398dc80327a1c8e7f78c596a49344f012eda2d4efad8a050cc4c19afa97c\
             59045a99cac7827271cb41c65e590e09da3275600c2f09b8367793a9aca3db71\
             cc30c58179ec3e87c14c01d5c1f3434f"
        );
        let third = derive(&[0x0b; 22], &[], &[]);
        assert_eq!(hex(&third), "8da4e775a563c18f715f802a063c5a31b8a11f5c5ee1");
    }
}
