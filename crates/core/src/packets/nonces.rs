use crate::host::fill_random;

/// Random nonces for packets, drawn from the operating system in batches to save system calls.
#[derive(Debug, Default)]
pub(crate) struct Nonces {
    batch: Vec<u8>,
}

/// The bytes of 64 nonces of AES-GCM.
const BATCH: usize = 64 * 12;

impl Nonces {
    /// Fills a nonce with new random bytes.
    pub(crate) fn fill(&mut self, nonce: &mut [u8]) {
        if self.batch.len() < nonce.len() {
            self.batch.resize(BATCH, 0);
            fill_random(&mut self.batch);
        }
        let rest = self.batch.len() - nonce.len();
        nonce.copy_from_slice(&self.batch[rest..]);
        self.batch.truncate(rest);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nonces_do_not_repeat() {
        for length in [12, 24, 31] {
            let mut nonces = Nonces::default();
            let draw = |_| {
                let mut nonce = vec![0; length];
                nonces.fill(&mut nonce);
                nonce
            };
            let drawn: std::collections::BTreeSet<_> = (0..1000).map(draw).collect();
            assert_eq!(drawn.len(), 1000);
        }
    }
}
