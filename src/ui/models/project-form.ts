/** The inputs for a project's limits, policy and permissions. */
import { isDeepStrictEqual } from "node:util";
import { exactSize, durationText, type Project } from "../../domain/index.ts";
import { FORMATS, type Fields, type Input, type InputValues, readFields } from "./inputs.ts";

/** By their formats. */
const WRITERS = {
  count: String,
  memoryQuota: (mib: number) => exactSize(mib * 1024 ** 2),
  diskQuota: exactSize,
  bytesPerSecond: exactSize,
  seconds: durationText,
} as const;

const limit = (name: string, kind: keyof typeof WRITERS, label: string, hint: string) => ({
  name,
  label,
  hint,
  format: FORMATS[kind],
  write: WRITERS[kind],
});

const LIMITS = [
  limit("max_sandboxes", "count", "Running sandboxes", "At once, on all nodes"),
  limit(
    "max_memory_mib",
    "memoryQuota",
    "Memory",
    "Of all running sandboxes, in MiB or such as 16Gi",
  ),
  limit("max_cpus", "count", "Processors", "Sum over the running sandboxes"),
  limit(
    "max_disk_bytes",
    "diskQuota",
    "Disk",
    "Resting sandboxes, snapshots, volumes and templates, in MiB or such as 100Gi",
  ),
  limit("max_starts_per_minute", "count", "Starts a minute", "With copies and resumes"),
  limit("max_networks", "count", "Networks", "Private networks, with their forks"),
  limit(
    "max_lifetime_s",
    "seconds",
    "Lifetime of a sandbox",
    "Running time after which a sandbox is deleted, or paused if it asks for that. Such as 24h",
  ),
  limit(
    "max_paused_s",
    "seconds",
    "Time paused",
    "After it a paused sandbox is deleted, such as 7d",
  ),
  limit(
    "sleep_after_s",
    "seconds",
    "Sleep after",
    "Default time without use after which sandboxes sleep; 0: never",
  ),
];

const CEILINGS = [
  limit(
    "max_disk_bytes_per_s",
    "bytesPerSecond",
    "Disk rate",
    "Most bytes in a second, such as 20Mi",
  ),
  limit("max_disk_iops", "count", "Disk requests", "Most requests in a second"),
  limit(
    "max_network_bytes_per_s",
    "bytesPerSecond",
    "Network rate",
    "Most bytes in a second in each direction, such as 5Mi",
  ),
];

const lines = <Name extends string>(
  name: Name,
  label: string,
  hint: string,
): Input & { name: Name } => ({
  name,
  label,
  hint: `${hint}; one per line`,
  kind: "lines",
});

const RULES: readonly Input[] = [
  {
    name: "network.allow_internet_access",
    label: "Deny everything else",
    hint: "Guests reach only the allowed destinations. Allowed without denied destinations have the same effect",
    kind: "checkbox",
    format: FORMATS.off,
  },
  lines("network.allow_out", "Allowed destinations", "Addresses, networks and domains"),
  lines("network.deny_out", "Denied destinations", "Addresses and networks"),
];

const PERMISSIONS = [
  lines("image_paths", "Image folders", "Folders of the hosts with images"),
  lines(
    "private_addresses",
    "Private addresses",
    "For registries and webhooks: HOST, HOST:PORT or CIDR",
  ),
  lines("registry_logins", "Registry logins", "Registries for which the nodes' logins are used"),
];

export const PROJECT_INPUTS = {
  inputs: LIMITS,
  folded: {
    "Network rules and rate ceilings of each guest": [...RULES, ...CEILINGS],
    "Access to the hosts and their network": PERMISSIONS,
  },
};

export const projectValues = ({ network, ...project }: Project): InputValues => ({
  "network.allow_internet_access": network?.allow_internet_access === false ? "on" : "",
  "network.allow_out": network?.allow_out?.join("\n"),
  "network.deny_out": network?.deny_out?.join("\n"),
  ...Object.fromEntries([
    ...[...LIMITS, ...CEILINGS].map(({ name, write }) => {
      const value = project[name];
      return [name, typeof value === "number" ? write(value) : ""] as const;
    }),
    ...PERMISSIONS.map(({ name }) => [name, project[name]?.join("\n")] as const),
  ]),
});

/** Returns the fields that differ from the project's settings. An emptied input lifts its setting. */
export function toProjectChange(project: Project, fields: Fields): Fields {
  const inputs = [...LIMITS, ...RULES, ...CEILINGS, ...PERMISSIONS];
  const present = readFields(inputs, projectValues(project));
  const toValue = (name: string): unknown => {
    // The form has shown all rules.
    if (name === "network") return { replace: true, ...(fields[name] as Fields | undefined) };
    return fields[name] ?? (Array.isArray(present[name]) ? [] : null);
  };
  return Object.fromEntries(
    Object.keys({ ...present, ...fields })
      .filter((name) => !isDeepStrictEqual(fields[name], present[name]))
      .map((name) => [name, toValue(name)]),
  );
}
