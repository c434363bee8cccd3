/** The action that starts a sandbox. The query's `template` fills in its first input. */
import {
  type ContainerVolume,
  type MainRequest,
  type SandboxInfo,
  nameWithin,
  qualifiedName,
  toVolumeFields,
} from "../../domain/index.ts";
import type { Visitor } from "../frame/visitor.ts";
import { findTemplate, unlessRefused } from "../models/lookups.ts";
import { runInputs, runOptions } from "../models/run-form.ts";
import { sandboxPath } from "../models/sandboxes.ts";
import { type Action, findRefusal, noSubject } from "./action.ts";
import { isTemplateId, runDetached } from "./run-detached.ts";

const MAX_SUGGESTIONS = 200;

export const findRunObstacle = (
  id: string,
  { services, caller }: Pick<Visitor, "services" | "caller">,
) => findRefusal(() => services.templates.assertRunnable(id, caller));

const suggestTemplates = ({ services, caller }: Visitor) =>
  services.templates
    .list({ kind: "template", limit: MAX_SUGGESTIONS })
    .items.filter(({ status }) => status === "READY" || status === "PARTIALLY_READY")
    .filter(({ template_id }) => findRunObstacle(template_id, { services, caller }) === undefined)
    .map((template) => {
      const { display_name: name, project, template_id } = template;
      // A project gets the names of other projects' templates already qualified.
      const full = name.includes("/") ? name : qualifiedName(project, name);
      return [name === "" ? template_id : nameWithin(caller.project, full), template] as const;
    });

const suggestNetworks = ({ services, caller }: Visitor) =>
  services.networks
    .list()
    .filter(({ project }) => project === caller.project)
    .slice(0, MAX_SUGGESTIONS);

function isImage({ services }: Visitor, typed: string): boolean {
  if (isTemplateId(typed)) return false;
  const template = findTemplate(services, typed);
  if (template !== undefined) return template.purpose === "image";
  return unlessRefused(() => services.snapshots.get(typed)) === undefined;
}

interface TypedFields {
  readonly template_id?: string;
  readonly main?: Pick<MainRequest, "command">;
  readonly volumes?: readonly ContainerVolume[];
}

const create: Action<undefined, SandboxInfo> = {
  on: noSubject("sandboxes"),
  path: "/run",
  route: "POST /v1/sandboxes",
  label: "New sandbox",
  tone: "primary",
  isLong: true,
  describe: (_nothing, visitor, values) => ({
    title: "New sandbox",
    effects: ["Only the image or template is required."],
    verb: "Run sandbox",
    inputs: runInputs(suggestTemplates(visitor), visitor.services.nodes.list()),
    folded: runOptions(suggestNetworks(visitor)),
    initial: { template_id: values["template"] },
  }),
  toRequest(fields, _nothing, visitor) {
    const { main, volumes = [], ...rest } = fields as TypedFields;
    const run = { command: main?.command ?? [], isImage: isImage(visitor, rest.template_id ?? "") };
    const isPlain = main === undefined && volumes.length === 0 && !run.isImage;
    return { body: { ...rest, ...toVolumeFields(volumes) }, ...(!isPlain && { run }) };
  },
  send: ({ run, ...request }, visitor) =>
    run === undefined ? visitor.call(request) : runDetached(visitor, request, run),
  done: ({ sandbox_id }) => ({ notice: "The sandbox was started.", path: sandboxPath(sandbox_id) }),
};

export const RUN_ACTIONS = { create };
