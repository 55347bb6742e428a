#!/usr/bin/env python3
"""Builds all packages, and checks them with the tools of the distributions: python3 tests/package_files.py --programs DIR

Installs nothing on this machine. The checks that need a scratch root need root, and are skipped without it. The lab's suite `packages`
tests upgrades and removal under systemd.
"""

import argparse
import gzip
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path
from xml.etree import ElementTree

ROOT = Path(__file__).resolve().parent.parent
PROGRAMS = {
    "sitegate",
    "sitegated",
    "sitegate-arbitrator",
    "sitegate-deputy",
    "sitegate-fenced",
    "sitegate-postgres",
    "sitegate-replica",
    "sitegate-runnable",
}
FORMATION = 'formation = "acme"\n' + "".join(
    f'[[member]]\nid = {number}\nname = "{name}"\nrole = "{role}"\naddress = "127.0.0.{number}"\n'
    for number, (name, role) in enumerate((("paris", "site"), ("lyon", "site"), ("tiebreak", "arbitrator")), 1)
)
MEMBER = 'name = "tiebreak"\n[tls]\nca = "ca.pem"\ncert = "tiebreak.pem"\nkey = "tiebreak.key"\n'
needs_root = unittest.skipUnless(os.geteuid() == 0, "needs root")


def attempt(*command, **options):
    return subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=1800, **options)


def run(*command, **options):
    done = attempt(*command, **options)
    if done.returncode != 0:
        raise AssertionError(f"{' '.join(map(str, command))}: exit {done.returncode}\n{done.stdout}")
    return done.stdout


def build(*words, **options):
    return attempt(sys.executable, "-B", ROOT / "packaging/build.py", *words, **options)


def copy_with_libraries(program, root):
    for file in (program, *re.findall(r"(/\S+) \(0x", run("ldd", program))):
        (to := root / file.lstrip("/")).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(file, to)


