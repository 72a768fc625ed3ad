#!/usr/bin/env bash
# Generates the man page from the program's --help output.
# Usage: deploy/package/manual.sh [EMULATOR] PROGRAM >oncegate.1
set -euo pipefail
program=("$@")

# Prints the help of a command in the format of CLI11 2.1. Newer versions capitalize the headings and align the options.
print_help() {
    "${program[@]}" "$@" --help | sed -E -e 's/^(POSITIONALS|OPTIONS|SUBCOMMANDS):$/\L\u&/' \
        -e 's/^  (-[[:alnum:]],) +--/  \1--/' -e 's/^ {10}--/  --/' -e 's/]  \(Env:/] (Env:/' -e 's/ +$//'
}

# Reads help text from standard input and prints the section $1 as roff tagged paragraphs.
section() {
    awk -v title="$1:" '
        function roff(text) {
            gsub(/\\/, "\\e", text); gsub(/-/, "\\-", text)
            return text ~ /^[.\047]/ ? "\\&" text : text
        }
        $0 == title { inside = 1; next }
        /^$/ { inside = 0 }
        inside && /^  [^ ]/ {
            # A description starts in column 31, and may follow the option after only one space.
            if (substr($0, 30, 2) ~ /^ [A-Z]/ && substr($0, 31) !~ /^([A-Z]+( |$)|Excludes:|Needs:)/)
                $0 = substr($0, 1, 30) " " substr($0, 31)
            sub(/^  /, ""); sub(/ REQUIRED/, ""); sub(/ TEXT/, "")
            text = ""
            if (match($0, /  +/)) { text = substr($0, RSTART + RLENGTH); $0 = substr($0, 1, RSTART - 1) }
            printf ".TP\n.B %s\n", roff($0)
            if (text != "") print roff(text)
            next
        }
        inside { sub(/^ +/, ""); print roff($0) }'
}

# Reads help text from standard input and prints its examples as an unfilled roff block.
examples() {
    sed -n '/^Examples:$/,/^$/s/^  //p' | sed -e 's/\\/\\e/g' -e 's/-/\\-/g' -e "s/'/\\\\(aq/g" -e 's/^/\\\&/' \
        -e '1i .PP\nExamples:\n.RS\n.nf' -e '$a .fi\n.RE'
}

list_commands() { print_help "$@" | awk '$0 == "Subcommands:" { inside = 1; next } /^$/ { inside = 0 } inside && /^  [^ ]/ { print $1 }'; }

# Prints the man page sections for a command and its subcommands.
describe() {
    local text command
    text=$(print_help "$@")
    printf '.SS "%s"\n' "$*"
    sed -e 's/-/\\-/g' -e 1q <<<"$text"
    section Positionals <<<"$text"
    section Options <<<"$text" | awk '/^\.TP$/ { skip = 0; pending = 1; next } pending { skip = /^\.B \\-h,/; pending = 0; if (!skip) print ".TP" } !skip'
    section Filters <<<"$text"
    examples <<<"$text"
    for command in $(list_commands "$@"); do describe "$@" "$command"; done
}

commands=$(list_commands)
if [ -z "$commands" ]; then
    echo "error: the output of '$* --help' has no list of commands in a known format" >&2
    exit 1
fi

cat <<TEXT
.TH ONCEGATE 1 "" "$("${program[@]}" --version)" "User Commands"
.SH NAME
oncegate \\- HTTP reverse proxy that makes retries safe
.SH SYNOPSIS
.B oncegate
.I COMMAND
.RI [ OPTION ...]
.SH DESCRIPTION
Oncegate forwards a request with an
.B Idempotency\\-Key
header to the upstream at most once and replays the recorded response to every retry.
It is configured with a single YAML file, or with the options of
.BR "oncegate proxy" .
.SH COMMANDS
TEXT
for command in $commands; do describe "$command"; done
cat <<'TEXT'
.SH SIGNALS
.TP
.B SIGTERM, SIGINT, SIGQUIT
Close the listeners, wait for requests in progress to finish, and exit.
A second signal, sent at least one second after the first, makes
the process
exit immediately.
.TP
.B SIGHUP
Reload the configuration. If the file has errors, the previous configuration remains active.
.B oncegate reload
sends this signal and reports the result.
.SH EXIT STATUS
.TP
.B 0
Success.
.TP
.B 1
Invalid configuration or arguments.
.TP
.B 2
Runtime failure, such as a port that is in use or an unavailable store, or a failed or inconclusive check of
.BR "oncegate verify" .
.SH FILES
.TP
.I /etc/oncegate/oncegate.yaml
Configuration of the systemd service.
.TP
.I /usr/share/doc/oncegate/examples
Example configurations. The file oncegate.yaml lists every setting with its default.
.TP
.I /var/lib/oncegate
Data directory, which contains the SQLite store.
.TP
.I ~/.local/state/oncegate
Default SQLite stores of
.BR "oncegate proxy" .
.SH EXAMPLES
.nf
oncegate proxy \-\-to http://127.0.0.1:3000
oncegate check \-c /etc/oncegate/oncegate.yaml
oncegate explain \-c /etc/oncegate/oncegate.yaml POST /v1/payments \-H 'Idempotency\-Key: "k1"'
systemctl reload oncegate
.fi
TEXT
