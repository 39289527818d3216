//! Notifications to systemd, or another supervisor with the same protocol.

use std::net::TcpListener;
use std::os::unix::net::UnixDatagram;
use std::process::{Child, Command, Stdio};

use crate::process::{DEADLINE, send_signal, wait};

/// Kills the process when dropped, also if the test fails.
struct Killed(Child);

impl Drop for Killed {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Starts an agent as systemd does. Each call of the returned function waits for one more
/// notification, and returns all of them.
fn supervised(flags: &str) -> (Killed, impl FnMut() -> Vec<String> + use<>) {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("notify");
    let socket = UnixDatagram::bind(&path).unwrap();
    socket.set_read_timeout(Some(DEADLINE)).unwrap();
    // The shell sets the process id, because the watchdog is only for that process.
    let exec = "WATCHDOG_PID=$$ exec \"$0\" agent --name a --bind 127.0.0.1:0 --http 127.0.0.1:0";
    let mut agent = Command::new("sh");
    agent.args(["-c", &format!("{exec} {flags}"), env!("CARGO_BIN_EXE_mingle")]);
    agent.env("NOTIFY_SOCKET", &path).env("WATCHDOG_USEC", "200000");
    let agent = agent.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    let mut heard = Vec::new();
    let hear = move || {
        let _kept = &folder;
        let mut buffer = [0; 256];
        let length = socket.recv(&mut buffer).unwrap();
        heard.push(String::from_utf8_lossy(&buffer[..length]).trim_end().to_owned());
        heard.clone()
    };
    (Killed(agent), hear)
}

#[test]
fn an_agent_requests_more_time_while_it_tries_to_join() {
    // The system accepts the connection, but nothing answers.
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let (_agent, mut hear) = supervised(&format!("--join {}", silent.local_addr().unwrap()));
    loop {
        let heard = hear();
        assert!(!heard.contains(&"READY=1".to_owned()), "{heard:?}");
        if heard.iter().filter(|text| *text == "EXTEND_TIMEOUT_USEC=30000000").count() == 2 {
            break;
        }
    }
}

#[test]
fn an_agent_reports_that_it_is_ready_alive_and_stopping() {
    let (mut agent, mut hear) = supervised("");
    while hear().iter().filter(|text| *text == "WATCHDOG=1").count() < 3 {}
    assert!(hear().contains(&"READY=1".to_owned()));
    send_signal(&agent.0, "-TERM");
    while !hear().contains(&"STOPPING=1".to_owned()) {}
    wait("the agent ends", || agent.0.try_wait().unwrap().is_some());
}
