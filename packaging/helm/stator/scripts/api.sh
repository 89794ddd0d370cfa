# shellcheck shell=bash
# Calls the Kubernetes API as the pod's service account: api PATH [FLAG OF CURL...]
api() {
  local host=$KUBERNETES_SERVICE_HOST
  if [[ $host == *:* ]]; then host="[$host]"; fi
  curl --silent --show-error --max-time 20 --retry 5 --retry-connrefused --cacert /run/api/ca.crt \
    --header @- "https://$host:$KUBERNETES_SERVICE_PORT/api/v1/$1" "${@:2}" <<<"Authorization: Bearer $(</run/api/token)"
}
