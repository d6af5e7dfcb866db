#!/bin/sh
# keep_anvil.sh STATE ANVIL ARGUMENTS…: starts kept_chain/keeper.py. Containers of release 0.6.0 and earlier mount this file.
keeper=edgora.adapters.kept_chain.keeper state=$1
! python3 -c "import $keeper" 2>/dev/null || exec python3 -m $keeper "$@"

echo "This image lacks the keeper, so a kill can lose blocks, and none is forgotten. Use today's compose file or chart." >&2
shift
! tail -c 32 "$state.new" 2>/dev/null | grep -q '"historical_states":null}' || mv "$state.new" "$state"
[ ! -e "$state" ] || set -- "$@" --load-state "$state"
[ -z "$EDGORA_CHAIN_BLOCK_S" ] || set -- "$@" --block-time "$EDGORA_CHAIN_BLOCK_S" --mixed-mining
exec "$@" --prune-history 64 --dump-state "$state.new" --state-interval 1 >/dev/null
