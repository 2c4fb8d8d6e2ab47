"""The stored format: the commands of the command topic, with their relations, plans and expressions.

The tag of a step or an expression is the name of its class. So a class can move to another module, but keeps its name.
"""
