#!/bin/bash
# A node of a real cluster, from inside its namespaces (pacemaker_node.py): corosync and Pacemaker on copies of /etc, /usr and /var that
# vanish with it. Ready when DIRECTORY/ready exists.
#
#   node.sh NAME DIRECTORY       without DIRECTORY/files: no cluster
set -euo pipefail
name=$1 directory=$2
lab=$(cd "$(dirname "$0")" && pwd)
mount --make-rprivate /
mount -t tmpfs tmpfs /run
mount -t tmpfs tmpfs /dev/shm
for part in etc usr var; do
    mkdir -p "/run/copy/$part/"{new,work}
    lower=/$part
    if [ "$part" = usr ] && [ -n "${LAB_CLUSTER_STACK-}" ]; then lower=$LAB_CLUSTER_STACK/usr:/usr; fi
    mount -t overlay overlay -o "lowerdir=$lower,upperdir=/run/copy/$part/new,workdir=/run/copy/$part/work" "/$part"
done
rm -rf /var/log /var/lib/corosync /var/lib/pacemaker
mkdir -p /run/{crm,lock,resource-agents,writers} /etc/corosync /var/lib/corosync /var/lib/pacemaker/{blackbox,cib,cores,pengine} \
    /var/log/{corosync,crmsh,pacemaker} /usr/lib/ocf/resource.d/{lab,sitegate}
cp /proc/sys/kernel/random/uuid /run/boot_id
mount --bind /run/boot_id /proc/sys/kernel/random/boot_id
chown -R hacluster:haclient /run/crm /var/lib/pacemaker /var/log/pacemaker
chmod 750 /run/crm
ln -sfn /run /var/run
hostname "$name"
if id postgres >/dev/null 2>&1; then install -d -o postgres -g postgres /run/postgresql; fi
cp "$lab/../../conf/pacemaker/site" /usr/lib/ocf/resource.d/sitegate/site
install -D "$lab/node_systemctl.sh" /run/for-deputy/systemctl
if [ ! -e "$directory/files" ]; then
    # An arbitrator.
    touch "$directory/ready"
    sleep infinity &
    wait
fi
cp -r "$directory"/files/{etc,usr} /
corosync
PCMK_logfile="$directory/pacemaker.log" pacemakerd >"$directory/pacemakerd.log" 2>&1 &
until crm_mon -1 2>/dev/null | grep -q Online:; do sleep 1; done
touch "$directory/ready"
wait
