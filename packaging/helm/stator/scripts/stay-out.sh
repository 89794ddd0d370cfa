# shellcheck shell=bash
# Holds back a pod that a running scale-down will delete, if its node would join as a new one. A member starts, so that it can be drained.
data=/var/lib/stator/data

# server/base/src/dir/rejoin.rs describes the file `drained`.
is_member() {
  grep -qs '^node_id = ' $data/node.toml &&
    ! { [[ -e $data/drained ]] && grep -q "^incarnation = \"$(printf %016x "$(<$data/drained)")\"" $data/node.toml; }
}

if [[ -n ${NEXT_REPLICAS-} ]] && ((${POD_NAME##*-} >= NEXT_REPLICAS)) && ! is_member; then
  echo "the release is scaling down to $NEXT_REPLICAS pods, so this one does not join. To undo that, upgrade with more replicas, and delete this pod"
  trap 'exit 1' TERM
  while sleep 1; do :; done
  exit 1
fi
