# A template: rpms.py fills in the names that follow an at sign.

# The files are finished, so nothing may strip, compress or rewrite them.
%global __os_install_post %{nil}
%global debug_package %{nil}
%global _build_id_links none
%global _binary_payload @payload
# The same programs give the same package on any host.
%global _buildhost reproducible
%global use_source_date_epoch_as_buildtime 1
%global clamp_mtime_to_source_date_epoch 1

# Only the scripts for Patroni and RabbitMQ need Python.
%global __requires_exclude ^/usr/bin/python3$
Name: @name
Version: @version
Release: 1
Summary: @summary
License: @license
Group: Productivity/Clustering/HA
Packager: @packager
@relations

%description
@description

%install
mkdir -p "%{buildroot}"
cp -a "%{tree}/." "%{buildroot}"

@scriptlets
%files
%defattr(-,root,root,-)
@files

%changelog
* @date @packager - @version-1
- See /usr/share/doc/sitegate/CHANGELOG.md.
