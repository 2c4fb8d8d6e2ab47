"""A whole cluster in one process and one thread, with simulated network, disks and time: one seed decides everything.

There were two designs. (a) A small simulator joins the pure machines (Raft, controller, ledger, follower rules) with
simulated logs. (b) The nodes run as they are, ``broker.node.Node`` with all its parts, and only the edges of a process
are replaced: event loop, sockets, disk, clock and threads. This is (b), for three reasons:

- Most bugs of a cluster are between the machines: a callback that runs after a change of leader, an answer to a request
  of an earlier epoch, a flush that ends after a truncation. (a) would test new code that joins the machines, not the
  code that serves users.
- The edges are narrow. All code of a node runs on one event loop, every call of the file system is in ``storage.disk``,
  and a node gets its disk, clock and random numbers as arguments. ``seams`` replaces what remains, without a switch in
  the product.
- Clients, protocol and storage take part, so the checker of ``tests/chaos`` can judge what a client sees.

The price is speed: a seed takes about a second of CPU time for a minute of simulated time.

``world`` has the time and the processes, ``loop`` the event loop of a process, ``network`` its sockets, ``disk`` its
files, ``seams`` the places where the product gets them. ``machines`` starts and breaks nodes, ``clients`` loads them,
``faults`` decides what breaks, ``run`` puts a run together, and ``bugs`` has bugs that a run must find.
``share_group`` and ``accounts`` are optional loads with their own promises.
"""
