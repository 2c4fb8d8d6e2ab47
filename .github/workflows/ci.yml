name: CI

on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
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
        python: ["3.11", "3.12", "3.13"]
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: ${{ matrix.python }}
          cache: pip
      - run: pip install '.[test]'
      - run: pytest

  full:
    name: All checks and suites
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.11"
          cache: pip
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: "17"
      - name: Cache Apache Kafka's jars
        uses: actions/cache@v4
        with:
          path: ~/.cache/ottla-oracle
          key: oracle-${{ hashFiles('tools/oracle.py') }}
      # The runner image has Maven, PostgreSQL and Chrome.
      - run: .ci/run
        env:
          OTTLA_CHROMIUM: /usr/bin/google-chrome

  wheels:
    name: Compiled wheels on ${{ matrix.runner }}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 30
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      # Configured in pyproject.toml.
      - uses: pypa/cibuildwheel@v3.2.1
      - uses: actions/upload-artifact@v5
        with:
          name: wheels-${{ matrix.runner }}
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
          python-version: "3.11"
      - run: pipx run build
        env:
          OTTLA_PURE: "1"
      - run: pip install dist/*.whl && ottla --version
      - uses: actions/upload-artifact@v5
        with:
          name: source-and-pure-wheel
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
