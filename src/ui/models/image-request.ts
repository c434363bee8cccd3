/** The inputs of a request for a template from an image, and their texts for an earlier request. */
import {
  BUILTIN_IMAGE,
  DEFAULT_COPIES,
  DEFAULT_RESOURCES,
  LOCAL_IMAGE_FORMS,
  type CreateFromImageRequest,
  parseCpuMillis,
  parseMemoryMib,
} from "../../domain/index.ts";
import { FORMATS, type Fields, type Format, type Input, splitLines } from "./inputs.ts";

export type ImageRequest = Partial<CreateFromImageRequest>;

interface RequestInput extends Input {
  /** Turns a field's value into the input's lines. Default: the value, or its items. */
  readonly write?: (value: never) => readonly unknown[];
}

const withUnit = (format: Format, unit: string): Format => ({
  expected: format.expected,
  read(text) {
    const number = format.read(text) as number | undefined;
    return number === undefined ? undefined : `${number}${unit}`;
  },
});

const PORTS: Format = {
  read: (text) => (/^[\d\s,]+$/.test(text) ? text.match(/\d+/g)?.map(Number) : undefined),
  expected: "must be whole numbers, separated by commas",
};

/** Unlike labels, variables have an order. */
const VARIABLES: Format = {
  read: (text) =>
    FORMATS.pairs.read(text) &&
    splitLines(text).map((line) => {
      const at = line.indexOf("=");
      return { key: line.slice(0, at).trim(), value: line.slice(at + 1) };
    }),
  expected: FORMATS.pairs.expected,
};

export const REGISTRY_INPUTS: readonly Input[] = [
  { name: "registry_username", label: "Registry user", hint: "Only for images that need a login" },
  {
    name: "registry_password",
    label: "Registry password",
    hint: "Only used for this pull, never stored or logged",
    kind: "password",
  },
];

export const IMAGE_INPUTS: readonly RequestInput[] = [
  {
    name: "source_image_ref",
    label: "Image",
    hint: `As in docker pull, or ${BUILTIN_IMAGE}, ${LOCAL_IMAGE_FORMS}`,
    required: true,
  },
  {
    name: "writable_layer_size",
    label: "Writable layer size",
    hint: "Free space for the sandbox, such as 512Mi or 2Gi",
    required: true,
  },
  { name: "display_name", label: "Name", hint: "Lower-case letters, digits and dashes; optional" },
];

export const GUEST_INPUTS: readonly RequestInput[] = [
  {
    name: "exposed_ports",
    label: "Ports",
    hint: "Ports that sandboxes offer, such as 8080, 9000",
    format: PORTS,
    write: (ports: number[]) => (ports.length === 0 ? [] : [ports.join(", ")]),
  },
  {
    name: "container_overrides.probe.port",
    label: "Readiness port",
    hint: "HTTP port that shows when the guest is ready; default: the first port",
    kind: "number",
    format: FORMATS.count,
  },
  {
    name: "container_overrides.probe.path",
    label: "Readiness path",
    hint: "Needs a port. By default, any response is enough",
  },
  {
    name: "container_overrides.resources.cpu",
    label: "Processors",
    hint: "In millicores: 1000 is one processor",
    format: withUnit(FORMATS.count, "m"),
    write: (cpu: string) => [parseCpuMillis(cpu)],
  },
  {
    name: "container_overrides.resources.mem",
    label: "Memory",
    hint: "Such as 512m or 2g; a bare number is MiB",
    format: withUnit(FORMATS.mebibytes, "Mi"),
    write: (memory: string) => [parseMemoryMib(memory)],
  },
  {
    name: "container_overrides.command",
    label: "Command",
    hint: "One word per line; default: the image's",
    kind: "lines",
  },
  { name: "container_overrides.args", label: "Arguments", hint: "One per line", kind: "lines" },
  {
    name: "container_overrides.envs",
    label: "Environment",
    hint: "NAME=value, one per line",
    kind: "lines",
    format: VARIABLES,
    write: (all: { key: string; value: string }[]) => all.map((it) => `${it.key}=${it.value}`),
  },
  {
    name: "labels",
    label: "Labels",
    hint: "key=value, one per line",
    kind: "lines",
    format: FORMATS.pairs,
    write: (labels: Record<string, string>) => Object.entries(labels).map((pair) => pair.join("=")),
  },
];

