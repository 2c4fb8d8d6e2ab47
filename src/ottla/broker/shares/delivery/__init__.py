"""The partition leader's side of share groups. ``ottla.shares.delivery`` has the rules."""
