/** Operations that create templates, or make their replicas again. */
import { join } from "node:path";
import { assembleDemoImage } from "../../../scripts/lib/demo-image.mjs";
import type { TemplateInfo } from "../../../src/domain/index.ts";
import { isActive, waitFor, type Job, type Row } from "../../support/daemon.ts";
import { isRequestError, RequestError, type Api } from "../client.ts";
import { Cluster } from "../cluster.ts";
import { Finding } from "../finding.ts";
import { FILES, toChecksum } from "../guests.ts";
import {
  copyGuestState,
  EMPTY,
  isRunning,
  NODES,
  OPERATOR,
  OWNERS,
  pointTag,
  type Model,
  type Source,
} from "../model.ts";
import {
  changeNothing,
  isSdkRoute,
  onSandbox,
  onSource,
  sdkRoutes,
  toDialect,
  type Action,
  type Context,
  type Operation,
} from "../operation.ts";
import { findLimit, needs } from "../space.ts";
import { refuseUnlessCopyable } from "./sandboxes.ts";
import { isTemplate } from "./templates.ts";
import { onUpload, toHash, UPLOADED_FILE } from "./uploads.ts";

const MAX_TEMPLATES = 5;
const MAX_JOB_MS = 300_000;
const FROM_IMAGE = "POST /v1/templates/from-image";
const RESOURCES = { cpu: "1000m", mem: "128Mi" };
const PROBE = { port: 8080, path: "/health" };
/** A guest reaches the limits of its node and project before the end of its own disk. */
const DISK = { writable_layer_size: "1Gi" };

export const hasRoom = ({ sources }: Model): boolean =>
  Object.values(sources).filter(isTemplate).length < MAX_TEMPLATES;

export const writeImage = async (
  { imagesDir }: Cluster,
  key: string,
  text = key,
): Promise<string> =>
  (await assembleDemoImage(join(imagesDir, key), { text, architecture: Cluster.architecture }))
    .reference;

const awaitJobEnd = (api: Api, id: string): Promise<Job> =>
  waitFor(
    `the end of job ${id}`,
    async () => {
      const job = await api.get<Job>("/v1/jobs/{id}", id);
      return !isActive(job) && job;
    },
    MAX_JOB_MS,
  );

/** The template of a failed job stays listed until its user deletes it. */
const deleteFailed = (api: Api, id: string) =>
  api.send("DELETE /v1/templates/{id}", { params: [id] }).catch((error: unknown) => {
    if (!isRequestError(error, "template_not_found")) throw error;
  });

/** Waits for the job that a response of any API names. @returns the id of the job's template */
async function finishJob(api: Api, response: Row): Promise<string> {
  const { job_id, jobID, build_id, template_id } = (response["job"] ?? response) as Row;
  const id = (job_id ?? jobID ?? build_id ?? "") as string;
  if (id === "") return String(template_id);
  const job = await awaitJobEnd(api, id);
  if (job.status === "READY") return job.template_id;
  if (job["operation"] !== "REDO") await deleteFailed(api, job.template_id);
  throw new RequestError("the job", String(job.error_code), JSON.stringify(job));
}

type NewTemplate = Pick<Source, "key" | "id" | "project" | "disk"> & Partial<Source>;

function addTemplate(model: Model, template: NewTemplate): void {
  const { key, id, project, name, isOnDemand = false } = template;
  model.sources[key] = {
    kind: "template",
    memory: [EMPTY],
    memoryMib: 128,
    isShared: false,
    isProtected: false,
    isOnDemand,
    nodes: isOnDemand ? [] : [...NODES],
    copies: 2,
    ...template,
  };
  if (name !== undefined) pointTag(model, project, name, id);
}

function toImageRequest(route: string, image: string, name: string, isOnDemand: boolean) {
  if (isSdkRoute(route)) {
    return {
      image,
      name,
      writableLayerSize: DISK.writable_layer_size,
      probePort: 8080,
      cpu: 1_000,
      memory: 128,
    };
  }
  const request = { source_image_ref: image, ...DISK };
  const unprobed = { ...request, container_overrides: { resources: RESOURCES } };
  if (toDialect(route) === "cube") return { ...unprobed, requestID: name, alias: name };
  if (isOnDemand) return { ...unprobed, display_name: name, on_demand: true };
  const container_overrides = { resources: RESOURCES, probe: PROBE };
  return { ...request, display_name: name, exposed_ports: [8080], container_overrides };
}

function planFromImage(context: Context, caller: string, isOnDemand: boolean): Action<string> {
  const { route, dice, newKey: key } = context;
  // Templates of equal images share an artifact, which must outlive each of them.
  const text = dice.pick(["first image", "second image"]);
  const disk = [toChecksum(`${text}\n`)];
  return {
    caller,
    detail: `${key} from the ${text}`,
    changes: [key],
    need: needs.template(caller),
    async send(api, cluster) {
      const body = toImageRequest(route, await writeImage(cluster, key, text), key, isOnDemand);
      return finishJob(api, await api.send(route, { body }));
    },
    refusals: () => [],
    apply: (model, id) =>
      addTemplate(model, { key, id, project: caller, name: key, disk, isOnDemand }),
  };
}

