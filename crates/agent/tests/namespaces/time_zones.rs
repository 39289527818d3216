//! Jobs on machines whose time zone files are incomplete or overwritten.

use super::{UNTIL, in_own_network};

/// Runs a daily job after `setup`, and returns its output and the council's status. Only the caller
/// of the job sees the changes to `/etc` and to the tzdata, as if it ran in a container.
fn job(setup: &str, flags: &str) -> String {
    in_own_network(&format!(
        "{UNTIL}
         unset TZ TZDIR; mount -t tmpfs -o mode=700 none /mnt; cd /mnt
         mingle agent --name a --state a >/dev/null 2>&1 &
         until_it 'mingle council init a' leads
         unshare --mount sh -ec '
           cp -L /usr/share/zoneinfo/UTC /usr/share/zoneinfo/Europe/Berlin /usr/share/zoneinfo/Asia/Tokyo .
           zones=/usr/share/zoneinfo; mount -t tmpfs none $zones; mount -t tmpfs none /etc
           mkdir $zones/Etc $zones/Asia; cp UTC $zones; cp UTC $zones/Etc; cp Tokyo $zones/Asia
           {setup}
           mingle lock report --once-per day {flags} -- echo ran' 2>&1 || true
         mingle council status"
    ))
}

#[test]
fn a_zone_that_tzdata_lacks_comes_from_the_program() {
    for (setup, flags) in [
        ("", "--time-zone Europe/Berlin"),
        ("export TZ=Europe/Berlin", ""),
        ("export TZ=:$zones/Europe/Berlin", ""),
        ("ln -s $zones/Europe/Berlin /etc/localtime", ""),
    ] {
        let out = job(setup, flags);
        assert!(out.starts_with("ran\n") && out.contains("Europe/Berlin"), "{setup}: {out}");
    }
}

#[test]
fn a_local_zone_is_rejected_if_its_name_does_not_match_its_rules() {
    for name in ["Etc/UTC", "UTC", "Asia/Tokyo"] {
        let link = format!("ln -s $zones/{name} /etc/localtime");
        let out = job(&link, "");
        assert!(out.starts_with("ran\n") && out.contains(name), "{out}");
        for overwrite in ["mount --bind", "cp"] {
            let out = job(&format!("{link}; {overwrite} Berlin /etc/localtime"), "");
            assert!(out.contains("--time-zone") && !out.contains("ran\n"), "{name}: {out}");
        }
    }
}
