#!/bin/bash
# One row of docker's rules for `cp`: copy-rules COMMAND in|out [FLAG] SOURCE TARGET...
# Copies the source to each target in a tree of its own, and prints the outcomes and the changes.
# COMMAND is `docker`, or `own` for the product's command line. It needs the running container `ann`.
command=$1 direction=$2; shift 2
flags=(); [[ $1 == -* ]] && flags=("$1") && shift
source=$1; shift

# The same files on both sides. A copy keeps an old file of `folder`, and replaces another.
TREES='set -e; rm -rf copies; mkdir copies; cd copies; mkdir -p from/dir/sub from/outward
echo file >from/file; echo new >from/dir/same; echo deep >from/dir/sub/deep
ln from/dir/same from/dir/twin; ln -s sub/deep from/dir/inner; ln -s /etc from/outward/link
ln -s file from/to-file; ln -s dir from/to-dir
chmod 640 from/file; chmod 751 from/dir; chmod 700 from/dir/sub; chmod 755 from/dir/same
chown -hR $1 from
for n in $(seq $2); do
  mkdir -p $n/folder/dir $n/links; echo old >$n/old; ln -s old $n/to-old; ln -s folder $n/to-folder
  echo old >$n/folder/same; echo kept >$n/folder/kept; echo old >$n/folder/dir/same
  ln -s ../old $n/links/file; ln -s ../old $n/links/same; ln -s absent $n/to-absent
  chmod 600 $n/old; chmod 775 $n/folder $n/folder/dir
done'
owner=${OWNER:-0:0}
sh -c "$TREES" sh "$owner" $# && docker exec -w / ann sh -c "$TREES" sh "$owner" $# || exit

trees=$(seq -f copies/%g $#)
list() {
  if [ "$direction" = in ]; then docker exec -w / ann probe --list $trees; else probe --list $trees; fi | tr '\t' '\n'
}
before=$(list) n=0
for target; do
  n=$((n + 1))
  if [ "$direction" = in ]; then paths=("copies/from/$source" "ann:/copies/$n/$target")
  else paths=("ann:/copies/from/$source" "copies/$n/$target"); fi
  "$command" cp "${flags[@]}" "${paths[@]}" >&2 && outcome=copied || outcome=refused
  echo "$n: $source to $target: $outcome"
done
diff <(echo "$before") <(echo "$(list)") | sed -n '/^[<>]/p'
