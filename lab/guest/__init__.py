"""Programs that run inside the machines. They import nothing but each other."""
