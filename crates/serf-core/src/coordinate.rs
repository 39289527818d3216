//! Vivaldi network coordinates. The order of the operations is that of Serf, so the results have the same bits.

use std::array::from_fn;
use std::time::Duration;

use mingle_wire::msgpack::{ReadError, Reader, Writer};

const DIMENSIONS: usize = 8;
const MAX_ERROR: f64 = 1.5;
/// The share of one measurement in the error and in the position (`c_e` and `c_c` of the paper).
const GAIN: f64 = 0.25;
const MIN_HEIGHT: f64 = 10e-6;
/// The distance from the origin in seconds at which the pull towards it is one second.
const GRAVITY: f64 = 150.0;
const ZERO: f64 = 1e-6;
/// The number of measurements in the adjustment.
const WINDOW: u8 = 20;
pub(crate) const MAX_RTT: Duration = Duration::from_secs(10);
/// The first byte of the payload of an ack.
const VERSION: u8 = 1;

/// The position of a member in a space whose distances are round-trip times. The unit is a second.
#[derive(Clone, Copy, Debug, PartialEq)]
#[non_exhaustive]
pub struct Coordinate {
    /// The position.
    pub vector: [f64; DIMENSIONS],
    /// The relative error of recent estimates, at most 1.5.
    pub error: f64,
    /// A correction of all distances, for what the space cannot express.
    pub adjustment: f64,
    /// The time that the member's own link adds to each distance.
    pub height: f64,
}

impl Default for Coordinate {
    fn default() -> Self {
        Self { vector: [0.0; DIMENSIONS], error: MAX_ERROR, adjustment: 0.0, height: MIN_HEIGHT }
    }
}

impl Coordinate {
    /// Estimates the round-trip time between two members.
    #[must_use]
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "as Go does")]
    pub fn distance(&self, other: &Self) -> Duration {
        let raw = self.raw_distance(other);
        let adjusted = raw + self.adjustment + other.adjustment;
        Duration::from_nanos((if adjusted > 0.0 { adjusted } else { raw } * 1e9) as u64)
    }

    fn raw_distance(&self, other: &Self) -> f64 {
        length(&self.away_from(other)) + self.height + other.height
    }

    fn away_from(&self, other: &Self) -> [f64; DIMENSIONS] {
        from_fn(|axis| self.vector[axis] - other.vector[axis])
    }

    fn is_finite(&self) -> bool {
        self.vector
            .iter()
            .chain(&[self.error, self.adjustment, self.height])
            .all(|it| it.is_finite())
    }

    /// Returns the payload of an ack.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut bytes = vec![VERSION];
        let mut writer = Writer::new(&mut bytes);
        writer.map(4).str("Adjustment").f64(self.adjustment).str("Error").f64(self.error);
        writer.str("Height").f64(self.height).str("Vec").array(DIMENSIONS);
        for value in self.vector {
            writer.f64(value);
        }
        bytes
    }

    /// Returns `None` for the payload of another application, and for numbers that are not finite.
    pub(crate) fn decode(payload: &[u8]) -> Option<Self> {
        let mut reader = Reader::new(payload.strip_prefix(&[VERSION])?);
        let mut it = Self { vector: [f64::NAN; DIMENSIONS], ..Self::default() };
        let fields = ["Vec", "Error", "Adjustment", "Height"];
        let read = reader.structure(&fields, |reader, field| -> Result<(), ReadError> {
            match field {
                b"Adjustment" => it.adjustment = reader.f64()?,
                b"Error" => it.error = reader.f64()?,
                b"Height" => it.height = reader.f64()?,
                b"Vec" if reader.array()? as usize != DIMENSIONS => return Err(ReadError::Type),
                b"Vec" => {
                    for value in &mut it.vector {
                        *value = reader.f64()?;
                    }
                }
                _ => reader.skip()?,
            }
            Ok(())
        });
        (read.is_ok() && it.is_finite()).then_some(it)
    }

    /// Computes coordinates for so many members from round-trip times between some pairs of them. A
    /// member without any has none.
    #[must_use]
    pub fn fit(members: usize, measured: &[(usize, usize, Duration)]) -> Vec<Option<Self>> {
        /// The work is bounded by this many steps, or one round if that is more.
        const STEPS: usize = 400_000;
        const MAX_ROUNDS: usize = 1000;
        let mut all = Vec::from_iter((0..).take(members).map(Vivaldi::new));
        let mut is_placed = vec![false; members];
        for _ in 0..(STEPS / measured.len().max(1)).clamp(1, MAX_ROUNDS) {
            for &(one, other, rtt) in measured.iter().filter(|it| it.0.max(it.1) < members) {
                for (moving, fixed) in [(one, other), (other, one)] {
                    let fixed = all[fixed].own;
                    all[moving].update(&fixed, rtt.min(MAX_RTT));
                    is_placed[moving] = true;
                }
            }
        }
        all.iter().zip(is_placed).map(|(it, is_placed)| is_placed.then_some(it.own)).collect()
    }
}

