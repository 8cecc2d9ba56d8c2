# Runs the action of this repository on a legal history and on an illegal one.
name: action
on:
  pull_request:
    paths: [action.yml, ".github/**"]
  workflow_dispatch:
permissions:
  contents: read
jobs:
  gate:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v4
      - uses: ./
        with:
          histories: linearizability/tests/data/gate/runs/first
      - uses: ./
        id: illegal
        continue-on-error: true
        with:
          histories: linearizability/tests/data/gate/runs
      - if: steps.illegal.outcome != 'failure'
        run: exit 1
