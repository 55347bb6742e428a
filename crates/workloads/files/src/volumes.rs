//! The volumes that are mounted below the directory.

use std::collections::BTreeSet;
use std::fs::File;
use std::path::{Path, PathBuf};

use rustix::fs::{Access, access, statvfs, syncfs};

use crate::error::{On, Result, fail};
use crate::site::{Site, read, store};

fn mounts(site: &Site) -> Result<BTreeSet<PathBuf>> {
    let real = site.data.canonicalize().on("find", &site.data)?;
    let points = sitegate_host::mounts::points().on("read", Path::new("/proc/self/mountinfo"))?;
    Ok(points.into_iter().filter(|it| it.starts_with(&real) && *it != real).collect())
}

pub(crate) fn writable(site: &Site) -> Result<Vec<PathBuf>> {
    Ok(mounts(site)?.into_iter().filter(|it| it.is_dir() && access(it, Access::WRITE_OK).is_ok()).collect())
}

fn with_directory(site: &Site) -> Result<impl Iterator<Item = PathBuf>> {
    Ok(writable(site)?.into_iter().chain([site.data.clone()]))
}

pub(crate) fn sync(site: &Site) -> Result<()> {
    with_directory(site)?.try_for_each(|it| syncfs(File::open(&it).on("open", &it)?).on("sync", &it))
}

pub(crate) fn free_bytes(site: &Site) -> Result<u64> {
    with_directory(site)?
        .map(|it| statvfs(&it).map(|found| found.f_bavail * found.f_frsize).on("measure", &it))
        .sum()
}

/// Fails if a volume that was mounted is gone. Returns the list of the mounted ones if it has others.
fn compare(site: &Site) -> Result<Option<String>> {
    let list = site.state.join("mounts");
    let known = BTreeSet::from_iter(
        read(&list).unwrap_or_default().lines().map(|it| PathBuf::from(it.replace("\\040", " "))),
    );
    let now = mounts(site)?;
    if let Some(gone) = known.difference(&now).next() {
        return fail(format!(
            "{} is no longer mounted; mount it, or delete its line in {}",
            gone.display(),
            list.display()
        ));
    }
    Ok((now != known)
        .then(|| Vec::from_iter(now.iter().map(|it| it.to_string_lossy().replace(' ', "\\040"))).join("\n")))
}

/// Fails if a volume that was mounted is gone.
pub(crate) fn require(site: &Site) -> Result<()> {
    compare(site).map(drop)
}

/// Like [`require`], and remembers new volumes.
pub(crate) fn remember(site: &Site) -> Result<()> {
    compare(site)?.map_or(Ok(()), |list| store(&site.state.join("mounts"), &list))
}
