/** What the records say about projects' use of the templates that 0.5.0 shares by default. */
import {
  type JobRecord,
  type TagRecord,
  type TemplateRecord,
  listAllStages,
  parseStoredBuild,
  splitName,
} from "../../domain/index.ts";

/** Reports whether the template is the operator's, and nobody has shared or unshared it. */
export const isUndecided = (template: TemplateRecord | undefined): boolean =>
  template?.kind === "template" && (template.project ?? template.shared) === undefined;

/** Lists the ids of what the snapshots, commits, builds and tags of projects refer to. */
export function* listRecordedUses(
  templates: Iterable<TemplateRecord>,
  jobs: Iterable<JobRecord>,
  tags: Iterable<TagRecord>,
): Generator<string> {
  for (const { project, parent_id = "", image_info = "" } of templates) {
    // The record of a build names its parent also after its job was deleted.
    if (project !== undefined) yield* [parent_id, image_info.replace(/ \+ steps .*/, "")];
  }
  for (const job of jobs) {
    const build = job.project === undefined ? undefined : parseStoredBuild(job);
    yield* listAllStages(build ?? { stages: [] }).flatMap(({ template }) => template ?? []);
  }
  for (const { name, history } of tags) {
    if (splitName(name).project !== undefined) yield* history.map((step) => step.template_id);
  }
}
