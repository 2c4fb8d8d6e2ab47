"""The kinds of steps. Each function adds some to a script, and keeps its model of the tables up to date."""
