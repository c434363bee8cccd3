/**
 * The part of the domain without schemas: for build threads and the commands of the client, which
 * must not spend 100 ms on loading a validator that they never use.
 */
export * from "./records/artifact.ts";
export * from "./maintenance/attention.ts";
export * from "./maintenance/findings.ts";
export * from "./base/backoff.ts";
export * from "./base/bytes.ts";
export * from "./base/chunk-layout.ts";
export * from "./base/chunk-manifest.ts";
export * from "./base/crc32c.ts";
export * from "./base/duration.ts";
export * from "./base/errors.ts";
export * from "./build/copy-plan.ts";
export * from "./build/copy-sources.ts";
export * from "./build/expand.ts";
export * from "./build/file-mode.ts";
export * from "./build/file-times.ts";
export * from "./base/ids.ts";
export * from "./build/ignore-patterns.ts";
export * from "./records/job.ts";
export * from "./base/keyed-lock.ts";
export * from "./base/limits.ts";
export * from "./base/missing-file.ts";
export * from "./base/nearest.ts";
export * from "./image/local-image.ts";
export * from "./cluster/reach.ts";
export * from "./image/packages.ts";
export * from "./guest/capabilities.ts";
export * from "./guest/network-text.ts";
export * from "./guest/limits-text.ts";
export * from "./guest/probe-defaults.ts";
export * from "./guest/prompt.ts";
export * from "./records/provenance-text.ts";
export * from "./template/replica.ts";
export * from "./access/ownership.ts";
export * from "./access/roles.ts";
export * from "./access/usage-csv.ts";
export * from "./sandbox/node-contents-text.ts";
export * from "./sandbox/sandbox-end.ts";
export * from "./node/chunk-store-text.ts";
export * from "./node/disk-holders.ts";
export * from "./node/disk-users.ts";
export * from "./node/storage-state.ts";
export * from "./base/text.ts";
export * from "./base/timestamp.ts";
export * from "./records/template.ts";
