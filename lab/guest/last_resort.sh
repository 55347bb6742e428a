#!/bin/sh
# The level after `pacemaker` in the lab: has the lab cut the power of all nodes of the site, this one too, as a fence agent would that
# reaches their controllers.
#   last_resort.sh DIRECTORY
touch "$1/last-resort"
exec sleep 60
