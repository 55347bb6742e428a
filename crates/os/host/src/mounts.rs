//! The mount points in a `mountinfo` file, see proc(5).

use std::path::PathBuf;
use std::{fs, io};

/// This process's mount points.
pub fn points() -> io::Result<Vec<PathBuf>> {
    Ok(points_in(&String::from_utf8_lossy(&fs::read("/proc/self/mountinfo")?)).collect())
}

/// The mount points in the text of a `mountinfo` file.
pub fn points_in(mountinfo: &str) -> impl Iterator<Item = PathBuf> {
    mountinfo.lines().filter_map(|line| Some(line.split(' ').nth(4)?.replace("\\040", " ").into()))
}
