"""Real Kubernetes clusters on the lab's hosts: a control plane on a host of its own, and nodes with containerd and kubelet."""

import json
import os
import shutil
import subprocess
from pathlib import Path
from typing import Any

from lab import GUEST
from lab.rig.hosts import BOOT, PATIENCE_S, Host, HostsLab
from lab.rig.machine import until
from lab.rig.network import address, run
from lab.rig.text import replaced

TOOLS, SERVICE_ADDRESS = "/opt/kubernetes", "10.96.0.1"
PAUSE_IMAGE, SHOP_IMAGE = "localhost/pause:1", "registry.example.net/shop:1"
# Kubelet insists on these. A node sees files with these values, and cannot change the kernel's.
SYSCTLS = {
    "vm/overcommit_memory": 1,
    "vm/panic_on_oom": 0,
    "kernel/panic": 10,
    "kernel/panic_on_oops": 1,
    "kernel/keys/root_maxkeys": 1000000,
    "kernel/keys/root_maxbytes": 25000000,
}


def hierarchies() -> dict[str, Path]:
    """The mount options of each cgroup v1 hierarchy, and the lab's own group in it. Nodes go below that, so that its limits hold."""
    lines = [line.split(":", 2) for line in Path("/proc/self/cgroup").read_text().splitlines()]
    return {options: Path(f"/sys/fs/cgroup/{options.removeprefix('name=')}{group}") for _, options, group in lines if options}


def boot_script(tools: Path) -> str:
    """A host's, with the tools, this kernel's layout of control groups, and directories that an overlay can be mounted from."""
    cgroups = "mount -t cgroup2 cgroup2 sys/fs/cgroup"
    hybrid = ["mount -t tmpfs tmpfs sys/fs/cgroup", "mkdir sys/fs/cgroup/unified", f"{cgroups}/unified"]
    for options in hierarchies():
        path = f"sys/fs/cgroup/{options.removeprefix('name=')}"
        hybrid.append(f"mkdir {path} && mount -t cgroup -o {'none,' * options.startswith('name=')}{options} cgroup {path}")
    more = [
        f"mkdir -p .{TOOLS} && mount --bind '{tools}' .{TOOLS}",
        'for d in containerd kubelet; do mkdir -p "$2/$d" var/lib/$d && mount --bind "$2/$d" var/lib/$d; done',
        "mount --bind proc/sys/net proc/sys/net && mount --rbind proc/sys proc/sys && mount -o remount,bind,ro proc/sys",
        "[ ! -e dev/kmsg ] || mount --bind dev/null dev/kmsg",
        *(f"f=$(mktemp -p run) && echo {value} >$f && mount --bind $f proc/sys/{name}" for name, value in SYSCTLS.items()),
    ]
    script = replaced(BOOT, cgroups, "\n".join(hybrid) if hierarchies() else cgroups)
    script = replaced(script, "pivot_root", "\n".join([*more, "pivot_root"]))
    return replaced(script, "container=lab", "mount --make-rshared /\ncontainer=lab")


class ClusterHost(Host):
    def __init__(self, name: str, place: int, lab: HostsLab) -> None:
        super().__init__(name, place, lab)
        self.boot_script = boot_script(lab.options.kubernetes)
        self.more_cgroups = [group / f"{lab.name}-{name}" for group in hierarchies().values()]
        (self.disk / "upper/usr/bin").mkdir()
        for program in ("kubectl", "helm", "ctr", "runc", "containerd-shim-runc-v2"):
            (self.disk / "upper/usr/bin" / program).symlink_to(f"{TOOLS}/bin/{program}")

    def boot(self) -> None:
        for group in self.more_cgroups:
            group.mkdir(exist_ok=True)
            for name in ("cpuset.cpus", "cpuset.mems"):
                if (group / name).exists():
                    (group / name).write_text((group.parent / name).read_text())
        super().boot()

    def end(self) -> None:
        """Like a power cut."""
        self.thaw()
        super().end()
        for group in self.more_cgroups:
            subprocess.run(["find", group, "-depth", "-type", "d", "-delete"], capture_output=True, check=False)

    def thaw(self) -> None:
        """What cgroup v1 has frozen does not die."""
        for state in [state for group in self.more_cgroups if "/freezer/" in str(group) for state in group.rglob("freezer.state")]:
            state.write_text("THAWED")

    def add_service(self, name: str, command: str, settings: str = "") -> None:
        unit = f"[Unit]\nStartLimitIntervalSec=0\n[Service]\nExecStart={TOOLS}/bin/{command}\nRestart=always\nRestartSec=500ms\n{settings}"
        self.put(f"/etc/systemd/system/{name}.service", unit)
        (self.disk / f"upper/etc/systemd/system/multi-user.target.wants/{name}.service").symlink_to(f"../{name}.service")

    def path(self, path: str) -> Path:
        """Where the lab finds a file of this host."""
        return Path(f"/proc/{self.init}/root{path}")


