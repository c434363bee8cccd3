/** The inputs of the form that starts a sandbox. */
import {
  ANY_NODE,
  type NetworkRecord,
  type NodeFact,
  type TemplateInfo,
} from "../../domain/index.ts";
import { FORMATS, type Input } from "./inputs.ts";
import { imageText } from "./templates.ts";

export const nodeChoices = (nodes: readonly NodeFact[]): [string, string][] =>
  nodes
    .filter(({ healthy, drained }) => healthy && !drained)
    .map(({ node_id }) => [node_id, node_id]);

/** @param templates suggestions; any id, name or tag can be typed */
export const runInputs = (
  templates: readonly (readonly [string, TemplateInfo])[],
  nodes: readonly NodeFact[],
): Input[] => [
  {
    name: "template_id",
    label: "Image or template",
    hint: "An image such as debian:13, or the name, tag or id of a template or snapshot",
    required: true,
    options: templates.map(([name, template]) => [name, imageText(template)]),
  },
  {
    name: "main.command",
    label: "Command",
    hint: "Such as python -m http.server; default: its own. The sandbox stops when the command ends",
    format: FORMATS.command,
  },
  {
    name: "name",
    label: "Name",
    hint: "Lower-case letters, digits and dashes; optional",
  },
  {
    name: "cpus",
    label: "Processors",
    hint: "Such as 2; default: as the template",
  },
  {
    name: "memory",
    label: "Memory",
    hint: "Such as 512Mi or 2Gi; default: as the template",
    format: FORMATS.memory,
  },
  {
    name: "timeout_s",
    label: "Timeout",
    hint: "Such as 15m or 7d, after which it is deleted or paused; default: none",
    format: FORMATS.seconds,
  },
  {
    name: "on_timeout",
    label: "At the timeout",
    hint: "A paused sandbox keeps its memory and disk; a deleted one loses both",
    kind: "select",
    options: [
      ["", "Delete it"],
      ["pause", "Pause it"],
    ],
  },
  {
    name: "node",
    label: "Node",
    hint: "A sandbox with volumes starts on their node",
    kind: "select",
    options: [
      ["", "This node if it can"],
      [ANY_NODE, "A node with a low load"],
      ...nodeChoices(nodes),
    ],
  },
];

const perLine = (name: string, label: string, hint: string): Input => ({
  name,
  label,
  hint: `${hint}, one per line`,
  kind: "lines",
});

/** @param networks suggestions; any name can be typed */
export const runOptions = (
  networks: readonly NetworkRecord[],
): Record<string, readonly Input[]> => ({
  "Environment, labels and volumes": [
    { ...perLine("env", "Environment", "NAME=value"), format: FORMATS.pairs },
    { ...perLine("labels", "Labels", "key=value"), format: FORMATS.pairs },
    {
      ...perLine(
        "volumes",
        "Volumes",
        "Created if missing. NAME:/folder, with :ro to read or :share to share it",
      ),
      format: FORMATS.mounts,
    },
    {
      ...perLine("node_labels", "Labels of the node", "key=value"),
      format: FORMATS.pairs,
    },
  ],
  "Network and secrets": [
    {
      name: "networks",
      label: "Private network",
      hint: "The sandboxes of a network reach each other by name",
      options: networks.map(({ name, subnet }) => [name, subnet]),
      format: FORMATS.network,
    },
    {
      name: "network.allow_internet_access",
      label: "No internet",
      hint: "It reaches only the allowed destinations",
      kind: "checkbox",
      format: FORMATS.off,
    },
    {
      name: "public_ports",
      label: "Public ports",
      hint: "Its ports need no token",
      kind: "checkbox",
    },
    perLine(
      "network.allow_out",
      "Allowed destinations",
      "Addresses, networks or domains; without a denial, all else is denied",
    ),
    perLine("network.deny_out", "Denied destinations", "Addresses or networks"),
    {
      ...perLine("egress.secrets", "Secrets", "NAME or NAME=VARIABLE"),
      format: FORMATS.secrets,
    },
    {
      name: "egress.rules",
      label: "HTTP rules",
      hint: "Such as deny POST api.example.com/v1/*, one per line. The first match decides",
      kind: "lines",
      format: FORMATS.httpRules,
    },
  ],
  "Lifecycle and limits": [
    {
      name: "sleep_after_s",
      label: "Sleep after",
      hint: "Time without use, such as 5m; 0: never. Any use wakes it",
      format: FORMATS.seconds,
    },
    {
      name: "durable",
      label: "Durable",
      hint: "Another node gets a copy of each pause, so it outlives its node",
      kind: "checkbox",
    },
    {
      name: "checkpoint_every_s",
      label: "Checkpoint every",
      hint: "Such as 10m: it is durable, and also copied while it runs",
      format: FORMATS.seconds,
    },
    {
      name: "auto_resume",
      label: "Resume on use",
      hint: "A request to the paused sandbox resumes it",
      kind: "checkbox",
    },
    {
      name: "restart",
      label: "Restart",
      hint: "no (default), on-failure, on-failure:3, always or unless-stopped",
    },
    {
      name: "disk_sync",
      label: "No disk sync",
      hint: "Its syncs return at once, and a power cut may damage its disk",
      kind: "checkbox",
      format: FORMATS.off,
    },
    {
      name: "boot",
      label: "Boot from the disk",
      hint: "Without the saved memory, also where that cannot run",
      kind: "checkbox",
    },
    {
      name: "platform",
      label: "Architecture",
      hint: "amd64 or arm64; default: that of the node",
    },
    {
      name: "max_cpus",
      label: "Most processors",
      hint: "What a resize must be able to reach",
    },
    {
      name: "max_memory",
      label: "Most memory",
      format: FORMATS.memory,
      hint: "What a resize must be able to reach",
    },
    {
      name: "limits.cpu_millis",
      label: "Processor limit",
      hint: "1000 is one processor",
      format: FORMATS.count,
    },
    {
      name: "limits.disk_bytes_per_s",
      label: "Disk rate",
      hint: "In a second, such as 50Mi",
      format: FORMATS.bytesPerSecond,
    },
    {
      name: "limits.disk_iops",
      label: "Disk requests",
      hint: "In a second",
      format: FORMATS.count,
    },
    {
      name: "limits.network_bytes_per_s",
      label: "Network rate",
      hint: "In a second, such as 10Mi",
      format: FORMATS.bytesPerSecond,
    },
  ],
});
