# Finds and signals the processes of a node on another host, with nothing but a POSIX shell and /proc.
# The file $pid_file holds the id of the process that leads the node's session.

# Sets $members to the live processes of the session and their descendants, and $stopped to the number
# of those that a signal has stopped.
find_members() {
  members=' ' stopped=0 before=
  read -r leader <"$pid_file" || return
  while [ "$members" != "$before" ]; do
    before=$members
    for file in /proc/[0-9]*/stat; do
      { read -r line <"$file"; } 2>/dev/null || continue
      pid=${line%% *}
      # After the command's name come the state, the parent, the group and the session.
      set -- ${line##*) }
      case $members in *" $pid "*) continue ;; *" $2 "*) ;; *) [ "$4" = "$leader" ] || continue ;; esac
      [ "$1 ${18}" != "Z 1" ] || continue
      [ "$1" != T ] || stopped=$((stopped + 1))
      members="$members$pid "
    done
  done
}

signal_all() {
  find_members
  [ "$members" = ' ' ] || kill -s "$1" $members 2>/dev/null
  return 0
}

# Stops the processes first, so that none reacts to the death of another.
kill_all() {
  signal_all STOP
  signal_all KILL
}

await_end() {
  while find_members && [ "$members" != ' ' ]; do sleep 0.05 2>/dev/null || sleep 1; done
}
