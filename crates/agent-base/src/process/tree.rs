//! Finds the processes of a command, and sends them signals.

use std::collections::BTreeSet;
use std::fmt;
use std::fs;

use rustix::io::Errno;
use rustix::process::{Pid, Signal, kill_process, kill_process_group, test_kill_process_group};

/// The processes that belong to a command.
#[derive(Clone, Debug)]
pub(super) enum ProcessTree {
    /// All descendants of this process, which adopts their orphans.
    Descendants {
        /// Those that this process had before the command. Their descendants do not count either.
        strangers: Vec<Process>,
        /// The session to which the tree is limited.
        session: Option<i32>,
    },
    /// The members of a session, except for its leader.
    Session(i32),
    /// The members of a process group, on systems without Linux's `/proc`. `None` until the command
    /// has started. The whole group appears as one process.
    Group(Option<Pid>),
}

/// A process, as `/proc/ID/stat` describes it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Process {
    pub(super) id: i32,
    pub(super) parent: i32,
    pub(super) group: i32,
    pub(super) session: i32,
    name: String,
    state: char,
    /// The time of its start, which distinguishes it from a later process with the same id.
    started: u64,
}

impl ProcessTree {
    /// Returns the tree of all future descendants of this process.
    pub(super) fn future_descendants() -> Self {
        Self::Descendants { strangers: descendants(table(), &[]), session: None }
    }

    /// Returns the processes, each descendant after its parent.
    pub(super) fn members(&self) -> Vec<Process> {
        let found: Vec<_> = match *self {
            Self::Descendants { ref strangers, session } => {
                let is_inside = |it: &Process| session.is_none_or(|session| it.session == session);
                descendants(table(), strangers).into_iter().filter(is_inside).collect()
            }
            Self::Session(id) => {
                table().into_iter().filter(|it| it.session == id && it.id != id).collect()
            }
            Self::Group(leader) => {
                let exists = |&leader: &Pid| test_kill_process_group(leader) != Err(Errno::SRCH);
                let process = |id| Process { id, name: "group".to_owned(), ..Process::default() };
                leader.filter(exists).map(Pid::as_raw_pid).map(process).into_iter().collect()
            }
        };
        // A zombie counts while the tree can still reap it, because it may have forked during the
        // scan, or may have threads that still run.
        let is_ours = |id| id == own_id() || found.iter().any(|it| it.id == id);
        found.iter().filter(|it| !it.is_zombie() || is_ours(it.parent)).cloned().collect()
    }

    /// Sends a signal to a member. It is no error if the member has ended.
    pub(super) fn signal(&self, member: &Process, signal: Signal) -> Result<(), Errno> {
        let Some(id) = Pid::from_raw(member.id) else { return Ok(()) };
        let result = match self {
            Self::Group(_) => kill_process_group(id, signal),
            Self::Descendants { .. } | Self::Session(_) => {
                // A scan takes time, in which another process can get the id.
                let is_same = Process::read(member.id).is_some_and(|now| now.is(member));
                if is_same { kill_process(id, signal) } else { Ok(()) }
            }
        };
        if result == Err(Errno::SRCH) { Ok(()) } else { result }
    }
}

impl Process {
    /// Describes this process. Returns `None` if `/proc` is missing, is not that of Linux, or
    /// belongs to another namespace.
    pub(super) fn own() -> Option<Self> {
        let own = Self::parse(&fs::read("/proc/self/stat").ok()?);
        own.filter(|own| cfg!(target_os = "linux") && own.id == own_id())
    }

    pub(super) fn read(id: i32) -> Option<Self> {
        Self::visible(id).or_else(|| children().contains(&id).then(|| Self::hidden_child(id)))
    }

    fn visible(id: i32) -> Option<Self> {
        Self::parse(&fs::read(format!("/proc/{id}/stat")).ok()?)
    }

    /// Describes a child that the mount option `hidepid` hides, such as one with file capabilities.
    /// It needs no time of its start, because it keeps its id until this process has reaped it.
    fn hidden_child(id: i32) -> Self {
        // rustix's `getpgid` and `getsid` cannot return the 0 of a leader in an outer namespace.
        let (name, unknown) = ("hidden".to_owned(), -1);
        Self { id, parent: own_id(), group: unknown, session: unknown, name, ..Self::default() }
    }

