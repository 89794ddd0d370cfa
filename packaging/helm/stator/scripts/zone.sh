# shellcheck shell=bash
# Writes the zone and the label of the pod's machine into the node's file of settings.
machine=$(api "nodes/$MACHINE_NAME?pretty=false" --fail)
if [[ $machine =~ \""${ZONE_LABEL:?}"\":(\"[^\"]+\") ]]; then
  echo "zone = ${BASH_REMATCH[1]}"
else
  echo "# $MACHINE_NAME has no label $ZONE_LABEL, so this node has no zone"
fi | tee /tmp/stator.toml
if [[ -n ${NODE_LABEL:-} && $machine =~ \""$NODE_LABEL"\":(\"[^\"]+\") ]]; then
  echo "labels = ${BASH_REMATCH[1]}" | tee -a /tmp/stator.toml
fi
