/** Writes the value of a field as the texts that an option or argument reads back exactly. */
import { isDeepStrictEqual } from "node:util";
import type { Argument, Option } from "commander";
import { absoluteReference } from "../../client/sandboxes/image-source.ts";
import {
  exactSize,
  formatHttpRule,
  parseCpuMillis,
  parseMemoryMib,
  parseSecretUse,
  splitHttpRule,
  toVolumeFields,
} from "../../domain/core.ts";
import type { HttpRule } from "../../domain/index.ts";
import { findUnit } from "../kit/field-units.ts";
import { volumeFlag } from "../sandboxes/mount-flag.ts";
import { toNetworks } from "../sandboxes/sandbox-network.ts";
import { listNodePorts } from "../sandboxes/run-flags.ts";
import type { Fields } from "./route-commands.ts";

/** Ends the attempt to send a request with a command. */
export class NoSpelling extends Error {}

export function refuse(): never {
  throw new NoSpelling();
}

export const isObject = (value: unknown): value is Fields =>
  typeof value === "object" && value !== null && !Array.isArray(value);

/** Stands for a required input that is still empty. */
const isPlaceholder = (value: unknown): value is string =>
  typeof value === "string" && /^[A-Z][A-Z\d_=]*$/.test(value);

const asText = (value: unknown): string =>
  typeof value === "string" || typeof value === "number" ? String(value) : refuse();

/** A switch of a list's item is off when it is absent. */
const withoutOff = (item: unknown): unknown =>
  JSON.parse(JSON.stringify(item, (_key, value: unknown) => (value === false ? undefined : value)));

/** The parsers of options throw for what they do not accept. */
function parseOrRefuse<T>(parse: () => T): T {
  try {
    return parse();
  } catch {
    return refuse();
  }
}

type Speller = (value: unknown) => string[];

/** For a list of objects. Refuses an item that `parse` does not get back from its text. */
const each =
  (format: (item: Fields) => string, parse: (text: string) => unknown): Speller =>
  (items) =>
    (Array.isArray(items) ? items : refuse()).map((item: unknown) => {
      const text = parseOrRefuse(() => format(item as Fields));
      const parsed = parseOrRefuse(() => withoutOff(parse(text)));
      return isDeepStrictEqual(parsed, withoutOff(item)) ? text : refuse();
    });

const join = (separator: string, ...parts: unknown[]): string =>
  parts
    .filter((part) => part !== undefined && part !== "")
    .map(asText)
    .join(separator);

const spellPair = (key: unknown, value: unknown): string =>
  asText(key).includes("=") ? refuse() : `${asText(key)}=${asText(value)}`;

/** `KEY-` removes a label. Only the command that can do so accepts that form. */
const spellPairs: Speller = (pairs) =>
  Object.entries(isObject(pairs) ? pairs : refuse()).map(([key, value]) =>
    value === null ? spellPair(key, "").replace(/=$/, "-") : spellPair(key, value),
  );

function formatRule({ headers = {}, ...rule }: HttpRule): string {
  const header = Object.entries(headers).map(([name, value]) => `${name}: ${value}`);
  return [formatHttpRule(rule), ...header].join(" ");
}

const formatMount = ({ name, path, read_only }: Fields, ...modes: string[]): string =>
  join(":", name, path, join(",", read_only === true ? "ro" : "", ...modes));

/** A name that looks like a path would be a folder of the machine that runs the command. */
const parseMount = (text: string) =>
  toVolumeFields(volumeFlag(text).filter(({ bind }) => bind === undefined));

/** The API reads a bare number as bytes, and an option reads it as MiB. */
const spellMemory: Speller = (text) => [
  exactSize((parseMemoryMib(asText(text)) ?? refuse()) * 1024 ** 2),
];

/** The word `none` clears these lists of a project. */
const spellAllowed: Speller = (list) => {
  const texts = [list].flat().map(asText);
  return texts.length === 0 ? ["none"] : texts.includes("none") ? refuse() : texts;
};

/** A query separates the items of a list by commas. */
const spellList: Speller = (list) =>
  typeof list === "string" ? list.split(",") : [list].flat().map(asText);

/** By field. Other fields have the texts that their option's parser turns into their value. */
const SPELLERS = new Map<string, Speller>(
  Object.entries({
    tags: spellList,
    trust: spellList,
    distribution_scope: spellList,
    env: spellPairs,
    labels: spellPairs,
    node_labels: spellPairs,
    envs: (list) => [list as Fields[]].flat().map(({ key, value }) => spellPair(key, value)),
    memory: spellMemory,
    max_memory: spellMemory,
    mem: spellMemory,
    cpu: (text) => [String(parseCpuMillis(asText(text)) ?? refuse())],
    source_image_ref: (image) => (absoluteReference(asText(image)) === image ? [image] : refuse()),
    image_paths: spellAllowed,
    private_addresses: spellAllowed,
    registry_logins: spellAllowed,
    rules: each((rule) => formatRule(rule as HttpRule), splitHttpRule),
    secrets: each(({ name, variable }) => join("=", name, variable), parseSecretUse),
    volumes: each(formatMount, (text) => parseMount(text).volumes?.[0]),
    mounts: each(
      (mount) => formatMount(mount, "share", mount["fill"] === true ? "" : "nocopy"),
      (text) => parseMount(text).mounts?.[0],
    ),
    networks: each(
      ({ name }) => asText(name),
      (text) => toNetworks({ network: [text] })?.[0],
    ),
    ports: each(
      ({ port, host_port }) => join(":", host_port, port),
      (text) => listNodePorts({ publish: [text] })?.[0],
    ),
  } satisfies Record<string, Speller>),
);

function spellPlain(field: string, value: unknown): string {
  if (value === null) return "none";
  if (typeof value === "boolean") return value ? "on" : "off";
  return typeof value === "number" ? (findUnit(field)?.spell ?? String)(value) : asText(value);
}

/** Returns what the command gets from these uses of an option, or words of an argument. */
function parseTexts(input: Option | Argument, texts: readonly string[]): unknown {
  const parse = input.parseArg?.bind(input);
  if (parse === undefined) return input.variadic ? texts : texts.at(-1);
  return parseOrRefuse(() => texts.reduce<unknown>((all, text) => parse(text, all), undefined));
}

/** @throws NoSpelling */
export function spellValue(input: Option | Argument, field: string, value: unknown): string[] {
  const values: unknown[] = [value].flat();
  if (values.length === 1 && isPlaceholder(values[0])) return [values[0]];
  const speller = SPELLERS.get(field);
  const texts = speller?.(value) ?? values.map((value) => spellPlain(field, value));
  // No option at all would leave the field out, which may mean something else than an empty list.
  if (texts.length === 0) refuse();
  const parsed = [parseTexts(input, texts)].flat();
  if (speller !== undefined) return texts;
  // A query has its numbers as texts, and commander cannot hold null for an option.
  const toText = (item: unknown) => (typeof item === "boolean" ? item : asText(item ?? "none"));
  return isDeepStrictEqual(parsed.map(toText), values.map(toText)) ? texts : refuse();
}
