"""The checks behind the findings of `ottla doctor` and `ottla cluster health`."""
