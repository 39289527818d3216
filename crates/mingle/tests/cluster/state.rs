//! A node with a state folder remembers its name, its incarnation and its members over restarts.

use std::fs;
use std::path::{Path, PathBuf};

use mingle::transport::MemoryNetwork;
use mingle::{Builder, Cluster, Incarnation, StartError, State};

use crate::common::{
    all_see_alive, eventually, eventually_stats, in_memory, memory_address, quick, states, stop_all,
};

/// Returns an incarnation far above any that a node derives from the clock.
fn high() -> Incarnation {
    Incarnation::new(3_000_000_000).unwrap()
}

fn builder(name: &str, folder: &Path) -> Builder {
    Cluster::builder(name).config(quick()).retry_interval(quick().probe_interval).state(folder)
}

/// Starts a node that is alone on its network.
fn alone(builder: Builder) -> Result<Cluster, StartError> {
    builder.start_on(MemoryNetwork::new().transport(memory_address(1)).unwrap())
}

/// Starts `node-N` with its state in the folder `parent/node-N`.
fn with_state(network: &MemoryNetwork, n: u8, parent: &Path) -> Cluster {
    let transport = network.transport(memory_address(n)).unwrap();
    let name = format!("node-{n}");
    builder(&name, &parent.join(&name)).start_on(transport).unwrap()
}

fn five_with_state(network: &MemoryNetwork, parent: &Path) -> Vec<Cluster> {
    (1..=5).map(|n| with_state(network, n, parent)).collect()
}

/// Runs a node until it has written its state file, and returns the path of that file.
async fn write_state(builder: Builder) -> PathBuf {
    let node = alone(builder).unwrap();
    let file = node.state_file().unwrap().path;
    node.stop().await;
    file
}

