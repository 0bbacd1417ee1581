#!/bin/bash
# Defines add_arguments, which appends each line of its argument to the array `arguments`. No line is evaluated:
# `--rate 10`, `--rate "10"` and `--rate=10` all become the last form.
add_arguments() {
  local line option value quoted="^'([^']*)'\$|^\"([^\"]*)\"\$"
  while IFS=$' \t\r' read -r line; do
    if [[ $line =~ ^(--?[[:alpha:]][[:alnum:]-]*)[[:blank:]]+(.*)$ ]]; then
      option=${BASH_REMATCH[1]} value=${BASH_REMATCH[2]}
      if [[ $value =~ $quoted ]]; then value=${BASH_REMATCH[1]}${BASH_REMATCH[2]}; fi
      arguments+=("$option=$value")
    elif [ -n "$line" ]; then
      arguments+=("$line")
    fi
  done <<< "$1"
}
