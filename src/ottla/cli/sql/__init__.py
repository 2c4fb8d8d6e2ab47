"""The client side of `ottla sql`: the prompt, scripts and results."""
