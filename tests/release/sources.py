"""What the check reads from source code: the client crates' API, and the recorded bytes of the wire."""

import subprocess
from pathlib import Path

from builds import HERE, LAST_RELEASE, ROOT, Build, git, released
from formation import expect

CRATES = ("sitegate_client", "sitegate_fence_client", "tokio")


def compiles(directory: Path, build: Build) -> None:
    """Type-checks client.rs and the release's example against the libraries of `build`, as a user's package would see them."""
    directory.mkdir()
    example = directory / "replicated.rs"
    example.write_text(released("crates/client/examples/replicated.rs"))
    libraries = [f"--extern={crate}={build.libraries[crate]}" for crate in CRATES]
    libraries += [f"-Ldependency={path}" for path in {library.parent for library in build.libraries.values()}]
    for program in (HERE / "client.rs", example):
        command = ["rustc", "--edition=2024", "--emit=metadata", f"--out-dir={directory}", *libraries, str(program)]
        done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True)
        expect(done.returncode == 0, f"{program.name} does not compile:\n{done.stderr}")


def wire_is_recorded() -> None:
    """`cargo test` holds the code to these files, for rare messages too. This holds the files to the release."""
    files = git("ls-tree", "-r", "--name-only", LAST_RELEASE, "crates/member/tests/golden").split()
    versions = [file for file in files if Path(file).name.startswith("version-")]
    expect(versions, "cannot find the recorded wire of the last release")
    for file in versions:
        kept = (ROOT / file).read_text().splitlines() if (ROOT / file).exists() else []
        changed = [line.split(":")[0] for line in released(file).splitlines() if not line.startswith("#") and line not in kept]
        expect(not changed, f"the wire has changed without a new version: {', '.join(changed)} in {file}")
