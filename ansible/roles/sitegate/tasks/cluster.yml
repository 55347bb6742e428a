---
# One node creates the site's identity and starts sitegated. The others get the identity from that node, so no store is ever copied.
# The deputies then find sitegated running, and take it over.
- name: Create the site's store on its first node
  ansible.builtin.command:
    argv: [sitegate, init]
  changed_when: true
  when: sitegate_host.founds_site

- name: Start sitegated until the deputies manage it
  ansible.builtin.systemd_service:
    name: sitegated
    state: started
  when: sitegate_host.starts_site

# At a site with the clone, Pacemaker has probed a new node before the resource agent was installed there.
- name: Let Pacemaker probe the new node again
  ansible.builtin.command:
    argv: [crm_resource, --refresh, --node, "{{ sitegate_survey.node }}"]
  changed_when: true
  when: sitegate_survey.has_site_resource and not sitegate_host.has_store

- name: Get the site's identity from its active node
  ansible.builtin.command:
    argv: [sitegate, site, join]
  register: sitegate_node_joined
  until: sitegate_node_joined.rc != 3
  retries: "{{ sitegate_timeout | int // 2 }}"
  delay: 2
  changed_when: true
  when: not sitegate_host.has_store and not sitegate_host.founds_site

- name: Start the fence daemon and the deputy
  ansible.builtin.systemd_service:
    name: "{{ item }}"
    state: started
    enabled: true
  loop: "{{ sitegate_host.units }}"

- name: Add the missing constraints
  sitegate.geo.role_pacemaker:
    gates: "{{ sitegate_host.gates }}"
    clustered: true
    timeout: "{{ sitegate_timeout }}"
  when: sitegate_host.edits_cib
