/**
 * What may still grow in the run's last third, because the product keeps it for longer. The
 * simulation of a fleet's month checks that old rows do go.
 */
export const RETENTIONS: readonly (readonly [rule: string, names: RegExp])[] = [
  [
    "a pulled image expires after seven days without use",
    /^(rows ((template|leader|refs) tpl|(artifact|holding) rfs|tag\b.*)|(files|disk) artifacts\/sha256)$/,
  ],
  [
    "unused images are dropped when the disk reaches its threshold",
    /^(files|disk) artifacts\/chunks\/(packs|held|layers|index)$/,
  ],
  ["the cache has chunk_cache_size", /^(files|disk) artifacts\/chunks\/(cache|images)$/],
  [
    "unused replicas stay for an hour, and at most 100 of them",
    /^(rows (replica tpl|driver-snapshot)|(files|disk) templates)$/,
  ],
  ["an unused base snapshot stays for up to two hours", /^(files|disk) sandboxes\/\.bases$/],
  ["the warm pool has a largest size", /^(warm processes|(files|disk) sandboxes\/\.waiting)$/],
  ["the cache has build_cache_size", /^(files|disk) builds$/],
  ["uploads stay for a day", /^(files|disk) uploads$/],
  ["the graphs' points stay for two days", /^(files|disk) history$/],
  ["each project keeps 1,000 ended jobs", /^rows (job|job-progress|job-log)( \w+)?$/],
  ["deleted sandboxes stay for a day", /^(rows setting ended-sandbox|(files|disk) ended)$/],
  ["events of sandboxes stay for a week", /^rows setting sandbox-event$/],
  ["usage stays for 400 days", /^rows setting usage(-copied)?$/],
  ["a node keeps 1,000 released refs", /^rows runtime-ref$/],
  ["the audit trail has audit_rows", /^rows audit$/],
  // Each entry has a row in the feed of changes, and each record has a register.
  ["a deleted entry's tombstone stays for a day", /^rows (tombstone|register|change)$/],
];
