"""A request's path from a listener to its handler, or to the active controller."""
