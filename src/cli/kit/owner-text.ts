/** Shows the projects of objects. */
import { isShared, type Owned, type Shareable } from "../../domain/core.ts";
import { table } from "./table.ts";
import type { Output } from "../../client/api/plain-text.ts";

export function ownerLines(template: Shareable): (readonly [string, string])[] {
  const { kind, project } = template;
  const owner = project === undefined ? [] : [["project", project] as const];
  return kind === "snapshot" ? owner : [...owner, ["shared", isShared(template) ? "yes" : "no"]];
}

/** Formats a table with one row for each owner, and a last column PROJECT if any has a project. */
export function tableWithProjects(
  head: readonly string[],
  rows: readonly (readonly string[])[],
  owners: readonly Owned[],
): Output {
  if (owners.every(({ project }) => project === undefined)) return table(head, rows);
  const withProject = rows.map((row, index) => [...row, owners[index]?.project ?? ""]);
  return table([...head, "PROJECT"], withProject);
}
