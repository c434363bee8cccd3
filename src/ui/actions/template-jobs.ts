/** The actions that start or cancel a template's job. */
import {
  type JobInfo,
  type RedoPreview,
  type RedoRequest,
  type TemplateInfo,
  assertActiveJob,
} from "../../domain/index.ts";
import { count, shortJob, shortList } from "../frame/format.ts";
import { nothing, type Html } from "../frame/html.ts";
import { nodeStatus } from "../frame/status.ts";
import type { Visitor } from "../frame/visitor.ts";
import {
  GUEST_INPUTS,
  IMAGE_INPUTS,
  type ImageRequest,
  PLACEMENT_INPUTS,
  REGISTRY_INPUTS,
  joinRequest,
  listKeptFields,
  splitRequest,
} from "../models/image-request.ts";
import { type Input, readFields } from "../models/inputs.ts";
import { phaseWord } from "../models/jobs.ts";
import { unlessRefused } from "../models/lookups.ts";
import { sentence, templateName } from "../models/templates.ts";
import { type Action, type Form, actionLink, findRefusal, noSubject } from "./action.ts";
import { TEMPLATE } from "./templates.ts";

const jobPath = ({ job_id }: JobInfo): string => `/ui/jobs/${job_id}`;

function imageForm(request: ImageRequest): Omit<Form, "title"> {
  const { texts, unfit } = splitRequest(request);
  const fitting = (inputs: readonly Input[]) => inputs.filter(({ name }) => !unfit.has(name));
  return {
    verb: "Create template",
    inputs: IMAGE_INPUTS,
    folded: {
      "Registry login": fitting(REGISTRY_INPUTS),
      Guest: fitting(GUEST_INPUTS),
      Nodes: fitting(PLACEMENT_INPUTS),
    },
    initial: texts,
  };
}

const create: Action<undefined, JobInfo> = {
  on: noSubject("templates"),
  path: "/templates/new",
  route: "POST /v1/templates/from-image",
  label: "New template",
  tone: "primary",
  isLong: true,
  describe: () => ({
    title: "New template",
    effects: ["The image is pulled, written as a root filesystem, booted once and snapshotted."],
    ...imageForm({ writable_layer_size: "1Gi" }),
  }),
  toRequest: (fields) => ({ body: joinRequest(fields) }),
  done: (job) => ({ notice: "The template was submitted.", path: jobPath(job) }),
};

const findRequest = ({ template_id }: TemplateInfo, { services }: Visitor) =>
  services.templates.findImageRequest(template_id);

const retry: Action<TemplateInfo, JobInfo> = {
  on: TEMPLATE,
  path: "/templates/:id/retry",
  route: create.route,
  label: "Try again",
  tone: "primary",
  isLong: true,
  findObstacle(template, visitor) {
    const name = templateName(template);
    if (template.status !== "FAILED") return `${name} has not failed`;
    return findRequest(template, visitor)
      ? undefined
      : `no request for an image is known of ${name}: repeat the command that made it`;
  },
  describe(template, visitor) {
    const request = findRequest(template, visitor) ?? {};
    const kept = listKeptFields(request);
    return {
      title: `Try ${templateName(template)} again`,
      effects: [
        sentence(`it failed: ${template.last_error}`),
        "A new template is created, which gets the name when it is ready. The failed template and its log stay until you delete them.",
        ...(kept.length === 0 ? [] : [`Also sent as before: ${kept.join(", ")}.`]),
        ...(request.registry_username ? ["The password was not stored. Enter it again."] : []),
      ],
      ...imageForm(request),
    };
  },
  toRequest: (fields, template, visitor) => ({
    body: joinRequest(fields, findRequest(template, visitor)),
  }),
  done: (job, _failed, visitor) => create.done(job, undefined, visitor),
};

const FIRST_STEPS: Readonly<Record<string, string>> = {
  BUILDING_EXT4: "First the image is pulled and its root filesystem is built again.",
  DISTRIBUTING:
    "Nodes without the root filesystem fetch it. The image starts anew, and each node gets a new snapshot.",
  SNAPSHOTTING:
    "The root filesystem stays unchanged. The image starts anew, and each node gets a new snapshot.",
};

