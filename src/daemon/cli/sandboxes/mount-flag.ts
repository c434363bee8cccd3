/** `--volume`, and docker's long form `--mount`. */
import { InvalidArgumentError } from "commander";
import type { VolumeMount } from "../../../domain/index.ts";
import { resolveHostFolder } from "../../../client/folders/host-folder.ts";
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

/** With `bind`, the name is a path of this machine. As with docker, only `--volume` creates it. */
export type Mount = VolumeMount & { readonly bind?: "existing" | "created" };

/** Reads `SOURCE:/FOLDER` or `SOURCE:/FOLDER:ro`, one for each use of the option. */
export function volumeFlag(text: string, before: readonly Mount[] = []): Mount[] {
  const [, name, path, mode] = /^([./].*|[^:~][^:]*):(\/[^:]*)(?::(ro|rw))?$/s.exec(text) ?? [];
  if (name === undefined || path === undefined)
    throw new InvalidArgumentError("must be NAME:/FOLDER or ./SOURCE:/FOLDER, each also with :ro.");
  return [
    ...before,
    {
      name,
      path,
      ...(mode === "ro" && { read_only: true }),
      ...(/^[./]/.test(name) && { bind: "created" }),
    },
  ];
}

/** @throws AppError invalid_request */
export function splitMounts(mounts: readonly Mount[]) {
  const volumes = mounts.filter(({ bind }) => bind === undefined);
  const folders = mounts.flatMap(({ name, path, read_only, bind }) =>
    bind === undefined
      ? []
      : resolveHostFolder(name, path, { readOnly: read_only, creates: bind === "created" }),
  );
  return { volumes: volumes.length > 0 ? volumes : undefined, folders };
}

export function mountFlag(text: string, before: readonly Mount[] = []): Mount[] {
  const { type = "volume", source = "", target = "", readonly = "false" } = parseFields(text);
  if (type !== "volume" && type !== "bind")
    throw new InvalidArgumentError(`type=${type} is not supported: use volume or bind.`);
  if (source === "" || !target.startsWith("/"))
    throw new InvalidArgumentError("must have source=NAME and target=/FOLDER.");
  if (!/^(true|1|false|0)$/i.test(readonly))
    throw new InvalidArgumentError("readonly must be true or false.");
  return [
    ...before,
    {
      name: source,
      path: target,
      ...(/^[t1]/i.test(readonly) && { read_only: true }),
      ...(type === "bind" && { bind: "existing" }),
    },
  ];
}
