# Publishes the files that `make release` builds, when a tag such as v1.2.3 or v1.2.3-rc.1 is pushed.
name: release

on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+", "v[0-9]+.[0-9]+.[0-9]+-*"]

permissions:
  contents: write

jobs:
  release:
    runs-on: ubuntu-latest
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # Go reads the version from the tags
          persist-credentials: false
      - uses: actions/setup-go@v7
        with:
          go-version: "1.27"
          check-latest: true # go.mod names the oldest Go that works, which lacks later security fixes
          cache: false
      - run: make release
        env:
          DEBIAN_MIRROR: ${{ vars.DEBIAN_MIRROR }} # optional, for pinned versions that Debian has replaced
      - name: Check that the program has the tag as its version
        run: |
          tar -xzf dist/chronik-linux-amd64.tar.gz -C "$RUNNER_TEMP"
          version=$("$RUNNER_TEMP/chronik-linux-amd64/chronik-server" --version)
          if [ "$version" != "$GITHUB_REF_NAME" ]; then
            echo "The tag is $GITHUB_REF_NAME, but the program says $version." >&2
            exit 1
          fi
      - name: Publish
        env:
          GH_TOKEN: ${{ github.token }}
          PRERELEASE: ${{ contains(github.ref_name, '-') }}
        run: |
          files=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME
          gh release create "$GITHUB_REF_NAME" dist/* --verify-tag --prerelease="$PRERELEASE" \
            --title "Chronik ${GITHUB_REF_NAME#v}" \
            --notes "See the [changelog]($files/CHANGELOG.md), and how to [install]($files/docs/install.md) or [upgrade]($files/docs/upgrade.md). The sources of the -kafka image's Bash and BusyBox are in chronik-kafka-image-sources.tar."
