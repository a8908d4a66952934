name: toolchains
description: Installs the toolchains that the steps of .ci/run require.

runs:
  using: composite
  steps:
    - uses: actions/setup-go@v7
      with:
        go-version: "1.27"
        check-latest: true
        cache: false
    - uses: actions/setup-java@v6
      with:
        distribution: temurin
        java-version: "25"
    - uses: actions/setup-node@v7
      with:
        node-version: "26"
    - uses: actions/setup-python@v7
      with:
        # The last is the default. A few suites name the first in their .python-version.
        python-version: |
          3.14
          3.15
    - name: Install Rust
      shell: bash
      run: |
        rustup toolchain install 1.100 --profile minimal
        rustup default 1.100
    - name: Install Maven with the runner's own
      shell: bash
      env:
        VERSION: 3.10.3
      run: |
        mvn -q -B dependency:copy -Dartifact="org.apache.maven:apache-maven:$VERSION:tar.gz:bin" -DoutputDirectory="$RUNNER_TEMP"
        tar -xzf "$RUNNER_TEMP/apache-maven-$VERSION-bin.tar.gz" -C "$RUNNER_TEMP"
        echo "$RUNNER_TEMP/apache-maven-$VERSION/bin" >>"$GITHUB_PATH"
