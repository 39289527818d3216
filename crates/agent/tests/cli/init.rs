//! `mingle init` and `mingle invite` for an ordinary user. `cargo xtask package` tests the service.

use std::collections::BTreeMap;
use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpListener};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use tempfile::TempDir;

use crate::process::{Running, close, free, mingle, sentence, set_mode, wait, write_secret};

const CONFIG: &str = ".config/mingle/mingle.toml";
const CONTACT: &str = ".config/mingle/client.json";
const KEYS: &str = ".local/state/mingle/keys.json";
const TOKENS: &str = ".local/state/mingle/tokens";

/// A home directory that stands for a machine.
struct Machine {
    name: &'static str,
    home: TempDir,
    addresses: [SocketAddr; 2],
}

impl Machine {
    fn new(name: &'static str) -> Self {
        Self { name, home: tempfile::tempdir().unwrap(), addresses: free() }
    }

    fn path(&self, file: &str) -> PathBuf {
        self.home.path().join(file)
    }

    fn command(&self, words: &[&str]) -> Command {
        let mut command = mingle(words);
        command.env("HOME", self.home.path()).env_remove("MINGLE_TRANSPORT");
        command.env_remove("XDG_CONFIG_HOME").env_remove("XDG_STATE_HOME");
        command
    }

    fn init(&self, more: &[&str]) -> Command {
        let [bind, http] = self.addresses.map(|address| address.to_string());
        let own = ["init", "--user", "--name", self.name, "--bind", &bind, "--http", &http];
        self.command(&[&own, more].concat())
    }

    fn ask(&self, words: &str) -> String {
        fine(&mut self.command(&Vec::from_iter(words.split(' '))))
    }

    fn start(&self) -> Running {
        let mut command = self.command(&["agent", "--json", "--config"]);
        let agent = Running::start(command.arg(self.path(CONFIG)).stderr(Stdio::null()));
        agent.line();
        agent
    }

    /// Sets up the first machine of a cluster, and starts its agent.
    fn first(flags: &[&str]) -> (Self, Running) {
        let machine = Self::new("a");
        fine(&mut machine.init(flags));
        let agent = machine.start();
        (machine, agent)
    }

    fn files(&self) -> BTreeMap<PathBuf, Vec<u8>> {
        fn walk(folder: &Path, found: &mut BTreeMap<PathBuf, Vec<u8>>) {
            for path in fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
                if path.is_dir() {
                    walk(&path, found);
                }
                found.insert(path.clone(), fs::read(path).unwrap_or_default());
            }
        }
        let mut found = BTreeMap::new();
        walk(self.home.path(), &mut found);
        found
    }

    /// Runs a command that must fail, change no file, and print no invitation.
    fn refuses(&self, command: &mut Command, code: i32) -> String {
        let (before, mut output) = (self.files(), command.output().unwrap());
        let text = String::from_utf8(output.stderr).unwrap();
        assert!(!text.contains("mingle1_e") && output.stdout.is_empty(), "{text}");
        output.stderr = text.lines().last().unwrap_or_default().into();
        assert_eq!(self.files(), before);
        sentence(&["init"], &output, code)
    }
}

fn fine(command: &mut Command) -> String {
    let Output { status, stdout, stderr } = command.output().unwrap();
    assert!(status.success(), "{command:?}: {}", String::from_utf8_lossy(&stderr));
    String::from_utf8([stdout, stderr].concat()).unwrap()
}

