//! The kinds of findings, and their order.

use super::words::sentence;
use crate::advice::Advice;
use crate::api::findings::Finding;

macro_rules! kinds {
    ($($severity:literal: $($variant:ident = $name:literal),+;)+) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Kind {
            $($($variant,)+)+
        }

        /// The name and the severity of each kind, the worst first.
        pub const KINDS: &[(&str, &str)] = &[$($(($name, $severity),)+)+];
    };
}

// Within a severity, a cause comes before the symptoms that are no worse.
kinds! {
    "critical":
        SeveralCouncils = "several_councils",
        LockedOut = "locked_out",
        OutOfDescriptors = "out_of_descriptors",
        CouncilWithoutMajority = "council_without_majority",
        NameConflict = "name_conflict",
        DiskFailing = "disk_failing",
        CertificateExpired = "certificate_expired",
        AddressLost = "address_lost",
        OpenPort = "open_port",
        OpenHandlers = "open_handlers",
        OpenApi = "open_api",
        NotJoined = "not_joined",
        CutOff = "cut_off",
        StoreBehind = "store_behind",
        ServiceDown = "service_down";
    "warning":
        LoopbackAddress = "loopback_address",
        WrongAddress = "wrong_address",
        PeerRefused = "peer_refused",
        Resting = "resting",
        TcpBlocked = "tcp_blocked",
        SmallMtu = "small_mtu",
        MemberUnreachable = "member_unreachable",
        LinkRelayed = "link_relayed",
        UdpBlocked = "udp_blocked",
        PathCongested = "path_congested",
        DiskSlow = "disk_slow",
        ClocksApart = "clocks_apart",
        TimingDiffers = "timing_differs",
        DiskNearlyFull = "disk_nearly_full",
        FileDamaged = "file_damaged",
        NoSpareVoter = "no_spare_voter",
        VoterFailing = "voter_failing",
        VoterMissing = "voter_missing",
        VotersInOneZone = "voters_in_one_zone",
        MemberDead = "member_dead",
        HandlerFailing = "handler_failing",
        EventsDropped = "events_dropped",
        JobOverdue = "job_overdue",
        JobFailed = "job_failed",
        NodeCheckCritical = "node_check_critical",
        ServiceCritical = "service_critical",
        ServicesIncomplete = "services_incomplete",
        ZoneLost = "zone_lost",
        StoreRepaired = "store_repaired",
        StoreLagging = "store_lagging",
        StoreNearlyFull = "store_nearly_full",
        StoreWriters = "store_writers",
        CertificateNotRenewed = "certificate_not_renewed",
        CertificateExpires = "certificate_expires",
        KeyWearingOut = "key_wearing_out",
        RestartUnsafe = "restart_unsafe",
        ReloadFailed = "reload_failed",
        SeedUnresolved = "seed_unresolved",
        SeedMissing = "seed_missing",
        LimitReached = "limit_reached",
        LimitNear = "limit_near",
        PacketsDropped = "packets_dropped",
        Overloaded = "overloaded",
        MixedVersions = "mixed_versions";
}

impl Kind {
    pub const fn name(self) -> &'static str {
        KINDS[self as usize].0
    }

    pub fn is(self, finding: &Finding) -> bool {
        finding.kind == self.name()
    }

    /// Creates a finding about this agent, whose name [`attribute`] adds. Operators read it on other
    /// machines too, so the sentences must not say "this machine" or "here".
    pub fn here(self, cause: impl Into<String>, fix: impl Into<String>) -> Finding {
        self.about([""; 0], cause, fix)
    }

    /// Creates a finding about this agent from the words of an error or a log message.
    pub(crate) fn advise(self, advice: &Advice) -> Finding {
        self.here(sentence(&advice.cause), sentence(&advice.fix))
    }

    pub fn about(
        self,
        members: impl IntoIterator<Item = impl AsRef<str>>,
        cause: impl Into<String>,
        fix: impl Into<String>,
    ) -> Finding {
        let [kind, severity] = <[&str; 2]>::from(KINDS[self as usize]).map(str::to_owned);
        let (members, cause, fix) = (owned(members), cause.into(), fix.into());
        Finding { kind, severity, members, cause, fix, ..Finding::default() }.worded()
    }

    /// Creates a finding that must be fixed on the machines of these members.
    pub fn on(
        self,
        members: impl IntoIterator<Item = impl AsRef<str>>,
        cause: impl Into<String>,
        fix: impl Into<String>,
    ) -> Finding {
        let finding = self.about(members, cause, fix);
        Finding { fix_on: finding.members.clone(), ..finding }.worded()
    }
}

fn owned(names: impl IntoIterator<Item = impl AsRef<str>>) -> Vec<String> {
    names.into_iter().map(|name| name.as_ref().to_owned()).collect()
}

/// Adds the agent's name to a finding of [`Kind::here`].
pub(super) fn attribute(finding: Finding, agent: &str) -> Finding {
    if !finding.members.is_empty() {
        return finding;
    }
    Finding { members: owned([agent]), fix_on: owned([agent]), ..finding }.worded()
}

/// Puts the worst first. The kinds of later versions come last within their severity.
pub fn sort(findings: &mut [Finding]) {
    findings.sort_by_cached_key(|Finding { kind, severity, .. }| {
        let place = KINDS.iter().position(|(name, _)| name == kind).unwrap_or(KINDS.len());
        (severity != "critical", place, kind.clone())
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_manual_has_all_kinds_in_their_order() {
        let page = include_str!("../../../../../docs/operating/doctor.md");
        let (mut severity, mut listed) = ("", Vec::new());
        for line in page.lines() {
            if let Some(heading) = line.strip_prefix("## ") {
                severity = if heading.starts_with("Critical") { "critical" } else { "warning" };
            }
            let row = line.strip_prefix("| `").and_then(|row| row.split('`').next());
            listed.extend(row.map(|name| (name, severity)));
        }
        assert_eq!(listed, KINDS);
    }
}
