# Keeps a copy of the clone's files in a fixed folder. Cargo judges files by their path and time, so in a fresh clone it would compile
# everything again, and it would miss a change that kept the old time. Sourced by `.ci/run`.

# snapshot CLONE GIT_DIR: makes a repository with the clone's history, whose index has today's files: changed and untracked ones too.
snapshot() {
    local scratch excluded
    scratch="$(mktemp -d)"
    git -c init.defaultBranch=main clone --quiet --shared --no-checkout "$1" "$scratch"
    rm -rf "$2"
    mv "$scratch/.git" "$2"
    rmdir "$scratch"
    excluded="$(git -C "$1" rev-parse --path-format=absolute --git-path info/exclude)"
    if [[ -f "$excluded" ]]; then
        install -D "$excluded" "$2/info/exclude"
    fi
    # A new index knows no times, so every file is read.
    git -C "$1" ls-files --stage -z | git --git-dir "$2" update-index -z --index-info
    git --git-dir "$2" --work-tree "$1" add --all
}

# synchronize CLONE COPY: writes only the files whose content differs, and deletes those that the clone lacks.
synchronize() {
    # Cargo does not notice a change to its wrapper.
    if ! cmp --silent "$1/.ci/compile" "$2/.ci/compile"; then
        rm -rf "$2"
    fi
    mkdir -p "$2"
    snapshot "$1" "$2/.git"
    git -C "$2" clean --quiet --force -dx
    git -C "$2" update-index -q --refresh
    git -C "$2" checkout-index --all --force --index
}
