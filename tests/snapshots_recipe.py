"""The verbs of the recipe `snapshots` on real btrfs: python3 -m tests.snapshots_recipe

Needs root, btrfs-progs, zstd, socat, and a debug build or SITEGATE_REPLICA.
"""

import os
import stat
import struct
import subprocess
import tempfile
import time
import unittest
from contextlib import ExitStack
from pathlib import Path

from lab.rig.copied_files import DATA_SET, enter_namespaces
from lab.rig.snapshots import Volume

NAME = "0000000009-00000000"
# The numbers of commands and attributes in a stream of `btrfs send`.
SUBVOL, MKNOD, SYMLINK, WRITE, END = 1, 5, 8, 15, 21
UUID, CTRANSID, INODE, MODE, RDEV, PATH, PATH_LINK, OFFSET, DATA = 1, 2, 3, 5, 8, 15, 17, 18, 19


def shell(site, line):
    return subprocess.check_output(["bash", "-ec", line], cwd=site.data, text=True).strip()


def snapshots(site):
    return sorted(path.name for path in site.own.glob("snapshots/*/*"))


def command(number, attributes):
    body = b""
    for kind, value in attributes.items():
        encoded = struct.pack("<Q", value) if isinstance(value, int) else str(value).encode()
        body += struct.pack("<HH", kind, len(encoded)) + encoded
    crc = 0
    for byte in struct.pack("<IHI", len(body), number, 0) + body:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x82F63B78 * (crc & 1)
    return struct.pack("<IHI", len(body), number, crc) + body


