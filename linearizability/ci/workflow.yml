# A job for your own repository. Copy it to .github/workflows/, and replace OWNER/ringleader with the
# repository that you got Ringleader from, and the version with one of its tags.
name: histories
on: [push, pull_request]
permissions:
  contents: read
jobs:
  check:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v4
      - name: Record histories
        run: ./run-your-tests --histories histories
      - name: Check them
        uses: OWNER/ringleader@v0.1.0
        with:
          histories: histories
      - uses: actions/upload-artifact@v4
        if: always()
        with:
          name: lincheck-reports
          path: lincheck-reports
