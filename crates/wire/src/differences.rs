//! Range-based reconciliation of views, between members with version 2 of the second dialect.
//!
//! Each member has a position, [`Part::place_of`] its name. Two nodes split the positions into
//! [`BUCKETS`], compare a sum over the members in each, and split again where the sums differ.
//! Then they exchange the records of the remaining ranges.
//!
//! Each step is a push/pull with one more field in its head. A node that does not know the field
//! answers with its whole view.
//!
//! [`Part::place_of`]: crate::native::Part::place_of

use crate::DecodeError;
use crate::reader::Reader;

/// The number of buckets into which a range is split.
pub const BUCKETS: usize = 1 << BITS;
const BITS: u32 = 6;
/// The maximum number of times that the positions are split.
pub const MAX_DEPTH: u8 = 3;
/// The maximum number of ranges in a message. Their sums take 2 MiB.
pub const MAX_RANGES: usize = 4096;
/// The maximum number of dead members that a message lists.
pub const MAX_DEAD: usize = 256;

/// One step of an exchange of differences.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Differences {
    /// The meaning of the ranges.
    pub step: Step,
    /// The ranges that the step is about.
    pub ranges: Ranges,
    /// The positions of members that the sender considers dead. The receiver's next message has the
    /// records of those that have left.
    pub dead: Vec<u32>,
}

/// The meaning of the ranges in [`Differences`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Asks which buckets of the ranges differ. It has the sender's sums, [`BUCKETS`] for each range.
    Compare(Vec<u64>),
    /// Answers [`Step::Compare`]: the views differ in these ranges.
    Differ,
    /// The push/pull has the sender's records in these ranges. The answer has those of the receiver.
    Records,
}

const COMPARE: u8 = 1;
const DIFFER: u8 = 2;
const RECORDS: u8 = 3;

impl Differences {
    /// Creates a step.
    ///
    /// # Panics
    ///
    /// Panics if there are more than [`MAX_DEAD`] members, or if the sums are not those of the
    /// buckets of the ranges.
    #[must_use]
    pub fn new(step: Step, ranges: Ranges, dead: Vec<u32>) -> Self {
        assert!(dead.len() <= MAX_DEAD, "the list of dead members is within its limit");
        if let Step::Compare(sums) = &step {
            assert!(ranges.depth < MAX_DEPTH, "the ranges can be split");
            assert_eq!(sums.len(), ranges.len() * BUCKETS, "each bucket has a sum");
        }
        Self { step, ranges, dead }
    }

    /// Returns whether this step begins an exchange.
    #[must_use]
    pub const fn is_first(&self) -> bool {
        matches!(self.step, Step::Compare(_)) && self.ranges.depth == 0
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let (step, sums) = match &self.step {
            Step::Compare(sums) => (COMPARE, sums.as_slice()),
            Step::Differ => (DIFFER, [].as_slice()),
            Step::Records => (RECORDS, [].as_slice()),
        };
        let mut out = vec![step, self.ranges.depth];
        for list in [&self.ranges.prefixes, &self.dead] {
            let count = u16::try_from(list.len()).expect("the lists are within their limits");
            out.extend_from_slice(&count.to_be_bytes());
            out.extend(list.iter().flat_map(|number| number.to_be_bytes()));
        }
        out.extend(sums.iter().flat_map(|sum| sum.to_be_bytes()));
        out
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader(bytes);
        let [step, depth] = reader.array()?;
        let prefixes = list(&mut reader, MAX_RANGES)?;
        let ranges = Ranges::new(depth, prefixes).ok_or(DecodeError::Malformed)?;
        let dead = list(&mut reader, MAX_DEAD)?;
        let step = match step {
            COMPARE if depth < MAX_DEPTH => {
                let bytes = reader.bytes(ranges.len() * BUCKETS * size_of::<u64>())?;
                let (sums, _) = bytes.as_chunks();
                Step::Compare(sums.iter().copied().map(u64::from_be_bytes).collect())
            }
            DIFFER => Step::Differ,
            RECORDS => Step::Records,
            _ => return Err(DecodeError::Malformed),
        };
        Ok(Self { step, ranges, dead })
    }
}

/// Reads numbers with their count in front.
fn list(reader: &mut Reader<'_>, most: usize) -> Result<Vec<u32>, DecodeError> {
    let count = usize::from(u16::from_be_bytes(reader.array()?));
    if count > most {
        return Err(DecodeError::TooLong);
    }
    let (numbers, _) = reader.bytes(count * size_of::<u32>())?.as_chunks();
    Ok(numbers.iter().copied().map(u32::from_be_bytes).collect())
}

/// Ranges of positions that have been split equally often. Each is named by the first bits of its
/// positions, six for each split.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ranges {
    depth: u8,
    /// In ascending order.
    prefixes: Vec<u32>,
}

impl Ranges {
    /// Returns the one range that has all positions.
    #[must_use]
    pub fn all() -> Self {
        Self { depth: 0, prefixes: vec![0] }
    }

    /// Returns `None` unless the depth and the number of prefixes are within their limits, and the
    /// prefixes ascend and exist at this depth.
    #[must_use]
    pub fn new(depth: u8, prefixes: Vec<u32>) -> Option<Self> {
        let ranges = Self { depth, prefixes };
        let is_valid = depth <= MAX_DEPTH
            && ranges.len() <= MAX_RANGES
            && ranges.prefixes.is_sorted_by(|a, b| a < b)
            && ranges.prefixes.last().is_none_or(|&last| (last as usize) < ranges.possible());
        is_valid.then_some(ranges)
    }

    /// Returns how often the positions have been split.
    #[must_use]
    pub const fn depth(&self) -> u8 {
        self.depth
    }

    /// Returns the number of ranges.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.prefixes.len()
    }

    /// Returns `true` if there is no range.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.prefixes.is_empty()
    }

    /// Returns the number of ranges that exist at this depth.
    #[must_use]
    pub fn possible(&self) -> usize {
        BUCKETS.pow(self.depth.into())
    }

    /// Returns whether one of the ranges has this position.
    #[must_use]
    pub fn contains(&self, place: u32) -> bool {
        self.bucket_of(place).is_some()
    }

    /// Returns the index of the bucket with this position, among the buckets of all ranges.
    #[must_use]
    pub fn bucket_of(&self, place: u32) -> Option<usize> {
        let bucket = place >> (u32::BITS - BITS * (u32::from(self.depth) + 1));
        let range = self.prefixes.binary_search(&(bucket >> BITS)).ok()?;
        Some(range * BUCKETS + bucket as usize % BUCKETS)
    }

    /// Returns the buckets whose sums differ, as ranges of the next depth. Returns `None` if they
    /// exceed [`MAX_RANGES`] or [`MAX_DEPTH`].
    #[must_use]
    pub fn differing(&self, ours: &[u64], theirs: &[u64]) -> Option<Self> {
        let buckets_of = |&prefix: &u32| (prefix << BITS)..((prefix + 1) << BITS);
        let buckets = self.prefixes.iter().flat_map(buckets_of).zip(ours.iter().zip(theirs));
        let differing = buckets.filter(|(_, (ours, theirs))| ours != theirs);
        let prefixes = differing.map(|(bucket, _)| bucket).take(MAX_RANGES + 1);
        Self::new(self.depth + 1, prefixes.collect())
    }
}