class Packages(unittest.TestCase):
    programs: Path

    @classmethod
    def setUpClass(cls):
        cls.scratch = Path(cls.enterClassContext(tempfile.TemporaryDirectory(prefix="sitegate-packages-")))
        cls.out = cls.scratch / "the packages"
        # GnuPG and Debian's rpm keep their keys in the home directory.
        cls.home = os.environ | {"HOME": str(cls.scratch), "GNUPGHOME": str(cls.scratch / "gnupg")}
        (cls.scratch / "gnupg").mkdir(mode=0o700)
        cls.addClassCleanup(run, "gpgconf", "--kill", "gpg-agent", env=cls.home)
        run("gpg", "--batch", "--passphrase=", "--quick-generate-key", "sitegate test", "rsa2048", "sign", env=cls.home)
        run("gpg", "--armor", f"--output={cls.scratch}/key.asc", "--export", env=cls.home)
        built = build("--programs", cls.programs, "--out", cls.out, "--quick", "--sign", "sitegate test", env=cls.home, umask=0o077)
        assert built.returncode == 0, built.stdout
        cls.version = run(cls.programs / "sitegate", "--version")
        cls.tree = cls.scratch / "tree"
        for name in ("sitegate", "sitegate-booth"):
            run("dpkg-deb", "--extract", cls.file(f"{name}_*.deb"), cls.tree)

    @classmethod
    def file(cls, pattern):
        (file,) = cls.out.glob(pattern)
        return file

    def test_lintian_finds_no_error_or_warning(self):
        run("lintian", "--allow-root", "--fail-on=error,warning", *self.out.glob("*.deb"))

    def test_rpmlint_finds_no_error(self):
        (self.scratch / ".rpmmacros").write_text(f"%_dbpath {self.scratch}/keys\n")
        run("rpmkeys", "--import", self.scratch / "key.asc", env=self.home)
        report = run("rpmlint", *self.out.glob("*.rpm"), env=self.home)
        self.assertRegex(report, r"3 packages .* 0 errors")

    def test_the_metadata_has_an_upgradable_version_the_libraries_and_no_address(self):
        version = run("dpkg-deb", "--field", self.file("sitegate_*.deb"), "Version").strip()
        run("dpkg", "--compare-versions", version, "gt", "0.7.0")
        self.assertRegex(run("dpkg-deb", "--field", self.file("sitegate_*.deb"), "Depends"), r"libc6 \(>= 2\.\d+\), libgcc-s1")
        self.assertIn("libc.so.6(GLIBC_2.", run("rpm", "-qp", "--requires", self.file("sitegate-[0-9]*.rpm"), env=self.home))
        for file in (*self.out.glob("*.deb"), *self.out.glob("*.rpm")):
            query = ("dpkg-deb", "--field") if file.suffix == ".deb" else ("rpm", "-qpi", "--changelog")
            self.assertNotRegex(run(*query, file, env=self.home), r"@|://")

    def page(self, name):
        (file,) = self.tree.glob(f"usr/share/man/man?/{name}.?.gz")
        return gzip.decompress(file.read_bytes()).decode().replace("\\-", "-")

    def test_every_command_and_option_has_its_man_page(self):
        for program in (self.tree / "usr/sbin").iterdir():
            self.assertIn(".SH SYNOPSIS", self.page(program.name))
        # The completions are made from the parser, and the pages from the help.
        script = (self.tree / "usr/share/bash-completion/completions/sitegate").read_text()
        cases = re.findall(r'(?m)^ {8}(sitegate\w*)\)\n +opts="(.*)"', script)
        self.assertGreater(len(cases), 50)
        for case, words in cases:
            name = case.replace("__subcmd__", "-").replace("__", "-")
            if not re.search(r"-help\b", name):
                page = self.page(name)
                self.assertEqual([word for word in words.split() if word.startswith("--") and word not in page], [], name)

    def test_every_key_of_the_reference_is_in_the_man_page_of_its_file(self):
        sections = dict(re.findall(r"(?ms)^## (\w+\.toml)\n(.*?)(?=^## )", (ROOT / "docs/configuration.md").read_text()))
        self.assertEqual(set(sections), {"formation.toml", "member.toml", "fenced.toml"})
        for name, text in sections.items():
            for key in re.findall(r"(?m)^\| `([a-z-]+)`", text):
                self.assertIn(key, self.page(name))
        self.assertIn("authfile-is-enough", self.page("booth.toml"))

    def test_bash_completes_a_command(self):
        line = 'source "$0"; COMP_WORDS=(sitegate gra) COMP_CWORD=1; _sitegate sitegate gra sitegate; echo "${COMPREPLY[@]}"'
        self.assertEqual(run("bash", "-c", line, self.tree / "usr/share/bash-completion/completions/sitegate"), "grant\n")

    def test_the_firewalld_service_has_the_port_of_the_members(self):
        service = ElementTree.parse(self.tree / "usr/lib/firewalld/services/sitegate.xml")
        self.assertEqual([port.attrib for port in service.iter("port")], [{"protocol": "tcp", "port": "9929"}])

    def test_the_firewalld_service_of_booth_stays(self):
        service = ElementTree.parse(self.tree / "usr/lib/firewalld/services/booth.xml")
        self.assertEqual([(port.get("protocol"), port.get("port")) for port in service.iter("port")], [("tcp", "9929"), ("udp", "9929")])
        self.assertIn("/usr/lib/firewalld/services/booth.xml", run("rpm", "-qlp", self.file("sitegate-booth-*.rpm"), env=self.home))

    @needs_root
    def test_rpm_installs_into_a_scratch_root_and_the_programs_run_there(self):
        root = self.scratch / "root"
        # What the packages require, in place of a distribution.
        for program in ("/bin/sh", shutil.which("systemd-sysusers"), shutil.which("rm")):
            copy_with_libraries(program, root)
        copy_with_libraries(str(self.programs / "sitegate-runnable"), root)
        (root / "dev").mkdir()
        (root / "dev/null").touch()
        rpm = ("rpm", "--root", root, "--dbpath=/var/lib/rpm", "--nodeps", "--nosignature")
        files = self.file("sitegate-[0-9]*.rpm"), self.file("sitegate-booth-*.rpm")
        self.assertNotIn("warning", run(*rpm, "--install", *files))
        run(*rpm, "--verify", "sitegate", "sitegate-booth")
        self.assertRegex((root / "etc/passwd").read_text(), r"(?m)^sitegate:")
        self.assertEqual(run("chroot", root, "/usr/sbin/sitegate", "--version"), self.version)
        for name in (*PROGRAMS, "booth"):
            self.assertIn(f"Usage: {name}", run("chroot", root, f"/usr/sbin/{name}", "--help"))
        self.configure(root)
        self.assertIn("initialized", run("chroot", root, "/usr/sbin/sitegate", "init"))
        run(*rpm, "--erase", "sitegate", "sitegate-booth")
        self.assertEqual(list(root.glob("usr/**/sitegate*")), [])

    def configure(self, root):
        """Writes the files of the arbitrator `tiebreak`."""
        directory, pki = root / "etc/sitegate", Path(tempfile.mkdtemp(dir=self.scratch)) / "pki"
        (directory / "formation.toml").write_text(FORMATION)
        (directory / "member.toml").write_text(MEMBER)
        run(self.programs / "sitegate", "pki", "init", "--formation", directory / "formation.toml", "--out", pki)
        shutil.copytree(pki / "tiebreak", directory, dirs_exist_ok=True)
        directory.chmod(0o755)

    @needs_root
    def test_the_image_runs_the_arbitrator_as_its_user(self):
        image = f"oci-archive:{self.file('sitegate-arbitrator-*.oci.tar')}"
        run("skopeo", "--insecure-policy", "copy", image, f"oci:{self.scratch}/layout:copy")
        run("umoci", "unpack", "--image", f"{self.scratch}/layout:copy", self.scratch / "bundle")
        process, root = json.loads((self.scratch / "bundle/config.json").read_text())["process"], self.scratch / "bundle/rootfs"
        user = process["user"]["uid"], process["user"]["gid"]
        self.assertNotIn(0, user)
        self.configure(root)
        os.chown(root / "etc/sitegate/tiebreak.key", *user)
        (root / "proc").mkdir()
        # The daemon is in namespaces of its own, and ends with them.
        script = """
            mount -t proc proc "$root/proc"; ip link set lo up
            inside() { chroot --userspec="$user" "$root" "$@"; }
            inside "$@" init
            inside "$@" &
            for _ in $(seq 600); do inside /usr/sbin/sitegate status --json >"$root/status" && exit; sleep 0.1; done
            exit 1
        """
        variables = os.environ | {"root": str(root), "user": "{}:{}".format(*user)}
        run("unshare", "--mount", "--net", "--pid", "--fork", "--kill-child", "sh", "-ec", script, "sh", *process["args"], env=variables)
        self.assertEqual(json.loads((root / "status").read_text())["member"], "tiebreak")

    def test_the_tarball_has_what_cargo_installs_and_its_playground_runs_outside_a_checkout(self):
        metadata = subprocess.check_output(["cargo", "metadata", "--no-deps", "--format-version=1"], cwd=ROOT)
        (package,) = (package for package in json.loads(metadata)["packages"] if package["name"] == "sitegate")
        installed = {target["name"] for target in package["targets"] if target["kind"] == ["bin"] and "required-features" not in target}
        (prefix := self.scratch / "prefix").mkdir()
        run("tar", "-xf", self.file("*.tar.gz"), "--strip-components=1", "-C", prefix)
        self.assertEqual((installed, set(os.listdir(prefix / "sbin"))), (PROGRAMS, {*PROGRAMS, "fence_sitegate", "sitegate-patroni"}))
        run("sitegate", "playground", "--scenario", "move", cwd="/", env={"PATH": f"{prefix}/sbin:/usr/bin:/bin"})

    def test_the_notices_have_the_linked_libraries_and_not_those_of_the_tests(self):
        notices = run(sys.executable, "-B", "-c", "import notices; print(notices.text())", cwd=ROOT / "packaging")
        self.assertRegex(notices, r"(?m)^ring v[\d.]+: .*ISC")
        self.assertRegex(notices, r"(?m)^==== .*\brustls v")
        self.assertNotRegex(notices, r"(?m)^(stateright|sitegate-\w+) v")

    def test_bad_arguments_are_named_before_anything_is_built(self):
        for words, cause in (
            (["--formats", "deb,apk"], "unknown format 'apk'"),
            (["--package-version", "1-2"], "invalid version '1-2'"),
            (["--maintainer", "nobody"], "invalid maintainer 'nobody'"),
            (["--programs", self.scratch], "lacks sitegate, "),
            (["--out", self.file("*.tar.gz")], "File exists"),
        ):
            done = build("--out", self.out, *words)
            self.assertNotEqual(done.returncode, 0)
            self.assertIn(cause, done.stdout)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, epilog="Other arguments are for unittest, such as -k NAME.")
    parser.add_argument("--programs", type=Path, default=ROOT / "target/debug")
    options, rest = parser.parse_known_args()
    Packages.programs = options.programs.resolve()
    unittest.main(argv=[sys.argv[0], *rest])
