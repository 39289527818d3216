//! SRV lookups with the settings in `/etc/resolv.conf`, compared with those of glibc.

use std::sync::Mutex;

use self::Glibc::{Differs, SameQueries, SameResult};
use super::in_own_network;

/// The servers of `name_server.py`. `public` knows no name, and responds sooner than `corp`.
const SERVERS: [(&str, &str); 18] = [
    ("local", "127.0.0.1"),
    ("corp", "127.0.0.2"),
    ("backup", "127.0.0.3"),
    ("public", "127.0.0.4"),
    ("slow", "127.0.0.5"),
    ("lossy", "127.0.0.6"),
    ("silent", "127.0.0.7"),
    ("closed", "127.0.0.8"),
    ("servfail", "127.0.0.9"),
    ("refusing", "127.0.0.10"),
    ("notimp", "127.0.0.11"),
    ("nodata", "127.0.0.12"),
    ("referring", "127.0.0.13"),
    ("truncating", "127.0.0.14"),
    ("old", "127.0.0.15"),
    ("v6", "::1"),
    ("scoped", "fe80::53%lo"),
    ("numbered", "fe80::54%1"),
];

/// How glibc's lookup compares with ours.
#[derive(Clone, Copy, PartialEq)]
enum Glibc {
    /// It has the same result, and sends the same names to the same servers in the same order.
    SameQueries,
    SameResult,
    /// It fails, or waits for longer than this test does.
    Differs,
}

const FULL: &str = "_g._tcp.corp.test";
const SHORT: &str = "_g._tcp";

/// The servers, the rest of the file, the name, the result, and the comparison. A line that begins
/// with `$` is a command, and `{SERVER}` is an address. The timeout is 30 s unless the case sets it,
/// so a lookup that waits for it exceeds the limit in `name_server.py`.
#[rustfmt::skip]
const CASES: &[(&str, &str, &str, &str, Glibc)] = &[
    // The order of servers.
    ("corp", "", FULL, "_g._tcp.corp.test@corp", SameQueries),
    ("corp public", "", FULL, "_g._tcp.corp.test@corp", SameQueries),
    ("corp backup", "", FULL, "_g._tcp.corp.test@corp", SameQueries),
    ("corp public", "search a.test b.test corp.test", SHORT, "_g._tcp.corp.test@corp", SameQueries),
    ("public corp", "", FULL, "nothing", SameQueries),
    ("nodata corp", "", FULL, "nothing", SameQueries),
    ("slow public", "", FULL, "_g._tcp.corp.test@slow", SameResult),
    ("lossy public", "", FULL, "_g._tcp.corp.test@lossy", Differs),
    ("corp closed", "options rotate", FULL, "_g._tcp.corp.test@corp", SameQueries),
    ("refusing servfail notimp corp", "", FULL, "nothing", SameQueries),
    // Servers that fail.
    ("closed corp public", "", FULL, "_g._tcp.corp.test@corp", SameQueries),
    ("closed closed corp", "search a.test b.test corp.test", SHORT, "_g._tcp.corp.test@corp", SameQueries),
    ("closed public", "", FULL, "nothing", SameQueries),
    ("closed", "", FULL, "nothing", SameQueries),
    ("servfail corp public", "", FULL, "_g._tcp.corp.test@corp", SameQueries),
    ("refusing corp public", "", FULL, "_g._tcp.corp.test@corp", SameQueries),
    ("notimp corp public", "", FULL, "_g._tcp.corp.test@corp", SameQueries),
    ("referring corp public", "", FULL, "_g._tcp.corp.test@corp", SameQueries),
    ("silent corp public", "options timeout:2", FULL, "_g._tcp.corp.test@corp", SameQueries),
    ("silent public", "options timeout:2", FULL, "nothing", SameQueries),
    ("silent", "options timeout:1 attempts:1", FULL, "nothing", SameQueries),
    ("silent silent corp", "", FULL, "_g._tcp.corp.test@corp", Differs),
    ("silent corp", "options timeout:6\nsearch a b c d e corp.test", SHORT, "_g._tcp.corp.test@corp", Differs),
    ("corp public", "options timeout:2\nsearch hanging.test corp.test", SHORT, "_g._tcp.corp.test@corp", SameResult),
    // Protocols and options.
    ("truncating public", "", FULL, "_g._tcp.corp.test@truncating", SameQueries),
    ("corp public", "options use-vc", FULL, "_g._tcp.corp.test@corp", SameQueries),
    ("closed corp", "options use-vc", FULL, "_g._tcp.corp.test@corp", SameQueries),
    ("silent corp public", "options timeout:1", FULL, "_g._tcp.corp.test@corp", SameQueries),
    ("corp", "options timeout:0", FULL, "_g._tcp.corp.test@corp", SameQueries),
    ("corp", "options attempts:0", FULL, "_g._tcp.corp.test@corp", Differs),
    ("corp", "options timeout:99999999999 attempts:999", FULL, "_g._tcp.corp.test@corp", SameQueries),
    ("old", "", FULL, "_g._tcp.corp.test@old", SameQueries),
    ("old public", "options edns0", FULL, "_g._tcp.corp.test@old", Differs),
    ("corp", "", "_g._tcp.alias.test", "_g._tcp.corp.test@corp", Differs),
    ("v6 public", "", FULL, "_g._tcp.corp.test@v6", SameQueries),
    ("scoped public", "", FULL, "_g._tcp.corp.test@scoped", SameQueries),
    ("numbered public", "options use-vc", FULL, "_g._tcp.corp.test@numbered", SameQueries),
    // Search domains.
    ("corp", "search lab.test corp.test", SHORT, "_g._tcp.lab.test@corp", SameQueries),
    ("corp", "search empty.test broken.test corp.test.", SHORT, "_g._tcp.corp.test@corp", SameQueries),
    ("corp", "search lab.test\ndomain corp.test", SHORT, "_g._tcp.corp.test@corp", SameQueries),
    ("corp", "domain lab.test\nsearch a.test\nsearch corp.test", SHORT, "_g._tcp.corp.test@corp", SameQueries),
    ("corp", "search shadow.test\noptions ndots:3", FULL, "_g._tcp.corp.test@corp", SameQueries),
    ("corp", "search shadow.test\noptions ndots:4", FULL, "_g._tcp.corp.test.shadow.test@corp", SameQueries),
    ("corp", "search shadow.test\noptions ndots:4", "_g._tcp.corp.test.", "_g._tcp.corp.test@corp", SameQueries),
    ("corp", "search a.test\noptions ndots:5", FULL, "_g._tcp.corp.test@corp", SameQueries),
    ("corp", "search a.test", "web", "web@corp", SameQueries),
    ("corp", "search a.test\noptions no-tld-query", "web", "nothing", SameQueries),
    ("corp", "$ hostname b.corp.test", SHORT, "_g._tcp.corp.test@corp", SameQueries),
    ("corp", "$ hostname b.lab.test\nsearch corp.test", SHORT, "_g._tcp.corp.test@corp", SameQueries),
    ("corp", "$ hostname b.lab.test\nsearch .", SHORT, "nothing", SameQueries),
    ("corp", "$ export LOCALDOMAIN='a.test lab.test'\nsearch corp.test", SHORT, "_g._tcp.lab.test@corp", SameQueries),
    ("corp", "$ export RES_OPTIONS='ndots:4 use-vc'\nsearch shadow.test\noptions ndots:1", FULL, "_g._tcp.corp.test.shadow.test@corp", SameQueries),
    // The syntax of the file.
    ("", "# nameserver {public}\n; nameserver {public}\nnameserver\t{corp} # office", FULL, "_g._tcp.corp.test@corp", SameQueries),
    ("", " nameserver {public}\nnameserver\nnameserver dns.test\nnameserver {corp}", FULL, "_g._tcp.corp.test@corp", SameQueries),
    ("corp", "lookup file\n\\377\noptions new ndots:x use-vc\nsearch corp.test # office\nsearch", SHORT, "_g._tcp.corp.test@corp", SameQueries),
    ("corp", "search a..test corp.test", SHORT, "_g._tcp.corp.test@corp", Differs),
    ("", "nameserver {corp}\r\nsearch corp.test\r", SHORT, "_g._tcp.corp.test@corp", Differs),
    ("", "$ : >/etc/resolv.conf", FULL, "_g._tcp.corp.test@local", SameQueries),
    ("", "$ rm /etc/resolv.conf; hostname b.corp.test", SHORT, "_g._tcp.corp.test@local", SameQueries),
];

