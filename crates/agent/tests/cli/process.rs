//! Runs the program, and reads its output.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::time::{Duration, Instant};

use serde_json::Value;

/// The time after which a test stops waiting and fails.
pub(crate) const DEADLINE: Duration = Duration::from_secs(40);

/// Returns a command that runs the program without any of its variables, and with backtraces.
pub(crate) fn mingle(args: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_mingle"));
    command.args(args).env("RUST_BACKTRACE", "1").stdin(Stdio::null());
    let is_ours =
        |name: &str| name.starts_with("MINGLE_") || name.eq_ignore_ascii_case("HTTP_PROXY");
    for (variable, _) in std::env::vars().filter(|(name, _)| is_ours(name)) {
        command.env_remove(variable);
    }
    // The developer may have run `mingle init`.
    command.env("XDG_CONFIG_HOME", "/nonexistent");
    // Repeats all tests on another transport.
    if let Ok(transport) = std::env::var("TEST_TRANSPORT") {
        command.env("MINGLE_TRANSPORT", transport);
    }
    command
}

/// Writes a file that only its owner can read.
pub(crate) fn write_secret(path: &Path, text: &str) {
    std::fs::write(path, text).unwrap();
    set_mode(path, 0o600);
}

#[cfg(unix)]
pub(crate) fn set_mode(path: &Path, mode: u32) {
    use std::os::unix::fs::PermissionsExt;
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode)).unwrap();
}

#[cfg(not(unix))]
pub(crate) fn set_mode(_path: &Path, _mode: u32) {}

/// Runs the program until it ends.
pub(crate) fn run(args: &[&str]) -> Output {
    mingle(args).output().unwrap()
}