function planShared(context: Context): Action<string> {
  const action = planFromImage(context, OPERATOR, false);
  return {
    ...action,
    async send(api, cluster) {
      const id = await action.send(api, cluster);
      await api.send("PUT /v1/templates/{id}/sharing", { params: [id], body: { shared: true } });
      return id;
    },
    apply(model, id) {
      action.apply(model, id);
      model.sources[context.newKey]!.isShared = true;
    },
  };
}

/** Begins every sequence, so that each project has a template to run. */
export const createFirstTemplate: Operation = {
  name: "create the shared template",
  weight: 30,
  routes: [FROM_IMAGE],
  plan: (context) =>
    Object.values(context.model.sources).some(({ isShared }) => isShared)
      ? undefined
      : planShared(context),
};

const defineFromImage = (name: string, isOnDemand: boolean, routes: string[]): Operation => ({
  name,
  weight: 6,
  routes,
  plan: (context) =>
    hasRoom(context.model)
      ? planFromImage(context, context.dice.pick(OWNERS), isOnDemand)
      : undefined,
});

const CONVERT = "POST /v1/images/template";

/** @param provideImage returns a reference to the image that `writeImage` makes for the key */
export function planConversion(
  { dice, newKey: key }: Context,
  provideImage = writeImage,
): Action<string> {
  const project = dice.pick(OWNERS);
  const disk = [toChecksum(`${key}\n`)];
  return {
    caller: project,
    need: needs.template(project),
    detail: key,
    changes: [key],
    async send(api, cluster) {
      const body = { image: await provideImage(cluster, key), ...DISK, cpus: "1", memory: "128Mi" };
      return finishJob(api, await api.send(CONVERT, { body }));
    },
    refusals: () => [],
    apply: (now, id) =>
      addTemplate(now, { key, id, project, disk, isOnDemand: true, needsSize: true }),
  };
}

const convertImage: Operation = {
  name: "convert an image for run",
  weight: 2,
  routes: [CONVERT],
  plan: (context) => (hasRoom(context.model) ? planConversion(context) : undefined),
};

const nameImage: Operation = {
  name: "convert an image, name it, and remove it by its name",
  weight: 1,
  routes: ["PUT /v1/images", "DELETE /v1/images"],
  plan({ model, dice, newKey: key }): Action | undefined {
    if (!hasRoom(model)) return undefined;
    const caller = dice.pick(OWNERS);
    return {
      caller,
      need: needs.template(caller),
      detail: key,
      changes: [key],
      async send(api, cluster) {
        const body = { image: await writeImage(cluster, key), ...DISK };
        const image = await finishJob(api, await api.send(CONVERT, { body }));
        const name = `example.test/model:${key}`;
        await api.send("PUT /v1/images", { body: { name, image } });
        return api.send("DELETE /v1/images", { query: { name } });
      },
      refusals: () => [],
      apply: changeNothing,
    };
  },
};

const buildFromSteps = onUpload<string>({
  name: "build",
  weight: 3,
  routes: ["POST /v1/templates/build"],
  caller: "owner",
  isExclusive: true,
  accepts: (_upload, { model }) => hasRoom(model),
  plan: (upload, { route, node, newKey: key }) => ({
    need: needs.template(upload.project),
    detail: `to ${key}`,
    changes: [key],
    async send(api, cluster) {
      const copy = { type: "copy", upload: toHash(upload), sources: [UPLOADED_FILE] };
      const steps = [{ ...copy, to: FILES.disk }];
      const stages = [{ image: await writeImage(cluster, key), steps }];
      const body = { display_name: key, stages, ...DISK, cpu: "1000m", memory: "128Mi" };
      const job = await api.send<Job>(route, { body });
      const { artifact_ids: bases = [] } = await awaitJobEnd(api, job.job_id);
      for (const base of bases as string[]) {
        const { digest } = await cluster.api(node).get("/v1/artifacts/{id}", base);
        cluster.buildBases.push(base, String(digest).replace("sha256:", ""));
      }
      return finishJob(api, job);
    },
    apply: ({ project, content }, model, id) =>
      addTemplate(model, { key, id, project, name: key, disk: [content] }),
  }),
});

const createFromArtifact = onSource<string>({
  name: "create a template from the artifact of",
  weight: 3,
  routes: ["POST /v1/templates", "POST /cube/template"],
  caller: "owner",
  isExclusive: true,
  accepts: (source, { model }) => isTemplate(source) && hasRoom(model),
  plan: (parent, { route, newKey: key }) => ({
    need: needs.template(parent.project, parent),
    detail: `to ${key}`,
    changes: [key],
    async send(api) {
      const { artifact_id: image } = await api.get<TemplateInfo>("/v1/templates/{id}", parent.id);
      const command = ["/bin/sleep", "1000000"];
      const containers = [{ image: { image }, command, resources: RESOURCES }];
      const body = { containers, ...(toDialect(route) === "cube" && { requestID: key }) };
      const created = await api.send(route, { body }).catch(async (error: unknown) => {
        const [, failed] = /template (\S+) creation failed/.exec(String(error)) ?? [];
        if (failed !== undefined) await deleteFailed(api, failed);
        throw error;
      });
      return String(created["template_id"]);
    },
    apply: ({ project, disk, largeFiles }, model, id) =>
      addTemplate(model, { key, id, project, disk, largeFiles }),
  }),
});

