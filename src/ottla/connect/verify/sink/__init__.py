"""Compares the topics of a JDBC sink with its tables."""