#[test]
fn lookups_agree_with_glibc() {
    let (cases, failures) = (Mutex::new(CASES.iter()), Mutex::new(Vec::new()));
    let next = || cases.lock().unwrap().next();
    let work = || {
        while let Some(&(servers, rest, name, expected, glibc)) = next() {
            let programs = if glibc == Differs { "mingle" } else { "mingle glibc" };
            let out = look_up(servers, rest, name, programs);
            let lines: Vec<_> = out.lines().collect();
            let finds = lines.iter().step_by(2).all(|&result| result == expected);
            if !finds || glibc == SameQueries && lines[1] != lines[3] {
                let case = format!("{servers:?}, {rest:?}, {name}: expected {expected}");
                failures.lock().unwrap().push(format!("{case}, but {programs} gave\n{out}"));
            }
        }
    };
    // Several cases wait for a timeout.
    std::thread::scope(|scope| (0..3).for_each(|_| drop(scope.spawn(work))));
    let failures = failures.into_inner().unwrap();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

/// Returns the output of `name_server.py` on a machine with these settings.
fn look_up(servers: &str, rest: &str, name: &str, programs: &str) -> String {
    let (commands, lines): (Vec<_>, Vec<_>) = rest.split('\n').partition(|it| it.starts_with('$'));
    let commands = commands.concat().replace('$', "");
    let listed = servers.split_whitespace().map(|server| format!("nameserver {{{server}}}\n"));
    let mut file =
        format!("options timeout:30\n{}{}", listed.collect::<String>(), lines.join("\n"));
    for (server, address) in SERVERS {
        file = file.replace(&format!("{{{server}}}"), &address.replace('%', "%%"));
    }
    let addresses = SERVERS.map(|(server, address)| format!("{server}={address}")).join(" ");
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/namespaces/name_server.py");
    in_own_network(&format!(
        "ip addr add fe80::53/64 dev lo nodad; ip addr add fe80::54/64 dev lo nodad
         hostname b; unset LOCALDOMAIN RES_OPTIONS
         mount -t tmpfs none /mnt; cp /etc/ld.so.cache /mnt; mount --bind /mnt /etc
         echo hosts: files >/etc/nsswitch.conf; echo 127.0.7.7 seed.test seed.test. >/etc/hosts
         printf '{file}\n' >/etc/resolv.conf
         {commands}
         python3 '{script}' '{addresses}' {name} {programs}"
    ))
}
