/** `--volume`, and docker's long form `--mount`. */
import { InvalidArgumentError } from "commander";
import { type Mount, toMount } from "../../client/sandboxes/mounts.ts";
import { errorText, splitVolumeText } from "../../domain/core.ts";
import { splitPair } from "../kit/pair-files.ts";

const KEYS = new Map(
  Object.entries({
    type: "type",
    source: "source",
    src: "source",
    target: "target",
    destination: "target",
    dst: "target",
    readonly: "readonly",
    ro: "readonly",
    "volume-nocopy": "nocopy",
    nocopy: "nocopy",
    share: "share",
  }),
);
const SWITCHES = ["readonly", "nocopy", "share"];

function parseFields(text: string): Partial<Record<string, string>> {
  const pairs = text.split(",").map((field) => {
    const [typed, value] = field.includes("=") ? splitPair(field) : [field];
    const key = KEYS.get(typed.toLowerCase());
    if (key === undefined)
      throw new InvalidArgumentError(`${typed || "an empty field"} is not supported.`);
    if (value === undefined && !SWITCHES.includes(key))
      throw new InvalidArgumentError(`${typed} has no value.`);
    return [key, value ?? "true"] as const;
  });
  return Object.fromEntries(pairs);
}

/** Reads `SOURCE:/FOLDER` or `SOURCE:/FOLDER:MODES`, one for each use of the option. */
export function volumeFlag(text: string, before: readonly Mount[] = []): Mount[] {
  const parts = splitVolumeText(text);
  const usage = "must be NAME:/FOLDER[:ro,share,nocopy] or ./SOURCE:/FOLDER[:ro]";
  if (parts === undefined) throw new InvalidArgumentError(`${usage}.`);
  try {
    return [...before, toMount(parts.source, parts.path, parts.modes)];
  } catch (error) {
    throw new InvalidArgumentError(`${usage}: ${errorText(error)}.`);
  }
}

export function mountFlag(text: string, before: readonly Mount[] = []): Mount[] {
  const { type = "volume", source = "", target = "", ...switches } = parseFields(text);
  if (type !== "volume" && type !== "bind")
    throw new InvalidArgumentError(`type=${type} is not supported: use volume or bind.`);
  if (source === "" || !target.startsWith("/"))
    throw new InvalidArgumentError("must have source=NAME and target=/FOLDER.");
  const isOn = (key: string): boolean => {
    const value = switches[key] ?? "false";
    if (!/^(true|1|false|0)$/i.test(value))
      throw new InvalidArgumentError(`${key} must be true or false.`);
    return /^[t1]/i.test(value);
  };
  return [
    ...before,
    {
      name: source,
      path: target,
      ...(isOn("readonly") && { read_only: true }),
      ...(isOn("nocopy") && { nocopy: true }),
      ...(isOn("share") && { share: true }),
      ...(type === "bind" && { bind: "existing" }),
    },
  ];
}
