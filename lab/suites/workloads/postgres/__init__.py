"""A PostgreSQL pair."""