#[tokio::test]
async fn a_restarted_node_begins_above_its_last_incarnation() {
    let folder = tempfile::tempdir().unwrap();
    write_state(builder("a", folder.path()).incarnation(high())).await;
    for restart in 1..=2 {
        let node = alone(builder("a", folder.path())).unwrap();
        assert_eq!(node.local().incarnation.get(), high().get() + restart);
        node.stop().await;
    }
    let given = Incarnation::new(7).unwrap();
    let node = alone(builder("a", folder.path()).incarnation(given)).unwrap();
    assert_eq!(node.local().incarnation, given, "an explicit incarnation takes precedence");
    node.stop().await;
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_named_pipe_in_the_folder_is_refused() {
    for name in ["a.state", "mingle.lock"] {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join(name);
        rustix::fs::mkfifoat(rustix::fs::CWD, &file, 0o600.into()).unwrap();
        let error = alone(builder("a", folder.path())).unwrap_err();
        assert_eq!(error, StartError::StateNoFile { file });
    }
}

#[tokio::test]
async fn a_raised_incarnation_is_written_while_the_node_runs() {
    let parent = tempfile::tempdir().unwrap();
    let [folder, copy] = ["a", "copy"].map(|name| parent.path().join(name));
    let node = alone(builder("a", &folder).incarnation(high())).unwrap();
    node.set_tags([("role", "web")]).await.unwrap();
    let raised = node.local().incarnation;
    assert!(raised > high());
    eventually_stats("the new incarnation is written", &node, |stats| {
        stats.get("state_file_writes") >= Some(2)
    })
    .await;
    let file = node.state_file().unwrap();
    assert_eq!(file.bytes, fs::metadata(&file.path).unwrap().len());
    // The copy is the state that would remain if the node were killed now.
    fs::create_dir(&copy).unwrap();
    fs::copy(&file.path, copy.join(file.path.file_name().unwrap())).unwrap();
    let restarted = alone(builder("a", &copy)).unwrap();
    assert_eq!(restarted.local().incarnation, raised.next());
    stop_all(&[node, restarted]).await;
}

#[tokio::test]
async fn a_generated_name_is_reused() {
    let folder = tempfile::tempdir().unwrap();
    let unnamed = || Cluster::builder_unnamed().config(quick()).state(folder.path());
    let node = alone(unnamed()).unwrap();
    let name = node.name().to_owned();
    node.stop().await;
    let node = alone(unnamed()).unwrap();
    assert_eq!(node.name(), name);
    node.stop().await;
}

#[tokio::test]
async fn nodes_that_were_stopped_together_find_each_other_without_seeds() {
    let parent = tempfile::tempdir().unwrap();
    let network = MemoryNetwork::new();
    let nodes = five_with_state(&network, parent.path());
    for node in &nodes[1..] {
        assert!(node.join([memory_address(1)]).await.succeeded());
    }
    eventually("all see each other", || all_see_alive(&nodes, 5)).await;
    stop_all(&nodes).await;

    let nodes = five_with_state(&network, parent.path());
    eventually("all see each other after a crash", || all_see_alive(&nodes, 5)).await;
    assert!(nodes[0].joined().await);
    for node in &nodes {
        node.leave().await.unwrap();
    }
    stop_all(&nodes).await;

    let nodes = five_with_state(&network, parent.path());
    eventually("all see each other after they had left", || all_see_alive(&nodes, 5)).await;
    stop_all(&nodes).await;
}

#[tokio::test]
async fn a_member_that_cannot_be_reached_is_remembered() {
    let parent = tempfile::tempdir().unwrap();
    let network = MemoryNetwork::new();
    let nodes = [with_state(&network, 1, parent.path()), with_state(&network, 2, parent.path())];
    assert!(nodes[1].join([memory_address(1)]).await.succeeded());
    eventually("both see each other", || all_see_alive(&nodes, 2)).await;
    stop_all(&nodes).await;

    let alone = with_state(&network, 1, parent.path());
    eventually_stats("attempts to reach node-2 fail", &alone, |stats| {
        stats.get("dials_failed") >= Some(2)
    })
    .await;
    alone.set_tags([("role", "web")]).await.unwrap();
    eventually_stats("the state is written again", &alone, |stats| {
        stats.get("state_file_writes") >= Some(2)
    })
    .await;
    alone.stop().await;

    let mut nodes = vec![with_state(&network, 1, parent.path())];
    // This one has no state, so only node-1 can find the other.
    nodes.push(in_memory(&network, 2));
    eventually("both see each other again", || all_see_alive(&nodes, 2)).await;
    stop_all(&nodes).await;
}

#[tokio::test]
async fn a_member_that_has_left_is_not_remembered() {
    let parent = tempfile::tempdir().unwrap();
    let network = MemoryNetwork::new();
    let nodes = [with_state(&network, 1, parent.path()), with_state(&network, 2, parent.path())];
    assert!(nodes[1].join([memory_address(1)]).await.succeeded());
    eventually("both see each other", || all_see_alive(&nodes, 2)).await;
    let file = nodes[0].state_file().unwrap().path;
    nodes[1].leave().await.unwrap();
    eventually("node-2 has left", || states(&nodes[0]).get("node-2") == Some(&State::Left)).await;
    stop_all(&nodes).await;
    let content = fs::read(&file).unwrap();
    assert!(!content.windows(6).any(|part| part == b"node-2"), "{content:?}");
}

#[tokio::test]
async fn damaged_files_are_set_aside_up_to_a_limit() {
    let folder = tempfile::tempdir().unwrap();
    let file = write_state(builder("a", folder.path()).incarnation(high())).await;
    let whole = fs::read(&file).unwrap();
    let mut flipped = whole.clone();
    flipped[whole.len() / 2] ^= 4;
    let damaged = [&whole[..whole.len() - 1], &flipped, b"", &whole[..9], b"hello"];
    let aside = |n: usize| file.with_file_name(format!("a.state.damaged-{n}"));
    for n in 1..=9 {
        let content = damaged[n % damaged.len()];
        fs::write(&file, content).unwrap();
        let node = alone(builder("a", folder.path())).unwrap();
        assert!(node.local().incarnation < high(), "it used the damaged file");
        node.stop().await;
        assert_eq!(fs::read(aside(n)).unwrap(), content);
    }
    fs::write(&file, "once more").unwrap();
    let refused = alone(builder("a", folder.path())).unwrap_err();
    assert_eq!(refused, StartError::StateDamaged { file: file.clone(), aside: 9 });
    assert_eq!(fs::read(&file).unwrap(), b"once more");
    fs::remove_file(aside(3)).unwrap();
    write_state(builder("a", folder.path())).await;
    assert_eq!(fs::read(aside(3)).unwrap(), b"once more");
}

#[tokio::test]
async fn a_file_of_a_later_version_is_refused_and_not_changed() {
    let folder = tempfile::tempdir().unwrap();
    let file = write_state(builder("a", folder.path())).await;
    let rest = [9, 1, 2, 3];
    let later = [b"MGLSTATE", &crc32fast::hash(&rest).to_le_bytes()[..], &rest].concat();
    fs::write(&file, &later).unwrap();
    let refused = alone(builder("a", folder.path())).unwrap_err();
    assert_eq!(refused, StartError::StateVersion { file: file.clone(), version: 9, known: 2 });
    assert!(refused.to_string().contains("has version 9"), "{refused}");
    assert_eq!(fs::read(&file).unwrap(), later);
}

#[tokio::test]
async fn the_state_of_another_node_or_cluster_is_refused_and_not_changed() {
    let folder = tempfile::tempdir().unwrap();
    let file = write_state(builder("a/b", folder.path()).label("blue")).await;
    let content = fs::read(&file).unwrap();
    // `a_b` has the same file name as `a/b`.
    for given in ["c", "a_b"] {
        let refused = alone(builder(given, folder.path()).label("blue")).unwrap_err();
        let (file, held) = (file.clone(), "a/b".to_owned());
        assert_eq!(refused, StartError::StateOfOtherName { file, held, given: given.to_owned() });
    }
    let refused = alone(builder("a/b", folder.path()).label("green")).unwrap_err();
    let [held, given] = ["blue", "green"].map(str::to_owned);
    assert_eq!(refused, StartError::StateOfOtherLabel { file: file.clone(), held, given });
    assert_eq!(fs::read(&file).unwrap(), content);
}

#[tokio::test]
async fn two_nodes_cannot_use_one_folder() {
    let folder = tempfile::tempdir().unwrap();
    let node = alone(builder("a", folder.path())).unwrap();
    let refused = alone(builder("a", folder.path())).unwrap_err();
    assert_eq!(refused, StartError::StateInUse { folder: folder.path().to_owned() });
    node.stop().await;
    write_state(builder("a", folder.path())).await;
}

#[tokio::test]
async fn an_unusable_folder_is_refused_at_the_start() {
    let parent = tempfile::tempdir().unwrap();
    let file = parent.path().join("file");
    fs::write(&file, "").unwrap();
    let refused = alone(builder("a", &file)).unwrap_err();
    assert!(matches!(&refused, StartError::State { folder, .. } if *folder == file), "{refused}");
    // A folder has the name of the temporary file.
    let blocked = parent.path().join("blocked");
    fs::create_dir_all(blocked.join("draft.tmp/in")).unwrap();
    let refused = alone(builder("a", &blocked)).unwrap_err();
    assert!(matches!(&refused, StartError::State { folder, .. } if *folder == blocked));
}

#[tokio::test]
async fn a_node_keeps_running_when_its_folder_disappears() {
    let parent = tempfile::tempdir().unwrap();
    let folder = parent.path().join("state");
    let node = alone(builder("a", &folder).incarnation(high())).unwrap();
    assert_eq!(node.state_file().unwrap().error, None);
    fs::rename(&folder, parent.path().join("removed")).unwrap();
    node.set_tags([("role", "web")]).await.unwrap();
    eventually_stats("the error is counted", &node, |stats| {
        stats.get("state_file_errors") >= Some(1)
    })
    .await;
    assert_eq!(node.state_file().unwrap().error, Some(std::io::ErrorKind::NotFound));
    assert_eq!(node.stats().await.get("state_file_failing"), Some(1));
    fs::create_dir(&folder).unwrap();
    eventually("the file is written again", || node.state_file().unwrap().error.is_none()).await;
    assert_eq!(node.stats().await.get("state_file_failing"), Some(0));
    let refused = alone(builder("a", &folder)).unwrap_err();
    assert_eq!(
        refused,
        StartError::StateInUse { folder: folder.clone() },
        "the new folder is not locked"
    );
    let last = node.local().incarnation;
    node.stop().await;
    let node = alone(builder("a", &folder)).unwrap();
    assert_eq!(node.local().incarnation, last.next());
    node.stop().await;
}

#[tokio::test]
async fn a_file_that_cannot_be_replaced_is_not_damaged() {
    let folder = tempfile::tempdir().unwrap();
    let node = alone(builder("a", folder.path()).incarnation(high())).unwrap();
    let file = node.state_file().unwrap().path;
    let content = fs::read(&file).unwrap();
    let draft = folder.path().join("draft.tmp");
    fs::create_dir_all(draft.join("in")).unwrap();
    node.set_tags([("role", "web")]).await.unwrap();
    eventually_stats("the error is counted", &node, |stats| {
        stats.get("state_file_errors") >= Some(1)
    })
    .await;
    assert_eq!(fs::read(&file).unwrap(), content);
    fs::remove_dir_all(&draft).unwrap();
    let last = node.local().incarnation;
    node.stop().await;
    assert_ne!(fs::read(&file).unwrap(), content, "the node did not write when it stopped");
    let node = alone(builder("a", folder.path())).unwrap();
    assert_eq!(node.local().incarnation, last.next());
    node.stop().await;
}

#[cfg(unix)]
#[tokio::test]
async fn only_the_owner_can_read_the_state() {
    use std::os::unix::fs::PermissionsExt;
    let parent = tempfile::tempdir().unwrap();
    let folder = parent.path().join("created/by/the/node");
    let file = write_state(builder("a", &folder)).await;
    let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
    assert_eq!((mode(&folder), mode(&file)), (0o700, 0o600));
    assert_eq!(file, folder.join("a.state"));
}

#[tokio::test]
async fn a_forgotten_member_is_removed_from_state_files_even_those_from_before_a_restart() {
    let (network, folder) = (MemoryNetwork::new(), tempfile::tempdir().unwrap());
    let mut nodes: Vec<_> = (1..=3).map(|n| with_state(&network, n, folder.path())).collect();
    for node in &nodes[1..] {
        assert!(node.join([memory_address(1)]).await.succeeded());
    }
    eventually("all see each other", || all_see_alive(&nodes, 3)).await;
    let remembers = |node: &Cluster| {
        let bytes = fs::read(node.state_file().unwrap().path).unwrap();
        bytes.windows(6).any(|part| part == b"node-3")
    };
    stop_all(&nodes[1..]).await;
    assert!(remembers(&nodes[1]));
    eventually("the first is alone", || states(&nodes[0])["node-3"] == State::Dead).await;
    nodes[1] = with_state(&network, 2, folder.path());
    eventually("the second is back", || all_see_alive(&nodes[..2], 2)).await;
    assert_eq!(nodes[0].forget("node-3").await.unwrap().reached, 1);
    stop_all(&nodes).await;
    assert!(!nodes[..2].iter().any(remembers));
}
