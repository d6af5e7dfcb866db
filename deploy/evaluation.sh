#!/bin/sh
# evaluation.sh FOLDER [short]: what `make evaluation` runs, with `edgora` and `python` on the PATH (docs/evaluation.md).
# It measures a Compose project of its own, because a lie leaves a fine on the ledger.
set -eu
out=$1
if [ "${2:-}" = short ]; then
  rates=2,4 seeds=1..1 seconds=4 tasks=1,4 step=2 phones=4
else
  rates=4,8,16,32 seeds=1..3 seconds=12 tasks=1,2,4,8,16,32,64,128,256 step=15 phones=64
fi

# Free ports, so that a platform of yours may stay up.
eval "$(python -c '
from edgora.adapters.net.loopback import free_port
for name in "NODE0 NODE1 NODE2 NODE3 CHAIN BOARD ALLOCATOR".split():
    print(f"export EDGORA_{name}_PORT={free_port()}")')"
root=$(dirname "$0")/..
compose() { docker compose --project-name "edgora-evaluation-$$" --file "$root/docker-compose.yml" --env-file "$root/deploy/faults.env" "$@"; }
measure() { (set -x; edgora experiment load --node "http://127.0.0.1:$EDGORA_NODE0_PORT" --set fleet.ues=$phones "$@"); }

echo "Starting a platform for this run alone, as the Compose project edgora-evaluation-$$."
echo "Crashes need deploy/faults.env, so one of its containers gets Docker's socket. All of it is removed at the end."
# One after the other: an engine without BuildKit would make the shared layers twice at a time.
[ "${TEST_IMAGES:-}" = built ] || for service in genesis chain allocator; do compose build --quiet $service; done
trap 'compose --progress quiet down --volumes --timeout 1' EXIT
trap 'exit 130' HUP INT TERM
compose --progress quiet up --detach --no-build node0 node1 node2 node3 allocator board faults
echo "Waiting for the nodes."
for _ in $(seq 150); do ! edgora status --node "http://127.0.0.1:$EDGORA_NODE0_PORT" >/dev/null 2>&1 || break; sleep 3; done

measure --sweep workloads.0.arrivals.rate_per_s=$rates --set city.seconds=$seconds --seeds $seeds --out "$out/saturation"
fault() { echo "{\"at_s\": $(($1 * step)), \"for_s\": $step, \"kind\": \"$2\", \"nodes\": [$3]}"; }
measure --set "chaos.faults=[$(fault 1 kill 0), $(fault 4 false_result 3)]" --board "http://127.0.0.1:$EDGORA_BOARD_PORT" \
  --set city.seconds=$((6 * step)) --seeds 1..1 --out "$out/faults"
(set -x; edgora gas --sweep tasks=$tasks --out "$out/gas")

echo "The figures are in $out: saturation/results.png, saturation/stages.png, saturation/nodes.png, faults/seconds.png and gas/gas.png"
