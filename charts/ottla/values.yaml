# docs/operate/kubernetes.md explains these values.

# The image, with its tag. If it is empty here, build one from the Dockerfile.
image: ""
imagePullPolicy: IfNotPresent
# Names of Secrets.
imagePullSecrets: []

# 1 or 3. Each node is a broker and a controller. The number cannot be changed later.
nodes: 3
# With false, nodes may share a host, as in kind or minikube. They then flush each record before they acknowledge it.
oneNodePerHost: true
# The least time from the start of a pod until an update stops the next: time for DNS caches to learn its address.
minReadySeconds: 30

# The volume of each node. It stays when the release is uninstalled.
storage:
  size: 20Gi
  # Empty for the default class of the cluster.
  className: ""

# Ottla sizes its workers by the limits.
resources:
  requests:
    cpu: 500m
    memory: 2Gi
  limits:
    memory: 2Gi

# Any of registry, connect, sql, console and rest. They run on every node.
services: []
# Serve Prometheus metrics on port 9404, without a login.
metrics: false
# The pods that may connect, in the form of `from` in a NetworkPolicy. Empty for all.
allowFrom: []

tls:
  # A Secret with tls-combined.pem (a key and its certificate chain) and ca.crt. All ports but that of metrics use it.
  secretName: ""

authentication:
  # A Secret with admin-password and node-password. It turns on SASL and ACLs, and needs TLS.
  secretName: ""

# Settings of the brokers and the services, such as `num.partitions: 6`.
settings: {}
# Names of Secrets that settings can refer to, as ${dir:/etc/ottla/secrets/NAME:KEY}.
secrets: []
# The manifest that each node applies when it starts, as with `ottla start --apply`. It is one of `files`.
apply: ""
# The text of each file by its path: the manifest, and the schemas and SQL scripts that it refers to.
files: {}
# Further variables, in the form of a container's env.
env: []

# As in a pod's specification. The service account's token is not mounted.
serviceAccountName: ""
priorityClassName: ""
nodeSelector: {}
tolerations: []
podAnnotations: {}
