# Runs every step of `CHRONIK_CI_FULL=1 .ci/run` each night, each on a machine of its own.
name: nightly

on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  list:
    runs-on: ubuntu-latest
    timeout-minutes: 5
    outputs:
      steps: ${{ steps.list.outputs.steps }}
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - id: list
        run: echo "steps=$(bash .ci/run --list | jq -Rnc '[inputs]')" >>"$GITHUB_OUTPUT"

  step:
    needs: list
    runs-on: ubuntu-latest
    timeout-minutes: 360
    strategy:
      fail-fast: false
      matrix:
        step: ${{ fromJSON(needs.list.outputs.steps) }}
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # the tests of upgrades build earlier releases from the history
          persist-credentials: false
      - uses: ./.github/actions/toolchains
      - name: Run the step as root, which installs packages and makes network namespaces
        env:
          STEP: ${{ matrix.step }}
        run: |
          sudo git config --system --add safe.directory "$PWD"
          sudo --preserve-env env "PATH=$PATH" bash .ci/run "$STEP"
