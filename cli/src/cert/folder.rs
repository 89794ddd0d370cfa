//! Writes a folder of certificates.
//!
//! ```text
//! D/ca.crt, ca.key            the authority
//! D/cluster.secret            the secret behind the access keys
//! D/admin.crt, admin.key      the first administrator
//! D/node.crt, node.key        a node on this machine
//! D/HOST/                     all that the node on HOST needs
//! D/admin-NAME/               all that another administrator needs
//! ```
//! A certificate that is replaced stays beside the new one as `FILE.old-SERIAL`, to be revoked.
//! Only the owner can read a folder, a private key or the secret.

use std::fs::{self, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use stator_tls::files::{ADMIN, AUTHORITY, NODE, Pair, REGIONS, SECRET};
use stator_tls::{Authority, Certificate, ClusterSecret, Issued, Role};

use crate::output::{Failure, note};

/// How long a new authority is valid.
pub(crate) const AUTHORITY_DAYS: u16 = 3653;
/// Each node's certificate is also valid for these, for commands on its own machine.
const LOOPBACK: [&str; 3] = ["localhost", "127.0.0.1", "::1"];
const PRIVATE: u32 = 0o600;
const PUBLIC: u32 = 0o644;

/// A folder with an authority.
pub(crate) struct Folder<'a> {
    dir: &'a Path,
    authority: Authority,
    /// The end of the certificates that it issues.
    expires_ms: u64,
    /// Whether the authority was created just now.
    pub(super) is_new: bool,
}

/// The file of a certificate that was asked for.
pub(crate) struct Written {
    pub(super) file: PathBuf,
    /// Whether it existed, and was left as it is.
    pub(super) is_kept: bool,
    /// The copy of the certificate that it has replaced.
    pub(super) replaced: Option<PathBuf>,
}

impl<'a> Folder<'a> {
    /// Reads the authority in `dir`, or creates one. It issues certificates for `days`.
    pub(crate) fn open(dir: &'a Path, days: u16) -> Result<Self, Failure> {
        let is_new = !AUTHORITY.certificate(dir).exists() && !AUTHORITY.key(dir).exists();
        let authority = if is_new {
            let (authority, issued) =
                Authority::create(after(AUTHORITY_DAYS)).map_err(Failure::refused)?;
            write_pair(dir, AUTHORITY, &issued)?;
            authority
        } else {
            let advice =
                "Only the folder with the authority's ca.crt and ca.key can create certificates.";
            Authority::load(dir).map_err(|error| Failure::refused(error).and(advice))?
        };
        if !dir.join(SECRET).exists() {
            // A new secret would not fit the nodes that exist.
            let mut copies =
                fs::read_dir(dir).into_iter().flatten().flatten().map(|it| it.path().join(SECRET));
            if let Some(copy) = copies.find(|copy| copy.exists()) {
                let what = format!(
                    "{} is missing: copy {} there",
                    dir.join(SECRET).display(),
                    copy.display()
                );
                return Err(Failure::refused(what));
            }
            let secret = ClusterSecret::generate().map_err(Failure::refused)?;
            write(&dir.join(SECRET), secret.as_bytes(), PRIVATE)?;
        }
        Ok(Self { dir, authority, expires_ms: after(days), is_new })
    }

    /// Adds the certificate of a node, in a subfolder unless it has no `names`. A renewal keeps the
    /// names of the old certificate.
    pub(crate) fn add_node(&self, names: &[String], renews: bool) -> Result<Written, Failure> {
        let dir = names.first().map_or_else(|| self.dir.to_owned(), |name| self.dir.join(name));
        let old =
            Certificate::read(&NODE.certificate(&dir)).unwrap_or_default().into_iter().take(1);
        let mut hosts = names.to_vec();
        for host in old.flat_map(|it| it.hosts).chain(LOOPBACK.map(str::to_owned)) {
            if !hosts.contains(&host) {
                hosts.push(host);
            }
        }
        self.add(&dir, Role::Node, &hosts[0], &hosts, renews)
    }

    /// Adds the certificate of an administrator, in a subfolder unless it is the first one.
    pub(crate) fn add_admin(&self, name: Option<&str>, renews: bool) -> Result<Written, Failure> {
        let dir =
            name.map_or_else(|| self.dir.to_owned(), |it| self.dir.join(format!("admin-{it}")));
        self.add(&dir, Role::Admin, name.unwrap_or("admin"), &[], renews)
    }

    fn add(
        &self,
        dir: &Path,
        role: Role,
        name: &str,
        hosts: &[String],
        renews: bool,
    ) -> Result<Written, Failure> {
        let pair = if role == Role::Node { NODE } else { ADMIN };
        let file = pair.certificate(dir);
        if file.exists() && !renews {
            return Ok(Written { file, is_kept: true, replaced: None });
        }
        if dir != self.dir {
            copy(&AUTHORITY.certificate(self.dir), &AUTHORITY.certificate(dir), PUBLIC)?;
            if role == Role::Node {
                let (from, to) = (self.dir.join(SECRET), dir.join(SECRET));
                if fs::read(&to).is_ok_and(|old| fs::read(&from).is_ok_and(|new| new != old)) {
                    let (from, to) = (from.display(), to.display());
                    note(format_args!("WARNING: {to} was different, and is replaced by {from}"));
                }
                copy(&from, &to, PRIVATE)?;
            }
        }
        let replaced = Certificate::read(&file).ok().map(|old| old_name(&file, &old[0].serial));
        replaced.iter().try_for_each(|to| copy(&file, to, PUBLIC))?;
        let issued = self.authority.issue(role, name, hosts, self.expires_ms);
        write_pair(dir, pair, &issued.map_err(Failure::refused)?)?;
        Ok(Written { file, is_kept: false, replaced })
    }
}