export const PLACEMENT_INPUTS: readonly RequestInput[] = [
  { name: "distribution_scope", label: "Nodes", hint: "One per line; default: all", kind: "lines" },
  { name: "platform", label: "Platform", hint: "Such as linux/arm64; default: those of the nodes" },
  {
    name: "on_demand",
    label: "On demand",
    hint: "Only some nodes hold the whole image; the others fetch what sandboxes read",
    kind: "checkbox",
  },
  {
    name: "copies",
    label: "Copies",
    hint: `With on demand: nodes that hold the whole image; default ${DEFAULT_COPIES}`,
    kind: "number",
    format: FORMATS.count,
  },
];

export const ALL_INPUTS: readonly RequestInput[] = [
  ...IMAGE_INPUTS,
  ...REGISTRY_INPUTS,
  ...GUEST_INPUTS,
  ...PLACEMENT_INPUTS,
];

const isFields = (value: unknown): value is Fields =>
  typeof value === "object" && value !== null && !Array.isArray(value);

/** Removes the field, and each object that it leaves empty. Returns the field's value. */
function takeField(fields: Fields, [key = "", ...rest]: readonly string[]): unknown {
  const inner = fields[key];
  if (rest.length > 0 && !isFields(inner)) return undefined;
  const value = rest.length === 0 ? inner : takeField(inner as Fields, rest);
  if (rest.length === 0 || Object.keys(inner as Fields).length === 0)
    Reflect.deleteProperty(fields, key);
  return value;
}

const fitsOnLine = (text: string): boolean => splitLines(text)[0] === text;

/**
 * Splits an earlier request into the texts of inputs and the fields that stay as they were.
 * `unfit` names the inputs that would change their value, such as a script of several lines.
 */
export function splitRequest(request: ImageRequest) {
  // The daemon has added these defaults.
  const { instance_type: _type, network_type, ...given } = structuredClone(request);
  const kept: Fields =
    network_type === "tap" ? given : { ...given, ...(network_type && { network_type }) };
  const texts: Record<string, string> = {};
  const unfit = new Set<string>();
  for (const { name, kind, write } of ALL_INPUTS) {
    const value = takeField(structuredClone(kept), name.split("."));
    if (value === undefined) continue;
    const lines = (write?.(value as never) ?? [value].flat()).map(String);
    // An empty command replaces that of the image, and an empty input does not.
    const isEmptied = lines.length === 0 && kind === "lines" && name.startsWith("container_");
    if (isEmptied || !lines.every(fitsOnLine)) unfit.add(name);
    else {
      takeField(kept, name.split("."));
      texts[name] = lines.join("\n");
    }
  }
  return { texts, kept, unfit };
}

const merge = (base: Fields, over: Fields): Fields => ({
  ...base,
  ...Object.fromEntries(
    Object.entries(over).map(([key, value]) => [
      key,
      isFields(value) && isFields(base[key]) ? merge(base[key], value) : value,
    ]),
  ),
});

/** Adds the form's fields to those that stay of the earlier request. */
export function joinRequest(fields: Fields, earlier: ImageRequest = {}): Fields {
  const { exposed_ports: [port] = [], container_overrides: typed } = fields as ImageRequest;
  // Like the command, the form always names the resources.
  const defaults = { container_overrides: { resources: DEFAULT_RESOURCES } };
  const kept = merge(defaults, splitRequest(earlier).kept);
  // Like the command, the form probes the first port. An earlier request may have declined that.
  const isDeclined = earlier.exposed_ports?.length && !earlier.container_overrides?.probe;
  if (port !== undefined && !isDeclined)
    return merge(merge(kept, { container_overrides: { probe: { port } } }), fields);
  if (typed?.probe === undefined) takeField(kept, ["container_overrides", "probe"]);
  return merge(kept, fields);
}

/** Names the fields that stay, except the times of a probe, which every probe has. */
export function listKeptFields(request: ImageRequest): string[] {
  const { container_overrides, ...others } = splitRequest(request).kept as ImageRequest;
  return Object.keys({ ...others, ...container_overrides }).filter((name) => name !== "probe");
}
