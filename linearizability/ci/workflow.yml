# A job for your own repository. Copy it to .github/workflows/, and replace OWNER/ringleader with the
# repository that you got Ringleader from, and VERSION with one of its tags or commits.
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
        uses: OWNER/ringleader@VERSION
        with:
          histories: histories
      - uses: actions/upload-artifact@v4
        if: always()
        with:
          name: lincheck-reports
          path: lincheck-reports