#[test]
fn three_machines_form_a_secured_cluster_and_no_secret_is_printed() {
    let (a, b, c) = (Machine::new("a"), Machine::new("b"), Machine::new("c"));
    let mut printed = fine(&mut a.init(&["--label", "blue \"1\"", "--profile", "local"]));
    let _a = a.start();
    printed += &fine(b.init(&[]).env("MINGLE_INVITATION", a.ask("invite")));
    let _b = b.start();
    // Any member can invite, and Windows has saved this file.
    fs::write(b.path("invitation"), format!("\u{feff}{}\r\n", b.ask("invite").trim())).unwrap();
    printed += &fine(c.init(&["-", "--json"]).stdin(fs::File::open(b.path("invitation")).unwrap()));
    let _c = c.start();
    wait("all are alive", || a.ask("members").matches(" alive ").count() == 3);
    a.ask("council init a b c");
    c.ask("lock job -- true");
    c.ask("kv put key value --held-by 3");
    assert_eq!(b.ask("kv get key").trim(), "value");

    let read = |machine: &Machine, file| fs::read_to_string(machine.path(file)).unwrap();
    let token = |machine| read(machine, TOKENS).split_whitespace().nth_back(1).unwrap().to_owned();
    assert!(token(&a) != token(&b) && token(&b) != token(&c));
    let key = read(&a, KEYS).split('"').nth(1).unwrap().to_owned();
    for secret in [token(&a), token(&b), token(&c), key, "mingle1_".to_owned()] {
        assert!(!printed.contains(&secret) && !read(&c, CONFIG).contains(&secret), "{printed}");
    }
    for setting in ["xchacha20-poly1305", "audit_log = true", "profile = \"local\"", "blue "] {
        assert!(read(&c, CONFIG).contains(setting), "{setting}");
    }
    for file in [KEYS, TOKENS, ".local/state/mingle"] {
        assert_eq!(c.path(file).metadata().unwrap().permissions().mode() & 0o077, 0, "{file}");
    }
    let mut stranger = mingle(&["kv", "get", "key", "--http", &c.addresses[1].to_string()]);
    assert!(sentence(&[], &stranger.output().unwrap(), 1).contains("token is missing"));
}

#[test]
fn a_bad_invitation_leaves_nothing_behind() {
    let ((a, agent), b) = (Machine::first(&[]), Machine::new("b"));
    let old = a.ask("invite");
    assert!(b.refuses(&mut b.init(&[&old[..old.len() - 9]]), 2).contains("truncated"));
    for source in
        [&mut b.init(&[""]), &mut b.init(&["-"]), b.init(&[]).env("MINGLE_INVITATION", "")]
    {
        assert!(b.refuses(source, 2).contains("is empty"));
    }
    assert!(
        b.refuses(&mut b.init(&["--invitation-file", old.trim()]), 2).contains("can't be read")
    );
    assert!(b.refuses(&mut b.init(&[&old, "--label", "x"]), 2).contains("remove that flag"));
    let twin = Machine::new("a");
    assert!(twin.refuses(&mut twin.init(&[&old]), 2).contains("--name"));

    a.ask("keys rotate");
    assert!(b.refuses(&mut b.init(&[&old]), 2).contains("before a key rotation"));
    let new = a.ask("invite");
    let http = b.addresses[1].to_string();
    assert!(b.refuses(&mut b.init(&[&new, "--metrics", &http]), 1).contains("--metrics"));
    let taken = TcpListener::bind(b.addresses[1]).unwrap();
    assert!(b.refuses(&mut b.init(&[&new]), 1).contains("--http"));
    close(taken);
    drop(agent);
    assert!(b.refuses(&mut b.init(&[&new, "--timeout", "2s"]), 1).contains("no seed"));
    let _agent = a.start();
    fs::write(a.path("invitation"), new).unwrap();
    fine(b.init(&["--invitation-file"]).arg(a.path("invitation")));
    assert_eq!(a.ask("members").lines().count(), 2, "only an agent joins");
}

#[test]
fn the_name_of_a_live_member_is_rejected_and_a_dead_one_stays_dead() {
    let ((a, _a), b, twin) = (Machine::first(&[]), Machine::new("b"), Machine::new("b"));
    let invitation = a.ask("invite");
    fine(&mut b.init(&[&invitation]));
    let agent = b.start();
    wait("b is alive", || a.ask("members").matches(" alive ").count() == 2);
    assert!(twin.refuses(&mut twin.init(&[&invitation]), 2).contains("--name"));
    let invitation: serde_json::Value = serde_json::from_str(&a.ask("invite --json")).unwrap();
    assert_eq!(invitation["seeds"], serde_json::json!([a.addresses[0], b.addresses[0]]));
    drop(agent);
    wait("b is dead", || a.ask("members").contains(" dead "));
    let printed = fine(&mut twin.init(&[invitation["invitation"].as_str().unwrap()]));
    assert!(printed.contains("will replace the dead member"), "{printed}");
    assert!(a.ask("members --state dead").contains(&b.addresses[0].to_string()));
}

