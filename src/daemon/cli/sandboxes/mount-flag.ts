/** `--mount`: docker's long form of `--volume`. */
import { InvalidArgumentError } from "commander";
import type { VolumeMount } from "../../../domain/index.ts";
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
  }),
);

function parseFields(text: string): Partial<Record<string, string>> {
  const pairs = text.split(",").map((field) => {
    const [typed, value] = field.includes("=") ? splitPair(field) : [field];
    const key = KEYS.get(typed.toLowerCase());
    if (key === undefined)
      throw new InvalidArgumentError(`${typed || "an empty field"} is not supported.`);
    if (value === undefined && key !== "readonly")
      throw new InvalidArgumentError(`${typed} has no value.`);
    return [key, value ?? "true"] as const;
  });
  return Object.fromEntries(pairs);
}

export function mountFlag(text: string, before: readonly VolumeMount[] = []): VolumeMount[] {
  const { type = "volume", source = "", target = "", readonly = "false" } = parseFields(text);
  if (type !== "volume")
    throw new InvalidArgumentError(`type=${type} is not supported: name a volume.`);
  if (source === "" || !target.startsWith("/"))
    throw new InvalidArgumentError("must have source=NAME and target=/FOLDER.");
  if (!/^(true|1|false|0)$/i.test(readonly))
    throw new InvalidArgumentError("readonly must be true or false.");
  return [
    ...before,
    { name: source, path: target, ...(/^[t1]/i.test(readonly) && { read_only: true }) },
  ];
}
