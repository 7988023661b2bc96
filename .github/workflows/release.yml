# Publishes a release for a tag such as v1.2.3, which must match the version in Cargo.toml.
# It needs the secret MINISIGN_SECRET_KEY: the contents of a key file from `minisign -G -W`.
name: Release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  build:
    strategy:
      matrix:
        include:
          - { arch: amd64, runner: ubuntu-24.04 }
          - { arch: arm64, runner: ubuntu-24.04-arm }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - name: Check that the tag matches the version
        run: |
          version=$(sed -n 's/^version = "\(.*\)"$/\1/p' Cargo.toml)
          [[ $GITHUB_REF_NAME == "v$version" ]] || { echo "::error::Cargo.toml has version $version"; exit 1; }
      - name: Install the toolchain
        run: |
          rustup toolchain install stable --profile minimal --no-self-update
          rustup default stable
          tools/bootstrap run
          echo "$PWD/interop/.cache/tools/bin" >>"$GITHUB_PATH"
      - name: Build
        run: |
          cargo build --locked --release --package muster
          cp target/release/muster muster-${{ matrix.arch }}
      - uses: actions/upload-artifact@v4
        with:
          name: binary-${{ matrix.arch }}
          path: muster-${{ matrix.arch }}
          if-no-files-found: error

  package:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v4
        with:
          pattern: binary-*
          merge-multiple: true
      - name: Package and sign
        env:
          MINISIGN_SECRET_KEY: ${{ secrets.MINISIGN_SECRET_KEY }}
          DIST_URL: ${{ github.server_url }}/${{ github.repository }}/releases/download/${{ github.ref_name }}
          DIST_SIGNING_KEY: ${{ runner.temp }}/minisign.key
        run: |
          [[ -n $MINISIGN_SECRET_KEY ]] || { echo "::error::The secret MINISIGN_SECRET_KEY is not set"; exit 1; }
          trap 'rm -f "$DIST_SIGNING_KEY"' EXIT
          (umask 077 && printf '%s\n' "$MINISIGN_SECRET_KEY" >"$DIST_SIGNING_KEY")
          unset MINISIGN_SECRET_KEY
          chmod +x muster-amd64 muster-arm64
          SOURCE_DATE_EPOCH=$(git log -1 --format=%ct) make dist MUSTER_BIN=muster-amd64 MUSTER_CROSS_BIN=muster-arm64
      - uses: actions/upload-artifact@v4
        with:
          name: dist
          path: target/dist
          compression-level: 0
          if-no-files-found: error

  install:
    needs: package
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 15
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: dist
      - name: Install the release, then fetch the console and both binaries
        run: |
          sudo apt-get update
          sudo apt-get install -y --no-install-recommends minisign
          sudo sh install.sh --release-url "file://$PWD" --release-key "$(tail -n 1 minisign.pub)" \
            --public-url https://127.0.0.1:5050 >/dev/null
          for path in "" api/agent/v1/binary/x86_64 api/agent/v1/binary/aarch64; do
            sudo curl -fsS --cacert /var/lib/muster/ca.pem --output /dev/null "https://127.0.0.1:5050/$path"
          done

  publish:
    needs: install
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: dist
          path: dist
      - name: Create the release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          source=$GITHUB_SERVER_URL/$GH_REPO/blob/$GITHUB_REF_NAME
          cat >notes.md <<END
          \`\`\`sh
          curl -fsSLO $GITHUB_SERVER_URL/$GH_REPO/releases/download/$GITHUB_REF_NAME/install.sh
          sudo sh install.sh
          \`\`\`

          [Installation]($source/docs/guide/install.md) · [Changelog]($source/CHANGELOG.md)
          END
          flags=()
          [[ $GITHUB_REF_NAME != *-* ]] || flags=(--prerelease)
          gh release create "$GITHUB_REF_NAME" dist/* --verify-tag --title "Muster ${GITHUB_REF_NAME#v}" --notes-file notes.md "${flags[@]}"
