//! Settings that replace parts of a timing profile.

use std::fmt::Write as _;
use std::time::Duration;

use mingle::Config;

use crate::settings::heading;

/// Timing that replaces the profile's. `mingle-sim plan` proposes values for a cluster.
#[derive(Clone, Copy, Debug, Default, clap::Args)]
pub struct Timing {
    /// Interval between failure detection probes [default: from --profile]
    ///
    /// Each probe checks one member. From 1ms to 1day, written as 250ms or 2s. The defaults are 1s
    /// (lan, local) and 5s (wan). A shorter interval detects failures sooner, but costs more
    /// traffic. Use the same value on all members, because the suspicion timeout is a multiple of
    /// it.
    #[arg(
        long,
        value_name = "TIME",
        env = "MINGLE_PROBE_INTERVAL",
        value_parser = time,
        hide_short_help = true,
        help_heading = heading::TIMING
    )]
    pub probe_interval: Option<Duration>,
    /// How long to wait for a ping response before probing indirectly [default: from --profile]
    ///
    /// At most the probe interval. The defaults are 500ms (lan), 3s (wan) and 200ms (local). Set it
    /// above the 99th percentile of your round-trip times.
    #[arg(
        long,
        value_name = "TIME",
        env = "MINGLE_PROBE_TIMEOUT",
        value_parser = time,
        hide_short_help = true,
        help_heading = heading::TIMING
    )]
    pub probe_timeout: Option<Duration>,
    /// Interval between gossip rounds [default: from --profile]
    ///
    /// From 1ms to 1day. The defaults are 200ms (lan), 500ms (wan) and 100ms (local). A shorter
    /// interval spreads updates faster, in more packets.
    #[arg(
        long,
        value_name = "TIME",
        env = "MINGLE_GOSSIP_INTERVAL",
        value_parser = time,
        hide_short_help = true,
        help_heading = heading::TIMING
    )]
    pub gossip_interval: Option<Duration>,
    /// Minimum suspicion timeout, as a multiple of the probe interval [default: from --profile]
    ///
    /// From 1 to 100. In clusters of more than ten members, the timeout is also multiplied by log10
    /// of the cluster size. The defaults are 4 (lan), 6 (wan) and 3 (local). Raise it if live
    /// members are declared dead, and lower it to detect failures sooner. Use the same value on all
    /// members.
    #[arg(
        long,
        value_name = "TIMES",
        env = "MINGLE_SUSPICION_MULT",
        hide_short_help = true,
        help_heading = heading::TIMING
    )]
    pub suspicion_mult: Option<u32>,
    /// How long to wait before declaring a paused member dead [default: from --suspicion-mult]
    ///
    /// With the lan profile, the default is 4s for 10 members and 8s for 100. A lower value detects
    /// failures sooner, but tolerates only shorter pauses. If set, the value also applies to
    /// unreachable hosts, unless you set --silence-tolerance. Under load, a paused member still
    /// gets up to six times the default. Use the same value on all members.
    #[arg(
        long,
        value_name = "TIME",
        env = "MINGLE_PAUSE_TOLERANCE",
        value_parser = time,
        hide_short_help = true,
        help_heading = heading::TIMING
    )]
    pub pause_tolerance: Option<Duration>,
    /// How long to wait for a crashed member to restart [default: from --profile]
    ///
    /// When a member's process exits, its host refuses connections. The member is then declared
    /// dead after this time. The defaults are 1s (lan, local) and 5s (wan). Raise it if restarts
    /// should not be seen as failures; 0s treats a crash like any other missing response.
    #[arg(
        long,
        value_name = "TIME",
        env = "MINGLE_RESTART_GRACE",
        value_parser = time,
        hide_short_help = true,
        help_heading = heading::TIMING
    )]
    pub(crate) restart_grace: Option<Duration>,
    /// How long to wait before declaring an unreachable host dead [default: 2.5 probe intervals]
    ///
    /// The host of a paused process still accepts connections. If no member can connect, this
    /// timeout applies instead of --pause-tolerance, so frozen virtual machines and longer network
    /// outages count as failures. With 0s, or if only --pause-tolerance is set, an unreachable host
    /// is treated like a paused process. A value above --pause-tolerance raises that setting too.
    /// At most 1day. Use the same value on all members.
    #[arg(
        long,
        value_name = "TIME",
        env = "MINGLE_SILENCE_TOLERANCE",
        value_parser = |text: &str| switchable(text, "wait as long as for a paused process"),
        hide_short_help = true,
        help_heading = heading::TIMING
    )]
    pub silence_tolerance: Option<Duration>,
    /// Flap damping: how long the network must be stable before rejoining [default: from --profile]
    ///
    /// An agent that repeatedly fails and recovers stays out of the cluster for this period. The
    /// period doubles with each recurrence, up to ten times this value. The defaults are 1m (lan,
    /// local) and 5m (wan). At most 1day; 0s disables flap damping.
    #[arg(
        long,
        value_name = "TIME",
        env = "MINGLE_REST_TIME",
        value_parser = |text: &str| switchable(text, "never rest"),
        hide_short_help = true,
        help_heading = heading::TIMING
    )]
    pub(crate) rest_time: Option<Duration>,
    /// How long dead and left members stay in the member list [default: 1day]
    ///
    /// The agent keeps trying to reach dead members during this time. For machines that come and go
    /// under new names, use --ephemeral. A partition that lasts longer heals only through seeds,
    /// such as those of --retry-join. With 0s, a member is removed as soon as it is gone.
    #[arg(
        long,
        value_name = "TIME",
        env = "MINGLE_REAP_TIME",
        value_parser = time,
        hide_short_help = true,
        help_heading = heading::TIMING
    )]
    pub(crate) reap_time: Option<Duration>,
}

