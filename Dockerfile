# One broker with its services. docs/operate/containers.md shows how to run it.

# The full image has the C compiler for the record scanner. The `rules` extra has no wheel for Python 3.15.
FROM python:3.14-bookworm AS build
WORKDIR /source
COPY pyproject.toml hatch_build.py README.md LICENSE ./
COPY src src
# Every extra but those for working on Ottla itself.
RUN extras=$(python -c 'import tomllib; project = tomllib.load(open("pyproject.toml", "rb"))["project"]; \
print(*project["optional-dependencies"].keys() - {"dev", "docs", "interop", "test"}, sep=",")') \
    && python -m venv /opt/ottla && /opt/ottla/bin/pip install --no-cache-dir ".[$extras]"

FROM python:3.14-slim-bookworm
# Many compose files check a broker with `nc -z`.
RUN apt-get update && apt-get install --yes --no-install-recommends netcat-openbsd && rm -rf /var/lib/apt/lists/*
COPY --from=build /opt/ottla /opt/ottla
COPY container /opt/ottla/container
RUN mkdir -p /opt/kafka/bin && for tool in kafka-broker-api-versions kafka-cluster kafka-topics; do \
        ln -s /opt/ottla/container/kafka-tool /opt/kafka/bin/$tool; \
        ln -s /opt/ottla/container/kafka-tool /opt/kafka/bin/$tool.sh; \
    done
ENV PATH=/opt/ottla/bin:/opt/kafka/bin:$PATH
ENV OTTLA_CONTAINER=true
# A new volume gets the owner of the directory that it covers, so the directories of other images exist here too.
RUN useradd --uid 10001 --user-group --home-dir /var/lib/ottla --no-create-home ottla \
    && install -d -o ottla -g ottla /var/lib/ottla /var/lib/ottla/connect /var/lib/kafka /var/lib/kafka/data \
        /bitnami /bitnami/kafka /tmp/kraft-combined-logs /tmp/kafka-logs
USER 10001:10001
WORKDIR /var/lib/ottla
VOLUME /var/lib/ottla

# The broker, the console, the schema registry, the REST proxy, Connect and SQL.
EXPOSE 9092 8080 8081 8082 8083 8088
HEALTHCHECK --interval=10s --timeout=10s --start-period=30s CMD ["python", "-m", "ottla.cli.launch.container"]
ENTRYPOINT ["/opt/ottla/container/entrypoint"]
CMD ["start"]
