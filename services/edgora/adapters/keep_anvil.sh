#!/bin/bash
# keep_anvil.sh STATE ANVIL ARGUMENTS…: anvil with a chain that survives a kill, and that stays small (docs/observing.md).
#
# anvil alone rewrites its whole state at an interval, refuses to start from half a file, and never forgets a block. Here its log says
# when something has changed, and only then is the state fetched and saved. Old blocks are left out when it starts, and after
# EDGORA_CHAIN_KEPT_BLOCKS new ones it ends: whoever started it must start it again.
#
# This also runs in anvil's own image, which has no Python.
[ -n "$BASH_VERSION" ] || exec bash "$0" "$@"
set +o posix -o pipefail
export LC_ALL=C
state=$1 copy=$1.$$ kept=${EDGORA_CHAIN_KEPT_BLOCKS:-256} host=127.0.0.1 port=8545 anvil=()
shift
if ! [[ $kept =~ ^[1-9][0-9]*$ ]]; then
  echo "EDGORA_CHAIN_KEPT_BLOCKS is '$kept': give a number of blocks, such as 256" >&2
  exit 2
fi
for tool in awk grep gzip sed "$(command -v basenc || echo xxd)"; do
  command -v "$tool" >/dev/null || { echo "$tool is not installed: the chain's state cannot be kept" >&2 && exit 2; }
done
for word; do
  [[ $word == --port=* || $last == --port ]] && port=${word#--port=}
  [[ $last == --host && $word == 127.* ]] && host=$word
  [ "$word" = --silent ] || anvil+=("$word")
  last=$word
done
[ -z "$EDGORA_CHAIN_BLOCK_S" ] || anvil+=(--block-time "$EDGORA_CHAIN_BLOCK_S" --mixed-mining)

call() { # METHOD PARAMS: prints the response
  local body="{\"jsonrpc\":\"2.0\",\"id\":1,\"method\":\"$1\",\"params\":[$2]}"
  {
    printf 'POST / HTTP/1.0\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s' ${#body} "$body" >&3 && cat <&3
  } 3<>"/dev/tcp/$host/$port"
}

unhex() {
  if command -v basenc >/dev/null; then
    tr a-f A-F | basenc --base16 -d
  else
    xxd -r -p
  fi
}

save() { # gzip's checksum says that the state is whole
  call anvil_dumpState | tr '"' '\n' | grep '^0x' | cut -c3- | unhex | gzip -dc >"$copy" && mv "$copy" "$state"
}

# anvil writes STATE.new as it ends: one JSON object from front to back, whose strings hold no braces. So the file is whole once
# every brace is closed.
adopt() {
  [ -s "$state.new" ] && [ "$(tr -cd '{' <"$state.new" | wc -c)" -eq "$(tr -cd '}' <"$state.new" | wc -c)" ] &&
    mv "$state.new" "$state"
  rm -f "$state.new"
}

# Keeps all accounts, the newest blocks with transactions, the last 80 (anvil calls the 64th final), and the first two, by which
# nodes know their chain. anvil adds another block 0 at each start. A state in a layout that is not known here stays as it is.
trim() {
  local best oldest
  best=$(grep -o '"best_block_number":[0-9]*,"blocks":\[' "$state" | tr -cd 0-9) || return
  grep -q '\],"historical_states":null}$' "$state" || return
  oldest=$(grep -o '"block_number":[0-9]*' "$state" | tr -cd '0-9\n' | sort -un | tail -n "$kept" | sed -n 1p)
  # One line for each block and each transaction. BSD's sed takes a line break only in this form.
  sed -e $'s/{"header":/\\\n&/g' -e $'s/{"info":/\\\n&/g' -e $'s/\\],"transactions":\\[/\\\n&/' \
    -e $'s/\\],"historical_states"/\\\n&/' "$state" | awk -v best="$best" -v oldest="${oldest:-0}" '
    function field(name,  digits, value, i) {
      match($0, "\"" name "\":\"0x[0-9a-f]*")
      digits = substr($0, RSTART + length(name) + 6, RLENGTH - length(name) - 6)
      for (i = 1; i <= length(digits); i++) value = 16 * value + index("123456789abcdef", substr(digits, i, 1))
      return value
    }
    function item(text) { sub(/,$/, "", text); printf "%s%s", comma, text; comma = "," }
    /^[{]"header":/ {
      number = field("number")
      if (number == 0) {
        if (first == "" || field("timestamp") < born) { first = $0; born = field("timestamp") }
      } else if (number == 1 || number > best - 80 || (number >= oldest && !index($0, "\"transactions\":[]"))) item($0)
      next
    }
    /^[{]"info":/ {
      match($0, /"block_number":[0-9]*/)
      number = substr($0, RSTART + 15, RLENGTH - 15) + 0
      if (number == 1 || number > best - 80 || number >= oldest) item($0)
      next
    }
    { if (first != "") item(first); first = comma = ""; printf "%s", $0 }
  ' >"$copy" && mv "$copy" "$state"
}

changes() { # of anvil's log: a line for each block, and for each call that sets state without one
  # The data of a reverted call may have zero bytes. Without -a, grep would print nothing after them.
  grep -a --line-buffered -E 'Block Number:|^(anvil|evm|hardhat)_'
}

# Reads `changes` until anvil has ended. A save is in the log, too, and covers all lines before its own.
watch() {
  local line is_covered blocks=0
  while read -r line && kill -0 $$; do
    # Mining stops first: a later block would have its receipts, and be lost.
    if [[ $line == Block* ]] && ((++blocks >= kept)) && call evm_setIntervalMining 0 >/dev/null; then
      kill $$
      cat >/dev/null
    elif [[ $line == anvil_dumpState ]]; then
      is_covered=
    elif [ -z "$is_covered" ]; then
      sleep 0.5
      save && is_covered=yes
    fi
  done
}

rm -f "$state".[0-9]* # copies that a kill cut off
adopt
if [ -e "$state" ]; then
  trim
  anvil+=(--load-state "$state")
fi
# The watcher outlives signals to the group, because anvil cannot log without it. Whoever started us sees the end of its output.
exec 4>&1
exec "${anvil[@]}" --color never --prune-history 64 --dump-state "$state.new" --state-interval 1000000000 > >(
  trap '' INT TERM HUP
  exec 2>/dev/null
  changes | watch
  adopt
  rm -f "$copy"
)
