"""Kubernetes without containers: the chart, a control plane on 127.0.0.1, and pods as local processes.

`tools/servers` installs Helm, and with the argument `containers` also etcd and the programs of Kubernetes.
"""
