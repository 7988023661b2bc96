//! Swaps the files of restored volumes with those of the directories that they are for. A directory may be a mount point,
//! so its entries move and it stays. The steps are recorded and can be repeated, so a restarted agent finishes the swap.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use host_proto::task::Outcome;
use host_proto::task::backup::{BackupLocation, Exchange};

use super::archive::{self, SINGLE_FILE};
use crate::tasks::Task;

/// How long the reconciler may take to remove the containers.
const REMOVAL_TIMEOUT: Duration = Duration::from_mins(10);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Step {
    /// The new files move to the directory's file system.
    Bring,
    SetAside,
    Install,
    /// The old files move into the volume.
    Keep,
    Clean,
}

const STEPS: [Step; 5] = [Step::Bring, Step::SetAside, Step::Install, Step::Keep, Step::Clean];

struct Swap {
    volume: PathBuf,
    directory: PathBuf,
    /// Names in the directory, for the files on their way in and out.
    incoming: PathBuf,
    outgoing: PathBuf,
    except: Vec<PathBuf>,
}

pub(in crate::tasks) async fn run(task: &Task, items: &[Exchange]) -> Outcome {
    let journal = task.directory.join("step");
    let swaps = match task.run_with_limits(prepare(task, items)).await {
        Ok(Ok(swaps)) => swaps,
        Ok(Err(error)) => return Outcome::failed(error),
        Err(outcome) => return outcome,
    };
    let swapped = tokio::task::spawn_blocking(move || swap_all(&swaps, &journal)).await;
    match swapped.unwrap_or_else(|error| Err(error.into())) {
        Ok(()) => Outcome::default(),
        Err(error) => Outcome::failed(error.to_string()),
    }
}