fn after(days: u16) -> u64 {
    stator_machine::wall_ms() + u64::from(days) * 86_400_000
}

fn old_name(file: &Path, id: &str) -> PathBuf {
    let mut name = file.as_os_str().to_owned();
    name.push(format!(".old-{id}"));
    name.into()
}

/// The copies of the certificates that the one in `file` has replaced.
pub(super) fn replaced_by(file: &Path) -> Vec<PathBuf> {
    let dir = Path::new(".").join(file.with_file_name(""));
    let all = fs::read_dir(dir).into_iter().flatten().flatten();
    let start = old_name(file, "").display().to_string();
    let all = all.map(|entry| file.with_file_name(entry.file_name()));
    all.filter(|path| path.to_string_lossy().starts_with(&start)).collect()
}

/// Creates an authority that signs all further certificates. The old ones stay trusted. Returns the
/// copy of the old key.
pub(super) fn add_authority(dir: &Path) -> Result<PathBuf, Failure> {
    Authority::load(dir).map_err(Failure::refused)?;
    let (file, key) = (AUTHORITY.certificate(dir), AUTHORITY.key(dir));
    let old = fs::read_to_string(&file).map_err(|error| failure(&file, &error))?;
    let old_key = old_name(&key, &stator_machine::wall_ms().to_string());
    copy(&key, &old_key, PRIVATE)?;
    let (_, new) = Authority::create(after(AUTHORITY_DAYS)).map_err(Failure::refused)?;
    // In this order, the key always has its certificate.
    write_authorities(dir, &(new.certificate + old.trim_start_matches('\u{feff}')))?;
    write(&key, new.key.as_bytes(), PRIVATE).map(|()| old_key)
}

/// Removes all authorities but the one of `ca.key`, unless a certificate needs them.
pub(super) fn remove_old_authorities(dir: &Path) -> Result<(), Failure> {
    let authority = Authority::load(dir).map_err(Failure::refused)?;
    for file in certificate_files(dir)? {
        let is_pair = |pair: &Pair| file.ends_with(pair.certificate(Path::new("")));
        if [NODE, ADMIN].iter().any(is_pair)
            && !authority.has_issued(&file).map_err(Failure::refused)?
        {
            return Err(Failure::refused(format!(
                "{} is from an old authority: renew it, or delete it if nobody needs it",
                file.display()
            )));
        }
    }
    write_authorities(dir, &authority.certificate())
}

/// Replaces `ca.crt` in a folder, and its copies in the subfolders.
fn write_authorities(dir: &Path, text: &str) -> Result<(), Failure> {
    let below = fs::read_dir(dir).map_err(|error| failure(dir, &error))?;
    let has_copy = |it: &PathBuf| {
        [NODE, ADMIN].iter().any(|pair| pair.certificate(it).exists())
            && !AUTHORITY.key(it).exists()
    };
    let mut all = below.flatten().map(|it| it.path()).filter(has_copy).chain([dir.to_owned()]);
    all.try_for_each(|it| write(&AUTHORITY.certificate(&it), text.as_bytes(), PUBLIC))
}

/// Makes the nodes that use the folder `dir` trust the region whose folder is `other`.
pub(crate) fn trust_region(dir: &Path, name: &str, other: &Path) -> Result<(), Failure> {
    copy(&AUTHORITY.certificate(other), &dir.join(REGIONS).join(format!("{name}.crt")), PUBLIC)
}

/// The certificates in a folder and its subfolders, without the copies of its authority.
pub(super) fn certificate_files(dir: &Path) -> Result<Vec<PathBuf>, Failure> {
    let list = |dir: &Path| -> io::Result<Vec<PathBuf>> {
        let mut paths =
            fs::read_dir(dir)?.map(|it| Ok(it?.path())).collect::<io::Result<Vec<_>>>()?;
        paths.retain(|path| {
            path.file_name().is_some_and(|it| !it.as_encoded_bytes().starts_with(b"."))
        });
        paths.sort();
        Ok(paths)
    };
    let top = list(dir).map_err(|error| failure(dir, &error))?;
    let below = top.iter().flat_map(|path| list(path).unwrap_or_default());
    let below = below.filter(|file| *file != AUTHORITY.certificate(file.parent().unwrap_or(dir)));
    let files = top.iter().cloned().chain(below);
    Ok(files
        .filter(|file| file.extension().is_some_and(|it| it == "crt") && file.is_file())
        .collect())
}

fn write_pair(dir: &Path, pair: Pair, issued: &Issued) -> Result<(), Failure> {
    write(&pair.key(dir), issued.key.as_bytes(), PRIVATE)?;
    write(&pair.certificate(dir), issued.certificate.as_bytes(), PUBLIC)
}

fn copy(from: &Path, to: &Path, mode: u32) -> Result<(), Failure> {
    write(to, &fs::read(from).map_err(|error| failure(from, &error))?, mode)
}

/// Replaces a file atomically, because a node may be reading it.
fn write(path: &Path, bytes: &[u8], mode: u32) -> Result<(), Failure> {
    let dir = path.parent().unwrap_or(path);
    let attempt = || {
        stator_storage::disk::create_directories(dir, 0o700)?;
        let mut file = tempfile::NamedTempFile::new_in(dir)?;
        file.write_all(bytes)?;
        file.as_file().set_permissions(Permissions::from_mode(mode))?;
        file.as_file().sync_all()?;
        file.persist(path)?;
        fs::File::open(dir)?.sync_all()
    };
    attempt().map_err(|error| failure(path, &error))
}

fn failure(path: &Path, error: &io::Error) -> Failure {
    Failure::refused(format!("{}: {error}", path.display()))
}
