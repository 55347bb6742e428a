//! Writes the leases into the runtime directory.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::{fs, io};

use sitegate_deadman::{Changes, Leases};
use sitegate_fence_client::wire::{Boot, CohortId, Deadline, Name, Raw};
use sitegate_host::durable::{self, DurableError};
use sitegate_host::modes::{PUBLIC_DIRECTORY, create_directory};

use super::format::{FORMAT, HEADER, bucket_of, bucket_path, directory, line};

/// The leases to publish, and which of their files are up to date.
#[derive(Debug)]
pub struct Published {
    path: PathBuf,
    boot_id: String,
    /// The line of each resource, by its file in `leases.d`.
    lines: BTreeMap<u8, BTreeMap<Name, Box<str>>>,
    cohorts: BTreeMap<CohortId, Deadline>,
    /// The files in `leases.d` that are out of date.
    unwritten: BTreeSet<u8>,
    is_written: bool,
}

impl Published {
    /// A publisher that knows nothing of the existing files, so the first changes must include all leases.
    #[must_use]
    pub fn new(path: PathBuf, boot_id: String) -> Self {
        Self {
            path,
            boot_id,
            lines: BTreeMap::new(),
            cohorts: BTreeMap::new(),
            unwritten: (0..=u8::MAX).collect(),
            is_written: false,
        }
    }

    /// Publishes the leases with these changes.
    ///
    /// # Errors
    /// If a file cannot be written. Each lease is published as it was before, or as it is now; the next
    /// publication makes up for the rest.
    pub fn publish(&mut self, changes: &Changes) -> Result<(), DurableError> {
        for (name, lease) in changes.resources() {
            let bucket = bucket_of(name);
            let lines = self.lines.entry(bucket).or_default();
            match lease {
                Some(lease) => drop(lines.insert(name.clone(), line(name, lease).as_str().into())),
                None => drop(lines.remove(name)),
            }
            self.unwritten.insert(bucket);
        }
        for (id, deadline) in changes.cohorts() {
            match deadline {
                Some(deadline) => drop(self.cohorts.insert(id, deadline)),
                None => drop(self.cohorts.remove(&id)),
            }
            self.is_written = false;
        }
        self.write()
    }

    /// Publishes exactly these leases.
    ///
    /// # Errors
    /// As [`publish`](Self::publish).
    pub fn publish_all(&mut self, leases: &Leases) -> Result<(), DurableError> {
        self.lines.clear();
        for (name, lease) in leases {
            self.lines
                .entry(bucket_of(name))
                .or_default()
                .insert(name.clone(), line(name, lease).as_str().into());
        }
        self.unwritten = (0..=u8::MAX).collect();
        self.write()
    }

    /// Withdraws all leases until the next publication. This needs no free space, so it may work where
    /// publishing fails.
    ///
    /// # Errors
    /// If the file is still there.
    pub fn withdraw_all(&mut self) -> Result<(), DurableError> {
        self.is_written = false;
        remove(&self.path)
    }

    fn write(&mut self) -> Result<(), DurableError> {
        if !self.unwritten.is_empty() {
            make_directory(&directory(&self.path))?;
        }
        while let Some(&bucket) = self.unwritten.first() {
            let path = bucket_path(&self.path, bucket);
            match self.lines.get(&bucket).filter(|lines| !lines.is_empty()) {
                Some(lines) => {
                    let text: String = lines.values().map(AsRef::as_ref).collect();
                    durable::replace(&path, text.as_bytes())?;
                }
                None => remove(&path)?,
            }
            self.unwritten.remove(&bucket);
        }
        if !self.is_written {
            let cohort = |(id, deadline): (&CohortId, &Deadline)| {
                let Deadline { boot: Boot(boot_ns), raw: Raw(raw_ns) } = deadline;
                format!("{} {boot_ns} {raw_ns}\n", id.0)
            };
            let cohorts: String = self.cohorts.iter().map(cohort).collect();
            durable::replace(&self.path, format!("{HEADER}{FORMAT} {}\n{cohorts}", self.boot_id).as_bytes())?;
            self.is_written = true;
        }
        Ok(())
    }
}

/// Creates only this directory: a runtime directory that has been removed must not be recreated.
fn make_directory(path: &Path) -> Result<(), DurableError> {
    match create_directory(path, PUBLIC_DIRECTORY) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => {
            Err(DurableError::on("create", path)(error))
        }
        _ => Ok(()),
    }
}

fn remove(path: &Path) -> Result<(), DurableError> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(DurableError::on("remove", path)(error)),
        _ => Ok(()),
    }
}
