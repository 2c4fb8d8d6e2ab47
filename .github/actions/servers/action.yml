name: Tools for the servers
description: Prepares a Debian container for tools/servers, with Java, Maven, Node, micromamba and the cache of jars

runs:
  using: composite
  steps:
    - shell: bash
      run: |
        git config --global --add safe.directory "$GITHUB_WORKSPACE"
        curl -fsSL "https://repo.maven.apache.org/maven2/org/apache/maven/apache-maven/$MAVEN/apache-maven-$MAVEN-bin.tar.gz" | tar -xz -C /opt
        echo "/opt/apache-maven-$MAVEN/bin" >>"$GITHUB_PATH"
      env:
        MAVEN: 3.10.3
    - uses: actions/setup-java@v5
      with:
        distribution: temurin
        java-version: "25"
    - uses: actions/setup-node@v5
      with:
        node-version: "26"
    - uses: mamba-org/setup-micromamba@v2
      with:
        micromamba-binary-path: /usr/local/bin/micromamba
        init-shell: none
        post-cleanup: none
    - uses: actions/cache@v4
      with:
        path: ~/.cache/ottla-oracle
        key: oracle-${{ github.job }}-${{ hashFiles('tools/oracle.py') }}
