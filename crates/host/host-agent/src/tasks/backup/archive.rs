//! A directory as a GNU tar archive, with numeric owners, modes, times, links, FIFOs, holes and extended attributes.
//! Stored tar backups are unpacked here. Only a copy across file systems packs one, from files that nothing writes to.

use std::collections::HashMap;
use std::fs::{self, File, Metadata};
use std::io::{self, Read, Seek, Write};
use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use nix::unistd::{Whence, lseek};
use tar::{Archive, Builder, EntryType, Header};

use super::xattrs;

const BLOCK: u64 = 512;
/// The only entry in a volume that a single file was restored into.
pub(super) const SINGLE_FILE: &str = ".muster-file";

struct Packer<W: Write> {
    tar: Builder<W>,
    /// The first path seen for each hard-linked file, by device and inode.
    links: HashMap<(u64, u64), PathBuf>,
}

/// Archives a directory. Sockets and devices are left out.
pub(super) fn pack(root: &Path, out: impl Write) -> io::Result<()> {
    let mut packer = Packer { tar: Builder::new(out), links: HashMap::new() };
    let mut pending = vec![PathBuf::from(".")];
    while let Some(name) = pending.pop() {
        let path = root.join(&name);
        let metadata = path.symlink_metadata()?;
        packer.append(&path, &name, &metadata)?;
        if metadata.is_dir() {
            for entry in path.read_dir()? {
                // The tar crate drops `./` from short names only, and GNU tar then misses a long name's parent.
                pending.push(relative(&name).join(entry?.file_name()));
            }
        }
    }
    packer.tar.finish()
}

fn relative(name: &Path) -> &Path {
    name.strip_prefix(".").unwrap_or(name)
}

fn header(metadata: &Metadata) -> Header {
    let mut header = Header::new_gnu();
    header.set_metadata(metadata);
    header.set_mtime(u64::try_from(metadata.mtime()).unwrap_or(0));
    header
}

impl<W: Write> Packer<W> {
    /// Writes a file's attributes. Its entry must follow.
    fn append_xattrs(&mut self, path: &Path) -> io::Result<()> {
        let records = xattrs::read(path)?;
        if records.is_empty() {
            return Ok(());
        }
        let mut header = Header::new_ustar();
        header.set_entry_type(EntryType::XHeader);
        header.set_mode(0o644);
        header.set_size(records.len() as u64);
        self.tar.append_data(&mut header, "PaxHeader", &records[..])
    }

    fn append(&mut self, path: &Path, name: &Path, metadata: &Metadata) -> io::Result<()> {
        let mut header = header(metadata);
        if metadata.is_symlink() {
            let target = path.read_link()?;
            self.append_xattrs(path)?;
            // `append_link` normalises a target that fits into the header, and keeps a longer one as it is.
            return match header.set_link_name_literal(target.as_os_str().as_encoded_bytes()) {
                Ok(()) => self.tar.append_data(&mut header, name, io::empty()),
                Err(_) => self.tar.append_link(&mut header, name, target),
            };
        }
        if metadata.is_dir() || metadata.file_type().is_fifo() {
            self.append_xattrs(path)?;
            return self.tar.append_data(&mut header, name, io::empty());
        }
        if !metadata.is_file() {
            return Ok(());
        }
        if metadata.nlink() > 1 {
            let first = self.links.entry((metadata.dev(), metadata.ino())).or_insert_with(|| name.to_owned());
            if first != name {
                header.set_entry_type(EntryType::Link);
                header.set_size(0);
                return self.tar.append_link(&mut header, name, first);
            }
        }
        self.append_xattrs(path)?;
        let mut file = restic::open_nofollow(path)?;
        let has_holes =
            lseek(&file, 0, Whence::SeekHole).is_ok_and(|hole| hole.cast_unsigned() < metadata.len());
        file.rewind()?;
        if has_holes {
            self.tar.append_file(name, &mut file)
        } else {
            self.tar.append_data(&mut header, name, file)
        }
    }
}

/// Reads the first block of the next entry, and the pax records before it.
fn next_header(input: &mut io::Take<impl Read>) -> io::Result<(Header, Vec<u8>)> {
    let (mut header, mut records) = (Header::new_old(), Vec::new());
    loop {
        let consumed = u64::MAX - input.limit();
        io::copy(&mut input.by_ref().take(consumed.next_multiple_of(BLOCK) - consumed), &mut io::sink())?;
        input.read_exact(header.as_mut_bytes())?;
        if header.entry_type() != EntryType::XHeader {
            return Ok((header, records));
        }
        input.by_ref().take(header.entry_size()?).read_to_end(&mut records)?;
    }
}

