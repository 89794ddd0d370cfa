#!/bin/bash
# Checks the server in this container with `GET /`, which needs neither a key nor TLS. Finds the address in the server's arguments and settings.

# Prints the last value of a flag with one of these names, or else the default: flag 'NAME|...' DEFAULT
flag() {
  local value=$2 i
  for i in "${!arguments[@]}"; do
    if [[ ${arguments[i]} =~ ^--?($1)(=(.*))?$ ]]; then value=${BASH_REMATCH[3]:-${arguments[i + 1]}}; fi
  done
  echo "$value"
}

configured_address() {
  local file
  file=$(flag config "${STATOR_CONFIG-}")
  [[ -z $file ]] || sed -nE "s/^\s*listen\s*=\s*[\"']([^\"']*).*/\1/p" "$file"
}

for process in /proc/[0-9]*; do
  mapfile -d '' arguments 2>/dev/null <"$process/cmdline" || continue
  case "${arguments[0]##*/} ${arguments[1]}" in
  'stator local')
    host=$(flag host 127.0.0.1)
    [[ $host == *:* ]] && host="[$host]"
    # Like DynamoDB Local, it answers with 400.
    address=$host:$(flag 'port|p' 8000) expected=400
    ;;
  'stator serve') address=$(flag listen "${STATOR_LISTEN:-$(configured_address)}") expected=200 ;;
  *) continue ;;
  esac
  address=${address:-127.0.0.1:7400}
  address=${address/#0.0.0.0:/127.0.0.1:}
  address=${address/#\[::\]:/[::1]:}
  status=$(curl --silent --show-error --noproxy '*' --max-time 2 --output /dev/null --write-out '%{http_code}' "http://$address/") || exit 1
  echo "$address answers $status"
  [[ $status == "$expected" ]]
  exit
done
echo "no stator local or stator serve runs in this container"
exit 1
