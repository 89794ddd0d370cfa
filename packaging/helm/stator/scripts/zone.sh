# shellcheck shell=bash
# Writes the zone and the label of the pod's machine into the node's file of settings.
machine=$(api "nodes/$MACHINE_NAME?pretty=false" --fail)
if [[ $machine =~ \""${ZONE_LABEL:?}"\":(\"[^\"]+\") ]]; then
  echo "zone = ${BASH_REMATCH[1]}"
else
  echo "# $MACHINE_NAME has no label $ZONE_LABEL, so the machine is a zone of its own"
  # A zone has at most 64 characters.
  zone=$MACHINE_NAME
  if ((${#zone} > 64)); then
    digest=$(sha256sum <<<"$zone")
    zone=${zone:0:47}-${digest:0:16}
  fi
  echo "zone = \"$zone\""
fi | tee /tmp/stator.toml
if [[ -n ${NODE_LABEL:-} && $machine =~ \""$NODE_LABEL"\":(\"[^\"]+\") ]]; then
  echo "labels = ${BASH_REMATCH[1]}" | tee -a /tmp/stator.toml
fi
