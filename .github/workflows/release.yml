# Builds the release files for a tag, and publishes them as a GitHub release. See "Making a release" in
# docs/internals/contributing.md. This workflow passes actionlint, but has not been run yet.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  build:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      # go.mod names the oldest Go that works, but a release needs the latest security fixes.
      - uses: actions/setup-go@v7
        with:
          go-version: "1.27"
          check-latest: true
          cache: false

      # Files in the checkout would mark the build as modified.
      - name: Build the release files
        run: |
          .ci/release "$RUNNER_TEMP/release"
          test -s "$RUNNER_TEMP/release/g2g-$GITHUB_REF_NAME-linux-amd64.tar.gz"
      - uses: actions/upload-artifact@v7
        with:
          name: release
          path: ${{ runner.temp }}/release

  # Only this job may write to the repository, and it runs none of the code that the build downloads.
  publish:
    needs: build
    runs-on: ubuntu-latest
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: release
      - name: Publish the release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          sha256sum --check SHA256SUMS
          manual=$GITHUB_SERVER_URL/$GH_REPO/blob/$GITHUB_REF_NAME/docs
          gh release create "$GITHUB_REF_NAME" --verify-tag --title "g2g $GITHUB_REF_NAME" \
            --notes "See [what is new]($manual/changelog.md) and [how to upgrade]($manual/upgrade.md)." ./*
