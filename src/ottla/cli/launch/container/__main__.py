"""The image's health check. With ``--in-sync`` it is a readiness probe, which also waits for the node's replicas."""

import sys

from ottla.cli.launch.container.health import check_health

if sys.argv[1:] not in ([], ["--in-sync"]):
    sys.exit("usage: python -m ottla.cli.launch.container [--in-sync]")
sys.exit(check_health(in_sync="--in-sync" in sys.argv))
