"""`ottla plan`, `apply` and `export`: a cluster's layout in one file (docs/design/clients.md#manifests).

| step | modules |
|---|---|
| a file, and a cluster, as a ``Manifest`` | ``model``, ``file/`` |
| the difference of two, and its order (pure) | ``changes``, ``difference``, ``access``, ``schemas``, ``sql/`` |
| read a part, validate and make its changes | ``brokers``, ``subjects``, ``connectors``, ``queries`` |
| all parts together, and the output | ``run``, ``report`` |
"""