/// Parses a duration such as `250ms` or `1m 30s`.
pub fn time(text: &str) -> Result<Duration, String> {
    humantime::parse_duration(text).map_err(|error| format!("{error}; write it as 250ms or 2s"))
}

/// Parses a duration for a setting where months are more likely a slip of the shift key.
pub(crate) fn time_without_months(text: &str) -> Result<Duration, String> {
    if text.contains('M') && time(text).is_ok() {
        return Err("an uppercase M means months; write minutes as 1m".to_owned());
    }
    humantime::parse_duration(text).map_err(|error| format!("{error}; write it as 10m or 1h"))
}

/// Parses a duration for which `0s` has the effect `off`.
fn switchable(text: &str, off: &str) -> Result<Duration, String> {
    time(text).map_err(|error| format!("{error}, or as 0s to {off}"))?;
    time_without_months(text)
}

impl Timing {
    /// Returns a warning if a setting is valid, but probably a mistake.
    pub fn warning(self, profile: Config) -> Option<String> {
        let Config { silence_tolerance, probe_timeout, .. } = self.of(profile);
        let tolerance = silence_tolerance.filter(|it| !it.is_zero() && *it < probe_timeout)?;
        Some(format!(
            "--silence-tolerance {tolerance:?} is below the probe timeout of {probe_timeout:?}, so \
             a short outage of the network makes a member dead; raise it, or set it to 0s to wait \
             as long as for a paused process"
        ))
    }

    /// Returns the profile with these settings applied.
    pub fn of(self, profile: Config) -> Config {
        Config {
            probe_interval: self.probe_interval.unwrap_or(profile.probe_interval),
            probe_timeout: self.probe_timeout.unwrap_or(profile.probe_timeout),
            gossip_interval: self.gossip_interval.unwrap_or(profile.gossip_interval),
            suspicion_mult: self.suspicion_mult.unwrap_or(profile.suspicion_mult),
            pause_tolerance: self.pause_tolerance.or(profile.pause_tolerance),
            restart_grace: self.restart_grace.unwrap_or(profile.restart_grace),
            silence_tolerance: self.silence_tolerance.or(profile.silence_tolerance),
            rest_time: self.rest_time.unwrap_or(profile.rest_time),
            reap_time: self.reap_time.unwrap_or(profile.reap_time),
            ..profile
        }
    }

    /// Returns the flags that give another agent the same timing.
    pub fn flags(self) -> String {
        let mut flags = String::new();
        let times = [
            ("probe-interval", self.probe_interval),
            ("probe-timeout", self.probe_timeout),
            ("gossip-interval", self.gossip_interval),
            ("pause-tolerance", self.pause_tolerance),
            ("restart-grace", self.restart_grace),
            ("silence-tolerance", self.silence_tolerance),
            ("rest-time", self.rest_time),
            ("reap-time", self.reap_time),
        ];
        for (flag, time) in times {
            if let Some(time) = time {
                let time = humantime::format_duration(time).to_string().replace(' ', "");
                let _ = write!(flags, " --{flag} {time}");
            }
        }
        if let Some(times) = self.suspicion_mult {
            let _ = write!(flags, " --suspicion-mult {times}");
        }
        flags
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_settings_come_from_the_profile() {
        let lan = Config::lan();
        assert_eq!(Timing::default().of(lan.clone()), lan);
        assert_eq!(Timing::default().flags(), "");
        let timing = Timing {
            probe_interval: Some(Duration::from_millis(1250)),
            suspicion_mult: Some(6),
            ..Timing::default()
        };
        let config = timing.of(lan.clone());
        assert_eq!((config.probe_interval.as_millis(), config.suspicion_mult), (1250, 6));
        assert_eq!(config.gossip_interval, lan.gossip_interval);
        assert_eq!(timing.flags(), " --probe-interval 1s250ms --suspicion-mult 6");
        assert_eq!(time("1s250ms"), Ok(Duration::from_millis(1250)));
        assert!(time("soon").unwrap_err().ends_with("write it as 250ms or 2s"));
    }

    #[test]
    fn likely_mistakes_are_named() {
        assert_eq!(switchable("1m", "rest"), Ok(Duration::from_secs(60)));
        assert!(switchable("1M", "rest").unwrap_err().contains("means months"));
        assert!(switchable("off", "never rest").unwrap_err().ends_with("as 0s to never rest"));
        let warns = |millis| {
            let silence_tolerance = Some(Duration::from_millis(millis));
            Timing { silence_tolerance, ..Timing::default() }.warning(Config::lan()).is_some()
        };
        assert_eq!([0, 1, 499, 500].map(warns), [false, true, true, false]);
    }
}
