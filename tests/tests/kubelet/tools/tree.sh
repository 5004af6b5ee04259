# Lists what the kubelet's directory has for this case. With --gone, waits until nothing is left, and else lists that.
set -u
[ -e uid ] || kubectl --namespace "$CASE" get pod app --output 'jsonpath={.metadata.uid}' > uid
uid=$(cat uid)
cd "/proc/$NODE_PROCESS/root$KUBELET_DIR"

is_mounted() { grep -qF " $KUBELET_DIR/$1 " "/proc/$NODE_PROCESS/mountinfo"; }

# Prints the ends of a tree. The content of a volume is not part of it, and neither are the node's own notes.
walk() {
  local entry
  case $1 in
    "pods/$uid/plugins" | "pods/$uid/volume-records" | "pods/$uid/allocation.json") return ;;
    */vol_data.json) echo "$1: $(cat "$1")"; return ;;
  esac
  if [ -L "$1" ]; then echo "$1 -> $(readlink "$1")"
  elif is_mounted "$1"; then echo "$1: mounted $(stat --format %F "$1")"
  elif [ ! -d "$1" ]; then echo "$1: file"
  elif [[ $1 =~ /volumes/[^/]+/[^/]+$ && $1 != *~csi/* || $1 == */globalmount ]]; then echo "$1: directory"
  else for entry in $(ls -A "$1"); do walk "$1/$entry"; done
  fi
}

list() {
  [ ! -d "pods/$uid" ] || walk "pods/$uid"
  for folder in plugins/kubernetes.io*; do
    [ ! -d "$folder" ] || walk "$folder" 2> /dev/null | grep -E "^[^ ]*/$CASE[./:]"
  done
}

if [ "${1-}" = --gone ]; then
  for _ in $(seq 60); do
    [ -n "$(list 2> /dev/null)" ] || { echo 'nothing is left'; exit; }
    sleep 0.5
  done
fi
list | sed -E "s,($KUBELET_DIR|/var/lib/kubelet)/,KUBELET_DIR/,; s,/dev/loop[0-9]+,LOOP_DEVICE,; s,/[0-9a-f]{8}: file,/ID: file," | LC_ALL=C sort
