# Runs the README's demo and tests on the systems that newcomers have. .ci/run has all other checks.
# This workflow passes actionlint, but has not been run yet.
name: README

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  readme:
    strategy:
      fail-fast: false
      matrix:
        system: [ubuntu-latest, macos-latest, windows-latest]
    runs-on: ${{ matrix.system }}
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-go@v7
        with:
          go-version-file: go.mod

      # A job has no terminal for the dashboard, so the demo runs without it, and one screen is printed.
      # The demo ends when all of its nodes have stopped.
      - name: Run the demo
        shell: bash
        timeout-minutes: 10
        run: |
          demo=$RUNNER_TEMP/demo
          go run . demo --headless --dir "$demo" >"$demo.txt" &
          until grep -qs '^node node-12 ' "$demo.txt"; do
            kill -0 $!
            sleep 1
          done
          go run . top --once --dir "$demo/node-1"
          go run . demo stop all --dir "$demo"
          wait $!

      - name: Run the tests
        if: ${{ !cancelled() }}
        run: go test ./...
