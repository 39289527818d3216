//! CUBIC with a lowest rate.
//!
//! In an outage, lost packets fill the congestion window. QUIC then only sends probes at pauses that double, so it
//! notices late that the network is back.

use std::any::Any;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quinn::congestion::{Controller, ControllerFactory, Cubic};
use quinn_proto::RttEstimator;

/// The time without an ack after which the window opens again. It is shorter than the pause between nudges.
const PAUSE: Duration = Duration::from_millis(200);
/// The bytes after which it closes again. quinn counts them after each batch of at most ten packets.
const ALLOWANCE: u64 = 1200;
/// More than those batches add before a silent connection is given up.
const OPEN: u64 = 1 << 20;

pub(super) struct Factory;

impl ControllerFactory for Factory {
    fn build(self: Arc<Self>, now: Instant, mtu: u16) -> Box<dyn Controller> {
        Box::new(Trickle::new(now, mtu))
    }
}

#[derive(Clone)]
struct Trickle {
    cubic: Cubic,
    opens: Instant,
    /// The bytes that were sent since then.
    sent: u64,
}

impl Trickle {
    fn new(now: Instant, mtu: u16) -> Self {
        Self { cubic: Cubic::new(Arc::default(), now, mtu), opens: now + PAUSE, sent: 0 }
    }

    fn close(&mut self, now: Instant) {
        (self.opens, self.sent) = (now + PAUSE, 0);
    }

    fn window_at(&self, now: Instant) -> u64 {
        self.cubic.window().saturating_add(if now >= self.opens { OPEN } else { 0 })
    }
}

impl Controller for Trickle {
    fn on_sent(&mut self, now: Instant, bytes: u64, number: u64) {
        self.cubic.on_sent(now, bytes, number);
        self.sent += if now >= self.opens { bytes } else { 0 };
        if self.sent >= ALLOWANCE {
            self.close(now);
        }
    }

    fn on_ack(
        &mut self,
        now: Instant,
        sent: Instant,
        bytes: u64,
        is_idle: bool,
        rtt: &RttEstimator,
    ) {
        self.cubic.on_ack(now, sent, bytes, is_idle, rtt);
        self.close(now);
    }

    fn on_congestion_event(&mut self, now: Instant, sent: Instant, persists: bool, lost: u64) {
        self.cubic.on_congestion_event(now, sent, persists, lost);
    }

    fn on_mtu_update(&mut self, mtu: u16) {
        self.cubic.on_mtu_update(mtu);
    }

    fn window(&self) -> u64 {
        // quinn takes its times from tokio too.
        self.window_at(tokio::time::Instant::now().into_std())
    }

    fn clone_box(&self) -> Box<dyn Controller> {
        Box::new(self.clone())
    }

    fn initial_window(&self) -> u64 {
        self.cubic.initial_window()
    }

    fn into_any(self: Box<Self>) -> Box<dyn Any> {
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_window_lets_one_packet_through_after_each_pause() {
        let start = Instant::now();
        let mut trickle = Trickle::new(start, 1200);
        let (mut in_flight, mut times) = (trickle.initial_window(), Vec::new());
        for millis in 0..700 {
            let now = start + Duration::from_millis(millis);
            if in_flight + 1200 < trickle.window_at(now) {
                trickle.on_sent(now, 1200, millis);
                in_flight += 1200;
                times.push(millis);
            }
        }
        assert_eq!(times, [200, 400, 600]);
    }
}
