"""Runs a shell command on a terminal, and types an answer at each password prompt.

    terminal.py COMMAND [ANSWER...]

The answer `^C` presses Ctrl-C. Exits with the command's code, or with 99 unless every answer was asked for and the echo is on afterwards.
"""

import contextlib
import os
import pty
import re
import subprocess
import sys
import termios

PROMPT = re.compile(rb"Password for sudo on \S+: $")


def main() -> int:
    command, *answers = sys.argv[1:]
    ours, theirs = pty.openpty()
    child = subprocess.Popen(["setsid", "--ctty", "--wait", "bash", "-ec", command], stdin=theirs, stdout=theirs, stderr=theirs)
    os.close(theirs)
    shown, is_as_expected = b"", True
    # The read fails once the command has closed the terminal.
    with contextlib.suppress(OSError):
        while chunk := os.read(ours, 4096):
            shown += chunk
            if PROMPT.search(shown):
                is_as_expected &= bool(answers)
                answer = answers.pop(0) if answers else "^C"
                os.write(ours, b"\x03" if answer == "^C" else f"{answer}\n".encode())
    sys.stdout.buffer.write(shown.replace(b"\r\n", b"\n"))
    code = child.wait()
    return code if is_as_expected and not answers and termios.tcgetattr(ours)[3] & termios.ECHO else 99


if __name__ == "__main__":
    sys.exit(main())
