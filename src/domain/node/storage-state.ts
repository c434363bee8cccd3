/** Describes a node's disk in a few words: its problem, or else how full it is. */
export function storageState(storage: {
  readonly usage_pct: number;
  readonly inode_usage_pct?: number | undefined;
  readonly last_error: string;
}): string {
  const { usage_pct, inode_usage_pct = 0, last_error } = storage;
  if (last_error !== "") return last_error;
  return inode_usage_pct > usage_pct
    ? `${inode_usage_pct} % of its inodes in use`
    : `${usage_pct} % full`;
}