fn length(vector: &[f64; DIMENSIONS]) -> f64 {
    vector.iter().fold(0.0, |sum, value| sum + value * value).sqrt()
}

/// The coordinate of one member, which each measurement moves.
#[derive(Clone, Debug)]
pub(crate) struct Vivaldi {
    pub(crate) own: Coordinate,
    /// By how much the latest measurements exceeded the raw distances.
    residues: [f64; WINDOW as usize],
    next: usize,
    random: u64,
}

impl Vivaldi {
    pub(crate) fn new(seed: u64) -> Self {
        Self { own: Coordinate::default(), residues: from_fn(|_| 0.0), next: 0, random: seed }
    }

    pub(crate) fn update(&mut self, other: &Coordinate, rtt: Duration) {
        let (rtt, distance) = (rtt.as_secs_f64(), self.own.distance(other).as_secs_f64());
        let (positive, error) = (rtt.max(ZERO), self.own.error);
        let wrongness = (distance - positive).abs() / positive;
        let share = GAIN * (error / (error + other.error).max(ZERO));
        self.own.error = (share * wrongness + error * (1.0 - share)).min(MAX_ERROR);
        self.push(share * (positive - distance), other);

        self.residues[self.next] = rtt - self.own.raw_distance(other);
        self.next = (self.next + 1) % self.residues.len();
        self.own.adjustment = self.residues.iter().sum::<f64>() / f64::from(2 * WINDOW);

        let origin = Coordinate::default();
        let far = origin.distance(&self.own).as_secs_f64() / GRAVITY;
        self.push(-(far * far), &origin);
        if !self.own.is_finite() {
            *self = Self::new(self.random);
        }
    }

    fn push(&mut self, force: f64, from: &Coordinate) {
        let mut direction = self.own.away_from(from);
        let apart = length(&direction);
        if apart > ZERO {
            let lifted = (self.own.height + from.height) * force / apart + self.own.height;
            self.own.height = lifted.max(MIN_HEIGHT);
        } else {
            direction = from_fn(|_| self.draw());
        }
        let scale = 1.0 / length(&direction);
        for (value, part) in self.own.vector.iter_mut().zip(direction) {
            *value += part * scale * force;
        }
    }

    /// Returns a number from -0.5 to 0.5, from Knuth's linear congruential generator.
    fn draw(&mut self) -> f64 {
        self.random = (self.random.wrapping_mul(6_364_136_223_846_793_005))
            .wrapping_add(1_442_695_040_888_963_407);
        f64::from((self.random >> 32) as u32) / f64::from(u32::MAX) - 0.5
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fitted_coordinates_predict_pairs_that_nobody_measured() {
        // Three sites with ten members each. Only the first two members of a site measure.
        let rtt = |one: usize, other: usize| {
            Duration::from_millis([[1, 30, 80], [30, 1, 100], [80, 100, 1]][one / 10][other / 10])
        };
        let pairs = (0..30).flat_map(|one| (0..30).map(move |other| (one, other)));
        let pairs = pairs.filter(|(one, other)| one != other);
        let measured = pairs.clone().filter(|(one, _)| one % 10 < 2);
        let measured = Vec::from_iter(measured.map(|(one, other)| (one, other, rtt(one, other))));
        let fitted = Coordinate::fit(31, &measured);
        assert_eq!(fitted[30], None);
        for (one, other) in pairs {
            let (estimate, rtt) =
                (fitted[one].unwrap().distance(&fitted[other].unwrap()), rtt(one, other));
            assert!(
                estimate.abs_diff(rtt) < rtt / 10 + Duration::from_millis(3),
                "{estimate:?} for {rtt:?}"
            );
        }
    }

    #[test]
    fn no_coordinate_of_a_peer_makes_the_own_one_invalid() {
        for value in [f64::MAX, f64::MIN, 1e200, -1.5, 0.0] {
            let other =
                Coordinate { vector: [value; 8], error: value, adjustment: value, height: value };
            let mut vivaldi = Vivaldi::new(1);
            for _ in 0..30 {
                vivaldi.update(&Coordinate::decode(&other.encode()).unwrap(), MAX_RTT);
                assert!(vivaldi.own.is_finite(), "{value}");
            }
        }
        let invalid = Coordinate { height: f64::NAN, ..Coordinate::default() };
        assert_eq!([&invalid.encode()[..], b"\x01\x80", b""].map(Coordinate::decode), [None; 3]);
    }
}