    fn parse(line: &[u8]) -> Option<Self> {
        // A process chooses its name, which can have any bytes, including parentheses.
        let line = String::from_utf8_lossy(line);
        let (id, rest) = line.split_once(" (")?;
        let (name, rest) = rest.rsplit_once(") ")?;
        let mut fields = rest.split(' ');
        Some(Self {
            id: id.parse().ok()?,
            name: name.to_owned(),
            state: fields.next()?.parse().ok()?,
            parent: fields.next()?.parse().ok()?,
            group: fields.next()?.parse().ok()?,
            session: fields.next()?.parse().ok()?,
            started: fields.nth(15)?.parse().ok()?,
        })
    }

    pub(super) const fn is(&self, other: &Self) -> bool {
        self.id == other.id && self.started == other.started
    }

    /// Returns `true` if it computes, or waits for a processor or a disk.
    pub(super) const fn is_busy(&self) -> bool {
        matches!(self.state, 'R' | 'D')
    }

    pub(super) const fn is_stopped(&self) -> bool {
        self.state == 'T'
    }

    pub(super) const fn is_zombie(&self) -> bool {
        self.state == 'Z'
    }
}

impl fmt::Display for Process {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} ({})", self.name, self.id)
    }
}

pub(super) fn own_id() -> i32 {
    rustix::process::getpid().as_raw_pid()
}

/// Makes this process the parent of all orphans among its descendants, if the system can.
pub(super) fn adopt_orphans() {
    #[cfg(target_os = "linux")]
    let _ = rustix::process::set_child_subreaper(Some(rustix::process::getpid()));
}

/// Returns all visible processes, and the hidden children of this one. Other hidden descendants
/// become such children when their parents end.
fn table() -> Vec<Process> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let ids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    let mut table: Vec<_> = ids.filter_map(Process::visible).collect();
    let mut hidden = children();
    for process in &table {
        hidden.remove(&process.id);
    }
    table.extend(hidden.into_iter().filter_map(Process::read));
    table
}

/// Returns the ids of the children of this process.
fn children() -> BTreeSet<i32> {
    let threads = fs::read_dir("/proc/self/task").into_iter().flatten().flatten();
    let lists =
        threads.filter_map(|thread| fs::read_to_string(thread.path().join("children")).ok());
    lists.collect::<String>().split_whitespace().filter_map(|id| id.parse().ok()).collect()
}

/// Returns the descendants of this process, each after its parent.
fn descendants(mut table: Vec<Process>, strangers: &[Process]) -> Vec<Process> {
    table.retain(|it| !strangers.iter().any(|stranger| stranger.is(it)));
    let (mut found, mut parents) = (Vec::new(), vec![own_id()]);
    while !parents.is_empty() {
        let children: Vec<_> =
            table.extract_if(.., |it| parents.binary_search(&it.parent).is_ok()).collect();
        parents = children.iter().map(|child| child.id).collect();
        parents.sort_unstable();
        found.extend(children);
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_cannot_forge_the_other_fields() {
        let line = b"7 (\xff) Z 1 1 1\n) S 6 5 4 0 -1 4194304 1 0 0 0 0 0 0 0 20 0 1 0 99 8 9\n";
        let Process { id, parent, group, session, state, started, .. } =
            Process::parse(line).unwrap();
        assert_eq!((id, state, parent, group, session, started), (7, 'S', 6, 5, 4, 99));
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn a_later_process_with_the_same_id_gets_no_signal() {
        use std::os::unix::process::ExitStatusExt;

        let mut child = std::process::Command::new("sleep").arg("100").spawn().unwrap();
        let found = Process::read(Pid::from_child(&child).as_raw_pid()).unwrap();
        let earlier = Process { started: found.started - 1, ..found.clone() };
        let tree = ProcessTree::Session(found.session);
        tree.signal(&earlier, Signal::KILL).unwrap();
        tree.signal(&found, Signal::TERM).unwrap();
        assert_eq!(child.wait().unwrap().signal(), Some(Signal::TERM.as_raw()));
    }
}
