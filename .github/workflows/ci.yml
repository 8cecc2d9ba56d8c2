# Runs the checks that every change must pass.
name: ci
on:
  push:
    branches: [main]
  pull_request:
permissions:
  contents: read
jobs:
  run:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
        with:
          # The Python checks skip the files of the first release.
          fetch-depth: 0
      - uses: mamba-org/setup-micromamba@v2
      - run: .ci/run
  # This job has not run yet: its crates have only passed `cargo check` for macOS, on Linux.
  macos:
    runs-on: macos-latest
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
      - run: cargo test -p ringleader-storage -p ringleader-replica -p ringleader-node -p ringleader-lincheck
      - run: cargo model check
      - name: ringleader dev stores a table
        run: |
          cargo build --workspace --bin ringleader
          target/debug/ringleader dev --port 18000 --data "$RUNNER_TEMP/cluster" &
          trap 'kill $!' EXIT
          for _ in $(seq 60); do
            aws dynamodb create-table --table-name smoke --billing-mode PAY_PER_REQUEST \
              --attribute-definitions AttributeName=id,AttributeType=S --key-schema AttributeName=id,KeyType=HASH && exit
            sleep 1
          done
          exit 1
        env:
          AWS_ACCESS_KEY_ID: any
          AWS_SECRET_ACCESS_KEY: any
          AWS_DEFAULT_REGION: us-east-1
          AWS_ENDPOINT_URL: http://127.0.0.1:18000
          AWS_EC2_METADATA_DISABLED: "true"
