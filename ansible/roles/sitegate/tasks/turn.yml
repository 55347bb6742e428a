---
- name: Upgrade and restart {{ sitegate_turn }}
  when: inventory_hostname == sitegate_turn
  block:
    - name: Install the packages
      ansible.builtin.import_tasks: packages.yml
      when: sitegate_host.packages | length > 0

    - name: Restart the daemons of {{ sitegate_turn }}
      sitegate.geo.role_restart:
        also: "{{ sitegate_also_restart }}"
        clustered: "{{ sitegate_host.clustered }}"
        timeout: "{{ sitegate_timeout }}"

    - name: Require a healthy formation with the same tokens after {{ sitegate_turn }}
      sitegate.geo.health:
        tolerate: "{{ sitegate_harmless_problems }}"
        tokens: "{{ sitegate_before.tokens }}"
        stable: "{{ sitegate_stable_seconds }}"
        timeout: "{{ sitegate_timeout }}"
      when: not ansible_check_mode
