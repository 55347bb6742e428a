"""The options that several modules share. `module_utils/cli.py` implements them."""


class ModuleDocFragment:
    DOCUMENTATION = r"""
options:
  executable:
    description: The C(sitegate) program.
    type: path
    default: sitegate
  config:
    description: The configuration directory of a named instance, such as C(/etc/sitegate/instances/shop).
    type: path
  member:
    description: Connect to this C(HOST[:PORT]) over TLS. By default, the module connects to the member on the managed host.
    type: str
  cert:
    description: The certificate for O(member). By default, the one in C(~/.config/sitegate).
    type: path
  key:
    description: The file with the private key. By default, the one beside O(cert).
    type: path
  ca:
    description: The CA certificate. By default, C(ca.pem) beside O(cert).
    type: path
attributes:
  check_mode:
    description: Predicts the result without changing anything.
    support: full
  diff_mode:
    description: Shows what has changed, or would change.
    support: full
"""

    COMMAND = r"""
options:
  reason:
    description: The reason to record in the journal.
    type: str
    default: Ansible
  timeout:
    description: Seconds to wait for each command. A timeout does not cancel a recorded request.
    type: int
    default: 300
"""