#[test]
fn repeating_it_changes_nothing_and_succeeds_only_for_the_same_setup() {
    let ((a, _a), b, other) = (Machine::first(&[]), Machine::new("b"), Machine::new("other"));
    let invitation = a.ask("invite");
    fine(&mut b.init(&[&invitation]));
    let before = b.files();
    for words in [&[&*invitation][..], &[]] {
        assert!(fine(&mut b.init(words)).contains("already set up"));
    }
    assert_eq!(b.files(), before);
    assert!(fine(&mut a.init(&[])).contains("already set up"));
    fine(&mut other.init(&[]));
    assert!(b.refuses(&mut b.init(&[&other.ask("invite")]), 2).contains("other keys"));
    assert!(b.refuses(&mut b.init(&["--zone", "x"]), 2).contains("another value for zone"));
}

#[test]
fn it_keeps_what_it_has_not_written_and_resumes_what_it_has() {
    for (file, text) in [(CONFIG, "name = \"mine\"\n"), (KEYS, "[]")] {
        let a = Machine::new("a");
        fs::create_dir_all(a.path(file).parent().unwrap()).unwrap();
        fs::write(a.path(file), text).unwrap();
        assert!(a.refuses(&mut a.init(&[]), 2).contains("nothing was changed"));
    }
    // The power has failed before the last file was replaced.
    let a = Machine::new("a");
    fine(&mut a.init(&[]));
    fs::write(a.path(CONFIG), "# From the package.\n").unwrap();
    fine(&mut a.init(&[]));
    assert!(fs::read_to_string(a.path(CONFIG)).unwrap().ends_with("\n# From the package.\n"));
    drop(a.start());
    // The agent has used these keys.
    fs::remove_file(a.path(CONFIG)).unwrap();
    assert!(a.refuses(&mut a.init(&[]), 2).contains("already has files"));

    let b = Machine::new("b");
    fs::create_dir(b.path(".local")).unwrap();
    std::os::unix::fs::symlink("/nowhere/at/all", b.path(".local/state")).unwrap();
    assert!(b.refuses(&mut b.init(&[]), 1).contains("can't use"));
}

#[test]
fn the_found_token_goes_only_to_its_socket_and_explicit_settings_win() {
    let (a, agent) = Machine::first(&[]);
    let socket = format!("unix:{}", a.path(".local/state/mingle/http.sock").display());
    a.ask(&format!("members --http {socket}"));
    write_secret(&a.path("other"), "0123456789abcdef");
    let mut explicit = a.command(&["members", "--http", &socket, "--http-token-file"]);
    assert!(sentence(&[], &explicit.arg(a.path("other")).output().unwrap(), 1).contains("wrong"));
    // Another user could have redirected the token.
    set_mode(&a.path(CONTACT), 0o666);
    let output = a.command(&["members", "--http", &socket]).output().unwrap();
    assert!(sentence(&[], &output, 1).contains("missing"));
    set_mode(&a.path(CONTACT), 0o644);

    drop(agent);
    let impostor = TcpListener::bind(a.addresses[1]).unwrap();
    let error = sentence(&[], &a.command(&["members"]).output().unwrap(), 3);
    assert!(error.contains(&socket) && error.contains("mingle agent --config"), "{error}");
    let mut command = a.command(&["members"]);
    let _client = Running::start(command.env("MINGLE_HTTP", a.addresses[1].to_string()));
    let (mut stream, mut head) = (impostor.accept().unwrap().0, String::new());
    while !head.ends_with("\r\n\r\n") {
        assert_eq!((&stream).take(1).read_to_string(&mut head).unwrap(), 1);
    }
    stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n[]").unwrap();
    assert!(!head.to_lowercase().contains("authorization"), "{head}");
}

#[test]
fn a_cluster_for_serf_keeps_its_cipher_in_invitations() {
    let ((a, _a), b) = (Machine::first(&["--cipher", "aes-gcm"]), Machine::new("b"));
    fine(&mut b.init(&[&a.ask("invite")]));
    assert!(fs::read_to_string(b.path(CONFIG)).unwrap().contains("cipher = [\"aes-gcm\"]"));
}
