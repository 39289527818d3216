//! Restarts the servers of the example while its client sends requests.

use std::io::{BufRead as _, BufReader};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::time::{Duration, Instant};

const PATIENCE: Duration = Duration::from_secs(180);

/// Returns the example, and builds it if cargo has not, as with `cargo test --test`.
fn example() -> PathBuf {
    // Cargo puts a test into `build/PACKAGE/HASH/out`, and `examples` next to `build`.
    let path =
        std::env::current_exe().unwrap().ancestors().nth(5).unwrap().join("examples/balance");
    if !path.exists() {
        let build = ["build", "--quiet", "--workspace", "--example", "balance"];
        assert!(Command::new(env!("CARGO")).args(build).status().unwrap().success());
    }
    path
}

/// A running example. It is killed when it is dropped.
struct Process {
    child: Child,
    name: String,
    lines: Receiver<String>,
    seen: Vec<String>,
}

impl Process {
    fn start(role: &str, name: &str, flags: &[&str]) -> Self {
        let mut command = Command::new(example());
        command.args([role, "--name", name]).args(flags).stdout(Stdio::piped());
        let (mut child, (sender, lines)) = (command.spawn().unwrap(), mpsc::channel());
        let output = BufReader::new(child.stdout.take().unwrap()).lines();
        std::thread::spawn(move || output.map_while(Result::ok).try_for_each(|it| sender.send(it)));
        Self { child, name: name.to_owned(), lines, seen: Vec::new() }
    }

    /// Returns the rest of the first line with this start, and waits for it if necessary.
    fn printed(&mut self, start: &str) -> String {
        let (deadline, mut index) = (Instant::now() + PATIENCE, 0);
        loop {
            if index == self.seen.len() {
                let left = deadline.saturating_duration_since(Instant::now());
                let line = self.lines.recv_timeout(left);
                let line = line.unwrap_or_else(|_| panic!("no {start:?} in {:#?}", self.seen));
                self.seen.push(line);
            }
            if let Some(rest) = self.seen[index].strip_prefix(start) {
                return rest.to_owned();
            }
            index += 1;
        }
    }

    /// Starts a server, and waits until it has responded to this client.
    fn add_server(&mut self, name: &str) -> Self {
        let line = self.printed("listening on ");
        let server = Self::start("server", name, &["--join", line.split_once(';').unwrap().0]);
        self.printed(&format!("first response from \"{name} (PID {})\"", server.child.id()));
        server
    }

    fn terminate(&mut self) {
        assert!(Command::new("kill").arg(self.child.id().to_string()).status().unwrap().success());
        assert!(self.child.wait().unwrap().success(), "{} did not shut down cleanly", self.name);
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        _ = self.child.kill();
        _ = self.child.wait();
    }
}

/// Returns a client and its five servers.
fn start() -> (Process, [Process; 5]) {
    let mut client = Process::start("client", "client", &[]);
    let servers = [1, 2, 3, 4, 5].map(|number| client.add_server(&format!("web-{number}")));
    (client, servers)
}

/// Stops a client, and returns the number of its failed requests.
fn failures(client: &mut Process) -> u64 {
    client.terminate();
    let total = client.printed("total: ");
    println!("{total}");
    total.split(' ').nth(2).unwrap().parse().unwrap()
}

#[test]
fn no_request_fails_during_a_rolling_restart() {
    let (mut client, mut servers) = start();
    for (server, requests) in servers.iter_mut().zip([10_000, 30_000, 50_000, 70_000, 90_000]) {
        client.printed(&format!("{requests} requests"));
        server.terminate();
        *server = client.add_server(&server.name);
    }
    client.printed("100000 requests");
    assert_eq!(failures(&mut client), 0, "{:#?}", client.seen);
}

/// Proves that the client neither retries nor overlooks failures.
#[test]
fn requests_fail_when_a_server_is_killed() {
    let (mut client, mut servers) = start();
    servers[0].child.kill().unwrap();
    client.printed("request failed");
    assert_ne!(failures(&mut client), 0);
}
