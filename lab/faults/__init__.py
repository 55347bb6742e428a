"""What can go wrong with a machine or the network."""
