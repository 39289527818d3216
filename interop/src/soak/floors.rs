//! Measures the growth of a cost.
//!
//! A long soak repeats the same work in *laps*. Buffers, Raft logs and leadership add to a cost only
//! for a part of a lap. A leak also raises its *floor*, the lowest value in the lap.

/// The floors of one cost of one agent, by lap.
#[derive(Debug, Clone, Default)]
pub(super) struct Floors(pub(super) Vec<f64>);

impl Floors {
    pub(super) fn add(&mut self, lap: usize, value: f64) {
        self.0.resize(lap + 1, f64::INFINITY);
        self.0[lap] = self.0[lap].min(value);
    }

    pub(super) fn last(&self) -> f64 {
        self.0[self.0.len() - 1]
    }

    pub(super) fn growth(&self) -> f64 {
        self.last() - self.0[0]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn growth(value: impl Fn(u8) -> u32) -> f64 {
        let mut floors = Floors::default();
        (0..60).for_each(|step| floors.add((step / 15).into(), value(step).into()));
        floors.growth()
    }

    #[test]
    fn a_leak_shows_below_a_larger_sawtooth() {
        assert_eq!(growth(|step| u32::from(step) + u32::from(step % 5) * 1000), 45.0);
    }

    #[test]
    fn a_sawtooth_and_a_late_burst_are_no_growth() {
        assert_eq!(growth(|step| u32::from(step % 7) * 1000), 0.0);
        assert_eq!(growth(|step| if step > 46 { 900 } else { 0 }), 0.0);
    }
}
