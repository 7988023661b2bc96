//! Tests of file handling, each in its own directory.

use host_proto::Secret;

use super::*;

struct Fixture {
    _root: tempfile::TempDir,
    files: Files,
    state: DesiredState,
}

impl Fixture {
    /// Uses a memory-backed directory, so that secrets need no mount.
    fn new(file: File) -> Self {
        let root = tempfile::tempdir_in("/dev/shm").unwrap();
        let dirs = FileDirs { files: root.path().join("files"), secrets: root.path().join("secrets") };
        let mut state = DesiredState::empty("epoch", 1);
        state.files.push(file);
        Self { _root: root, files: Files::new(dirs), state }
    }

    fn status(&self) -> Option<FileStatus> {
        self.files.observe(&self.state).known().unwrap().get(&self.state.files[0].id).copied()
    }

    fn write(&self) -> Result<(), StepError> {
        self.files.write(&self.state.files[0])
    }

    fn path(&self) -> PathBuf {
        self.files.dirs.path_of(&self.state.files[0])
    }
}

fn file(content: &[u8], secret: bool) -> File {
    let own_process = fs::metadata("/proc/self").unwrap();
    File {
        id: "fil_1".parse().unwrap(),
        sha256: hex::encode(Sha256::digest(content)),
        size_bytes: content.len() as u64,
        inline_b64: Some(Secret::new(STANDARD.encode(content))),
        mode: 0o440,
        uid: own_process.uid(),
        gid: own_process.gid(),
        secret,
    }
}

#[test]
fn written_file_has_its_mode_and_is_up_to_date() {
    for secret in [false, true] {
        let fixture = Fixture::new(file(b"hello", secret));
        assert_eq!(fixture.status(), None);
        fixture.write().unwrap();
        assert_eq!(fixture.status(), Some(FileStatus::UpToDate));
        let meta = fs::metadata(fixture.path()).unwrap();
        assert_eq!((meta.permissions().mode() & 0o7777, meta.len()), (0o440, 5));
        assert_eq!(fixture.path().parent().unwrap().ends_with("secrets"), secret);
    }
}

#[test]
fn modified_file_is_outdated_and_rewritten() {
    let fixture = Fixture::new(file(b"hello", false));
    fixture.write().unwrap();
    fs::set_permissions(fixture.path(), fs::Permissions::from_mode(0o777)).unwrap();
    assert_eq!(fixture.status(), Some(FileStatus::Outdated));
    fixture.write().unwrap();
    fs::remove_file(fixture.path()).unwrap();
    fs::write(fixture.path(), b"hullo").unwrap();
    fs::set_permissions(fixture.path(), fs::Permissions::from_mode(0o440)).unwrap();
    assert_eq!(fixture.status(), Some(FileStatus::Outdated));
    fixture.write().unwrap();
    assert_eq!(fixture.status(), Some(FileStatus::UpToDate));
}

#[test]
fn content_with_the_wrong_hash_is_refused() {
    let mut wrong = file(b"hello", false);
    wrong.sha256 = hex::encode(Sha256::digest(b"other"));
    let fixture = Fixture::new(wrong);
    assert_eq!(fixture.write().unwrap_err().kind, StepErrorKind::Refused);
    assert_eq!(fixture.status(), None);
}

#[test]
fn prepare_removes_temp_files_and_keeps_unmanaged_ones() {
    let fixture = Fixture::new(file(b"hello", false));
    fixture.files.prepare().unwrap();
    let dir = fixture.path().parent().unwrap().to_owned();
    fs::write(dir.join(".muster-abc"), b"half").unwrap();
    fs::write(dir.join("notes.txt"), b"mine").unwrap();
    fixture.files.prepare().unwrap();
    assert!(!dir.join(".muster-abc").exists());
    assert!(dir.join("notes.txt").exists());
    assert_eq!(fixture.status(), None);
}

#[test]
fn remove_is_idempotent() {
    let fixture = Fixture::new(file(b"hello", true));
    fixture.write().unwrap();
    let id = fixture.state.files[0].id.clone();
    fixture.files.remove(&id).unwrap();
    assert_eq!(fixture.status(), None);
    fixture.files.remove(&id).unwrap();
}

#[test]
fn prepare_does_not_remove_temp_files_of_concurrent_writes() {
    let fixture = Fixture::new(file(b"hello", false));
    let files = &fixture.files;
    std::thread::scope(|scope| {
        for thread in 0..4 {
            scope.spawn(move || {
                for number in 0..50 {
                    let id = format!("fil_{thread}x{number}").parse().unwrap();
                    files.write(&File { id, ..file(b"hello", number % 2 == 0) }).unwrap();
                }
            });
        }
        // `prepare` runs when the engine reconnects, possibly during writes.
        scope.spawn(|| (0..50).for_each(|_| files.prepare().unwrap()));
    });
}

#[test]
#[ignore = "needs root"]
fn concurrent_callers_mount_only_one_tmpfs() {
    for _ in 0..20 {
        let dir = tempfile::tempdir_in("/var/tmp").unwrap();
        let mounts = || {
            let table = fs::read_to_string("/proc/self/mountinfo").unwrap();
            table.lines().filter(|line| line.contains(dir.path().to_str().unwrap())).count()
        };
        let barrier = std::sync::Barrier::new(8);
        std::thread::scope(|scope| {
            for _ in 0..8 {
                scope.spawn(|| {
                    barrier.wait();
                    super::tmpfs::ensure(dir.path()).unwrap();
                });
            }
        });
        let mounted = mounts();
        for _ in 0..mounted {
            super::unmount_tmpfs(dir.path()).unwrap();
        }
        assert_eq!((mounted, mounts()), (1, 0));
    }
}
