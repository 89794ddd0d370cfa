# shellcheck shell=bash
# Creates the cluster's Secrets. Helm's own functions cannot set a certificate's organizational unit.

# Creates a Secret unless it exists: create NAME FILE...
create() {
  local file data='' status
  for file in "${@:2}"; do
    data+="${data:+,}\"${file##*/}\":\"$(base64 <"$file" | tr -d '\n')\""
  done
  echo "{\"metadata\":{\"name\":\"$1\"},\"data\":{$data}}" >request
  status=$(api "namespaces/$NAMESPACE/secrets" --header 'Content-Type: application/json' --data @request --output response --write-out '%{http_code}')
  case $status in
  201) echo "created the Secret $1" ;;
  409) echo "kept the Secret $1" ;;
  *)
    echo "cannot create the Secret $1: $(<response)" >&2
    exit 1
    ;;
  esac
}

cd /tmp || exit
stator cert create "$HOSTS" >/dev/null
if [[ ${CLUSTER_SECRET-} ]]; then create "$CLUSTER_SECRET" certs/cluster.secret; fi
if [[ ${CERTS_SECRET-} ]]; then create "$CERTS_SECRET" certs/{ca,admin,"${HOSTS%%,*}"/node}.{crt,key}; fi
