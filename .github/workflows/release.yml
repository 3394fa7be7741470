# Builds and tries a release on each platform, and keeps the files as artifacts of the run. Publishes nothing.
name: Release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  build:
    name: ${{ matrix.platform }}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix:
        include:
          # The wheel and the command are linked dynamically against an old glibc.
          - { platform: linux-x86_64, runner: ubuntu-24.04, manylinux: "2_28" }
          - { platform: linux-arm64, runner: ubuntu-24.04-arm, manylinux: "2_28" }
          - { platform: macos-arm64, runner: macos-15 }
          - { platform: windows-x86_64, runner: windows-2025 }
    steps:
      - name: Keep the line endings of the repository
        run: git config --global core.autocrlf false
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.11"
      - name: Install the Rust of the Dockerfile
        run: |
          version="$(sed -n 's/^FROM rust:\([0-9.]*\).*/\1/p' Dockerfile)"
          rustup toolchain install "$version" --profile minimal --no-self-update
          rustup default "$version"
      - name: Build
        env:
          PYTHON: python
          MANYLINUX: ${{ matrix.manylinux }}
        run: deploy/release ${MANYLINUX:+--manylinux "$MANYLINUX"} target/dist
      - name: Try the wheel
        working-directory: target
        run: |
          python -m pip install --quiet dist/*.whl
          elacsym --version
          python - <<'PYTHON'
          import urllib.request

          import elacsym

          with elacsym.open("smoke-data") as db:
              db.namespace("books").write(upsert_rows=[{"id": 1, "vector": [1, 0]}], distance_metric="cosine_distance")
          with elacsym.serve("smoke-data") as server:
              rows = server.database.namespace("books").query(rank_by=("vector", "ANN", [0.9, 0.1]), limit=10).rows
              assert [row.id for row in rows] == [1], rows
              assert b"books" in urllib.request.urlopen(f"{server.url}/v1/namespaces", timeout=30).read()
          PYTHON
      - name: Try the command on what the wheel wrote
        working-directory: target
        run: |
          python -c 'import shutil, sys; shutil.unpack_archive(sys.argv[1], "unpacked")' "$(find dist -name '*.tar.gz' -o -name '*.zip')"
          command="$(echo unpacked/*)/elacsym"
          if [[ "$GITHUB_REF_TYPE" == tag ]]; then
            test "$("$command" --version | cut -d' ' -f2)" = "${GITHUB_REF_NAME#v}"
          fi
          url="$(python -c 'import pathlib; print(pathlib.Path("smoke-data").resolve().as_uri(), end="")')"
          "$command" serve --listen 127.0.0.1:3000 --storage-url "$url" &
          server=$!
          trap 'kill "$server"' EXIT
          curl --silent --show-error --fail --retry 30 --retry-delay 1 --retry-all-errors --max-time 30 \
            http://127.0.0.1:3000/v1/namespaces/books/documents/1
          # By name, so that the command uses the host's resolver.
          "$command" ns list --url http://localhost:3000 | grep books
      - name: Check that the command needs a shared glibc, and no newer one than the wheel
        if: matrix.manylinux
        env:
          MANYLINUX: ${{ matrix.manylinux }}
        run: |
          needed="$(objdump --private-headers target/unpacked/*/elacsym | grep -o 'GLIBC_[0-9.]*')"
          printf '%s\n' "$(sort --version-sort <<<"$needed" | tail -n 1)" "GLIBC_${MANYLINUX/_/.}" | sort --version-sort --check
      - uses: actions/upload-artifact@v7
        with:
          name: ${{ matrix.platform }}
          path: target/dist/
          if-no-files-found: error

  image:
    name: image-${{ matrix.platform }}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix:
        include:
          - { platform: linux-x86_64, runner: ubuntu-24.04 }
          - { platform: linux-arm64, runner: ubuntu-24.04-arm }
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Build
        run: docker build --tag elacsym .
      - name: Try the image
        run: |
          key="$(openssl rand -hex 24)"
          container="$(docker run --detach --publish 127.0.0.1:3000:3000 \
            --env ELACSYM_AUTH__KEY_DIGESTS="$(printf %s "$key" | sha256sum | cut -d' ' -f1)" elacsym)"
          trap 'docker logs "$container"; docker rm --force "$container"' EXIT
          curl --silent --show-error --fail --retry 30 --retry-delay 1 --retry-all-errors --max-time 30 \
            --header "Authorization: Bearer $key" --data '{"upsert_rows": [{"id": 1}]}' \
            http://127.0.0.1:3000/v2/namespaces/books
          docker exec --env ELACSYM_API_KEY="$key" "$container" elacsym ns list --url http://localhost:3000 | grep books
      - name: Save the image
        env:
          PLATFORM: ${{ matrix.platform }}
        run: |
          mkdir -p target/dist
          cd target/dist
          docker save elacsym | gzip >"elacsym-image-$PLATFORM.tar.gz"
          sha256sum elacsym-image-* >SHA256SUMS
      - uses: actions/upload-artifact@v7
        with:
          name: image-${{ matrix.platform }}
          path: target/dist/
          if-no-files-found: error
