/** Tags and names in the fake service of the route tests: the real rules over a map. */
import {
  AppError,
  promoteTag,
  relabel,
  rollbackTag,
  type CallContext,
  type TagRecord,
  type TagService,
  type TemplateInfo,
  type TemplateService,
} from "../../src/domain/index.ts";

type Enter = (name: string, argument: unknown, context?: CallContext) => void;

export function fakeTags(templates: TemplateInfo[], tags: Map<string, TagRecord>, enter: Enter) {
  let changes = 0;
  const found = <T>(value: T | undefined, code: "tag_not_found" | "template_not_found"): T => {
    if (value === undefined) throw new AppError(code);
    return value;
  };
  const template = (id: string) =>
    found(
      templates.find((one) => one.template_id === id || one.display_name === id),
      "template_not_found",
    );
  const set = (name: string, next: TagRecord | undefined): TagRecord => {
    if (next !== undefined) tags.set(name, next);
    return found(tags.get(name), "tag_not_found");
  };
  const change = (name: string, expected: string | null | undefined) => {
    const minute = String(++changes).padStart(2, "0");
    return { name, expected, id: String(changes), actor: "me", at: `2026-01-02T03:${minute}:00Z` };
  };
  const edit = (id: string, more: Partial<TemplateInfo>) => Object.assign(template(id), more);
  const service: TagService = {
    get: (name) => found(tags.get(name), "tag_not_found"),
    list: ({ limit = 100, next_token = "0" } = {}) => {
      const all = [...tags.values()];
      const end = Number(next_token) + limit;
      const items = all.slice(Number(next_token), end);
      return end < all.length ? { items, next_token: String(end) } : { items };
    },
    async promote(name, request, context) {
      enter("promoteTag", { name, ...request }, context);
      const { template_id } = template(request.template_id);
      const { expected_template_id: expected } = request;
      return set(name, promoteTag(tags.get(name), template_id, change(name, expected)));
    },
    async rollback(name, request, context) {
      enter("rollbackTag", { name, ...request }, context);
      const find = (id: string) => templates.find((one) => one.template_id === id);
      const back = change(name, request.expected_template_id);
      return set(name, rollbackTag(tags.get(name), back, find));
    },
    async delete(name, context) {
      enter("deleteTag", name, context);
      service.get(name);
      tags.delete(name);
    },
  };
  const edits: Pick<
    TemplateService,
    "rename" | "label" | "protect" | "share" | "setSleep" | "setDurable"
  > = {
    async rename(id, name, context) {
      enter("renameTemplate", { id, name }, context);
      return edit(id, { display_name: name });
    },
    async label(id, request, context) {
      enter("labelTemplate", { id, ...request }, context);
      return edit(id, { labels: relabel(template(id).labels, request) });
    },
    async share(id, shared, context) {
      enter("shareTemplate", { id, shared }, context);
      return edit(id, { shared });
    },
    async setSleep(id, seconds, context) {
      enter("setTemplateSleep", { id, seconds }, context);
      return edit(id, { sleep_after_s: seconds ?? undefined });
    },
    async setDurable(id, setting, context) {
      enter("setTemplateDurable", { id, ...setting }, context);
      return edit(id, { durable: setting.durable ?? undefined });
    },
    async protect(id, isProtected, context) {
      enter("protectTemplate", { id, isProtected }, context);
      return edit(id, { protected: isProtected });
    },
  };
  return { service, edits };
}
