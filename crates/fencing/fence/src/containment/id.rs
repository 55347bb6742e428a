//! The id that distinguishes this daemon's processes from another daemon's.

use std::fs;
use std::path::Path;

use sitegate_host::causes::with_causes;
use sitegate_host::durable::{self, DurableError};

/// The id of this state directory. It is generated on first use.
pub(super) fn own_id(durable_file: &Path, runtime_file: &Path) -> Result<String, DurableError> {
    // This boot's id wins, because running processes carry it. The durable copy then does not matter, nor
    // whether it can be written.
    if let Some(id) = read_id(runtime_file)? {
        if !matches!(read_id(durable_file), Ok(Some(kept)) if kept == id)
            && let Err(error) = durable::write(durable_file, id.as_bytes())
        {
            tracing::warn!("cannot save the containment id: {}", with_causes(&error));
        }
        return Ok(id);
    }
    let id = match read_id(durable_file)? {
        // Not rewritten: a full disk after a reboot must not prevent the fence of resources that were armed
        // before it.
        Some(id) => id,
        None => {
            let id = new_id()?;
            durable::write(durable_file, id.as_bytes())?;
            id
        }
    };
    publish(runtime_file, id.as_bytes());
    Ok(id)
}

/// Writes a file that helps later daemons of this boot to find running processes. A failure must not keep
/// this daemon from fencing.
pub(super) fn publish(file: &Path, bytes: &[u8]) {
    if let Err(error) = durable::replace(file, bytes) {
        tracing::warn!(
            "after a restart, sitegate-fenced may not find all running processes: {}",
            with_causes(&error)
        );
    }
}

fn read_id(file: &Path) -> Result<Option<String>, DurableError> {
    let text = durable::read(file)?.and_then(|bytes| String::from_utf8(bytes).ok());
    Ok(text.map(|id| id.trim().to_owned()).filter(|id| is_id(id)))
}

fn new_id() -> Result<String, DurableError> {
    let random = Path::new("/proc/sys/kernel/random/uuid");
    let id = fs::read_to_string(random).map_err(DurableError::on("read", random))?;
    Ok(id.trim().to_owned())
}

fn is_id(text: &str) -> bool {
    text.len() == 36 && text.bytes().all(|b| b.is_ascii_hexdigit() || b == b'-')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_is_made_once_and_outlives_the_loss_of_either_directory() {
        let dir = tempfile::tempdir().unwrap();
        let kept = dir.path().join("state");
        let published = dir.path().join("run");
        let id = own_id(&kept, &published).unwrap();
        for lost in [&kept, &published] {
            assert_eq!(own_id(&kept, &published).unwrap(), id);
            fs::remove_file(lost).unwrap();
            assert_eq!(own_id(&kept, &published).unwrap(), id);
            assert_eq!(read_id(lost).unwrap(), Some(id.clone()));
        }
        // After a reboot, with a disk that cannot be written.
        fs::remove_file(&published).unwrap();
        fs::create_dir(dir.path().join("state.new")).unwrap();
        assert_eq!(own_id(&kept, &published).unwrap(), id);
        // The ID also survives if the runtime directory cannot be written either.
        fs::remove_file(&published).unwrap();
        fs::create_dir(dir.path().join("run.new")).unwrap();
        assert_eq!(own_id(&kept, &published).unwrap(), id);
        fs::remove_dir(dir.path().join("run.new")).unwrap();
        fs::remove_dir(dir.path().join("state.new")).unwrap();
        fs::write(&kept, "../x").unwrap();
        fs::write(&published, "../x").unwrap();
        assert!(is_id(&own_id(&kept, &published).unwrap()));
    }
}