/// Runs the program, which must succeed. Returns its output.
pub(crate) fn run_fine(args: &[&str]) -> String {
    let output = run(args);
    assert_eq!(output.status.code(), Some(0), "{args:?}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Runs the program, which must fail with this exit code. Returns its error message.
pub(crate) fn run_refused(args: &[&str], code: i32) -> String {
    sentence(args, &run(args), code)
}

/// Returns the error message of a run that failed with this exit code. It must be a single line.
pub(crate) fn sentence(args: &[&str], output: &Output, code: i32) -> String {
    let stderr = String::from_utf8(output.stderr.clone()).unwrap();
    assert_eq!(output.status.code(), Some(code), "{args:?}: {stderr}");
    assert_eq!(stderr.lines().count(), 1, "{args:?}: {stderr}");
    assert!(!stderr.contains("panicked") && !stderr.contains("backtrace"), "{args:?}: {stderr}");
    stderr.strip_prefix("error: ").expect("errors begin with \"error: \"").trim_end().to_owned()
}

/// A running agent. It is killed when this is dropped.
pub(crate) struct Agent {
    child: Child,
    stderr: Receiver<String>,
    pub(crate) ready: Value,
    pub(crate) http: String,
}

impl Agent {
    /// Starts an agent on free ports with timing for one machine, and waits until it is ready.
    pub(crate) fn start(name: &str, args: &[&str]) -> Self {
        Self::start_as(name, "local", args)
    }

    /// Starts an agent with this profile, and waits until it is ready.
    pub(crate) fn start_as(name: &str, profile: &str, args: &[&str]) -> Self {
        let mut command = mingle(&["agent", "--name", name]);
        command.args(["--profile", profile, "--json"]).args(args);
        for place in ["--bind", "--http"] {
            if !args.contains(&place) {
                command.args([place, "127.0.0.1:0"]);
            }
        }
        let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        let stdout = lines(child.stdout.take().unwrap());
        let stderr = lines(child.stderr.take().unwrap());
        let Ok(ready) = stdout.recv_timeout(DEADLINE) else {
            let _ = child.kill();
            panic!("{name} is not ready: {:?}", stderr.iter().collect::<Vec<_>>());
        };
        let ready: Value = serde_json::from_str(&ready).unwrap();
        let http = ready["http"].as_str().unwrap().to_owned();
        Self { child, stderr, ready, http }
    }

    /// Returns the address on which the agent receives gossip.
    pub(crate) fn gossip(&self) -> String {
        self.ready["gossip"].as_str().unwrap().to_owned()
    }

    /// Runs a command against this agent, and returns its output.
    pub(crate) fn ask(&self, args: &[&str]) -> String {
        run_fine(&[args, &["--http", &self.http]].concat())
    }

    /// Returns the state of a member as this agent sees it.
    pub(crate) fn state_of(&self, name: &str) -> Option<String> {
        let members: Value = serde_json::from_str(&self.ask(&["members", "--json"])).unwrap();
        let members = members.as_array().unwrap();
        let member = members.iter().find(|member| member["name"] == name)?;
        Some(member["state"].as_str().unwrap().to_owned())
    }

    pub(crate) fn wait_for_state(&self, name: &str, state: &str) {
        wait(&format!("{} sees {name} {state}", self.ready["name"]), || {
            self.state_of(name).as_deref() == Some(state)
        });
    }

    /// Waits for a log line that contains this text, and returns the line.
    pub(crate) fn wait_for_log(&self, text: &str) -> String {
        let start = Instant::now();
        loop {
            let left = DEADLINE.saturating_sub(start.elapsed());
            let line = self.stderr.recv_timeout(left);
            let line = line.unwrap_or_else(|_| panic!("no line with {text:?}"));
            if line.contains(text) {
                return line;
            }
        }
    }

    /// Kills the agent, as `kill -9` does.
    pub(crate) fn kill(&mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }

    #[cfg(unix)]
    pub(crate) fn signal(&self, signal: &str) {
        send_signal(&self.child, signal);
    }

    /// Stops the process until it receives the signal `-CONT`. Waits for the effect, because
    /// threads can continue for a moment after the signal.
    #[cfg(unix)]
    pub(crate) fn pause(&self) {
        use rustix::process::{Pid, WaitId, WaitIdOptions, waitid};
        self.signal("-STOP");
        let process = WaitId::Pid(Pid::from_child(&self.child));
        waitid(process, WaitIdOptions::STOPPED | WaitIdOptions::NOWAIT).unwrap();
    }

    /// Waits until the agent ends, and returns its exit code.
    pub(crate) fn exit_code(&mut self) -> Option<i32> {
        wait("the agent ends", || self.child.try_wait().unwrap().is_some());
        self.child.wait().unwrap().code()
    }

    /// Sends a request with exactly this head and body, and returns the whole response.
    pub(crate) fn request(&self, head: &str, body: &str) -> String {
        let mut stream = TcpStream::connect(&self.http).unwrap();
        stream.set_read_timeout(Some(DEADLINE)).unwrap();
        let length = body.len();
        let request =
            format!("{head}\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n{body}");
        stream.write_all(request.as_bytes()).unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();
        response
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Returns two unused addresses. On Linux they have an IP of their own, so that agents of other
/// tests do not take them.
pub(crate) fn free() -> [SocketAddr; 2] {
    let ip = if cfg!(target_os = "linux") { "127.0.0.77" } else { "127.0.0.1" };
    let listeners = [(); 2].map(|()| TcpListener::bind((ip, 0)).unwrap());
    listeners.map(|listener| listener.local_addr().unwrap())
}

/// Closes a port, and waits for the effect. A process that another test is starting holds a copy
/// of every socket until its program begins.
#[cfg(unix)]
pub(crate) fn close(listener: TcpListener) {
    let address = listener.local_addr().unwrap();
    drop(listener);
    wait("the port is closed", || TcpStream::connect(address).is_err());
}

/// Polls until the condition holds.
pub(crate) fn wait(what: &str, mut holds: impl FnMut() -> bool) {
    let start = Instant::now();
    while !holds() {
        assert!(start.elapsed() < DEADLINE, "not in time: {what}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

pub(crate) fn lines(stream: impl Read + Send + 'static) -> Receiver<String> {
    let (sender, receiver) = mpsc::channel();
    std::thread::spawn(move || {
        let lines = BufReader::new(stream).lines();
        lines.map_while(Result::ok).try_for_each(|line| sender.send(line))
    });
    receiver
}

/// Sends a signal such as `-TERM`. It uses the shell, because small systems have no program `kill`.
#[cfg(unix)]
pub(crate) fn send_signal(child: &Child, signal: &str) {
    let kill = format!("kill {signal} {}", child.id());
    assert!(Command::new("sh").args(["-c", &kill]).status().unwrap().success());
}

/// Starts agents that see each other, with these flags each.
pub(crate) fn cluster<const N: usize>(flags: [&[&str]; N]) -> [Agent; N] {
    let mut agents = Vec::<Agent>::new();
    for (name, flags) in ('a'..).zip(flags) {
        let seed = agents.first().map(Agent::gossip);
        let join = seed.iter().flat_map(|seed| ["--join", seed]);
        let flags: Vec<_> = flags.iter().copied().chain(join).collect();
        agents.push(Agent::start(&name.to_string(), &flags));
    }
    for agent in &agents {
        for name in ('a'..).take(N) {
            agent.wait_for_state(&name.to_string(), "alive");
        }
    }
    agents.try_into().ok().unwrap()
}

/// A command in the background, with the lines of its output.
pub(crate) struct Running(pub(crate) Child, pub(crate) Receiver<String>);

impl Running {
    pub(crate) fn start(command: &mut Command) -> Self {
        let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
        let lines = lines(child.stdout.take().unwrap());
        Self(child, lines)
    }

    pub(crate) fn line(&self) -> String {
        self.1.recv_timeout(DEADLINE).unwrap()
    }

    #[cfg(unix)]
    pub(crate) fn signal(&self, name: &str) {
        send_signal(&self.0, &format!("-{name}"));
    }

    /// Waits until all its processes have closed their output, and returns the exit code.
    pub(crate) fn end(&mut self) -> Option<i32> {
        assert_eq!(self.1.recv_timeout(DEADLINE), Err(mpsc::RecvTimeoutError::Disconnected));
        self.0.wait().unwrap().code()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
