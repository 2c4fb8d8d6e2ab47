"""The parts of tools/generate_performance_docs.py."""
