/** Names the fields of a build's request by their place in the Dockerfile. */
import type { BuildTemplateRequest } from "../../domain/index.ts";

const toWords = (field: string): string => field.replaceAll("_", " ");

/** Returns undefined for a field that does not come from the Dockerfile. */
export function findLine(
  [field, ...path]: readonly string[],
  request: Pick<BuildTemplateRequest, "stages" | "variants">,
): string | undefined {
  if (field === "variants") {
    const [, variant] =
      Object.entries(request.variants ?? {}).find(([name]) => name === path[0]) ?? [];
    return variant && findLine(path.slice(1), variant);
  }
  if (field === "image_changes") {
    const [setting = "settings", key] = path;
    return setting === "labels" && key !== undefined
      ? `the label ${key}`
      : `the image's ${toWords(setting)}`;
  }
  if (field !== "stages") return undefined;
  const { at, steps = [] } = request.stages[Number(path[0])] ?? {};
  const [line, part] = path[1] === "steps" ? [steps[Number(path[2])]?.at, path[3]] : [at, path[1]];
  return `${line ?? "the Dockerfile"}:${part === undefined ? "" : ` the ${toWords(part)}`}`;
}