class Cluster:
    """Writes the hosts' files. The cluster comes up when they boot."""

    def __init__(self, lab: Any, site: str, cgroup_driver: str) -> None:
        self.lab, self.site, self.control, self.nodes = lab, site, lab.hosts[f"{site}-api"], lab.nodes(site)
        self.directory, self.users = f"/srv/lab/{site}", ""
        (lab.shared / site).mkdir()
        self.admin = self.add_user("admin", "system:masters")
        for node in self.nodes:
            self.prepare_node(node, cgroup_driver)
        self.prepare_control()

    def add_user(self, name: str, group: str) -> dict[str, Any]:
        """Returns the kubeconfig."""
        token, site = os.urandom(16).hex(), self.site
        self.users += f"{token},{name},{name},{group}\n"
        server = {"server": f"https://{address(self.control.place)}", "certificate-authority": f"{self.directory}/apiserver.crt"}
        return {
            "current-context": site,
            "users": [{"name": site, "user": {"token": token}}],
            "clusters": [{"name": site, "cluster": server}],
            "contexts": [{"name": site, "context": {"cluster": site, "user": site}}],
        }

    def prepare_control(self) -> None:
        control, key = self.control, "/etc/kubernetes/accounts.key"
        control.put(key, run(["openssl", "ecparam", "-name", "prime256v1", "-genkey", "-noout"]))
        control.put("/etc/kubernetes/users.csv", self.users)
        control.put("/etc/kubernetes/admin.conf", json.dumps(self.admin))
        run([*self.lab.network.enter(control.place), "ip", "address", "add", f"{SERVICE_ADDRESS}/32", "dev", "lo"])
        control.add_service("etcd", "etcd --data-dir=/var/lib/kubernetes-etcd --logger=zap --log-level=warn")
        control.add_service(
            "kube-apiserver",
            f"kube-apiserver --etcd-servers=http://127.0.0.1:2379 --advertise-address={address(control.place)} --secure-port=443"
            f" --cert-dir={self.directory} --token-auth-file=/etc/kubernetes/users.csv --authorization-mode=Node,RBAC"
            f" --service-cluster-ip-range={SERVICE_ADDRESS}/24 --service-account-issuer=https://kubernetes.default.svc"
            f" --service-account-key-file={key} --service-account-signing-key-file={key} --kubelet-preferred-address-types=InternalIP"
            " --feature-gates=MutatingAdmissionPolicy=true --runtime-config=admissionregistration.k8s.io/v1beta1=true",
            "KillSignal=SIGKILL\n",
        )
        common = "--kubeconfig=/etc/kubernetes/admin.conf --leader-elect=false --secure-port=0"
        control.add_service("kube-scheduler", f"kube-scheduler {common}")
        control.add_service(
            "kube-controller-manager",
            f"kube-controller-manager {common} --root-ca-file={self.directory}/apiserver.crt --service-account-private-key-file={key}",
        )

    def prepare_node(self, node: ClusterHost, cgroup_driver: str) -> None:
        # This stands in for kube-proxy.
        run([*self.lab.network.enter(node.place), "ip", "route", "add", SERVICE_ADDRESS, "via", address(self.control.place)])
        ipam = {"type": "host-local", "subnet": f"10.244.{node.place}.0/24", "dataDir": "/run/ipam"}
        node.put(
            "/etc/cni/net.d/pods.conflist", json.dumps({"cniVersion": "1.0.0", "name": "pods", "plugins": [{"type": "ptp", "ipam": ipam}]})
        )
        node.put(
            "/etc/containerd/config.toml",
            f"""version = 2
disabled_plugins = ["io.containerd.snapshotter.v1.aufs"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "{PAUSE_IMAGE}"
restrict_oom_score_adj = true
disable_apparmor = true
cni.bin_dir = "{TOOLS}/cni"
[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
runtime_type = "io.containerd.runc.v2"
options.SystemdCgroup = {json.dumps(cgroup_driver == "systemd")}
# With the systemd driver, its containers stray from their pod's slice.
[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.plain]
runtime_type = "io.containerd.runc.v2"
""",
        )
        kubelet = {
            "apiVersion": "kubelet.config.k8s.io/v1beta1",
            "kind": "KubeletConfiguration",
            # Only the lab's network reaches it.
            "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
            "authorization": {"mode": "AlwaysAllow"},
            "cgroupDriver": cgroup_driver,
            "protectKernelDefaults": True,
            "makeIPTablesUtilChains": False,
            "oomScoreAdj": int(Path("/proc/self/oom_score_adj").read_text()),
            "maxOpenFiles": 4096,
            "failSwapOn": False,
            "resolvConf": "",
            # There is no registry from which an image could be pulled again.
            "imageGCHighThresholdPercent": 100,
            "evictionHard": {"memory.available": "50Mi"},
        }
        node.put("/etc/kubernetes/kubelet.json", json.dumps(kubelet))
        node.put("/etc/kubernetes/kubelet.conf", json.dumps(self.add_user(f"system:node:{node.name}", "system:nodes")))
        node.add_service("containerd", "containerd", "KillMode=process\nDelegate=yes\n")
        flags = f"--config=/etc/kubernetes/kubelet.json --kubeconfig=/etc/kubernetes/kubelet.conf --node-ip={address(node.place)}"
        node.add_service("kubelet", f"kubelet {flags}")

    def kubectl(self, *arguments: str, check: bool = True) -> str:
        line = ["kubectl", "--kubeconfig=/etc/kubernetes/admin.conf", "--cache-dir=/run/kubectl", *arguments]
        return str(self.control.run(*line, check=check).stdout)

    def get(self, *arguments: str) -> list[dict[str, Any]]:
        """The objects; none while the API server does not answer."""
        return list(json.loads(self.kubectl("get", "--output=json", *arguments, check=False) or "{}").get("items", []))

    def apply(self, *objects: dict[str, Any]) -> None:
        self.kubectl("apply", f"--filename={self.write(*objects)}")

    def write(self, *objects: dict[str, Any]) -> str:
        name = f"{self.site}/{os.urandom(4).hex()}.json"
        (self.lab.shared / name).write_text(json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}))
        return f"/srv/lab/{name}"

    def finish(self) -> None:
        """Loads the images, waits for the nodes, and adds a default storage class with one volume on the first node."""
        for node in self.nodes:
            until(
                f"containerd answers at {node.name}", lambda node=node: node.run("ctr", "version", check=False).returncode == 0, PATIENCE_S
            )
            node.run("ctr", "--namespace=k8s.io", "images", "import", "/srv/lab/images.tar")

        def are_ready() -> bool:
            return [bool(node["spec"].get("taints")) for node in self.get("nodes")] == [False] * len(self.nodes)

        until(f"the nodes of {self.site} are ready", are_ready, 2 * PATIENCE_S)
        self.nodes[0].run("mkdir", "/var/lib/volume")
        on_first = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [self.nodes[0].name]}]}
        volume = {
            "storageClassName": "local",
            "capacity": {"storage": "1Gi"},
            "accessModes": ["ReadWriteOncePod"],
            "local": {"path": "/var/lib/volume"},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [on_first]}},
        }
        default = {"name": "local", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}}
        self.apply(
            {"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": default, "provisioner": "kubernetes.io/no-provisioner"},
            {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "seat"}, "spec": volume},
        )


def build_images(tools: Path, work: Path, archive: Path) -> None:
    """BusyBox as the sandbox image, and as the manual's shop."""
    (work / "root/bin").mkdir(parents=True)
    shutil.copy(tools / "bin/busybox", work / "root/bin")
    shutil.copy(GUEST / "kubernetes_writer.sh", work / "root/bin/shop")
    run(["umoci", "init", f"--layout={work}/layout"])
    for name, command in ((PAUSE_IMAGE, ["sleep", "inf"]), (SHOP_IMAGE, ["sh", "/bin/shop"])):
        image = f"--image={work}/layout:{name}"
        run(["umoci", "new", image])
        run(["umoci", "insert", image, str(work / "root"), "/"])
        run(["umoci", "config", image, *(f"--config.entrypoint={word}" for word in ["/bin/busybox", *command])])
    run(["tar", "--create", f"--file={archive}", f"--directory={work}/layout", "."])
