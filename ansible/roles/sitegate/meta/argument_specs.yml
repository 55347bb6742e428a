---
argument_specs:
  main:
    short_description: Create a sitegate formation from the inventory, and keep it up to date
    description:
      - Installs the packages, creates the certificates, and starts the members. Later runs apply changes of members, tickets,
        certificates and packages while the tickets stay where they are.
      - Set C(sitegate_role), C(sitegate_member), C(sitegate_address) and C(sitegate_node) in the inventory, not in the play.
    options:
      sitegate_formation:
        description: The formation's name.
        type: str
        required: true
      sitegate_tickets:
        description: The tickets by name. Each has one of C(unit), C(pacemaker) and C(command), and optionally C(site), C(promoted),
          C(kill_is_enough), C(formation), C(member) and C(fenced).
        type: dict
        required: true
      sitegate_role:
        description: The host's role. By default, site.
        type: str
        choices: [site, arbitrator]
      sitegate_member:
        description: The host's member. By default, its short inventory name. The nodes of a cluster have the same one.
        type: str
      sitegate_address:
        description: Where the other members reach the host. By default, C(ansible_host) or its inventory name.
        type: list
        elements: str
      sitegate_node:
        description: The host's name in a Pacemaker cluster of several nodes. By default, its short inventory name.
        type: str
      sitegate_group:
        description: The inventory group with all hosts of the formation.
        type: str
        default: sitegate
      sitegate_packages:
        description: The directory on the control node with the packages of one version. If empty, you install the programs.
        type: str
        default: ""
      sitegate_program:
        description: The C(sitegate) program on the control node.
        type: str
        default: sitegate
      sitegate_directory:
        description: The directory on the control node for the CA and the bundles. By default, C(~/.local/share/sitegate/FORMATION).
        type: str
      sitegate_failover_within:
        description: The longest failover, such as C(30s). The timers follow from it.
        type: str
        default: ""
      sitegate_expire:
        description: The lease, such as C(90s), if no failover time is given. By default, C(12s), or C(60s) with Pacemaker or plans of your own.
        type: str
        default: ""
      sitegate_fence_within:
        description: How long fencing may take before the host is reset. By default, it depends on what is gated.
        type: str
        default: ""
      sitegate_formation_settings:
        description: Further keys of C(formation.toml).
        type: dict
        default: {}
      sitegate_member_settings:
        description: Further keys of the host's C(member.toml).
        type: dict
        default: {}
      sitegate_fenced_settings:
        description: Further keys of the host's C(fenced.toml).
        type: dict
        default: {}
      sitegate_any_host:
        description: Accept a host that has none of its member's addresses, as behind NAT.
        type: bool
        default: false
      sitegate_accept_reset:
        description: Accept a new unit whose crash could end in a reset of its host.
        type: bool
        default: false
      sitegate_accept_split_brain:
        description: Accept a new container that could run at two sites.
        type: bool
        default: false
      sitegate_operators:
        description: Users who get an operator's certificate.
        type: list
        elements: str
        default: [admin]
      sitegate_viewers:
        description: Users who get a read-only certificate.
        type: list
        elements: str
        default: []
      sitegate_revoked_users:
        description: Users whose certificates are revoked.
        type: list
        elements: str
        default: []
      sitegate_certificate_days:
        description: The lifetime of new member certificates. 0 selects five years.
        type: int
        default: 0
      sitegate_renew_days:
        description: A certificate with fewer days left is renewed.
        type: int
        default: 90
      sitegate_allow_removal:
        description: Remove the members and tickets that the inventory lacks. Otherwise the role stops if there are any.
        type: bool
        default: false
      sitegate_derive_again:
        description: Replace the derived timers, hooks and plans with those of the sitegate on the control node.
        type: bool
        default: false
      sitegate_allow_downgrade:
        description: Install packages that are older than the installed ones.
        type: bool
        default: false
      sitegate_readmit:
        description: Members that were reinstalled, and may vote again under a new identity.
        type: list
        elements: str
        default: []
      sitegate_timeout:
        description: Seconds to wait for each step.
        type: int
        default: 300
      sitegate_stable_seconds:
        description: How long the formation must stay healthy after a host's restart, before the next host's turn.
        type: int
        default: 10
      sitegate_tolerated_problems:
        description: Further problems that do not stop a rolling upgrade, by the names of their runbooks.
        type: list
        elements: str
        default: []
