use std::fmt;
use std::time::Duration;

use crate::members::MemberKey;
use crate::{Cidr, Detection, Node};

/// The start of every checkpoint: three fixed bytes, and the version of the encoding.
const MAGIC: [u8; 4] = *b"mgl\x09";
/// The version of mingle 0.1.
const OLDEST: u8 = 5;

/// The fields of [`Config`] in version 5. Those of later versions come directly after them.
type Settings5 = (
    (Duration, Duration, u32, bool, u32, u32, u32, u32, Duration, u32, Duration, Duration),
    (Duration, Duration, Duration, u32, Duration, Duration, Vec<Cidr>, u32, u32, Duration),
    [u8; 18],
);
type Settings6 = (Detection, Option<Duration>, Duration);
type Settings7 = (Option<Duration>, Duration);
/// The number of times that each suspicion was extended, which only version 8 has.
type Reprieves8 = Vec<(MemberKey, u32)>;

impl Node {
    /// Encodes the complete state of the node. [`Node::restore`] continues exactly from there.
    ///
    /// # Panics
    ///
    /// Panics if outputs are pending. Call [`Node::poll_output`] until it returns `None` first.
    #[must_use]
    pub fn checkpoint(&self) -> Vec<u8> {
        assert!(!self.has_outputs(), "drain the outputs before taking a checkpoint");
        let state = self.encode();
        [&MAGIC[..], &digest(&state).to_be_bytes(), &state].concat()
    }

    /// Encodes the fields of version 5, and then the parts that later versions have added.
    fn encode(&self) -> Vec<u8> {
        postcard::to_vec(&(
            self,
            (&self.views, &self.observing, &self.closed_ports, &self.urgent_budget),
            (&self.surprises, &self.silences, &self.wellness, &self.flapping, &self.rests),
            &self.neighbours,
            (&self.remembered, &self.receipts, &self.late_refutations, &self.delays),
            (&self.surveys, &self.clones, &self.closed_ports.firewalled),
            (
                &self.horizons,
                &self.surveys.last_start,
                &self.flapping.woke,
                self.flapping.has_announced,
            ),
        ))
        .expect("every field of a node can be encoded")
    }

    fn decode(version: u8, state: &[u8]) -> Result<Self, Undecodable> {
        let (mut node, mut rest): (Self, _) = postcard::take_from_bytes(state)?;
        if version >= 6 {
            ((node.views, node.observing, node.closed_ports, node.urgent_budget), rest) =
                postcard::take_from_bytes(rest)?;
        }
        if version >= 7 {
            (((node.surprises, node.silences, node.wellness), node.flapping, node.rests), rest) =
                postcard::take_from_bytes(rest)?;
            (node.neighbours, rest) = postcard::take_from_bytes(rest)?;
        }
        if version >= 8 {
            ((node.remembered, node.receipts, node.late_refutations), rest) =
                postcard::take_from_bytes(rest)?;
            if version == 8 {
                (_, rest) = postcard::take_from_bytes::<Reprieves8>(rest)?;
            }
            (node.delays, rest) = postcard::take_from_bytes(rest)?;
            ((node.surveys, node.clones, node.closed_ports.firewalled), rest) =
                postcard::take_from_bytes(rest)?;
        }
        if version >= 9 {
            (
                node.horizons,
                node.surveys.last_start,
                node.flapping.woke,
                node.flapping.has_announced,
            ) = postcard::from_bytes(rest)?;
        }
        Ok(node)
    }

    /// Restores a node from the bytes of [`Node::checkpoint`].
    ///
    /// # Errors
    ///
    /// Fails if a later version wrote the bytes, or if they are damaged or incomplete.
    pub fn restore(bytes: &[u8]) -> Result<Self, CheckpointError> {
        let (version, state) = open(bytes)?;
        let mut node = Self::decode(version, &state).map_err(|_| CheckpointError::Damaged)?;
        node.resume();
        Ok(node)
    }
}

type Undecodable = postcard::DeserializerError<postcard::UnexpectedEnd, std::convert::Infallible>;

/// Verifies a checkpoint. Returns its version, and its state with all of today's settings.
fn open(bytes: &[u8]) -> Result<(u8, Vec<u8>), CheckpointError> {
    let (&[ref mark @ .., version], rest) =
        bytes.split_first_chunk::<4>().ok_or(CheckpointError::Damaged)?;
    if *mark != MAGIC[..3] {
        return Err(CheckpointError::Foreign);
    }
    if !(OLDEST..=MAGIC[3]).contains(&version) {
        return Err(CheckpointError::Version { found: version, known: MAGIC[3] });
    }
    let (expected, state) = rest.split_first_chunk().ok_or(CheckpointError::Damaged)?;
    if digest(state) != u64::from_be_bytes(*expected) {
        return Err(CheckpointError::Damaged);
    }
    let state = with_later_settings(version, state).map_err(|_| CheckpointError::Damaged)?;
    Ok((version, state))
}

/// Adds the settings that a version lacks, with the values that preserve its behaviour.
fn with_later_settings(version: u8, state: &[u8]) -> Result<Vec<u8>, Undecodable> {
    let of_6: Settings6 = (Detection::Random, None, Duration::ZERO);
    let of_7: Settings7 = (Some(Duration::ZERO), Duration::ZERO);
    let (later, rest) = match version {
        5 => (postcard::to_vec(&(of_6, of_7)), postcard::take_from_bytes::<Settings5>(state)?.1),
        6 => {
            let (_, rest) = postcard::take_from_bytes::<(Settings5, Settings6)>(state)?;
            (postcard::to_vec(&of_7), rest)
        }
        _ => return Ok(state.to_vec()),
    };
    let later = later.expect("settings can be encoded");
    Ok([&state[..state.len() - rest.len()], &later, rest].concat())
}

/// Why bytes cannot be restored as a checkpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CheckpointError {
    /// They are something else.
    #[error("this is not a checkpoint of a mingle node")]
    Foreign,
    /// Another version of mingle wrote them.
    #[error("the checkpoint has version {found}; this program reads version {known}")]
    Version {
        /// The version in the checkpoint.
        found: u8,
        /// The version that this program reads.
        known: u8,
    },
    /// They are damaged or incomplete.
    #[error("the checkpoint is incomplete or damaged")]
    Damaged,
}

/// Returns the FNV-1a hash, which finds accidental damage but not deliberate changes.
pub(crate) fn digest(bytes: &[u8]) -> u64 {
    let mut digest = Digest::default();
    digest.add(bytes);
    digest.value()
}

/// An FNV-1a hash that is computed piece by piece.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Digest(u64);

impl Default for Digest {
    fn default() -> Self {
        Self(0xcbf2_9ce4_8422_2325)
    }
}

impl Digest {
    pub(crate) fn add(&mut self, bytes: &[u8]) {
        self.0 = bytes.iter().fold(self.0, |hash, &byte| {
            (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3)
        });
    }

    pub(crate) const fn value(self) -> u64 {
        self.0
    }
}

impl fmt::Write for Digest {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.add(text.as_bytes());
        Ok(())
    }
}
