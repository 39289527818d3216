//! SRV lookups with the settings in `/etc/resolv.conf`.

use super::{UNTIL, in_own_network};

/// Joins through `name_server.py`. Any lookup that waits for its timeout of 30 s fails the test.
fn joins(resolv_conf: &str, hostname: &str, service: &str) {
    let server = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/namespaces/name_server.py");
    in_own_network(&format!(
        "{UNTIL}
         python3 '{server}' &
         mount -t tmpfs none /mnt; printf 'options timeout:30\n{resolv_conf}\n' >/mnt/resolv.conf
         mount --bind /mnt/resolv.conf /etc/resolv.conf; hostname {hostname}
         mingle agent --name a --bind 127.0.0.1:7950 --http 127.0.0.1:0 >/mnt/a 2>&1 &
         mingle agent --name b >/dev/null 2>&1 &
         until_it 'dig @127.0.0.1 +noedns +short seed.example.test' '^127.0.0.1$'
         until_it 'cat /mnt/a' 'is ready'; until_it 'mingle members' alive
         timeout 25 mingle join srv+{service}"
    ));
}

#[test]
fn a_server_without_edns_is_understood() {
    joins("nameserver 127.0.0.1", "b", "_gossip._tcp.example.test");
}

#[test]
fn a_cname_without_the_records_of_its_target_is_followed() {
    joins("nameserver 127.0.0.1", "b", "_gossip._tcp.alias.test");
}

#[test]
fn the_domain_of_the_hostname_applies_only_without_a_search_list() {
    joins("nameserver 127.0.0.1", "b.example.test", "_gossip._tcp");
    joins("nameserver 127.0.0.1\nsearch a.test example.test", "b.wrong.test", "_gossip._tcp");
}

#[test]
fn servers_that_are_down_do_not_delay_a_lookup() {
    let settings = "nameserver 127.0.0.8\nnameserver 127.0.0.9\nnameserver 127.0.0.1\n\
                    search a.test b.test c.test\noptions ndots:5";
    joins(settings, "b", "_gossip._tcp.example.test");
}

#[test]
fn a_server_that_refuses_queries_does_not_hide_the_others() {
    joins("nameserver 127.0.0.2\nnameserver 127.0.0.1", "b", "_gossip._tcp.example.test");
}

#[test]
fn comments_and_unknown_lines_hide_no_setting_and_the_default_server_is_local() {
    joins("lookup file\noptions unknown\nsearch example.test # office", "b", "_gossip._tcp");
}
