/** The inputs for a project's limits, policy and permissions. */
import { durationText, type Project } from "../../domain/index.ts";
import { FORMATS, exactSize, type Input, type InputValues } from "./inputs.ts";

type Limit = keyof {
  [Field in keyof Project as Field extends `${string}_s` | `max_${string}` ? Field : never]: true;
};

const KINDS = {
  count: { format: FORMATS.count, write: String },
  mebibytes: { format: FORMATS.mebibytes, write: (mib: number) => exactSize(mib * 1024 ** 2) },
  bytes: { format: FORMATS.diskQuota, write: exactSize },
  seconds: { format: FORMATS.seconds, write: durationText },
} as const;

const limit = (
  name: Limit,
  kind: keyof typeof KINDS,
  label: string,
  hint: string,
  flag: string,
) => ({
  name,
  label,
  hint,
  flag,
  ...KINDS[kind],
});

const LIMITS = [
  limit("max_sandboxes", "count", "Running sandboxes", "At once, on all nodes", "--max-sandboxes"),
  limit(
    "max_memory_mib",
    "mebibytes",
    "Memory",
    "Sum of the running sandboxes' sizes, such as 16Gi",
    "--max-memory",
  ),
  limit("max_cpus", "count", "Processors", "Sum over the running sandboxes", "--max-cpus"),
  limit(
    "max_disk_bytes",
    "bytes",
    "Disk",
    "Resting sandboxes, snapshots, volumes and templates, such as 100Gi",
    "--max-disk",
  ),
  limit(
    "max_starts_per_minute",
    "count",
    "Starts a minute",
    "With copies and resumes",
    "--max-starts-per-minute",
  ),
  limit(
    "max_networks",
    "count",
    "Networks",
    "Private networks, with their forks",
    "--max-networks",
  ),
  limit(
    "max_lifetime_s",
    "seconds",
    "Lifetime of a sandbox",
    "Running time after which a sandbox is deleted, or paused if it asks for that. Such as 24h",
    "--max-lifetime",
  ),
  limit(
    "max_paused_s",
    "seconds",
    "Time paused",
    "After it a paused sandbox is deleted, such as 7d",
    "--max-paused",
  ),
  limit(
    "sleep_after_s",
    "seconds",
    "Sleep after",
    "Default time without use after which sandboxes sleep",
    "--sleep-after",
  ),
];

const CEILINGS = [
  limit(
    "max_disk_bytes_per_s",
    "bytes",
    "Disk rate",
    "Most bytes in a second, such as 20Mi",
    "--max-disk-rate",
  ),
  limit("max_disk_iops", "count", "Disk requests", "Most requests in a second", "--max-disk-iops"),
  limit(
    "max_network_bytes_per_s",
    "bytes",
    "Network rate",
    "Most bytes in a second in each direction, such as 5Mi",
    "--max-network-rate",
  ),
];

const ruleInputs = (blank: [] | undefined): Input[] => [
  {
    name: "network.allow_internet_access",
    label: "Deny everything else",
    hint: "Guests reach only the allowed destinations",
    kind: "checkbox",
    format: FORMATS.off,
    flag: "--no-allow-internet-access",
  },
  {
    name: "network.allow_out",
    label: "Allowed destinations",
    hint: "Addresses, networks and domains; one per line. Without a denial, all else is denied",
    kind: "lines",
    blank,
    flag: "--allow-out",
  },
  {
    name: "network.deny_out",
    label: "Denied destinations",
    hint: "Addresses and networks; one per line",
    kind: "lines",
    blank,
    flag: "--deny-out",
  },
];

const PERMISSIONS = [
  {
    name: "image_paths",
    label: "Image folders",
    hint: "Folders of the hosts with images",
    flag: "--allow-image-path",
  },
  {
    name: "private_addresses",
    label: "Private addresses",
    hint: "For registries and webhooks: HOST, HOST:PORT or CIDR",
    flag: "--allow-address",
  },
  {
    name: "registry_logins",
    label: "Registry logins",
    hint: "Registries for which the nodes' logins are used",
    flag: "--allow-login",
  },
] as const;

/** @param clears an empty input then removes the setting */
export const projectInputs = (clears: boolean) => ({
  limits: LIMITS.map((limit): Input => ({ ...limit, blank: clears ? null : undefined })),
  policy: [
    ...ruleInputs(clears ? [] : undefined),
    ...CEILINGS.map((ceiling): Input => ({ ...ceiling, blank: clears ? null : undefined })),
  ],
  permissions: PERMISSIONS.map((permission): Input => ({
    ...permission,
    hint: `${permission.hint}; one per line`,
    kind: "lines",
    blank: clears ? [] : undefined,
  })),
});

export const projectValues = (project: Project): InputValues =>
  Object.fromEntries([
    [
      "network.allow_internet_access",
      project.network?.allow_internet_access === false ? "on" : "",
    ] as const,
    ...(["allow_out", "deny_out"] as const).map(
      (list) => [`network.${list}`, (project.network?.[list] ?? []).join("\n")] as const,
    ),
    ...[...LIMITS, ...CEILINGS].map(({ name, write }) => {
      const value = project[name];
      return [name, typeof value === "number" ? write(value) : ""] as const;
    }),
    ...PERMISSIONS.map(({ name }) => [name, (project[name] ?? []).join("\n")] as const),
  ]);