class SnapshotsRecipe(unittest.TestCase):
    def setUp(self):
        self.home = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.primary, self.standby = Volume.pair(self.home, "400M", self.enterContext(ExitStack()))
        shell(self.primary, "echo old >data/file; head -c 1M /dev/urandom >data/large; cp --reflink data/large data/clone")
        self.standby.copy()

    def swap(self):
        self.primary.run("demote")
        self.primary, self.standby = self.standby, self.primary
        self.primary.promote()

    def assert_equal_data(self):
        shell(self.primary, f"diff -r data/ {self.standby.subvolume}/")

    def assert_follow_fails(self):
        self.assertEqual(self.standby.attempt("follow").returncode, 1)
        self.assertEqual(shell(self.standby, "cat data/file"), "old")

    def test_idle_data_causes_no_snapshot_and_stays_in_sync(self):
        before, position = snapshots(self.primary), int(self.primary.run("position"))
        shell(self.primary, "cat data/file; touch .sitegate-probe")
        for _ in range(2):
            self.standby.run("follow")
        self.assertEqual((snapshots(self.primary), snapshots(self.standby)), (before, before))
        self.assertGreaterEqual(int(self.primary.run("peer")), position)

    def test_edit_that_keeps_size_and_date_arrives_and_snapshots_stay_few(self):
        for text in ("one", "two", "six"):
            shell(self.primary, f"echo {text} 1<>data/file; touch -d @1 data/file; cp --reflink data/large data/{text}")
            self.standby.run("follow")
            self.assert_equal_data()
        self.assertEqual((len(snapshots(self.primary)), len(snapshots(self.standby))), (2, 1))

    def test_way_back_sends_the_difference_and_reinit_everything(self):
        for text in ("there", "back"):
            self.swap()
            self.assertEqual(self.primary.run("peer"), "0")
            shell(self.primary, f"cp --reflink data/large data/{text}")
            self.standby.run("rejoin")
            self.standby.run("follow")
            self.assert_equal_data()
            self.assertLess(int(self.standby.run("progress")), 10_000)
        self.standby.variables["SITEGATE_REINIT"] = "yes"
        self.standby.copy()
        self.assertGreater(int(self.standby.run("progress")), 1 << 20)

    def test_all_diverged_states_are_kept_and_the_problem_deletes_one(self):
        self.swap()
        for number in range(4):
            # `rejoin` makes the data read-only, and a promotion between two divergences undoes that.
            shell(self.standby, f"btrfs property set -ts data ro false; echo {number} >data/file")
            self.assertEqual(self.standby.attempt("rejoin").returncode, 3)
            for attempt in "ab":
                self.standby.run("keep", f"x.diverged-{number}{attempt}")
        self.standby.copy()
        self.assert_equal_data()
        self.assertEqual(shell(self.standby, "cat .sitegate/diverged-*/file").split(), ["0", "1", "2", "3"])
        for _ in range(4):
            shell(self.standby, self.standby.run("upkeep").split("`")[1])
        self.assertEqual(self.standby.run("upkeep"), "")

    def test_data_that_a_snapshot_would_lack_is_refused(self):
        for fault, cause, cure in (
            ("btrfs subvolume create 'data/a b'", "subvolume data/a b", "rmdir 'data/a b'"),
            ("mount -m -t tmpfs x 'data/a b'", "data/a b: unmount", "umount 'data/a b'"),
            ("mount -o remount,noflushoncommit $PWD", "remount,flushoncommit", "mount -o remount,flushoncommit $PWD"),
            ("mv data other; mkdir data", "is no subvolume", "rmdir data; mv other data"),
            ("mount -t tmpfs x $PWD", "is on tmpfs", "umount --lazy $PWD"),
            ("mkdir folder; mount --bind folder $PWD", "bind mount", "umount --lazy $PWD"),
        ):
            shell(self.primary, fault)
            self.assertIn(cause, self.primary.attempt("check").stderr)
            self.assert_follow_fails()
            shell(self.primary, cure)
        self.assertIn("folder is not replicated", self.primary.run("upkeep"))

    def test_request_is_validated(self):
        before = snapshots(self.primary)
        for request in ("", "all 7", f"all {DATA_SET} ../..", f"all {DATA_SET} *", f"all {DATA_SET}\nid", f"delete {DATA_SET}"):
            self.primary.variables["SITEGATE_REQUEST"] = request
            done = self.primary.attempt("send")
            self.assertEqual((done.returncode, done.stdout, snapshots(self.primary)), (1, "", before), request)

    def test_stream_cannot_write_outside(self):
        outside, stream = self.home / "outside", self.home / "stream"
        outside.write_text("mine")
        self.primary.answer.write_text(f"read -r; echo {NAME} 1 1; zstd -qc {stream}")
        head = b"btrfs-stream\0\1\0\0\0" + command(SUBVOL, {PATH: NAME, UUID: "0123456789abcdef", CTRANSID: 1})
        for entry, path in (
            (command(SYMLINK, {PATH: "link", INODE: 257, PATH_LINK: outside}), "link"),
            (b"", "../../../../../outside"),
            (command(MKNOD, {PATH: "null", INODE: 257, MODE: stat.S_IFCHR | 0o600, RDEV: os.stat(os.devnull).st_rdev}), "null"),
        ):
            stream.write_bytes(head + entry + command(WRITE, {PATH: path, OFFSET: 0, DATA: "ours"}) + command(END, {}))
            self.assertRegex(self.standby.attempt("follow").stderr, f"cannot open .*{path}|invalid path")
        self.assertEqual((outside.read_text(), shell(self.standby, "cat data/file")), ("mine", "old"))

    def test_transfer_that_ends_early_is_never_promoted(self):
        shell(self.primary, "echo new >data/file")
        # This `btrfs send` fails before its last command.
        wrapper = self.home / "btrfs"
        wrapper.write_text('#!/bin/sh\nPATH=${PATH#*:}\n[ "$2" = send ] || exec btrfs "$@"\nbtrfs "$@" | head -c -10; exit 1')
        wrapper.chmod(0o755)
        self.primary.answer.write_text(f"PATH={self.home}:$PATH; {self.primary.answer.read_text()}")
        self.assert_follow_fails()
        self.standby.promote()
        self.assertEqual(shell(self.standby, "cat data/file"), "old")

    def test_deleted_copy_is_never_promoted_and_is_fetched_again(self):
        shell(self.standby, "btrfs subvolume delete .sitegate/snapshots/*/*")
        self.assertEqual((self.standby.run("role"), self.primary.run("peer")), ("detached", "0"))
        self.assertEqual([self.standby.attempt(verb).returncode for verb in ("drain", "rejoin")], [1, 3])
        self.standby.copy()
        self.assert_equal_data()

    def test_full_primary_gives_up_only_snapshots_that_hold_room(self):
        shell(self.primary, "head -c 60M /dev/zero >data/log")
        self.standby.run("follow")
        shell(self.primary, "cat /dev/zero >.sitegate/filler 2>&- || true; sync -f .; touch -d @1 ../run/followed")
        self.primary.run("upkeep")
        self.assertIn(*snapshots(self.standby), snapshots(self.primary))
        shell(self.primary, "rm data/log")
        self.primary.run("upkeep")
        shell(self.primary, "timeout 100 btrfs subvolume sync .; sync -f .; head -c 30M /dev/zero >data/new")
        self.assertEqual(self.standby.attempt("follow").returncode, 3)
        self.standby.copy()
        self.assert_equal_data()

    def test_bandwidth_slows_the_transfer_and_is_validated(self):
        self.primary.answer.write_text(f"export RECIPE_BANDWIDTH=0.5MB; {self.primary.answer.read_text()}")
        shell(self.primary, "head -c 1M /dev/urandom >data/large")
        began = time.monotonic()
        self.standby.run("follow")
        self.assertGreater(time.monotonic() - began, 1.7)
        self.assert_equal_data()
        for text in ("1.2.3M", "10", "0M"):
            self.primary.variables["RECIPE_BANDWIDTH"] = text
            self.assertIn("bandwidth", self.primary.attempt("check").stderr)

    def test_hand_back_leaves_an_ordinary_subvolume_at_both_sites(self):
        for site, role in ((self.primary, "holder"), (self.standby, "other")):
            site.run("hand-back", role)
            shell(site, "touch data/new; test ! -e .sitegate")
        self.assert_equal_data()


if __name__ == "__main__":
    enter_namespaces()
    unittest.main()
