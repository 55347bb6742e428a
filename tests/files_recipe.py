"""The verbs of the recipe `files` on real directories. Needs root, rsync and setfacl: python3 -m tests.files_recipe"""

import os
import shutil
import sqlite3
import subprocess
import tempfile
import time
import unittest
from pathlib import Path

from lab import ROOT
from lab.rig.copied_files import DATA_SET, Site, enter_namespaces
from lab.rig.machine import until


def write(site, **files):
    for name, text in files.items():
        path = site.data / name.replace("__", "/")
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)


def reboot(site):
    shutil.rmtree(site.variables["SITEGATE_RUN"])
    os.mkdir(site.variables["SITEGATE_RUN"])


def contents(directory):
    paths = (path for path in directory.rglob("*") if path.is_file())
    named = {str(path.relative_to(directory)).replace("/", "__"): path for path in paths}
    return {name: path.read_text() for name, path in named.items() if not name.startswith(".sitegate")}


class FilesRecipe(unittest.TestCase):
    def setUp(self):
        self.home = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.primary, self.standby = Site(self.home / "primary"), Site(self.home / "standby")
        write(self.primary, old="old")
        self.primary.promote()
        self.daemon = None
        self.serve(self.primary)
        self.follow()

    def follow(self):
        self.primary.run("position")
        self.standby.run("follow")

    def copy(self):
        self.standby.variables["SITEGATE_DATA_SET"] = DATA_SET
        self.primary.run("position")
        for words in (["fetch"], ["keep", f"{self.standby.data}.diverged-1"], ["copy"]):
            self.standby.run(*words)
        return self.standby.own / "diverged-1"

    def mount(self, path, kind="tmpfs"):
        path.mkdir(exist_ok=True)
        subprocess.run(["mount", "-t", kind, "-o", "size=1m", "volume", path], check=True)
        self.addCleanup(subprocess.run, ["umount", "--quiet", path], check=False)

    def assert_fails(self, site, verb, words):
        done = site.attempt(verb)
        self.assertEqual(done.returncode, 1)
        self.assertIn(words, done.stderr.splitlines()[-1])

    def come_to_rest(self):
        until("the standby rests", lambda: self.primary.run("position") and self.standby.run("follow") == "rests", 30)

    def test_the_position_stands_still_until_a_file_changes(self):
        Path(self.primary.variables["SITEGATE_RUN"], "serves").touch()
        before = self.primary.run("observe")
        self.assertEqual(self.primary.run("observe"), before)
        os.chmod(self.primary.data / "old", 0o600)
        self.assertGreater(int(self.primary.run("observe").split()[1]), int(before.split()[1]))

    def test_a_standby_at_rest_asks_only_for_its_own_damage(self):
        write(self.primary, folder__photo="photo")
        self.come_to_rest()
        shutil.rmtree(self.standby.data / "folder")
        write(self.standby, old="OLD", stray="")
        self.standby.run("follow", "quiet")
        self.assertEqual(contents(self.standby.data), contents(self.primary.data))
        self.come_to_rest()
        self.daemon.kill()
        self.daemon.wait()
        self.assertEqual(self.standby.run("follow", "quiet"), "rests")
        (self.standby.data / "old").unlink()
        self.assertEqual(self.standby.attempt("follow", "quiet").returncode, 1)
        self.assertEqual((self.standby.own / "copied").read_text(), "none 0\n")

    def test_a_former_primary_needs_no_file_compared(self):
        self.primary.run("demote")
        self.standby.run("follow")
        self.primary, self.standby = self.standby, self.primary
        self.primary.promote()
        self.serve(self.primary)
        self.standby.run("rejoin")
        (self.home / "rsync").write_text(f'#!/bin/sh\ntee -a {self.home}/listed | {shutil.which("rsync")} "$@"\n')
        (self.home / "rsync").chmod(0o755)
        self.standby.variables["PATH"] = f"{self.home}:{os.environ['PATH']}"
        write(self.primary, new="new")
        self.follow()
        self.assertEqual((self.home / "listed").read_text().split("\0"), ["./.sitegate", "./new", ""])

    def test_a_walk_that_takes_too_long_leaves_the_comparison_to_rsync(self):
        self.primary.variables["SITEGATE_WALK_WITHIN_MS"] = "0"
        write(self.primary, new="new")
        self.follow()
        self.assertEqual((contents(self.standby.data), self.standby.run("follow")), (contents(self.primary.data), ""))

    def test_a_pair_copies_while_either_site_has_an_old_release(self):
        for number, old in enumerate((self.primary, self.standby)):
            old.recipe = ROOT / "tests/recipe-files-0.3.0"
            self.primary.run("position")
            for name in ("first", "second"):
                write(self.primary, **{f"{name}{number}": name})
                self.follow()
                self.assertEqual(contents(self.standby.data), contents(self.primary.data))
            del old.recipe

    def test_the_index_shows_no_private_name(self):
        for mode, expected in ((0o755, 0o444), (0o700, 0o440)):
            self.primary.data.chmod(mode)
            self.primary.run("position")
            self.assertEqual({it.stat().st_mode & 0o777 for it in (self.primary.own / "index-1").iterdir()}, {expected})

    def test_patterns_leave_out_what_they_do_in_rsync(self):
        names = ("a", "a.tmp", "d__a", "d__e__a", "d__e__b.tmp", "cd__a", "v1", "vx", "s*r", "star", "b\\s", "]")
        write(self.primary, **dict.fromkeys(names, ""))
        patterns = "a /a d/a /d/*/a d/** **/a /**/a **.tmp *.tmp e/ a/ d/*** */a ?/e v[0-9] v[![:digit:]] s\\*r s*r b\\s []] d**a /*/ ["
        for pattern in patterns.split():
            with self.subTest(pattern):
                plain = self.home / "plain"
                subprocess.run(["rsync", "-a", "--delete-excluded", f"--filter=- {pattern}", f"{self.primary.data}/", plain], check=True)
                for site in (self.primary, self.standby):
                    site.variables["RECIPE_EXCLUDE"] = pattern
                self.come_to_rest()
                # The pass that repairs this has only the walks to go by.
                for name in contents(self.standby.data):
                    (self.standby.data / name.replace("__", "/")).unlink()
                self.follow()
                self.assertEqual(contents(self.standby.data), contents(plain))

    def test_a_link_of_another_user_is_named(self):
        (link := self.home / "current").symlink_to(self.primary.data)
        self.primary.variables["SITEGATE_DIRECTORY"] = str(link)
        self.assertEqual(self.primary.run("advise"), "")
        os.lchown(link, 1234, 1234)
        self.assertIn(f"the link {link} does not belong to root", self.primary.run("advise"))

    def test_a_copy_keeps_only_the_files_that_differ(self):
        self.assertFalse(self.copy().exists())
        write(self.primary, changed="theirs", new="new")
        write(self.standby, changed="ours", folder__own="own")
        kept = self.copy()
        self.assertEqual(contents(self.standby.data), contents(self.primary.data))
        self.assertEqual(contents(kept), {"other__changed": "ours", "other__folder__own": "own"})
        self.assertEqual((kept / ".sitegate-note").read_text(), "2 files\n")
        self.assertEqual(self.standby.own.stat().st_mode & 0o777, 0o700)

    def test_a_hand_back_removes_what_a_killed_verb_has_left(self):
        for name in ("stamp.new", "listing-1.new", "id"):
            (self.primary.own / name).touch()
        self.primary.run("hand-back", "holder")
        self.assertFalse(self.primary.own.exists())

    def test_acls_and_extended_attributes_are_copied(self):
        subprocess.run(["setfacl", "--modify=user:1234:rw", self.primary.data / "old"], check=True)
        os.setxattr(self.primary.data / "old", "user.origin", b"scanner")
        self.follow()
        for name in ("system.posix_acl_access", "user.origin"):
            self.assertEqual(os.getxattr(self.standby.data / "old", name), os.getxattr(self.primary.data / "old", name))

    def test_a_promotion_undoes_only_unconfirmed_deletions(self):
        write(self.primary, confirmed="1", folder__missed="2")
        for path in (self.primary.data, self.primary.data / "folder"):
            os.chown(path, 1234, 1234)
        self.follow()
        (self.primary.data / "confirmed").unlink()
        self.follow()
        shutil.rmtree(self.primary.data / "folder")
        write(self.primary, old="replaced")
        self.follow()
        self.assertEqual(list(contents(self.standby.own / "removed").values()), ["2"])
        self.standby.run("drain")
        self.assertEqual(contents(self.standby.data), {"old": "replaced", "folder__missed": "2"})
        self.assertEqual({path.stat().st_uid for path in (self.standby.data, self.standby.data / "folder")}, {1234})

    def test_a_deletion_is_confirmed_at_last_although_files_keep_vanishing(self):
        (self.primary.data / "old").unlink()
        # A real race cannot be had in every pass, so this rsync only claims one.
        (self.home / "rsync").write_text(f'#!/bin/sh\n{shutil.which("rsync")} "$@" && exit 24\n')
        (self.home / "rsync").chmod(0o755)
        self.standby.variables["PATH"] = f"{self.home}:{os.environ['PATH']}"
        for text in "ab":
            write(self.primary, other=text)
            self.follow()
        self.assertEqual(list(contents(self.standby.own / "removed").values()), ["old"])
        for _ in range(40):
            self.primary.run("position")
        write(self.primary, other="c")
        self.follow()
        self.assertEqual(contents(self.standby.own / "removed"), {})

    def test_a_file_system_without_acls_names_the_setting(self):
        self.mount(self.standby.data, "ramfs")
        (self.standby.data / ".sitegate-id").write_text(DATA_SET)
        self.follow()
        subprocess.run(["setfacl", "--modify=user:1234:rw", self.primary.data / "old"], check=True)
        self.primary.run("position")
        self.assert_fails(self.standby, "follow", 'acls = "no"')
        self.standby.variables["RECIPE_ACLS"] = "no"
        self.follow()

    def test_a_move_undoes_no_deletion(self):
        (self.primary.data / "old").rename(self.primary.data / "new")
        self.primary.run("demote")
        self.follow()
        self.standby.run("drain")
        self.assertEqual(contents(self.standby.data), {"new": "old"})

    def test_the_first_primary_answers_its_successor_before_a_pass(self):
        self.primary.run("demote")
        self.standby.promote()
        # It asks the only daemon, which is the former primary's.
        self.assertEqual(self.standby.run("peer"), "0")

    def test_another_data_set_is_not_copied(self):
        (self.primary.data / ".sitegate-id").write_text("43\n")
        write(self.primary, secret="secret")
        for verb in ("follow", "fetch"):
            self.assert_fails(self.standby, verb, "its own key")
        self.assertEqual(contents(self.standby.data), {"old": "old"})

    def test_a_lost_volume_stops_the_copying(self):
        self.mount(volume := self.primary.data / "mail box")
        (volume / "letter").write_text("letter")
        self.follow()
        subprocess.run(["umount", volume], check=True)
        # The primary has not noticed yet.
        (self.standby.data / "mail box/letter").touch()
        for _ in range(3):
            self.standby.run("follow")
        self.assert_fails(self.primary, "position", "mail box is no longer mounted")
        self.assert_fails(self.standby, "follow", "mail box is no longer mounted")
        self.assertEqual(contents(self.standby.data), {"old": "old", "mail box__letter": "letter"})

    def test_an_emptied_source_leaves_the_copy(self):
        (self.primary.data / "old").unlink()
        self.standby.run("follow")
        self.primary.run("position")
        self.assert_fails(self.standby, "follow", "directory is empty")
        self.assertEqual(contents(self.standby.data), {"old": "old"})

    def test_the_position_survives_a_deploy_but_not_another_directory(self):
        before = int(self.primary.run("position"))
        shutil.rmtree(self.primary.own)
        (self.primary.data / ".sitegate-id").unlink()
        self.assertEqual(int(self.primary.run("position")), before + 1)
        self.follow()
        self.mount(self.primary.data)
        self.assert_fails(self.primary, "position", "not the directory that was promoted")
        self.assert_fails(self.standby, "follow", "is not mounted")

    def test_the_position_survives_a_full_disk(self):
        self.mount(self.primary.data)
        (self.primary.data / ".sitegate-id").write_text(DATA_SET)
        self.primary.promote()
        with self.assertRaises(OSError):
            write(self.primary, upload="x" * 2**20)
        self.assertEqual(self.primary.run("position"), "2")
        write(self.primary, upload="")
        self.assertEqual(self.primary.run("position"), "3")

    def test_a_primary_that_has_crashed_destroys_no_file(self):
        write(self.primary, old="")
        reboot(self.primary)
        # The standby fails to reach the directory once, and then finds it before its promotion.
        self.primary.own.rename(self.home / "away")
        self.assert_fails(self.standby, "follow", "is not mounted")
        (self.home / "away").rename(self.primary.own)
        self.standby.run("follow")
        self.primary.promote()
        self.assertEqual(self.standby.attempt("rejoin").returncode, 3)
        self.follow()
        self.assertEqual([contents(it) for it in self.standby.own.glob("diverged-*")], [{"other__old": "old"}])
        self.standby.run("rejoin")

    def swap(self):
        """Promotes the standby, without telling the primary."""
        self.primary, self.standby = self.standby, self.primary
        reboot(self.standby)
        self.primary.promote()
        self.serve(self.primary)

    def serve(self, site):
        if self.daemon:
            self.daemon.kill()
            self.daemon.wait()
        self.daemon = self.enterContext(site.serve())
        self.addCleanup(self.daemon.kill)

    def use_small_volume(self):
        self.mount(self.standby.data)
        (self.standby.data / ".sitegate-id").write_text(DATA_SET)
        write(self.primary, **{f"albums__{number}": "x" * 100_000 for number in range(6)})
        self.follow()

    def test_a_primary_that_has_forgotten_a_copied_change_finds_its_standby_ahead(self):
        serial = (self.primary.own / "serial").read_text()
        write(self.primary, new="new")
        self.follow()
        self.serve(self.standby)
        self.assertEqual(self.primary.run("compare"), "follows")
        (self.primary.own / "serial").write_text(serial)
        self.assertEqual(self.primary.run("compare"), "ahead")

    def test_only_files_that_never_arrived_are_restored(self):
        write(self.primary, page="draft", secret="private", excluded__moved="moved")
        self.standby.variables["RECIPE_EXCLUDE"] = "/excluded"
        # What has changed within a tick of the kernel's clock before a walk may be newer than that walk.
        until("the clock has ticked", lambda: time.time() > (self.primary.data / "excluded/moved").stat().st_ctime + 0.01, 5)
        self.follow()
        (self.primary.data / "excluded").rename(self.primary.data / "album")
        write(self.primary, inbox__lost="lost", emptied="", both="ours")
        os.chown(self.primary.data / "inbox", 1234, 1234)
        self.swap()
        write(self.primary, page="a day of work", both="theirs")
        (self.primary.data / "secret").unlink()
        kept = self.copy()
        self.assertEqual(contents(kept / "missing"), {"inbox__lost": "lost", "album__moved": "moved"})
        self.assertEqual(contents(kept / "other"), {"page": "draft", "secret": "private", "emptied": "", "both": "ours"})
        write(self.primary, album__moved="newer")
        before = contents(self.primary.data)
        self.serve(self.standby)
        self.primary.run("restore")
        self.assertEqual(contents(self.primary.data), before | {"inbox__lost": "lost"})
        self.assertEqual((self.primary.data / "inbox").stat().st_uid, 1234)

    def test_a_standby_follows_a_rename_that_does_not_fit_twice(self):
        self.use_small_volume()
        (self.primary.data / "albums").rename(self.primary.data / "renamed")
        self.primary.run("position")
        self.assertEqual(self.standby.attempt("follow").returncode, 3)
        self.assertEqual(len(contents(self.standby.data / "albums")), 6)
        self.standby.run("rejoin")
        self.follow()
        self.assertEqual(contents(self.standby.data), contents(self.primary.data))

    def test_a_standby_follows_a_change_of_a_file_that_does_not_fit_twice(self):
        self.use_small_volume()
        shutil.rmtree(self.primary.data / "albums")
        for letter in "ab":
            write(self.primary, large=letter * 600_000)
            self.primary.run("position")
            self.assertEqual(self.standby.attempt("follow").returncode, 3)
            if self.standby.attempt("rejoin").returncode != 0:
                self.standby.run("rejoin")
            self.assertEqual(contents(self.standby.data), contents(self.primary.data))

    def test_nothing_is_deleted_for_files_that_would_not_fit(self):
        self.use_small_volume()
        (self.primary.data / "albums").rename(self.primary.data / "renamed")
        write(self.primary, large="x" * 600_000)
        self.primary.run("position")
        for verb in ("follow", "rejoin"):
            self.assert_fails(self.standby, verb, "this site has room for")
        self.assertEqual(len(contents(self.standby.data / "albums")), 6)

    def test_a_former_primary_without_room_keeps_only_what_it_alone_has(self):
        self.use_small_volume()
        self.swap()
        self.copy()
        self.follow()
        write(self.primary, lost="lost")
        self.swap()
        (self.primary.data / "albums").rename(self.primary.data / "renamed")
        with self.assertRaisesRegex(RuntimeError, "no room for both"):
            self.copy()
        self.standby.run("copy")
        self.assertEqual(contents(self.standby.data), contents(self.primary.data))
        self.assertEqual(contents(self.standby.own / "diverged-1"), {"missing__lost": "lost"})

    def test_a_fence_or_a_clean_reboot_is_no_crash(self):
        self.primary.run("kill")
        self.primary.promote()
        self.primary.run("demote")
        reboot(self.primary)
        self.primary.promote()
        self.assertEqual(self.standby.attempt("rejoin").returncode, 0)

    def test_a_standby_that_has_crashed_in_a_pass_returns_to_its_synced_files(self):
        write(self.standby, old="", **{".sitegate__removed__last__old": "old"})
        reboot(self.standby)
        self.standby.run("drain")
        self.assertEqual(contents(self.standby.data), {"old": "old"})

    def test_volumes_below_the_directory_are_listed(self):
        self.mount(volume := self.primary.data / "box 1")
        self.assertEqual(self.primary.run("directories"), str(volume))

    def test_a_number_that_means_another_account_fails_the_check(self):
        for site, accounts in ((self.primary, {"forge": 901}), (self.standby, {"other": 901, "forge": 902})):
            passwd = site.data.with_name("passwd")
            passwd.write_text("".join(f"{name}:x:{number}:0::/:\n" for name, number in {"root": 0, **accounts}.items()))
            site.prefix = ["unshare", "--mount", "sh", "-c", 'mount --bind "$0" /etc/passwd && exec "$@"', str(passwd)]
        self.follow()
        self.standby.run("check")
        os.chown(self.primary.data / "old", 901, 0)
        self.follow()
        self.assert_fails(self.standby, "check", "the user 901 is forge at the primary, and other here")
        self.standby.variables["RECIPE_OWNERS"] = "numbers"
        self.standby.run("check")

    def test_excluded_files_stay_at_their_site(self):
        self.standby.variables |= {"RECIPE_EXCLUDE": "/my cache, *.tmp\n", "RECIPE_BANDWIDTH": "10M"}
        write(self.primary, **{"my cache__page": "", "a.tmp": "", "cache": "kept"})
        write(self.standby, **{"b.tmp": "own"})
        self.standby.run("check")
        self.follow()
        self.assertEqual(contents(self.standby.data), {"old": "old", "cache": "kept", "b.tmp": "own"})

    def test_a_live_database_is_named(self):
        write(self.primary, **{"Thumbs.db": "pictures"})
        self.assertNotIn("live database", self.primary.run("advise"))
        sqlite3.connect(self.primary.data / "app.db").execute("CREATE TABLE t (n)").connection.close()
        self.assertIn("app.db belongs to a live database", self.primary.run("advise"))

    def test_repositories_and_maildirs_are_named_once(self):
        for folder in ("a.git/objects", "a.git/refs", "b/.git/objects", "b/.git/refs", "mail/cur", "mail/new", "mail/tmp", "icons/cur"):
            (self.primary.data / folder).mkdir(parents=True)
        for folder in ("a.git", "b/.git", "icons"):
            (self.primary.data / folder / "HEAD").touch()
        advice = self.primary.run("advise")
        self.assertEqual([advice.count(it) for it in ("git repository", "mail/cur/ belongs to a Maildir", "icons")], [1, 1, 0])


if __name__ == "__main__":
    enter_namespaces()
    unittest.main()
