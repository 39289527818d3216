# Each step of a page runs as a script that begins with this file. The functions below replace what
# a reader does by hand: opening a second terminal for an agent, and stopping a command that would
# run forever.
set -euo pipefail

# If this is set, our programs only check their arguments.
only_parse=${DOCS_ONLY_PARSE:-}

mingle() {
    if [ -n "$only_parse" ]; then
        # After `--`, the flag would belong to another command.
        local own=()
        while [ $# -gt 0 ] && [ "$1" != -- ]; do own+=("$1"); shift; done
        command mingle "${own[@]}" --help > /dev/null
        return
    fi
    case " $* " in
        " agent "*) run_in_background "$@" ;;
        " monitor "* | " members "*" --watch "*) run_until_first_output command mingle "$@" ;;
        *) command mingle "$@" ;;
    esac
}

mingle-sim() {
    if [ -n "$only_parse" ]; then command mingle-sim "$@" --help > /dev/null; else command mingle-sim "$@"; fi
}

target/release/mingle() { mingle "$@"; }
target/release/mingle-sim() { mingle-sim "$@"; }

# Starts an agent that runs until the end of the page. An agent with the same HTTP address is
# stopped first, as a reader would do, unless the page expects the new agent to fail.
run_in_background() {
    local http=${MINGLE_HTTP:-127.0.0.1:7374} before='' word pid log
    for word in "$@"; do
        if [ "$before" = --http ]; then http=$word; fi
        # The address may be in a file from `mingle init`.
        if [ "$before" = --config ] && grep -qs '^http = ' "$word"; then http=$(grep '^http = ' "$word" | cut -d '"' -f 2); fi
        before=$word
    done
    log=$DOCS_AGENTS/${DOCS_FAILS:-$http}
    if [ -e "$log.pid" ]; then stop "$(cat "$log.pid")"; fi
    # Keep standard error if the page redirects it into a file.
    if [ "$(readlink "/proc/$BASHPID/fd/2")" = "$DOCS_OUTPUT" ]; then exec 3> "$log.err"; else exec 3>&2; fi
    : > "$log.out"
    : >> "$log.err"
    command mingle "$@" < /dev/null > "$log.out" 2>&3 3>&- &
    pid=$!
    echo "$pid" > "$log.pid"
    until grep -q 'is ready$\|"event":"ready"' "$log.out"; do
        if ! kill -0 "$pid" 2> /dev/null; then
            cat "$log.err"
            rm "$log.pid"
            wait "$pid"
            return
        fi
        sleep 0.02
    done
    cat "$log.out"
}

# Stops an agent. It leaves the cluster on SIGTERM, as it does on Ctrl-C in a terminal.
stop() {
    kill -TERM "$1" 2> /dev/null || return 0
    wait "$1" 2> /dev/null || true
    while kill -0 "$1" 2> /dev/null; do sleep 0.02; done
}

run_until_first_output() {
    local output pid
    output=$(mktemp)
    "$@" > "$output" &
    pid=$!
    until [ -s "$output" ]; do
        if ! kill -0 "$pid" 2> /dev/null; then
            wait "$pid"
            return
        fi
        sleep 0.02
    done
    kill "$pid"
    wait "$pid" 2> /dev/null || true
    cat "$output"
}

curl() {
    case " $* " in
        *" -sN "*) run_until_first_output command curl "$@" ;;
        *) command curl --max-time 20 "$@" ;;
    esac
}

# Cargo has already built the programs for this test. `cargo build` only checks that the package
# exists, and `cargo install` that it has the program `mingle`. `cargo run` runs that program, if Cargo
# would select it.
cargo() {
    case "$*" in
        "build --release -p "*) grep -qx "name = \"$4\"" crates/*/Cargo.toml ;;
        "run -- "*)
            if [ "$DOCS_CARGO_RUNS" != mingle ]; then
                echo "'cargo run' must select the program mingle, but finds: $DOCS_CARGO_RUNS" >&2
                return 1
            fi
            mingle "${@:3}"
            ;;
        "install --locked --path "*) grep -qx 'name = "mingle"' "$4/Cargo.toml" ;;
        *)
            echo "no test runs 'cargo $*': mark its block as by-hand" >&2
            return 1
            ;;
    esac
}
