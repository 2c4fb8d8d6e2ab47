"""Random graphs of two to four SQL queries, each of whose results must equal DuckDB's.

graph       the statements and the input of a graph, and the comparison of its results
generator   draws a graph: which operator reads which relations, and which relations are subqueries
relations   the streams and tables of a graph that is being drawn
operators   each operator with one input, in Ottla's SQL and in DuckDB's
joins       the same for those with two
arrival     the same for those whose result depends on the order of arrival, or on the partitions
inputs      the records, their disorder and their partitions
oracle      the batch computation
schedule    the order of statements, writes, pauses and kills on a server
served      runs graphs on a server, many at the same time
simulated   runs a graph in the simulation of ``harness.event_time``
"""
