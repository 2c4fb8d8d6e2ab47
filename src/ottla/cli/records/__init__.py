"""Records as text: the input of `ottla produce` and the output of `ottla consume`."""
