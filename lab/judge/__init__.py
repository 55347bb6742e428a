"""Verdicts from what was recorded, without a word from the daemons."""