async fn prepare(task: &Task, items: &[Exchange]) -> Result<Vec<Swap>, String> {
    let (engine, started, mut swaps) = (task.engine().await, tokio::time::Instant::now(), Vec::new());
    for Exchange { volume, directory } in items {
        let path = &directory.storage.path;
        while !matches!(engine.has_replicas_on(directory).await, Ok(false)) {
            if started.elapsed() > REMOVAL_TIMEOUT {
                return Err(format!("the containers that mount {path} were not removed; see muster approve"));
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        let location = BackupLocation::Directory(directory.clone());
        if let Some(name) = engine.user_of(&location).await.map_err(|it| it.text)? {
            return Err(format!("container {name} writes to {path}; stop it, and try again"));
        }
        let (root, true) = engine.volume_directory(volume).await.map_err(|it| it.text)? else {
            return Err(format!("volume {volume} was not created for a restore"));
        };
        let path = engine.directory_path(directory).await.map_err(|it| it.text)?;
        swaps.push(Swap::new(root, path, volume, &directory.except));
    }
    Ok(swaps)
}

fn swap_all(swaps: &[Swap], journal: &Path) -> io::Result<()> {
    let done = fs::read_to_string(journal).map_or(Ok(0), |it| it.parse::<usize>());
    let done = done.map_err(|_| {
        io::Error::other("it was interrupted; look for files in .muster-old-* in the directory")
    })?;
    for (index, step) in STEPS.into_iter().enumerate().skip(done) {
        let taken = swaps.iter().try_for_each(|it| {
            it.take(step).map_err(|error| io::Error::other(format!("{}: {error}", it.directory.display())))
        });
        let next = (index + 1).to_string();
        let Err(error) = taken.and_then(|()| crate::atomic::replace(journal, &[next.as_bytes()])) else {
            continue;
        };
        if matches!(step, Step::Keep | Step::Clean) {
            tracing::warn!("the files that a restore replaced stay in .muster-old-*: {error}");
            return Ok(());
        }
        // A restart during the revert must not go on with what is left of the new files.
        let _ = crate::atomic::replace(journal, &[b"reverting"]);
        return swaps.iter().try_for_each(|it| it.revert(step)).and(Err(error));
    }
    Ok(())
}

impl Swap {
    fn new(volume: PathBuf, directory: PathBuf, name: &str, except: &[String]) -> Self {
        let suffix = name.rsplit('-').next().unwrap_or(name);
        let [incoming, outgoing] = ["new", "old"].map(|it| PathBuf::from(format!(".muster-{it}-{suffix}")));
        let except = except.iter().map(PathBuf::from).chain([incoming.clone(), outgoing.clone()]).collect();
        Self {
            incoming: directory.join(incoming),
            outgoing: directory.join(outgoing),
            volume,
            directory,
            except,
        }
    }

    fn is_file(&self) -> bool {
        self.volume.join(SINGLE_FILE).symlink_metadata().is_ok_and(|it| it.is_file())
    }

    fn take(&self, step: Step) -> io::Result<()> {
        let Self { volume, directory, incoming, outgoing, except } = self;
        match step {
            _ if self.is_file() => self.take_for_file(step)?,
            Step::Bring => {
                make_directory(incoming)?;
                make_directory(outgoing)?;
                copy_owner(directory, outgoing)?;
                transfer(volume, incoming)?;
            }
            Step::SetAside => move_entries(directory, outgoing, except)?,
            Step::Install => {
                move_entries(incoming, directory, except)?;
                copy_owner(incoming, directory)?;
            }
            Step::Keep => transfer(outgoing, volume)?,
            Step::Clean => [incoming, outgoing].into_iter().try_for_each(|it| remove(it))?,
        }
        let mut existing = [volume, directory].into_iter().filter_map(|it| File::open(it).ok());
        Ok(existing.try_for_each(nix::unistd::syncfs)?)
    }

    fn take_for_file(&self, step: Step) -> io::Result<()> {
        let (path, new, old) = (&self.directory, self.volume.join(SINGLE_FILE), self.volume.join("previous"));
        match step {
            // The engine creates a directory for a source that is missing.
            Step::Bring if path.is_dir() => fs::remove_dir(path),
            Step::Bring => path.parent().map_or(Ok(()), fs::create_dir_all).and_then(|()| remove(&old)),
            Step::SetAside if path.exists() => copy_file(path, &old),
            Step::Install => copy_file(&new, path),
            Step::Keep if old.exists() => fs::rename(old, new),
            _ => Ok(()),
        }
    }

    /// Returns the directory to its own files, after a step has failed.
    fn revert(&self, failed: Step) -> io::Result<()> {
        let Self { volume, directory, incoming, outgoing, except } = self;
        if self.is_file() {
            let old = volume.join("previous");
            return if failed == Step::Install && old.exists() { copy_file(&old, directory) } else { Ok(()) };
        }
        if failed == Step::Install {
            move_entries(directory, incoming, except)?;
            copy_owner(outgoing, directory)?;
        }
        if failed != Step::Bring {
            move_entries(outgoing, directory, except)?;
        }
        remove(outgoing).and_then(|()| remove(incoming))
    }
}

/// Creates a directory unless there is one. A link to one does not count.
fn make_directory(path: &Path) -> io::Result<()> {
    if path.is_symlink() { Err(io::ErrorKind::NotADirectory.into()) } else { fs::create_dir_all(path) }
}

fn remove(path: &Path) -> io::Result<()> {
    match path.symlink_metadata() {
        Ok(found) if found.is_dir() => fs::remove_dir_all(path),
        Ok(_) => fs::remove_file(path),
        Err(_) => Ok(()),
    }
}

fn copy_owner(from: &Path, to: &Path) -> io::Result<()> {
    let metadata = from.metadata()?;
    std::os::unix::fs::chown(to, Some(metadata.uid()), Some(metadata.gid()))?;
    fs::set_permissions(to, metadata.permissions())
}

fn copy_file(from: &Path, to: &Path) -> io::Result<()> {
    fs::copy(from, to).and_then(|_| copy_owner(from, to))
}

/// Renames all entries into another directory, apart from the relative paths in `except`.
fn move_entries(from: &Path, to: &Path, except: &[PathBuf]) -> io::Result<()> {
    for entry in from.read_dir()?.collect::<io::Result<Vec<_>>>()? {
        let name = entry.file_name();
        let inside: Vec<_> =
            except.iter().filter_map(|it| it.strip_prefix(&name).ok()).map(Path::to_owned).collect();
        if inside.contains(&PathBuf::new()) {
            continue;
        }
        if inside.is_empty() || !entry.file_type()?.is_dir() {
            fs::rename(entry.path(), to.join(name))?;
        } else {
            make_directory(&to.join(&name))?;
            copy_owner(&entry.path(), &to.join(&name))?;
            move_entries(&entry.path(), &to.join(name), &inside)?;
        }
    }
    Ok(())
}

/// Gives `to` the entries of `from`. Across file systems they are copied, and replace what `to` has.
fn transfer(from: &Path, to: &Path) -> io::Result<()> {
    copy_owner(from, to)?;
    match move_entries(from, to, &[]) {
        Err(error) if error.kind() == io::ErrorKind::CrossesDevices => {}
        moved => return moved,
    }
    to.read_dir()?.try_for_each(|it| remove(&it?.path()))?;
    let (reader, writer) = io::pipe()?;
    std::thread::scope(|scope| {
        let packing = scope.spawn(move || archive::pack(from, writer));
        let mut reader = io::BufReader::new(reader);
        archive::unpack(&mut reader, to)?;
        io::copy(&mut reader, &mut io::sink())?;
        packing.join().unwrap_or_else(|_| Err(io::ErrorKind::Interrupted.into()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn files(root: &Path, prefix: &str) -> Vec<String> {
        let mut all = Vec::new();
        for entry in root.read_dir().unwrap().map(Result::unwrap) {
            let name = format!("{prefix}{}", entry.file_name().display());
            match fs::read_to_string(entry.path()) {
                Ok(text) => all.push(format!("{name}={text}")),
                Err(_) => all.extend(files(&entry.path(), &format!("{name}/"))),
            }
        }
        all.sort();
        all
    }

    fn swap(root: &Path) -> Swap {
        for (path, text) in
            [("v/a", "new"), ("v/x/b", "new"), ("d/a", "old"), ("d/x/c", "old"), ("d/x/db/1", "own")]
        {
            fs::create_dir_all(root.join(path).parent().unwrap()).unwrap();
            fs::write(root.join(path), text).unwrap();
        }
        Swap::new(root.join("v"), root.join("d"), "volume-abc", &["x/db".to_owned()])
    }

    #[test]
    fn swap_continues_after_a_crash_in_any_step() {
        for crashed in 0..STEPS.len() {
            let root = tempfile::tempdir().unwrap();
            let (swap, journal) = (swap(root.path()), root.path().join("step"));
            STEPS[..=crashed].iter().for_each(|it| swap.take(*it).unwrap());
            fs::write(&journal, crashed.to_string()).unwrap();
            swap_all(&[swap], &journal).unwrap();
            assert_eq!(files(&root.path().join("d"), ""), ["a=new", "x/b=new", "x/db/1=own"]);
            assert_eq!(files(&root.path().join("v"), ""), ["a=old", "x/c=old"]);
        }
    }

    #[test]
    fn failed_swap_leaves_the_directory_as_it_was() {
        for failed in 0..3 {
            let root = tempfile::tempdir().unwrap();
            let swap = swap(root.path());
            STEPS[..=failed].iter().for_each(|it| swap.take(*it).unwrap());
            swap.revert(STEPS[failed]).unwrap();
            assert_eq!(files(&swap.directory, ""), ["a=old", "x/c=old", "x/db/1=own"]);
        }
    }
}
