/** The classic `POST /build`, through the translator of Dockerfiles. */
import { existsSync } from "node:fs";
import { mkdir } from "node:fs/promises";
import { join } from "node:path";
import { pipeline } from "node:stream/promises";
import { z } from "zod";
import { type BuildTemplateRequest, type JobInfo, SCRATCH } from "../../../domain/index.ts";
import { readTextFile } from "../../host/text-file.ts";
import { changeArchive } from "../../images/archives.ts";
import { normalizedReference, parseReference } from "../../images/source/reference.ts";
import { cancelBuild, sendUploads } from "../dockerfile/build.ts";
import { prepareBuild } from "../dockerfile/prepare.ts";
import { BuildProgress } from "../dockerfile/progress.ts";
import type { BaseImage } from "../dockerfile/scope.ts";
import { type TranslateOptions, listImages, translateDockerfile } from "../dockerfile/translate.ts";
import { followLog } from "../kit/job-lines.ts";
import { runTar } from "../sandboxes/sandbox-copy.ts";
import { unsupported } from "./container-config.ts";
import type { Engine, EngineRoutes } from "./engine.ts";
import { DockerError } from "./errors.ts";
import { Exchange } from "./exchange.ts";
import { toDockerId, toImageId } from "./ids.ts";
import {
  checkPlatform,
  findImage,
  loginSchema,
  publishImage,
  pullImage,
  readJsonHeader,
  shortName,
  withErrorLine,
  withScratchFolder,
} from "./images.ts";

const pairsSchema = z.record(z.string(), z.string());

const readPairs = (call: Exchange, name: string) =>
  pairsSchema.parse(
    JSON.parse(call.text(name) || "{}", (_key, value: unknown) => value ?? undefined) ?? {},
  );

/** Finds or pulls the images that the Dockerfile names, with the client's logins. */
async function findBases(engine: Engine, call: Exchange, text: string, options: TranslateOptions) {
  const logins = Object.entries(
    z.record(z.string(), loginSchema).parse(readJsonHeader(call, "x-registry-config")),
  );
  const bases = new Map<string, BaseImage & { readonly template: string }>();
  // An image's ENV or ONBUILD can name further stages, so each result may change the list.
  for (;;) {
    const name = listImages(text, { ...options, bases }).find(
      ({ image }) => image !== SCRATCH && !bases.has(image),
    )?.image;
    if (!name) return bases;
    let image = call.flag("pull") ? undefined : await findImage(engine.client, name);
    if (image === undefined) {
      const reference = parseReference(name);
      const host = reference.kind === "registry" ? reference.host : undefined;
      const [, login = {}] =
        logins.find(
          ([server]) =>
            server.replace(/^https?:\/\/|\/.*/g, "").replace(/^index\.(?=docker\.io$)/, "") ===
            host,
        ) ?? [];
      image = await pullImage(engine, call, name, login);
    }
    const { env, shell = [], on_build = [] } = image.config;
    bases.set(name, { env, shell, on_build, template: image.template_id });
  }
}

async function build(engine: Engine, call: Exchange, scratch: string): Promise<void> {
  const { io, client, size } = engine;
  checkPlatform(call);
  for (const name of [
    "remote",
    "extrahosts",
    "ulimits",
    "shmsize",
    "networkmode",
    "cpuquota",
    "cpusetcpus",
  ]) {
    if (!/^(|0|null|\[\]|default|bridge)$/.test(call.text(name)))
      throw unsupported(`the option ${name} of a build`);
  }
  const names = call.url.searchParams.getAll("t").filter((name) => name !== "");
  for (const name of names) parseReference(name);
  // The archive may set the mode of its own folder, which must stay private.
  const dir = join(scratch, "context");
  await mkdir(dir);
  await runTar(["-x", "-p", "--no-same-owner", "-f", "-", "-C", dir], ({ input, output }) => {
    output.resume();
    return pipeline(
      changeArchive(call.request, (entry) => entry),
      input,
    );
  });
  const file = call.text("dockerfile") || "Dockerfile";
  const dockerfile = join(dir, join("/", file));
  if (!existsSync(dockerfile))
    throw new DockerError(400, `Cannot locate specified Dockerfile: ${file}`);
  const text = await readTextFile(dockerfile, "the Dockerfile");
  const options = {
    file,
    target: call.text("target") || undefined,
    buildArgs: new Map(Object.entries(readPairs(call, "buildargs"))),
    architecture: "amd64",
    isImage: true,
  };
  const print = (line: string) => void (call.flag("q") || call.line({ stream: `${line}\n` }));
  call.begin();

  const bases = await findBases(engine, call, text, options);
  const plan = translateDockerfile(text, { ...options, bases });
  const stages = plan.stages.map((stage) => {
    const base = bases.get(stage.image ?? "");
    return base === undefined ? stage : { ...stage, image: undefined, template: base.template };
  });
  const files = await prepareBuild({ ...plan, stages }, { dir, dockerfile, file });
  for (const note of [...plan.notes, ...files.notes]) print(`note: ${note}`);
  await sendUploads(io, client, files.uploads, false);
  const body: BuildTemplateRequest = {
    as_image: true,
    stages: files.stages,
    force: call.flag("nocache"),
    cpu: size.cpus,
    memory: call.flag("memory")
      ? `${Math.ceil(Number(call.text("memory")) / 2 ** 20)}Mi`
      : size.memory,
    image_changes: {
      ...plan.image_changes,
      labels: { ...plan.image_changes.labels, ...readPairs(call, "labels") },
    },
  };
  const { job_id: jobId } = (await client.json("/v1/templates/build", {
    method: "POST",
    body,
  })) as JobInfo;
  const progress = new BuildProgress(files.stages, files.labels);
  const job = await followLog({ ...io, interrupted: call.signal }, client, {
    jobId,
    print: (line) => progress.read(line).forEach(print),
  }).catch(async (error: unknown) => {
    await cancelBuild(client, jobId);
    throw error;
  });
  if (job.status === "FAILED") throw new DockerError(500, job.error_message);
  await publishImage(engine, job.template_id, names);
  const ID = toImageId(job.template_id);
  await call.line(call.flag("q") ? { stream: `${ID}\n` } : { aux: { ID } });
  print(`Successfully built ${toDockerId(job.template_id).slice(0, 12)}`);
  for (const name of names)
    print(`Successfully tagged ${shortName(normalizedReference(parseReference(name)))}`);
}

export const buildRoutes: EngineRoutes = {
  "POST /build": (engine, call) =>
    withErrorLine(call, () => withScratchFolder((dir) => build(engine, call, dir))),
};
