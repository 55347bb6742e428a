---
# Each step starts from a survey of the hosts, so a run that was interrupted can be repeated.
- name: Converge the formation, and stop on all hosts at the first failure
  any_errors_fatal: true
  block:
    - name: Create the CA's directory on the control node
      sitegate.geo.role_directory:
        path: "{{ sitegate_path }}"
      run_once: true

    - name: Collect the settings that can differ between hosts
      ansible.builtin.set_fact:
        sitegate_host_settings:
          packages: "{{ [playbook_dir, sitegate_packages | expanduser] | path_join if sitegate_packages else '' }}"
          member: "{{ sitegate_member_settings }}"
          fenced: "{{ sitegate_fenced_settings }}"

    - name: Survey the hosts
      ansible.builtin.import_tasks: survey.yml

    - name: Note which tickets this run adds
      ansible.builtin.set_fact:
        sitegate_new_tickets: "{{ sitegate_plan.new_tickets }}"

    - name: Validate the inventory before anything changes
      sitegate.geo.role_bundles:
        options: "{{ sitegate_options }}"
      check_mode: true
      diff: false
      changed_when: false
      run_once: true

    - name: Bring up the hosts that are down
      ansible.builtin.include_tasks: bring_up.yml
      when: sitegate_plan.down | length > 0

    - name: Upgrade the running hosts
      ansible.builtin.include_tasks: rolling.yml
      vars:
        sitegate_turns: "{{ sitegate_plan.outdated }}"
        sitegate_also_restart: []
      when: sitegate_plan.outdated | length > 0 and not sitegate_plan.bootstrapping

    - name: Remove members
      ansible.builtin.include_tasks: remove_members.yml
      when: sitegate_plan.leaving | length > 0

    - name: Finish additions that were interrupted
      ansible.builtin.include_tasks: add_member.yml
      loop: "{{ sitegate_plan.joining }}"
      loop_control:
        loop_var: sitegate_newcomer

    - name: Configure the members
      ansible.builtin.include_tasks: configure.yml

    - name: Add members
      ansible.builtin.include_tasks: add_members.yml
      when: sitegate_plan.new | length > 0

    - name: Show the warnings of sitegate check
      sitegate.geo.role_check:
      when: sitegate_host.voter and not ansible_check_mode

    # A later run could not tell whether a manual ticket was revoked, so the next task leaves those alone.
    - name: Grant the tickets that this run has added
      sitegate.geo.ticket:
        name: "{{ item.tickets | intersect(sitegate_new_tickets) }}"
        state: granted
        site: "{{ item.site }}"
        timeout: "{{ sitegate_timeout }}"
      loop: "{{ sitegate_plan.grants }}"
      loop_control:
        label: "{{ item.site }}"
      when: not ansible_check_mode and item.tickets | intersect(sitegate_new_tickets) | length > 0
      delegate_to: "{{ sitegate_plan.contact }}"
      run_once: true

    - name: Grant the other tickets that were never granted
      sitegate.geo.ticket:
        name: "{{ item.known if ansible_check_mode else item.tickets }}"
        state: granted
        site: "{{ item.site }}"
        once: true
        timeout: "{{ sitegate_timeout }}"
      loop: "{{ sitegate_plan.grants }}"
      loop_control:
        label: "{{ item.site }}"
      when: not ansible_check_mode or item.known | length > 0
      delegate_to: "{{ sitegate_plan.contact }}"
      run_once: true
