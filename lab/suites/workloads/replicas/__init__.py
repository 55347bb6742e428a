"""The rules of the engine for replicas, as one table that PostgreSQL, MariaDB and copied files all have to pass."""
