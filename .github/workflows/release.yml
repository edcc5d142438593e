name: Release

on:
  push:
    tags: ["v*"]

permissions: {}

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-python@v7
        with:
          python-version-file: .python-version
      - run: sudo apt-get update && sudo apt-get install --yes --no-install-recommends rpm
      - name: Build the release, unless the tag differs from the version
        # The recipe's shell expands the variable, so that make never interprets the tag's name.
        run: make release ARGS="--tag \"\$\$GITHUB_REF_NAME\""
      - run: sha256sum --check SHA256SUMS
        working-directory: dist/release
      - uses: actions/upload-artifact@v7
        with:
          name: release
          path: dist/release
          if-no-files-found: error

  # Only this job has write access. It runs none of the project's code or dependencies.
  draft:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: release
          path: dist/release
      - name: Create a draft release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        # A GitHub release cannot contain folders. The archive keeps the paths that the docs use.
        run: |
          archive="eip-arbiter-${GITHUB_REF_NAME#v}-release.tar.gz"
          tar --create --gzip --owner=0 --group=0 --file "$archive" dist/release
          gh release create "$GITHUB_REF_NAME" "$archive" --draft --verify-tag \
            --title "$GITHUB_REF_NAME" --notes-file dist/release/CHANGES.md
