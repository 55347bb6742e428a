#!/usr/bin/env bash
# Makes Debian packages of programs that were built:
#
#   conf/debian/build.sh target/dist OUT
#
# sitegate_VERSION_ARCH.deb   programs, units, Pacemaker's agent, manual, files for Prometheus and Grafana
# sitegate-booth_VERSION_all.deb   booth's names, agents and files (docs/from-booth.md); takes the place of booth's packages
# booth_1.2+sitegateVERSION_all.deb   nothing: for crmsh, which looks for a package of that name
#
# Nothing is enabled or started by installing them, and an upgrade restarts nothing: docs/install.md says in which order to.
set -euo pipefail
programs=$(realpath "${1:?PROGRAMS}") out=$(mkdir -p "${2:?OUT}" && realpath "$2")
cd "$(dirname "$0")/../.."
version=$(sed -n '/^\[workspace.package\]/,/^$/s/^version = "\(.*\)"/\1/p' Cargo.toml)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# package NAME ARCHITECTURE [VERSION]: of what lies in $work/NAME; further fields come from standard input.
package() {
    local version=${3:-$version}
    mkdir -p "$work/$1/DEBIAN"
    {
        printf 'Package: %s\nVersion: %s\nArchitecture: %s\nSection: admin\nPriority: optional\n' "$1" "$version" "$2"
        printf 'Maintainer: The sitegate developers <sitegate@example.org>\nHomepage: https://github.com/sitegate/sitegate\n'
        cat
    } >"$work/$1/DEBIAN/control"
    # systemd reads units when it is told to.
    printf '#!/bin/sh\nif [ -d /run/systemd/system ]; then systemctl daemon-reload; fi\n' | tee "$work/$1/DEBIAN/postinst" >"$work/$1/DEBIAN/postrm"
    chmod 755 "$work/$1/DEBIAN"/post*
    if [ "$1" = sitegate ]; then install -t "$work/$1/DEBIAN" conf/debian/{postinst,prerm,postrm}; fi
    dpkg-deb --root-owner-group -Zgzip --build "$work/$1" "$out/$1_${version#*:}_$2.deb"
}

to=$work/sitegate
mkdir -p "$to/usr/sbin"
for program in sitegate sitegated sitegate-arbitrator sitegate-deputy sitegate-fenced sitegate-runnable; do
    strip -o "$to/usr/sbin/$program" "$programs/$program"
done
install -Dm 644 -t "$to/usr/lib/systemd/system" conf/systemd/*
conf/template-units.sh "$to/usr/lib/systemd/system"
install -Dm 644 -t "$to/usr/lib/systemd/system/pacemaker.service.d" conf/pacemaker/sitegate.conf
install -D -t "$to/usr/lib/ocf/resource.d/sitegate" conf/pacemaker/site
install -Dm 644 -t "$to/usr/share/doc/sitegate" docs/*.md docs/*.png README.md CHANGELOG.md LICENSE-*
install -Dm 644 -t "$to/usr/share/doc/sitegate/dev" docs/dev/*.md
install -Dm 644 -t "$to/usr/share/doc/sitegate/examples" conf/*.toml
install -Dm 644 -t "$to/usr/share/sitegate/prometheus" conf/prometheus/*
install -Dm 644 -t "$to/usr/share/sitegate/grafana" conf/grafana/*
install -dm 755 "$to/etc/sitegate"
package sitegate "$(dpkg --print-architecture)" <<END
Depends: libc6 (>= 2.34), libgcc-s1, util-linux
Suggests: pacemaker, fence-agents, prometheus, prometheus-alertmanager
Description: ticket arbiter for geo-redundant clusters
 Decides which one of several sites may run a set of resources, and makes sure
 that a site which has lost that right has stopped before another one starts.
END

to=$work/sitegate-booth
mkdir -p "$to/usr/sbin"
for name in booth boothd geostore booth-keygen; do
    ln -s sitegate "$to/usr/sbin/$name"
done
install -D -t "$to/usr/lib/ocf/resource.d/pacemaker" conf/booth/booth-site
install -D -t "$to/usr/lib/ocf/resource.d/booth" conf/booth/geostore conf/booth/sharedrsc
install -Dm 644 -t "$to/usr/lib/ocf/lib/booth" conf/booth/geo_attr.sh
install -D -t "$to/usr/share/booth" conf/booth/service-runnable
install -Dm 644 -t "$to/usr/lib/systemd/system" conf/booth/booth@.service
install -dm 755 "$to/etc/booth"
install -D conf/debian/booth.prerm "$to/DEBIAN/prerm"
package sitegate-booth all <<END
Depends: sitegate (= $version)
Provides: booth-pacemaker (= 1.2)
Conflicts: booth (<< 1:0), booth-pacemaker
Replaces: booth, booth-pacemaker
Description: booth's command line, daemon and agents, by sitegate
 For people and tools that know booth, the cluster ticket manager: pcs, crmsh,
 Hawk and scripts go on working, and sitegate looks after the tickets.
END

package booth all "1:1.2+sitegate$version" <<END
Depends: sitegate-booth
Description: takes the place of booth, for crmsh
 Installed, so that tools which ask for the package booth find one. All that it
 stands for is in sitegate-booth.
END
