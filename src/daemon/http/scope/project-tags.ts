/** Tags as a project sees them: its own by their bare names, and those of shared templates. */
import {
  type TagFilter,
  AppError,
  LIMITS,
  qualifiedName,
  splitName,
  type TagRecord,
  type TagService,
} from "../../../domain/index.ts";
import { unlessMissing, type ProjectScope } from "./project-scope.ts";

/** Undefined for a tag that the project may not see, or can't reach by its name. */
function seenBy(scope: ProjectScope, tag: TagRecord): TagRecord | undefined {
  const { project, services } = scope;
  const { name, project: owner } = splitName(tag.name);
  if (owner === project) return { ...tag, name };
  const target = scope.findTemplate(tag.template_id);
  if (target === undefined || (owner !== undefined && owner !== target.project)) return undefined;
  const findOwn = () => services.tags.get(qualifiedName(project, name));
  if (owner === undefined && unlessMissing("tag_not_found", findOwn) !== undefined)
    return undefined;
  // Earlier targets need not be shared, and the owner's tokens are not the project's concern.
  const history = tag.history.slice(-1).map((step) => ({ ...step, actor: "", change_id: "" }));
  return { ...tag, history };
}

function listTags(
  scope: ProjectScope,
  { limit = LIMITS.pageDefault, next_token, stem, template_id }: TagFilter,
) {
  const items: TagRecord[] = [];
  let [after, last] = [next_token, ""];
  do {
    const page = scope.services.tags.list({
      limit: Math.min(limit + 1, LIMITS.pageMax),
      next_token: after,
      visible_to: scope.project,
      stem,
      template_id,
    });
    for (const tag of page.items) {
      const seen = seenBy(scope, tag);
      if (seen === undefined) continue;
      // The token is a tag's name, so it must be that of a visible one.
      if (items.length >= Math.min(limit, LIMITS.pageMax)) return { items, next_token: last };
      items.push(seen);
      last = tag.name;
    }
    after = page.next_token;
  } while (after !== undefined);
  return { items };
}

export function projectTags(scope: ProjectScope): Partial<TagService> {
  const { reference: own } = scope;
  const { tags } = scope.services;
  const bare = (tag: TagRecord): TagRecord => ({ ...tag, name: splitName(tag.name).name });
  /** An expected template may be deleted, and is then known only by its id. */
  const expecting = <T extends { expected_template_id?: string | null }>(request: T): T => {
    const { expected_template_id: named } = request;
    if (typeof named !== "string") return request;
    const id =
      named.startsWith("tpl-") || named.startsWith("snap-") ? named : scope.templateId(named);
    return { ...request, expected_template_id: id };
  };
  return {
    list: (page = {}) => listTags(scope, page),
    get(name) {
      for (const candidate of scope.candidates(name)) {
        const tag = unlessMissing("tag_not_found", () => tags.get(candidate));
        const seen = tag && seenBy(scope, tag);
        if (seen !== undefined) return seen;
      }
      throw new AppError("tag_not_found", `tag ${JSON.stringify(name)} not found`);
    },
    async promote(name, request, context) {
      const template_id = scope.templateId(request.template_id);
      return bare(await tags.promote(own(name), { ...expecting(request), template_id }, context));
    },
    rollback: async (name, request, context) =>
      bare(await tags.rollback(own(name), expecting(request), context)),
    delete: (name, context) => tags.delete(own(name), context),
  };
}
