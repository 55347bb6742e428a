"""Runs the `sitegate` command for a module."""

from __future__ import annotations

import json
import time
from collections.abc import Callable
from typing import Any

from ansible.module_utils.basic import AnsibleModule

Json = dict[str, Any]

# The options of the documentation fragments `connection` and `connection.command`.
CONNECTION: Json = {
    "executable": {"type": "path", "default": "sitegate"},
    "config": {"type": "path"},
    "member": {"type": "str"},
    "ca": {"type": "path"},
    "cert": {"type": "path"},
    "key": {"type": "path", "no_log": False},
}
COMMAND: Json = {**CONNECTION, "reason": {"type": "str", "default": "Ansible"}, "timeout": {"type": "int", "default": 300}}

# A member that has just started needs a moment to connect to the others.
QUORUM_WITHIN_S = 10
POLL_EVERY_S = 0.5
NAMES_SHOWN_MAX = 10


class Failure(Exception):
    """The module fails with this message. `code` is the exit code of the program that failed, if one did."""

    def __init__(self, text: str, code: int | None = None) -> None:
        super().__init__(text)
        self.code = code


class Sitegate:
    """The `sitegate` command, connected as the module's options say."""

    def __init__(self, module: AnsibleModule) -> None:
        self.module = module
        self.program = module.get_bin_path(module.params.get("executable") or "sitegate")

    def attempt(self, command: str, *arguments: str) -> tuple[int, str, str]:
        """Returns the exit code and both outputs. `command` may have several words."""
        options = self.module.params
        if not self.program:
            raise Failure(f"{options.get('executable') or 'sitegate'} is not installed on this host")
        place = [f"--{name}={options[name]}" for name in ("member", "ca", "cert", "key") if options.get(name)]
        environment = {"NO_COLOR": "1", **({"SITEGATE_CONFIG": options["config"]} if options.get("config") else {})}
        line = [self.program, *command.split(), *place, *arguments]
        return self.module.run_command(line, environ_update=environment, expand_user_and_vars=False, handle_exceptions=False)

    def run(self, command: str, *arguments: str) -> str:
        code, output, errors = self.attempt(command, *arguments)
        if code != 0:
            raise failure(f"sitegate {command}", code, errors or output)
        return output

    def read(self, command: str, *arguments: str) -> Any:
        return json.loads(self.run(command, "--json", *arguments))

    def change(self, command: str, *arguments: str) -> None:
        """Runs a command that changes the formation, and waits for it. Does nothing in check mode."""
        if not self.module.check_mode:
            self.run(command, f"--reason={self.module.params['reason']}", f"--timeout={self.module.params['timeout']}s", *arguments)

    def change_or_rehearse(self, command: str, *arguments: str) -> None:
        """In check mode, makes a dry run. A refusal is only a warning then, because earlier tasks have not had their effect."""
        self.change(command, *arguments)
        if self.module.check_mode:
            try:
                self.run(command, "--dry-run", f"--timeout={QUORUM_WITHIN_S}s", *arguments)
            except Failure as refusal:
                self.module.warn(f"In the formation's present state, {refusal}")

    def status_with_quorum(self, is_needed: Callable[[Json], bool] = lambda status: True) -> Json:
        """Without quorum, a member's view may be stale, and "nothing to change" would be a guess."""
        deadline = time.monotonic() + QUORUM_WITHIN_S
        while True:
            status = self.read("status")
            if has_quorum(status) or not is_needed(status):
                return status
            if time.monotonic() > deadline:
                cause = "has lost quorum" if status["standing"] == "voting" else f"does not vote ({status['standing_detail']})"
                raise Failure(f"{status['member']} {cause}, so its view may be stale. Nothing was changed; see `sitegate status`.")
            time.sleep(POLL_EVERY_S)


def has_quorum(status: Json) -> bool:
    voters = [member for member in status["members"] if member.get("membership", "voter") == "voter"]
    return status["standing"] == "voting" and 2 * sum(member["reachable"] for member in voters) > len(voters)


def holders(ticket: Json) -> list[str]:
    """A manual ticket can have several."""
    return ticket.get("holders") or ([ticket["holder"]] if ticket["holder"] else [])


def failure(command: str, code: int, output: str) -> Failure:
    return Failure(f"`{command}` exited with {code}: {output.strip()}", code)


def few(names: list[str]) -> str:
    more = len(names) - NAMES_SHOWN_MAX
    return ", ".join(names[:NAMES_SHOWN_MAX]) + (f" and {more} more" if more > 0 else "")


def run_module(work: Callable[[AnsibleModule], Json], options: Json, **constraints: Any) -> None:
    """Ends the module with the result of `work`, which must change nothing in check mode."""
    module = AnsibleModule(argument_spec=options, supports_check_mode=True, **constraints)
    try:
        result = work(module)
    except Failure as error:
        module.fail_json(msg=str(error), **({} if error.code is None else {"rc": error.code}))
    except OSError as error:
        module.fail_json(msg=str(error))
    if not (module._diff and result.get("changed")):
        result.pop("diff", None)
    module.exit_json(**result)
