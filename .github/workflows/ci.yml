name: CI

on:
  push:
    branches: [main]
  pull_request:
  # release.yml runs these jobs for a tag, and publishes the artifacts `dist-*`.
  workflow_call:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:
    inputs:
      soak:
        description: Also run tools/soak
        type: boolean

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

defaults:
  run:
    shell: bash

jobs:
  unit:
    name: Unit tests on Python ${{ matrix.python }}
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    strategy:
      fail-fast: false
      matrix:
        python: ["3.14", "3.15"]
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: ${{ matrix.python }}
          cache: pip
      - run: pip install '.[test]'
      # Unlike a plain `pytest`, this runs all cases of these tests.
      - run: pytest -m 'not slow and not soak' tests/unit

  full:
    name: All checks and suites
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    # The tests expect Debian 12's PostgreSQL, MariaDB and Chromium. An init process reaps the servers that they kill.
    container:
      image: python:3.14-bookworm
      options: --init --shm-size 2g
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/servers
      - run: .ci/run --no-skips

  soak-parts:
    name: Parts of tools/soak
    if: github.event_name == 'schedule' || inputs.soak
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      parts: ${{ steps.list.outputs.parts }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - id: list
        run: |
          parts=$(tools/soak --list | jq --raw-input --null-input --compact-output '[inputs]')
          echo "parts=$parts" >>"$GITHUB_OUTPUT"

  soak:
    name: tools/soak ${{ matrix.part }}
    needs: soak-parts
    runs-on: ubuntu-24.04
    timeout-minutes: 355
    container:
      image: python:3.14-bookworm
      # buildah mounts file systems, and the containers get a network namespace.
      options: --init --shm-size 2g ${{ matrix.part == 'image' && '--privileged' || '' }}
    strategy:
      fail-fast: false
      max-parallel: 8
      matrix:
        part: ${{ fromJSON(needs.soak-parts.outputs.parts) }}
    steps:
      - uses: actions/checkout@v5
        with:
          # The test of the upgrade runs the previous release.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/servers
      - name: Install the servers and jars
        run: |
          tools/servers install /opt/servers iceberg containers
          tools/servers environment /opt/servers >>"$GITHUB_ENV"
          missing=$(tools/servers missing /opt/servers)
          [ -z "$missing" ] || { echo "not installed: $missing" >&2; exit 1; }
      - run: python -m venv .venv && .venv/bin/pip install -q -e '.[dev,interop,arrow,docs]'
      - run: tools/soak "$PART"
        env:
          PART: ${{ matrix.part }}

  wheels:
    name: Compiled wheels on ${{ matrix.runner }}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 45
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - run: python3 tools/published_docs.py package "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" "$GITHUB_SHA"
      # Configured in pyproject.toml.
      - uses: pypa/cibuildwheel@v4.4.0
      - uses: actions/upload-artifact@v5
        with:
          name: dist-wheels-${{ matrix.runner }}
          path: wheelhouse/*.whl
          if-no-files-found: error

  source:
    name: Source distribution and pure wheel
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - run: python3 tools/published_docs.py package "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" "$GITHUB_SHA"
      - run: pipx run build
        env:
          OTTLA_PURE: "1"
      - run: pip install dist/*.whl && ottla --version
      - uses: actions/upload-artifact@v5
        with:
          name: dist-source-and-pure-wheel
          path: dist/
          if-no-files-found: error

  containers:
    name: Three nodes in containers
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: docker compose up --build --wait
      - name: Produce on one node and consume on another
        run: |
          docker compose exec -T ottla-1 ottla topic create orders
          echo tea | docker compose exec -T ottla-2 ottla produce orders
          test "$(docker compose exec -T ottla-3 ottla consume orders --exit)" = tea
          curl --fail --silent --show-error http://127.0.0.1:8081/subjects
      - if: failure()
        run: docker compose logs
