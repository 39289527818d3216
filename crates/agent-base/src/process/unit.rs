//! The limits and the rights that commands inherit from the agent.

use std::path::Path;
use std::sync::LazyLock;

/// The variables that are only for the main process. With them, each `systemctl` would cause a line in the journal.
pub(super) const VARIABLES: [&str; 3] = ["NOTIFY_SOCKET", "WATCHDOG_PID", "WATCHDOG_USEC"];

/// Returns `true` if this is the main process of a systemd unit. Shells inherit the variable too.
pub fn is_unit() -> bool {
    std::env::var("SYSTEMD_EXEC_PID").is_ok_and(|id| id == std::process::id().to_string())
}

/// Returns `true` if this machine has the agent's unit.
pub fn is_installed() -> bool {
    ["/usr/lib", "/etc"]
        .iter()
        .any(|it| Path::new(it).join("systemd/system/mingle.service").exists())
}

/// Returns an addition to the reason of a failure, if the error messages point to a limit of the unit.
pub fn hint(errors: &[u8]) -> &'static str {
    const SIGNS: [&str; 9] = [
        "read-only file system",
        "permission denied",
        "operation not permitted",
        "no new privileges",
        "must be owned by uid 0",
        "access denied",
        "authentication required",
        // systemctl has these words without D-Bus, and if that does not know the dynamic user.
        "failed to connect to bus",
        "transport endpoint is not connected",
    ];
    let errors = String::from_utf8_lossy(errors).to_lowercase();
    if !is_unit() || !SIGNS.iter().any(|sign| errors.contains(sign)) {
        ""
    } else if Path::new("/usr/share/doc/mingle/systemd-recipes.md").exists() {
        "; the systemd unit may forbid this, see /usr/share/doc/mingle/systemd-recipes.md"
    } else {
        "; the systemd unit may forbid this, see docs/operating/systemd-recipes.md"
    }
}

/// Describes the rights that commands have beyond those of an ordinary user, or of the strict unit.
pub fn extra_rights() -> Option<&'static str> {
    static RIGHTS: LazyLock<Option<&str>> = LazyLock::new(|| {
        #[cfg(unix)]
        if rustix::process::geteuid().is_root() {
            return Some("as root");
        }
        rights_in(&std::fs::read_to_string("/proc/self/status").ok()?, is_unit())
    });
    *RIGHTS
}

fn rights_in(status: &str, is_unit: bool) -> Option<&'static str> {
    /// `CAP_NET_BIND_SERVICE` and `CAP_NET_RAW`, for port 53 and `ping`.
    const HARMLESS: u64 = 1 << 10 | 1 << 13;
    let field = |name: &str| status.lines().find_map(|line| line.strip_prefix(name));
    let capabilities = u64::from_str_radix(field("CapAmb:")?.trim(), 16).ok()?;
    let own_group = field("Gid:")?.split_whitespace().next()?;
    let has_groups = field("Groups:")?.split_whitespace().any(|group| group != own_group);
    if capabilities & !HARMLESS != 0 {
        Some("with capabilities")
    } else if is_unit && has_groups {
        Some("with the rights of further groups")
    } else {
        (is_unit && field("NoNewPrivs:")?.trim() == "0").then_some("with the right to use sudo")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rights_beyond_the_strict_unit_are_found() {
        let rights = |groups, capabilities, is_bound, is_unit| {
            let status = format!(
                "Gid:\t61000\t61000\nGroups:\t{groups} \nCapAmb:\t{capabilities}\nNoNewPrivs:\t{is_bound}\n"
            );
            rights_in(&status, is_unit)
        };
        assert_eq!(rights("61000", "0000000000002400", 1, true), None);
        assert_eq!(rights("", "0000000000000020", 1, true), Some("with capabilities"));
        assert_eq!(rights("998 61000", "0", 1, true), Some("with the rights of further groups"));
        assert_eq!(rights("61000", "0", 0, true), Some("with the right to use sudo"));
        assert_eq!(rights("27 61000", "0", 0, false), None);
    }
}
