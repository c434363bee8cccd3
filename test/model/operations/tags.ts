/** Operations on tags, which include the names of templates. */
import { findSourceById, pointTag, qualify, remove, type Model, type Tag } from "../model.ts";
import { isSdkRoute, onSource, operationsOn, sdkRoutes } from "../operation.ts";
import { isTemplate } from "./templates.ts";

const onTag = operationsOn("tags", "tag_not_found");

const promote = onSource({
  name: "tag",
  weight: 10,
  routes: ["PUT /v1/tags/{name}"],
  caller: "owner",
  isRepeatable: true,
  accepts: isTemplate,
  plan: ({ id, project }) => ({
    params: ["stable"],
    body: { template_id: id },
    changes: [qualify(project, "stable")],
    apply: (_template, model) => pointTag(model, project, "stable", id),
  }),
});

const tagVersion = onSource({
  name: "tag a version",
  weight: 2,
  routes: ["POST /e2b/templates/tags"],
  caller: "owner",
  isExclusive: true,
  accepts: ({ name }) => name !== undefined,
  plan: ({ id, project, name = "" }) => ({
    body: { target: name, tags: ["v1"] },
    changes: [qualify(project, name), qualify(project, `${name}:v1`)],
    apply: (_template, model) => pointTag(model, project, `${name}:v1`, id),
  }),
});

const rename = onSource({
  name: "rename",
  weight: 6,
  routes: [
    "PUT /v1/templates/{id}/alias",
    "PUT /cube/template/{id}/alias",
    ...sdkRoutes("PUT", "/templates/{id}/alias"),
  ],
  accepts: isTemplate,
  plan: ({ project, name = "" }, { newKey: alias }) => ({
    body: { alias },
    changes: [qualify(project, name), qualify(project, alias)],
    apply(template, model) {
      remove(model.tags, qualify(project, template.name ?? ""));
      pointTag(model, project, alias, template.id);
      template.name = alias;
    },
  }),
});

const findReturn = ({ standing }: Tag, model: Model): number =>
  standing.slice(0, -1).findLastIndex((id) => findSourceById(model, id) !== undefined);

const rollBack = onTag({
  name: "roll back tag",
  weight: 6,
  routes: ["POST /v1/tags/{name}/rollback"],
  caller: "owner",
  // A rollback fails if the tag moves at the same time.
  isExclusive: true,
  prefers: ({ standing }) => standing.length > 1,
  plan: (tag, { model }) => ({
    params: [tag.name],
    body: {},
    uses: tag.history.map((id) => findSourceById(model, id)?.key),
    refusals: (current, now) => [findReturn(current, now) < 0 && "tag_has_no_history"],
    apply(current, now) {
      current.standing.length = findReturn(current, now) + 1;
      current.history.push(current.standing.at(-1)!);
    },
  }),
});

const deleteTag = onTag({
  name: "delete tag",
  weight: 4,
  routes: ["DELETE /v1/tags/{name}", "DELETE /e2b/templates/tags"],
  caller: "owner",
  isRepeatable: true,
  // E2B's API does not know a tag whose template was deleted.
  accepts: ({ history }, { model, route }) =>
    !isSdkRoute(route) || findSourceById(model, history.at(-1)) !== undefined,
  plan({ name, history }, { model, route }) {
    const [base, version = "default"] = name.split(":");
    return {
      params: [name],
      body: isSdkRoute(route) ? { name: base, tags: [version] } : undefined,
      uses: history.map((id) => findSourceById(model, id)?.key),
      apply({ key }, now) {
        remove(now.tags, key);
        const template = findSourceById(now, history.at(-1));
        if (template?.name === name) template.name = undefined;
      },
    };
  },
});

export const TAG_OPERATIONS = [promote, tagVersion, rename, rollBack, deleteTag];
