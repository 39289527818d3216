//! Files that the agent and its commands can't replace in the usual way.

use super::{UNTIL, in_own_network};

fn run(script: &str) -> String {
    in_own_network(&format!(
        "{UNTIL}
         mount -t tmpfs -o mode=700 none /mnt; cd /mnt; mkdir etc
         mingle keygen --keyring-file etc/keys.json >/dev/null; echo '{{}}' >etc/tags.json
         agent='mingle agent --name a --keyring-file etc/keys.json --tags-file etc/tags.json'
         fails() {{ if \"$@\" 2>&1; then exit 1; fi; }}
         {script}"
    ))
}

#[test]
fn the_agent_agrees_with_its_files_if_only_the_directory_sync_fails() {
    let out = run(
        "broken='strace -f --seccomp-bpf -o /dev/null -P /mnt/etc -e trace=fsync -e inject=fsync:error=EIO'
         $broken $agent >/dev/null 2>&1 &
         until_it 'mingle members' alive
         mingle keygen | fails mingle keys install -
         test $(grep -c = etc/keys.json) = 2; test $(mingle keys list | grep -c bits) = 2
         fails mingle tags --set role=web
         grep -q web etc/tags.json; mingle members | grep -q role=web
         fails $broken mingle kv export etc/backup.json
         fails $broken mingle keygen --keyring-file etc/new.json",
    );
    assert_eq!(out.matches("a power failure may undo the write").count(), 4, "{out}");
}

#[test]
fn the_error_for_a_file_that_is_a_mount_point_names_the_mount() {
    let out = run("touch etc/backup.json; for file in etc/*; do mount --bind $file $file; done
         $agent >/dev/null 2>&1 &
         until_it 'mingle kv put key value' written
         mingle keygen | fails mingle keys install -
         fails mingle tags --set role=web
         fails mingle kv export etc/backup.json
         test $(mingle keys list | grep -c bits) = 1; mingle members | fails grep role=web");
    assert_eq!(out.matches("mount its directory instead\n").count(), 3, "{out}");
}

#[test]
fn a_store_that_has_filled_its_disk_confirms_writes_after_a_delete() {
    run("mkdir state; mount -t tmpfs -o size=8m,mode=700 none state
         $agent --state state >/dev/null 2>&1 &
         until_it 'mingle kv put first value' written
         put() { head -c 1000000 /dev/urandom | mingle kv put $1 - >/dev/null 2>&1; }
         put needed/1; put needed/2
         for n in $(seq 10); do put dumps/$n || true; done
         fails mingle kv put second value
         mingle kv rm --prefix dumps/ --held-by 0
         until_it 'mingle kv put third value' written");
}

#[test]
fn a_reload_fails_if_a_mounted_file_has_been_replaced_at_its_source() {
    let out = run("mkdir host; cp -p etc/keys.json host; mount --bind host/keys.json etc/keys.json
         $agent >/dev/null 2>&1 &
         until_it 'mingle reload' 'nothing has changed'
         cp -p host/keys.json host/next; mv host/next host/keys.json
         fails mingle reload");
    assert!(out.contains("\"etc/keys.json\" was replaced outside the container"), "{out}");
}

#[test]
fn the_demo_runs_without_a_writable_temporary_directory() {
    run(
        "mount -t tmpfs none /dev/shm; mount -o remount,ro /mnt; TMPDIR=/mnt mingle demo --nodes 4",
    );
}
