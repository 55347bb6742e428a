"""The collection sets a formation up over ssh. `.ci/lint` installs Ansible into target/lint/bin."""

from lab.suite import HOST_NEEDS, PACKAGE, SSH_NEEDS, STACK, Ci, Suite
from lab.suites.ansible import main

SUITE = Suite(
    main.run,
    main.inside,
    [*main.SINGLE, *main.CLUSTER],
    [PACKAGE, STACK],
    HOST_NEEDS | SSH_NEEDS | {"ansible-playbook": ""},
    [Ci("set-up", "ansible", "--scenarios repeated,keys --package {package}")],
    whole=[f"--scenarios {','.join(names)}" for names in (main.SINGLE, main.CLUSTER)],
)
