"""The configuration of Corosync for hosts that are nodes of a cluster."""

from lab.rig.hosts import Host
from lab.rig.network import address


def corosync_conf(site: str, nodes: list[Host]) -> str:
    listed = "".join(f"node {{\nname: {node.name}\nnodeid: {node.place}\nring0_addr: {address(node.place)}\n}}\n" for node in nodes)
    return (
        f"totem {{\nversion: 2\ncluster_name: {site}\ntransport: knet\ncrypto_cipher: none\ncrypto_hash: none\n}}\n"
        f"quorum {{\nprovider: corosync_votequorum\ntwo_node: {int(len(nodes) == 2)}\n}}\nnodelist {{\n{listed}}}\n"
    )
