# shellcheck shell=bash
# Drains and removes the nodes whose pods Helm is about to delete. STATOR_JOIN still lists the pods before the change.
# Other changes send no request, so they work while the cluster is down.
IFS=, read -ra nodes <<<"${STATOR_JOIN-}"
for ((i = ${#nodes[@]} - 1; i >= REPLICAS; i--)); do
  stator node remove "${nodes[i]}" --if-exists
done
