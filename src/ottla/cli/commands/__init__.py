"""One module for each command; ``ottla.cli.main`` lists them."""