const commitSandbox = onSandbox<string>({
  name: "commit",
  weight: 5,
  routes: ["POST /v1/templates/commit", "POST /cube/sandbox/commit"],
  accepts: (_sandbox, { model }) => hasRoom(model),
  prefers: (sandbox) => isRunning(sandbox) && sandbox.volume === undefined,
  plan: (origin, { route, newKey: key }) => ({
    need: needs.template(origin.project, origin),
    detail: `to ${key}`,
    changes: [key],
    async send(api) {
      const isCube = toDialect(route) === "cube";
      const names = isCube ? { requestID: key, name: key } : { display_name: key };
      return finishJob(api, await api.send(route, { body: { sandbox_id: origin.id, ...names } }));
    },
    refusals: (sandbox) => refuseUnlessCopyable(sandbox, route),
    apply(sandbox, model, id) {
      const guest = copyGuestState(sandbox);
      addTemplate(model, { ...guest, key, id, project: sandbox.project, name: key });
    },
  }),
});

const redoTemplate = onSource({
  name: "redo",
  weight: 7,
  routes: [
    "POST /v1/templates/{id}/redo",
    "POST /cube/template/redo",
    ...sdkRoutes("POST", "/templates/{id}"),
    ...sdkRoutes("POST", "/templates/{id}/builds/{build}"),
  ],
  accepts: isTemplate,
  plan: (template, { route, newKey }) => ({
    need: needs.template(template.project, template),
    async send(api) {
      const { id } = template;
      const body = toDialect(route) === "cube" ? { requestID: newKey, template_id: id } : {};
      return finishJob(api, await api.send(route, { params: [id, newKey], body }));
    },
    apply: changeNothing,
  }),
});

const exportAndImport = onSource<string>({
  name: "export and import",
  weight: 3,
  routes: ["POST /v1/import"],
  caller: "operator",
  isExclusive: true,
  accepts: ({ needsSize }, { model }) => !needsSize && hasRoom(model),
  plan: (exported, { route, node, newKey: key }) => ({
    need: needs.template(undefined, exported),
    detail: `to ${key}`,
    changes: [key],
    async send(api) {
      const { id, kind } = exported;
      const body = await api.download(`GET /v1/${kind}s/{id}/export`, { params: [id] });
      const query = { new_id: "true", display_name: key };
      return finishJob(api, await api.send(route, { query, body, type: "application/x-tar" }));
    },
    apply(source, model, newId) {
      const { kind } = source;
      const snapshot = { kind, origin: source.origin, isShared: false, nodes: [node], copies: 1 };
      const own = { key, id: newId, project: OPERATOR, label: source.label };
      const byKind = kind === "snapshot" ? snapshot : { name: key };
      addTemplate(model, { ...copyGuestState(source), ...own, ...byKind });
    },
  }),
});

const cancelBuild: Operation = {
  name: "cancel a build",
  weight: 2,
  routes: ["POST /v1/jobs/{id}/cancel"],
  plan: ({ route, dice, newKey }, caller = dice.pick(OWNERS)): Action => ({
    caller,
    need: needs.template(caller),
    async send(api, cluster) {
      // Nothing listens at this port, so only a limit can end the job before it is cancelled.
      const container_overrides = { resources: RESOURCES, probe: { port: 9 } };
      const source_image_ref = await writeImage(cluster, newKey, "first image");
      const body = { source_image_ref, ...DISK, exposed_ports: [9], container_overrides };
      const { job_id, template_id } = await api.send<Job>(FROM_IMAGE, { body });
      const refusal = await api.send(route, { params: [job_id] }).then(() => "", String);
      const job = await awaitJobEnd(api, job_id);
      await deleteFailed(api, template_id);
      const text = `${refusal} ${JSON.stringify(job)}`;
      if (findLimit(text)) throw new RequestError("the job", String(job.error_code), text);
      if (refusal !== "" || job.error_code !== "job_cancelled") throw new Finding("cancel", text);
    },
    refusals: () => [],
    apply: changeNothing,
  }),
};

export const BUILD_OPERATIONS = [
  ...[
    createFirstTemplate,
    convertImage,
    nameImage,
    buildFromSteps,
    createFromArtifact,
    commitSandbox,
  ],
  ...[redoTemplate, exportAndImport, cancelBuild],
  defineFromImage("create an on-demand template", true, [FROM_IMAGE]),
  defineFromImage("create a template", false, [
    FROM_IMAGE,
    "POST /cube/template/from-image",
    ...sdkRoutes("POST", "/templates"),
  ]),
];
