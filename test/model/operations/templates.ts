/** Operations that change a template's settings, or delete it. */
import { isSourceInUse, removeSource, SHORT_SLEEP_S, type Model, type Source } from "../model.ts";
import { isSdkRoute, onSource, sdkRoutes, toDialect, type Context } from "../operation.ts";

export const isTemplate = ({ kind }: Source): boolean => kind === "template";

const listOtherTags = ({ id, name }: Source, { tags }: Model): string[] =>
  Object.values(tags).flatMap((tag) =>
    tag.history.at(-1) === id && tag.name !== name ? tag.name : [],
  );

const refuseDeletion = (template: Source, model: Model) => [
  template.isProtected && "template_protected",
  isSourceInUse(model, template) && "template_in_use",
];

const deleteUnlessTagged = onSource({
  name: "delete template",
  weight: 16,
  routes: [
    "DELETE /v1/templates/{id}",
    "DELETE /cube/template",
    ...sdkRoutes("DELETE", "/templates/{id}"),
  ],
  isRepeatable: true,
  // The model does not know the name of a renamed template's build, whose versions E2B gives up too.
  accepts: (template, { route, model }) =>
    isTemplate(template) &&
    !(
      isSdkRoute(route) &&
      listOtherTags(template, model).some(
        (tag) => tag.includes(":") && tag !== `${template.name ?? ""}:v1`,
      )
    ),
  prefers: (_template, { sources }) => Object.values(sources).filter(isTemplate).length > 2,
  plan: ({ id }, { route }) => ({
    body: toDialect(route) === "cube" ? { template_id: id } : undefined,
    refusals: (template, model) => [
      ...refuseDeletion(template, model),
      listOtherTags(template, model).some((tag) => !isSdkRoute(route) || !tag.includes(":")) &&
        "template_in_use",
    ],
    apply: ({ key }, model) => removeSource(model, key),
  }),
});

export const deleteTemplate = onSource({
  name: "delete template with its tags",
  weight: 6,
  routes: ["DELETE /v1/templates/{id}"],
  isRepeatable: true,
  // The flag also cancels a job, such as a simultaneous redo.
  isExclusive: true,
  accepts: isTemplate,
  prefers: (_template, { sources }) => Object.values(sources).filter(isTemplate).length > 2,
  plan: () => ({
    query: { force: "true" },
    refusals: refuseDeletion,
    apply: ({ key }, model) => removeSource(model, key),
  }),
});

export const toggleProtection = onSource({
  name: "set protection",
  weight: 10,
  routes: ["PUT /v1/templates/{id}/protection", "PUT /v1/snapshots/{id}/protection"],
  isRepeatable: true,
  accepts: (source, { route }) => !isTemplate(source) || route.includes("/templates/"),
  prefers: ({ isProtected }) => isProtected,
  plan: ({ isProtected }) => ({
    body: { protected: !isProtected },
    apply: (source) => (source.isProtected = !isProtected),
  }),
});

const defineSetting = (
  name: string,
  routes: string[],
  choose: (context: Context) => readonly [body: object, change: Partial<Source>],
) =>
  onSource({
    name,
    weight: 1 + routes.length,
    routes,
    isRepeatable: true,
    accepts: isTemplate,
    plan(_template, context) {
      const [body, change] = choose(context);
      return { body, apply: (template) => Object.assign(template, change) };
    },
  });

export const TEMPLATE_OPERATIONS = [
  deleteUnlessTagged,
  deleteTemplate,
  toggleProtection,
  defineSetting("label", ["PUT /v1/templates/{id}/labels"], ({ newKey: label }) => [
    { labels: { model: label } },
    { label },
  ]),
  defineSetting(
    "set sharing",
    ["PUT /v1/templates/{id}/sharing", ...sdkRoutes("PATCH", "/templates/{id}")],
    ({ dice, route }) => {
      const isShared = dice.below(3) > 0;
      return [{ [isSdkRoute(route) ? "public" : "shared"]: isShared }, { isShared }];
    },
  ),
  defineSetting("set the default sleep", ["PUT /v1/templates/{id}/sleep"], ({ dice }) => {
    const sleepAfterS = dice.pick([SHORT_SLEEP_S, undefined]);
    return [{ sleep_after_s: sleepAfterS ?? null }, { sleepAfterS }];
  }),
  defineSetting("set the default durability", ["PUT /v1/templates/{id}/durable"], ({ dice }) => {
    const isDurable = dice.below(3) > 0;
    return [{ durable: isDurable }, { isDurable }];
  }),
];