/// Extracts an archive into an empty directory, which gets the owner and mode of the archive's root.
pub(super) fn unpack(input: impl Read, root: &Path) -> io::Result<()> {
    unpack_only(input, root, &[]).map(drop)
}

/// The same for the paths in `only`, if it has any, and their parents.
/// Returns the other paths that some of them are hard links to. Those links are not extracted.
pub(super) fn unpack_only(input: impl Read, root: &Path, only: &[PathBuf]) -> io::Result<Vec<PathBuf>> {
    let mut input = input.take(u64::MAX);
    let mut directories = Vec::new();
    let mut link_targets = Vec::new();
    let is_wanted = |name: &Path| {
        let name = relative(name);
        only.is_empty() || only.iter().any(|it| name.starts_with(it) || it.starts_with(name))
    };
    loop {
        // The tar crate gets one entry at a time, without its pax records.
        let (first, attributes) = next_header(&mut input)?;
        let mut archive = Archive::new(first.as_bytes().chain(&mut input));
        archive.set_preserve_permissions(true);
        archive.set_preserve_ownerships(true);
        archive.set_overwrite(false);
        let Some(mut entry) = archive.entries()?.next().transpose()? else { break };
        let (header, name) = (entry.header().clone(), entry.path()?.into_owned());
        let (kind, path) = (header.entry_type(), root.join(&name));
        if !is_wanted(&name) {
            io::copy(&mut entry, &mut io::sink())?;
            continue;
        }
        if let Some(target) = entry.link_name()?.filter(|it| kind.is_hard_link() && !is_wanted(it)) {
            link_targets.push(relative(&target).to_owned());
            continue;
        }
        if kind.is_dir() && name == Path::new(".") {
            entry.unpack(root)?;
        } else if name.is_absolute() || !entry.unpack_in(root)? {
            return Err(io::Error::other(format!("the path {} leaves the volume", name.display())));
        }
        if kind.is_dir() {
            // Last, or its content would inherit a default ACL.
            directories.push((path, header.mtime()?, attributes));
            continue;
        } else if kind.is_fifo() {
            // The tar crate has extracted it as an empty file.
            let extracted = path.symlink_metadata()?;
            fs::remove_file(&path)?;
            nix::unistd::mkfifo(&path, nix::sys::stat::Mode::empty())?;
            std::os::unix::fs::lchown(&path, Some(extracted.uid()), Some(extracted.gid()))?;
            fs::set_permissions(&path, fs::Permissions::from_mode(extracted.mode()))?;
        }
        xattrs::write(&path, &attributes)?;
    }
    for (path, mtime, attributes) in directories {
        xattrs::write(&path, &attributes)?;
        let mtime = SystemTime::UNIX_EPOCH.checked_add(Duration::from_secs(mtime));
        File::open(path)?.set_modified(mtime.unwrap_or(SystemTime::UNIX_EPOCH))?;
    }
    nix::unistd::syncfs(File::open(root)?)?;
    Ok(link_targets)
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    fn sh(directory: &Path, script: &str) -> String {
        let output = Command::new("sh").args(["-ec", script]).current_dir(directory).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    #[test]
    fn a_volume_is_restored_exactly_by_us_and_by_gnu_tar() {
        let [source, restored, gnu_tar_restored] = [(); 3].map(|()| tempfile::tempdir().unwrap());
        let setup_script = r#"long=$(printf %0120d 7); mkdir -p "a b/$long" empty; echo one > "a b/$long/$long"
            ln "a b/$long/$long" hard; ln -s /etc/passwd outside; ln -s "a b/$long/$long" long; ln -s ./a//b/ odd
            mkfifo -m 640 fifo; echo two > "$(printf 'caf\351\nx')"; touch zero; chmod 4751 hard; chmod 750 .
            echo start > sparse; truncate -s 64M sparse; echo end >> sparse; truncate -s 8M hole
            find . -exec touch -h -d @1700000000 {} +"#;
        sh(source.path(), setup_script);
        let mut archive = tempfile::NamedTempFile::new().unwrap();
        pack(source.path(), &mut archive).unwrap();
        assert!(archive.as_file().metadata().unwrap().len() < 1 << 20);
        unpack(archive.reopen().unwrap(), restored.path()).unwrap();
        sh(gnu_tar_restored.path(), &format!("tar -xpf {}", archive.path().display()));
        let list = r"find . -printf '%p %y %m %U:%G %n %l\n' | sort; find . ! -type p -printf '%Ts\n' | uniq
            find . -type f -exec cksum {} + | sort; find . -size +1M -printf '%b\n' | awk '$1 > 2048'";
        assert_eq!(sh(restored.path(), list), sh(source.path(), list));
        assert_eq!(sh(gnu_tar_restored.path(), list), sh(source.path(), list));
    }

    /// Returns an ACL that grants access to user 10, whose ID encodes as a newline byte.
    fn acl() -> Vec<u8> {
        let entries: [(u16, u16, u32); 5] = [(1, 7, !0), (2, 5, 10), (4, 5, !0), (16, 5, !0), (32, 0, !0)];
        let encode = |(tag, rights, id): (u16, u16, u32)| {
            [&tag.to_le_bytes()[..], &rights.to_le_bytes(), &id.to_le_bytes()].concat()
        };
        [vec![2, 0, 0, 0], entries.map(encode).concat()].concat()
    }

    #[test]
    fn extended_attributes_and_acls_are_restored_by_us_and_by_the_tar_options_of_the_guide() {
        let [source, restored, gnu_tar_restored] = [(); 3].map(|()| tempfile::tempdir().unwrap());
        let (long, acl) = (format!("shared/{}", "7".repeat(120)), acl());
        sh(
            source.path(),
            &format!("mkdir shared; touch shared/plain {long} a; ln a b; truncate -s 8M hole; mkfifo fifo"),
        );
        let mut attributes: Vec<(&str, String, Vec<u8>)> = [
            (".", "user.root", &b""[..]),
            ("a", "user.a=b%3D", b"\0\n10 path=x\n\xff"),
            ("hole", "user.sparse", b"1"),
            (&long, "user.long", b"2"),
            (&long, "system.posix_acl_access", &acl),
            ("fifo", "system.posix_acl_access", &acl),
            ("shared", "system.posix_acl_default", &acl),
        ]
        .map(|(path, name, value)| (path, name.to_owned(), value.to_vec()))
        .into();
        // Record lengths on both sides of 100.
        attributes.extend((70..80).map(|size| ("hole", format!("user.{size}"), vec![b'x'; size])));
        for (path, name, value) in &attributes {
            rustix::fs::setxattr(source.path().join(path), name, value, rustix::fs::XattrFlags::empty())
                .unwrap();
        }
        let mut archive = tempfile::NamedTempFile::new().unwrap();
        pack(source.path(), &mut archive).unwrap();
        unpack(archive.reopen().unwrap(), restored.path()).unwrap();
        sh(
            gnu_tar_restored.path(),
            &format!("tar -xpf {} --xattrs --xattrs-include='*'", archive.path().display()),
        );
        for copy in [restored.path(), gnu_tar_restored.path()] {
            for (path, name, value) in &attributes {
                let mut found = [0_u8; 128];
                let size = rustix::fs::getxattr(copy.join(path), name, &mut found[..]);
                assert_eq!(size.map(|size| &found[..size]), Ok(&value[..]), "{name} of {path}");
            }
            assert_eq!(xattrs::read(&copy.join("shared/plain")).unwrap(), b"");
            let list = r"find . -printf '%p %y %m %n %s\n' | sort";
            assert_eq!(sh(copy, list), sh(source.path(), list));
        }
    }

    #[test]
    fn some_paths_are_unpacked_and_a_hard_link_names_the_file_that_it_needs() {
        let [source, restored] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        sh(source.path(), "mkdir a b; echo 1 > a/wanted; echo 2 > a/other; echo 3 > b/x; ln b/x b/y");
        let mut archive = Vec::new();
        pack(source.path(), &mut archive).unwrap();
        assert!(unpack_only(&archive[..], restored.path(), &["a/wanted".into()]).unwrap().is_empty());
        assert_eq!(sh(restored.path(), "find . | sort; cat a/wanted"), ".\n./a\n./a/wanted\n1\n");
        let needed = ["b/x", "b/y"].map(|name| {
            unpack_only(&archive[..], tempfile::tempdir().unwrap().path(), &[name.into()]).unwrap().len()
        });
        assert_eq!(needed[0] + needed[1], 1);
    }

    #[test]
    fn an_archive_that_leaves_the_volume_is_refused() {
        let [volume, outside] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let (mut tar, mut entry) = (Builder::new(Vec::new()), header(&volume.path().metadata().unwrap()));
        entry.set_entry_type(EntryType::Symlink);
        tar.append_link(&mut entry, "link", outside.path()).unwrap();
        entry.set_entry_type(EntryType::Regular);
        tar.append_data(&mut entry, "link/file", io::empty()).unwrap();
        assert!(unpack(&tar.into_inner().unwrap()[..], volume.path()).is_err());
        assert_eq!(outside.path().read_dir().unwrap().count(), 0);
    }
}
