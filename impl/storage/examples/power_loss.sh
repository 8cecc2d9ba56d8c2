#!/bin/bash
# Cuts the power under a store, on ext4 in a loop device over a temporary file. It needs root.
#
#   cargo build -p ringleader-storage --example power_loss
#   impl/storage/examples/power_loss.sh target/debug/examples/power_loss lsm 100
#
# A cut is ext4's shutdown without a journal flush, as in xfstests: whatever has not reached the device is
# lost. Each cut also checks that a file which was never synced is lost, or the test would prove nothing.
set -euo pipefail
program=$1 engine=$2 cuts=$3
work=$(mktemp -d)
trap 'umount -q "$work/mount" || true; rm -r "$work"' EXIT
mkdir "$work/mount"
truncate -s 512M "$work/image"
mkfs.ext4 -q "$work/image"
# Without `auto_da_alloc`, ext4 does not make up for a missing sync before a rename.
attach() { mount -o loop,noauto_da_alloc "$work/image" "$work/mount"; }
attach
durable=0 lost=0
for cut in $(seq "$cuts"); do
  "$program" write "$engine" "$work/mount" >"$work/rounds" 2>"$work/error" &
  writer=$!
  sleep "0.$((RANDOM % 6))$((RANDOM % 10))"
  if ! kill -0 $writer; then cat "$work/error"; exit 1; fi
  # EXT4_IOC_SHUTDOWN with EXT4_GOING_FLAGS_NOLOGFLUSH. Only rounds reported before it count as durable.
  python3 - "$work" "$cut" <<'PYTHON'
import fcntl, os, pathlib, shutil, struct, sys
work = pathlib.Path(sys.argv[1])
assert os.path.ismount(work / "mount")
(work / "mount" / "unsynced").write_text(sys.argv[2])
shutil.copy(work / "rounds", work / "durable")
fcntl.ioctl(os.open(work / "mount", os.O_RDONLY), 0x8004587D, struct.pack("I", 2))
PYTHON
  kill -9 $writer 2>/dev/null || true
  wait $writer 2>/dev/null || true
  last=$(tail -n 1 "$work/durable")
  durable=${last:-$durable}
  umount "$work/mount"
  attach
  [ "$(cat "$work/mount/unsynced" 2>/dev/null)" = "$cut" ] || lost=$((lost + 1))
  "$program" check "$engine" "$work/mount" "$durable" >/dev/null
done
echo "$engine: $cuts power cuts, $lost lost the unsynced file; $durable durable rounds, none lost or torn"
[ "$lost" -gt 0 ]
