name: Tools for the servers
description: Prepares a Debian container for tools/servers, with Java, Maven, Node, micromamba and the cache of jars

runs:
  using: composite
  steps:
    - shell: bash
      run: |
        git config --global --add safe.directory "$GITHUB_WORKSPACE"
        apt-get update
        apt-get install -y --no-install-recommends openjdk-17-jdk-headless maven
    - uses: actions/setup-node@v5
      with:
        node-version: "22"
    - uses: mamba-org/setup-micromamba@v2
      with:
        micromamba-binary-path: /usr/local/bin/micromamba
        init-shell: none
        post-cleanup: none
    - uses: actions/cache@v4
      with:
        path: ~/.cache/ottla-oracle
        key: oracle-${{ github.job }}-${{ hashFiles('tools/oracle.py') }}