const redoEffects = (request: RedoRequest, preview: RedoPreview): string[] => [
  `The replica is made again on ${count(preview.nodes.length, "node")}: ${shortList(preview.nodes)}.`,
  preview.keeps_memory
    ? "The root filesystem and the memory of the committed sandbox stay unchanged."
    : (FIRST_STEPS[preview.resume_phase] ?? "The work continues where the last job stopped."),
  "Existing replicas stay in service until the new replicas are ready. Running sandboxes continue.",
  request.memory_only === true
    ? "If no node that is up has the root filesystem, the redo fails without building anything."
    : "If no node that is up has the root filesystem, the image is pulled and built again.",
];

const findRedoObstacle = (id: string, { services }: Visitor, request: RedoRequest) =>
  findRefusal(() => services.templates.previewRedo(id, request));

function redoInputs({ origin_sandbox_id }: TemplateInfo, { services }: Visitor): Input[] {
  const tick = (name: string, label: string, hint: string): Input => ({
    name,
    label,
    hint,
    kind: "checkbox",
  });
  return [
    {
      name: "distribution_scope",
      label: "Nodes",
      hint: "Without a tick: all nodes that should have a replica",
      kind: "choices",
      options: services.nodes
        .list()
        .map((node) => [node.node_id, `${node.node_id} (${nodeStatus(node).word})`] as const)
        .sort(),
    },
    tick("failed_only", "Only failed replicas", "Of those nodes"),
    tick("memory_only", "Memory only", "Fail rather than build the root filesystem again"),
    ...(origin_sandbox_id === ""
      ? []
      : [tick("discard_memory", "Discard the memory", "Keep only the committed sandbox's files")]),
  ];
}

const redo: Action<TemplateInfo, JobInfo> = {
  on: TEMPLATE,
  path: "/templates/:id/redo",
  route: "POST /v1/templates/{id}/redo",
  label: "Redo",
  // A commit whose memory cannot run any more can still be redone without that memory.
  findObstacle: ({ template_id: id }, visitor) =>
    findRedoObstacle(id, visitor, { discard_memory: true }) && findRedoObstacle(id, visitor, {}),
  describe(template, visitor, values) {
    const { template_id: id } = template;
    const inputs = redoInputs(template, visitor);
    // The query has other names than the inputs, so that the visitor can remove its ticks.
    const initial = { distribution_scope: values["nodes"], memory_only: values["stale"] };
    const request: RedoRequest = readFields(inputs, "csrf_token" in values ? values : initial);
    const preview = unlessRefused(() => visitor.services.templates.previewRedo(id, request));
    return {
      title: `Make replicas of ${templateName(template)} again?`,
      effects: preview
        ? redoEffects(request, preview)
        : [
            sentence(
              `not possible with this choice: ${findRedoObstacle(id, visitor, request) ?? ""}`,
            ),
          ],
      inputs,
      folded: { "Registry login, in case the image is pulled again": REGISTRY_INPUTS },
      initial,
    };
  },
  done: (job) => ({ notice: "The redo was submitted.", path: jobPath(job) }),
};

/** Links to a redo with these nodes ticked. @param options.isStale also ticks "Memory only" */
export function redoLink(
  template: TemplateInfo,
  nodes: readonly string[],
  visitor: Visitor,
  { text = `Redo on ${shortList(nodes)}`, look = "", isStale = false } = {},
): Html {
  const request = { distribution_scope: [...nodes] };
  if (nodes.length === 0 || findRedoObstacle(template.template_id, visitor, request))
    return nothing;
  const query = { nodes: nodes.join("\n"), ...(isStale && { stale: "on" }) };
  return actionLink(redo, template, visitor, { text, look, query });
}

const cancel: Action<JobInfo, JobInfo> = {
  on: {
    section: "jobs",
    find: ({ services }, key) => services.jobs.get(key),
    key: (job) => job.job_id,
    name: (job) => `job ${shortJob(job.job_id)}`,
    page: jobPath,
  },
  path: "/jobs/:id/cancel",
  route: "POST /v1/jobs/{id}/cancel",
  label: "Cancel job",
  tone: "danger",
  findObstacle: (job) =>
    findRefusal(() => assertActiveJob(job)) ??
    (job.cancel_requested === true ? "the job is being cancelled" : undefined),
  describe: (job) => ({
    title: `Cancel job ${shortJob(job.job_id)}?`,
    effects: [
      `It stops at ${phaseWord(job.phase).toLowerCase()}, ${Math.floor(job.progress)} % done, and ends as failed.`,
      "Its partial results are removed.",
    ],
  }),
  toRequest: () => ({ body: undefined }),
  done: (job) =>
    job.status === "READY" ? "The job had already finished." : "The cancellation was requested.",
};

export const JOB_ACTIONS = { create, retry, redo, cancel };
