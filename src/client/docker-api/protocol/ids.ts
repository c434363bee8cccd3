/** Docker's ids have 64 digits. They contain the ids of the cluster, so no table is needed. */
import { hash } from "node:crypto";
import { DockerError } from "./errors.ts";

/** The random digits come first, because clients shorten ids. A sandbox's begin with its node's. */
export function toDockerId(id: string): string {
  const digits = /[0-9a-f]{24}$/.exec(id)?.[0] ?? "";
  return (digits.slice(6) + digits.slice(0, 6) + hash("sha256", id)).slice(0, 64);
}

export const toImageId = (templateId: string): string => `sha256:${toDockerId(templateId)}`;

/** Returns other texts as they are. */
export function fromDockerId(kind: "sb" | "tpl", text: string): string {
  if (text.length !== 64) return text;
  const id = `${kind}-${text.slice(18, 24)}${text.slice(0, 18)}`;
  return toDockerId(id) === text ? id : text;
}

/** @throws DockerError if several ids begin with the text */
export async function findByShortId<T>(
  text: string,
  list: () => Promise<readonly T[]>,
  getId: (item: T) => string,
): Promise<T | undefined> {
  if (!/^[0-9a-f]{1,63}$/.test(text)) return undefined;
  const found = (await list()).filter((item) => toDockerId(getId(item)).startsWith(text));
  if (found.length > 1)
    throw new DockerError(400, `multiple IDs found with provided prefix: ${text}`);
  return found[0];
}
