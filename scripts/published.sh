#!/bin/sh
# Prints the directories of the published modules, as go.work spells them: all except test and examples.
set -eu
cd "$(dirname "$0")/.."
awk '$1 ~ /^\./ { print $1 }' go.work | grep -Ev '^\./(test|examples)(/|$)'
