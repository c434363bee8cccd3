import { defineMachine } from "../base/state-machine.ts";

export const ARTIFACT_STATUSES = [
  "PENDING",
  "BUILDING",
  "READY",
  "FAILED",
  "CLEANUP_PENDING",
  "ORPHANED",
] as const;

/** State machine of a root filesystem artifact. */
export const artifactMachine = defineMachine("artifact", {
  PENDING: { build: "BUILDING", fail: "FAILED", orphan: "ORPHANED" },
  BUILDING: { ready: "READY", fail: "FAILED", build: "BUILDING", orphan: "ORPHANED" },
  READY: { renew: "READY", release: "CLEANUP_PENDING", build: "BUILDING", fail: "FAILED" },
  FAILED: { build: "BUILDING", release: "CLEANUP_PENDING" },
  CLEANUP_PENDING: { renew: "READY", build: "BUILDING", fail: "FAILED" },
  ORPHANED: { build: "BUILDING", release: "CLEANUP_PENDING" },
});

const GIB = 1024 ** 3;
const MIB = 1024 ** 2;

const SIZE = /^\s*(\d+(?:\.\d+)?)(?:\s*([kmgtp]i?b?|b))?\s*$/i;
/** Sizes as requests have always had them, which other programs read as well. */
const PLAIN_SIZE = /^\s*\d+(?:\.\d+)?(?:\s*(?:Ki|Mi|Gi|Ti|K|M|G|T)B?)?\s*$/;
const SIZE_UNITS: Readonly<Record<string, number>> = {
  b: 1,
  k: 1024,
  m: MIB,
  g: GIB,
  t: 1024 * GIB,
  p: MIB * GIB,
};

/**
 * Converts a size as docker takes it to bytes: `1g`, `1gb`, `1GiB`, `1.5G`, `512m`, `20Gi`. Units
 * are powers of 1024.
 * @param bare bytes in one of a number without a unit
 * @returns undefined unless the text is a positive size.
 */
export function parseSizeBytes(text: string, bare = GIB): number | undefined {
  const match = SIZE.exec(text);
  if (match === null) return undefined;
  const unit = SIZE_UNITS[match[2]?.charAt(0).toLowerCase() ?? ""] ?? bare;
  const bytes = Math.round(Number(match[1]) * unit);
  return Number.isSafeInteger(bytes) && bytes > 0 ? bytes : undefined;
}

/**
 * Returns a size in the form that is stored, and that other readers of the request know: `1g`
 * becomes `1Gi`. Other text is returned unchanged.
 */
export function storedSize(text: string): string {
  const bytes = parseSizeBytes(text);
  if (bytes === undefined || PLAIN_SIZE.test(text)) return text;
  const [name, unit] = (
    [
      ["Ti", 1024 * GIB],
      ["Gi", GIB],
      ["Mi", MIB],
    ] as const
  ).find(([, size]) => bytes % size === 0) ?? ["Ki", 1024];
  return `${Math.ceil(bytes / unit)}${name}`;
}

/** Converts bytes to Gi, rounded up, as the annotation `system_disk_size` has it. */
export const sizeInGib = (bytes: number): number => Math.ceil(bytes / GIB);

/**
 * Builds the text whose lower-case hex SHA-256 is the fingerprint of a template's spec. The order
 * of the fields is fixed, and empty ones are left out: both are part of every stored fingerprint.
 */
export function fingerprintInput(spec: {
  source_image_digest: string;
  writable_layer_size: string;
  exposed_ports: readonly number[];
  instance_type: string;
  network_type: string;
  container_overrides?: unknown;
  cube_egress_ca_fingerprint?: string;
  envd_binary_sha256?: string;
}): string {
  return JSON.stringify({
    source_image_digest: spec.source_image_digest,
    writable_layer_size: spec.writable_layer_size,
    ...(spec.exposed_ports.length === 0 ? {} : { exposed_ports: spec.exposed_ports }),
    instance_type: spec.instance_type,
    network_type: spec.network_type,
    ...(spec.container_overrides === undefined
      ? {}
      : { container_overrides: sortKeys(spec.container_overrides) }),
    ...(spec.cube_egress_ca_fingerprint
      ? { cube_egress_ca_fingerprint: spec.cube_egress_ca_fingerprint }
      : {}),
    ...(spec.envd_binary_sha256 ? { envd_binary_sha256: spec.envd_binary_sha256 } : {}),
  });
}

/** Sorts object keys by code unit at every depth, so that equal values have equal JSON. */
export function sortKeys(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(sortKeys);
  if (typeof value !== "object" || value === null) return value;
  const members: [string, unknown][] = [];
  for (const key of Object.keys(value).sort()) {
    const member = (value as Record<string, unknown>)[key];
    if (member !== undefined) members.push([key, sortKeys(member)]);
  }
  return Object.fromEntries(members);
}
