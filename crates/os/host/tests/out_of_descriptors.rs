//! A process that cannot be read is not taken for dead. In a test program of its own, because it uses up all
//! descriptors.

use std::fs::File;
use std::iter;

use rustix::process::{Resource, Rlimit, getpid, getrlimit, setrlimit};
use sitegate_host::process::{self, Environment};

#[test]
fn a_lack_of_descriptors_is_an_error_and_no_empty_process_table() {
    setrlimit(Resource::Nofile, Rlimit { current: Some(64), ..getrlimit(Resource::Nofile) }).unwrap();
    let mut taken: Vec<File> = iter::from_fn(|| File::open("/dev/null").ok()).collect();
    assert_eq!(process::environment(getpid().as_raw_nonzero().get(), "PATH"), Environment::Unreadable);
    // Enough to list /proc, and not to read a file in it.
    taken.pop();
    let listed = process::all();
    assert!(listed.is_err(), "{listed:?}");
    taken.pop();
    assert!(!process::all().unwrap().is_empty());
}
