"""Values that a configuration does not contain itself: those of config providers, and the entries of JAAS files."""
