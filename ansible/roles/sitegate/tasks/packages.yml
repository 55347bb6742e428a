---
- name: Copy the packages
  ansible.builtin.copy:
    src: "{{ item }}"
    dest: "{{ sitegate_package_cache }}/"
    mode: "0644"
  loop: "{{ sitegate_host.packages }}"
  diff: false

# A package would only warn if a restart failed, so the role restarts the daemons itself.
- name: Install the packages, without restarting anything
  when: not ansible_check_mode
  environment:
    SITEGATE_NO_RESTART: "1"
  block:
    - name: Install with apt
      ansible.builtin.apt:
        deb: "{{ sitegate_package_files | join(',') }}"
        allow_downgrade: "{{ sitegate_allow_downgrade }}"
      when: sitegate_host.manager == 'apt'

    - name: Install with dnf
      ansible.builtin.dnf:
        name: "{{ sitegate_package_files }}"
        allow_downgrade: "{{ sitegate_allow_downgrade }}"
        disable_gpg_check: true
      when: sitegate_host.manager == 'dnf'

    - name: Install with zypper
      ansible.builtin.command:
        argv: "{{ ['zypper', '--non-interactive', 'install', '--allow-unsigned-rpm'] + downgrade + sitegate_package_files }}"
      vars:
        downgrade: "{{ ['--oldpackage'] if sitegate_allow_downgrade | bool else [] }}"
      changed_when: true
      when: sitegate_host.manager == 'zypper'

    - name: Delete the copies
      ansible.builtin.file:
        path: "{{ sitegate_package_cache }}"
        state: absent
