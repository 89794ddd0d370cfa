# shellcheck shell=bash
# Keeps a deleted pod's node running until the cluster can do without it. A StatefulSet replaces its last pod even while an earlier one is down.
get() {
  curl --silent --fail --noproxy '*' --max-time 10 "$@"
}

# Whether waiting can help. It cannot if the node serves nothing, or if an uninstall has deleted the Service: curl's code 6 is an unknown host.
is_needed() {
  local code=0
  get --max-time 2 --output /dev/null "http://${NODES_HOST:?}:7401/livez" || code=$?
  ((code != 6)) && get --output /dev/null http://localhost:7400/
}

# One failed lookup or probe must not end the wait.
for ((doubts = 0; doubts < 5 && SECONDS < ${STOP_WAIT_SECONDS:?}; doubts++)); do
  if is_needed; then
    get 'http://localhost:7401/may-stop?ignore-single-copies' && break
    doubts=-1
  fi
  sleep 1
done
