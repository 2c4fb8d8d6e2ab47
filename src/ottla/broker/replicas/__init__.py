"""The replicas on this broker: appends and fetches on the leader, replication on followers.

The steps of each request avoid constructing named tuples and reading enum members, each of which costs as much as a
call. Tests cannot replace the methods of a compiled class, only its module's functions and constants.
"""
