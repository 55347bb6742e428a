//! The store on disks that fail, tear, lose and corrupt writes (docs/dev/testing.md, "Disks"). A store that
//! opens must hold exactly the state of some commit, under that commit's number. An acknowledged commit may
//! be lost only if that number reveals the loss, together with the proof in the runtime directory or with the
//! peers.

mod disk;
mod faults;
mod kill;
mod migration;
mod rot;
mod workload;
