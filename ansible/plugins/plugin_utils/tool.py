"""Runs the `sitegate` command on the control node."""

from __future__ import annotations

import json
import subprocess
from dataclasses import dataclass
from typing import Any

from ..module_utils.cli import Failure, failure


@dataclass
class Tool:
    program: str

    def run(self, command: str, *arguments: object) -> str:
        line = [self.program, *command.split(), *map(str, arguments)]
        try:
            done = subprocess.run(line, stdin=subprocess.DEVNULL, capture_output=True, encoding="utf-8", check=False)
        except OSError as error:
            raise Failure(
                f"Cannot run {self.program} on the control node: {error.strerror}. Install it, or set sitegate_program."
            ) from error
        if done.returncode != 0:
            raise failure(f"sitegate {command}", done.returncode, done.stderr or done.stdout)
        return done.stdout

    def read(self, command: str, *arguments: object) -> Any:
        return json.loads(self.run(command, "--json", *arguments))
