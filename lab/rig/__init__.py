"""Machines, networks and formations."""
