"""The dead letters of share groups: their topic, their format, and how they are listed and redriven."""
