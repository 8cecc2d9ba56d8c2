name: lincheck
description: Installs lincheck and jepsen, and fails the job unless every recorded history is legal.

inputs:
  histories:
    description: A history, or a directory of them. Leave it empty to install the programs only.
    default: ""
  options:
    description: Further options of `lincheck check`, separated by white space.
    default: ""
  timeout:
    description: The seconds after which a history is undecided.
    default: "60"
  reports:
    description: The directory for verdicts.json, verdicts.xml and the HTML pages.
    default: lincheck-reports

runs:
  using: composite
  steps:
    - name: Install the programs
      shell: bash
      env:
        REPOSITORY: ${{ github.action_repository }}
        REF: ${{ github.action_ref }}
      run: '"$GITHUB_ACTION_PATH/.github/install-programs"'
    - name: Check the histories
      if: inputs.histories != ''
      shell: bash
      env:
        HISTORIES: ${{ inputs.histories }}
        OPTIONS: ${{ inputs.options }}
        TIMEOUT: ${{ inputs.timeout }}
        REPORTS: ${{ inputs.reports }}
      run: '"$GITHUB_ACTION_PATH/.github/check-histories"'
