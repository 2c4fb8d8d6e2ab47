"""`ottla start` as a program, with its two fixed places moved: `python relocated_start.py ROOT OPTION...`.

The images' directory of secrets is below ROOT. The services are planned as beside a broker on port 9092, where a
setting that they cannot use stops the start, but they take free ports.
"""

import sys
from pathlib import Path

from ottla.cli.launch import embedded_services, environment, service_choice
from ottla.cli.main import run

if __name__ == "__main__":
    root, *options = sys.argv[1:]
    environment.SECRETS = Path(f"{root}{environment.SECRETS}")
    on_free_ports = embedded_services.chosen_services("all", usual_port=False)
    embedded_services.chosen_services = lambda *_, **__: on_free_ports
    service_choice.ServiceChoice.has_usual_ports = lambda *_: True
    sys.exit(run(["start", *options]))
