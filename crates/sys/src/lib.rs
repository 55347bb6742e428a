//! The calls to kernel and C library that have no safe wrapper.
//!
//! This is the only `unsafe` code of the project.
#![allow(unsafe_code)]

use std::ffi::c_int;
use std::os::fd::AsFd;

use rustix::io;
use rustix::ioctl::{Getter, Opcode, Updater, ioctl, opcode};

/// `WDIOC_SETTIMEOUT`, `_IOWR('W', 6, int)`.
const SET_TIMEOUT: Opcode = opcode::read_write::<c_int>(b'W', 6);

/// Asks a watchdog for a time-out, in seconds; gives the one that it took, which may be another (Linux,
/// Documentation/watchdog/watchdog-api.rst).
///
/// # Errors
/// Those of `ioctl(2)`.
pub fn set_watchdog_timeout(device: impl AsFd, seconds: c_int) -> io::Result<c_int> {
    let mut seconds = seconds;
    // SAFETY: the opcode is that of linux/watchdog.h, whose argument is one int that the kernel reads and writes. It is
    // borrowed for the call alone.
    let request = unsafe { Updater::<{ SET_TIMEOUT }, c_int>::new(&mut seconds) };
    // SAFETY: the request is sound for every descriptor: one that is no watchdog answers ENOTTY, or takes the int for its own
    // request of that number, which is an int as well wherever 'W' is used.
    unsafe { ioctl(device, request) }?;
    Ok(seconds)
}

/// `struct watchdog_info` of linux/watchdog.h.
#[repr(C)]
struct WatchdogInfo {
    options: u32,
    _firmware_version: u32,
    identity: [u8; 32],
}

/// Returns a watchdog's `WDIOF_*` flags and the name of its driver (`WDIOC_GETSUPPORT`).
///
/// # Errors
/// Those of `ioctl(2)`.
pub fn watchdog_support(device: impl AsFd) -> io::Result<(u32, String)> {
    const GET_SUPPORT: Opcode = opcode::read::<WatchdogInfo>(b'W', 0);
    // SAFETY: the opcode encodes the size and direction of `WatchdogInfo`, which has the kernel's layout and is valid for any
    // bytes. A watchdog fills all of it; other devices fail with ENOTTY.
    let info = unsafe { ioctl(device, Getter::<GET_SUPPORT, WatchdogInfo>::new()) }?;
    let name = info.identity.split(|byte| *byte == 0).next().unwrap_or_default();
    Ok((info.options, String::from_utf8_lossy(name).into_owned()))
}

/// Gives the pages that the allocator has free back to the kernel (malloc_trim(3)); by itself glibc does that only at the end of its
/// heap. Other threads' allocations wait meanwhile. With other C libraries it does nothing.
pub fn trim_heap() {
    #[cfg(target_env = "gnu")]
    // SAFETY: it takes no pointer, touches nothing that is allocated, and is thread-safe.
    unsafe {
        libc::malloc_trim(0);
    }
}
