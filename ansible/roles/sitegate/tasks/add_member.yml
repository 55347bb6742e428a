---
- name: Add a learner, {{ sitegate_newcomer.name }}
  sitegate.geo.member:
    name: "{{ sitegate_newcomer.name }}"
    role: "{{ sitegate_newcomer.role }}"
    addresses: "{{ sitegate_newcomer.addresses }}"
    state: joining
    timeout: "{{ sitegate_timeout }}"
  delegate_to: "{{ sitegate_plan.contact }}"
  run_once: true

# The surveys are included, not imported: a task that is skipped overwrites the variable that it registers.
- name: Set up the new member
  when: not ansible_check_mode
  block:
    - name: Survey the hosts again, for the new member's id
      ansible.builtin.include_tasks: survey.yml

    - name: Write the new member's bundle
      sitegate.geo.role_bundles:
        options: "{{ sitegate_options }}"
      register: sitegate_bundles
      run_once: true

    - name: Join the new member's hosts
      ansible.builtin.import_tasks: join.yml
      when: sitegate_host.member == sitegate_newcomer.name

    - name: Wait for the vote of {{ sitegate_newcomer.name }}
      sitegate.geo.member:
        name: "{{ sitegate_newcomer.name }}"
        role: "{{ sitegate_newcomer.role }}"
        addresses: "{{ sitegate_newcomer.addresses }}"
        state: voter
        timeout: "{{ sitegate_timeout }}"
      delegate_to: "{{ sitegate_plan.contact }}"
      run_once: true

    - name: Survey the hosts again
      ansible.builtin.include_tasks: survey.yml
