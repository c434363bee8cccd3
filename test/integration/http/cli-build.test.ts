/** Options of `tpl build` as users type them, and the request and output that come of them. */
import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { Uploads } from "../../../src/daemon/control/builds/uploads.ts";
import { AppError, type BuildTemplateRequest, type JobInfo } from "../../../src/domain/index.ts";
import { screenLines } from "../../support/cli-process.ts";
import { openCliShell, type CliShell } from "../../support/cli-shell.ts";
import { writeFiles } from "../../support/dockerfiles.ts";
import { aJob } from "../../support/fake-http-service.ts";
import { realClock, realRandom, recordingLog } from "../../support/http-app.ts";

const TPL = "tpl-000000000000000000000001";

let dir: string;
let shell: CliShell;

beforeEach(async () => {
  dir = mkdtempSync(join(tmpdir(), "tc-cli-build-"));
  writeFiles(dir, { "uploads/.keep": "", "app/main.js": "1;\n" });
  const reservation = { wrote: () => undefined, release: () => undefined };
  const space = { reserve: async () => reservation };
  const deps = { clock: realClock, random: realRandom, log: recordingLog([]), space };
  shell = await openCliShell({ uploads: new Uploads({ ...deps, dir: join(dir, "uploads") }) });
});
afterEach(async () => {
  await shell.close();
  rmSync(dir, { recursive: true });
});

const WEB = `FROM node:22
COPY . /app
EXPOSE 3000
HEALTHCHECK CMD curl -f http://localhost:3000/up
CMD ["node", "/app/main.js"]
`;

/** Runs `tpl build` in the folder `app`, with that Dockerfile. */
function build(dockerfile: string, options = "", env: Record<string, string> = {}) {
  writeFiles(dir, { "app/Dockerfile": dockerfile });
  const args = options.split(" ").filter((word) => word !== "");
  return shell.run(["tpl", "build", join(dir, "app"), ...args], "", { env });
}

const sent = (): BuildTemplateRequest[] =>
  shell.fixture.service.calls.flatMap(({ name, argument }) =>
    name === "buildTemplate" ? [argument as BuildTemplateRequest] : [],
  );

async function createRequest(dockerfile: string, options: string): Promise<BuildTemplateRequest> {
  const done = await build(dockerfile, options);
  expect(done.code, done.err).toBe(0);
  const request = sent().at(-1);
  if (request === undefined) throw new Error("nothing was sent");
  return request;
}

describe("tpl build", () => {
  it("refuses a memory in which no guest can boot", async () => {
    for (const options of ["--memory 2", "--memory 16 --check"]) {
      const { code, err } = await build(WEB, options);
      expect(err).toMatch(/--memory must be a size of at least 128Mi.*a bare number is MiB/);
      expect(code).toBe(2);
    }
    expect(sent()).toEqual([]);
    expect(await createRequest(WEB, "--memory 64")).toMatchObject({ memory: "64Mi" });
  });

  it("names, tags, labels and sizes the template", async () => {
    const options =
      "--name web -t web-v2 --tag latest --label team=a --cpu 500 --memory 1g " +
      "--writable-layer-size 512m --expose 9000 --node node-a --no-cache";
    expect(await createRequest(WEB, options)).toMatchObject({
      display_name: "web",
      tags: ["web-v2", "latest"],
      labels: { team: "a" },
      cpu: "500m",
      memory: "1024Mi",
      writable_layer_size: "512m",
      force: true,
      exposed_ports: [9000, 3000],
      distribution_scope: ["node-a"],
    });
  });

  it.each([
    ["", undefined, { port: 3000, path: "/up" }],
    ["--probe 81", undefined, { port: 81 }],
    ["--no-probe", undefined, undefined],
    ["--idle", {}, undefined],
    ["--idle --expose 80", {}, undefined],
    ["--idle --probe 81", {}, { port: 81 }],
    ["--start serve", { command: "serve" }, { port: 3000, path: "/up" }],
    ["--start serve --no-probe --ready true", { command: "serve", ready: "true" }, undefined],
    ["--ready true", { ready: "true" }, undefined],
  ])("with %j waits for what can respond", async (options, start, probe) => {
    const done = await build(WEB, options);
    const isFromCheck = probe !== undefined && probe.port === 3000;
    const reported = "Dockerfile:4: HEALTHCHECK is the readiness probe: port 3000/up must respond;";
    expect(done.err.includes(`note: ${reported}`)).toBe(isFromCheck);
    const [request] = sent();
    expect([request?.start, request?.probe]).toEqual([start, probe]);
  });

  it("lets sandboxes of a prompt idle, and waits for no port of theirs", async () => {
    const prompt = 'FROM python\nHEALTHCHECK CMD curl localhost\nCMD ["python3"]\n';
    const { err } = await build(prompt, "--expose 80");
    expect(err).toContain("note: the image's command is a prompt, so sandboxes idle\n");
    expect(sent()).toMatchObject([{ start: {}, exposed_ports: [80] }]);
    expect(sent()[0]).not.toHaveProperty("probe");
  });

  it.each(["FROM scratch\nCOPY main.js /\n", "FROM x\nENTRYPOINT []\nCMD []\n"])(
    "lets sandboxes without a command idle: %j",
    async (text) => {
      const { err } = await build(text, "--expose 80");
      expect(err).toContain("note: the image has no command, so sandboxes idle\n");
      expect(sent()).toMatchObject([{ start: {} }]);
      expect(sent()[0]).not.toHaveProperty("probe");
    },
  );

  it("prints the request with --check, and sends nothing", async () => {
    const done = await build(WEB, "--check --name web --registry-username me", {
      TEMPLATECENTER_REGISTRY_PASSWORD: "secret",
    });
    expect(done.code).toBe(0);
    const request = JSON.parse(done.out) as BuildTemplateRequest;
    expect(request).toMatchObject({ display_name: "web", stages: [{ image: "node:22" }] });
    expect(done.out).not.toContain("secret");
    expect(sent()).toEqual([]);
    expect(readdirSync(join(dir, "uploads"))).toEqual([".keep"]);
  });

  it.each([
    ["--name Web_1", /^error: --name must be lower-case letters, digits and dashes/],
    ["-t ok -t tpl-x", /^error: -t must not start with tpl-/],
    ["--writable-layer-size big", /^error: --writable-layer-size "big" is not a size/],
    ["--target prod", /^error: .*Dockerfile has no stage prod/],
  ])("refuses %j before it sends files", async (options, message) => {
    for (const more of ["", " --check"]) {
      const done = await build(`FROM x\nCOPY . /app\n`, options + more);
      expect(done).toMatchObject({ code: 2, out: "" });
      expect(done.err).toMatch(message);
    }
    expect(readdirSync(join(dir, "uploads"))).toEqual([".keep"]);
  });

  it("names the line of a value that the daemon would refuse", async () => {
    const done = await build(`FROM node\nRUN true\nUSER ${"x".repeat(300)}\n`, "--check");
    expect(done).toMatchObject({ code: 2, out: "" });
    expect(done.err).toMatch(/^error: Dockerfile:3: the name must have at most/);
  });

  it("reads the Dockerfile from standard input with -f -, and the files from the folder", async () => {
    writeFiles(dir, { "app/.dockerignore": "none\n" });
    const line = ["tpl", "build", join(dir, "app"), "-f", "-", "-q"];
    const done = await shell.run(line, "FROM node\r\nCOPY main.js /\r\n");
    expect(done).toEqual({ code: 0, out: `${TPL}\n`, err: "" });
    expect(sent()[0]?.stages[0]?.steps).toMatchObject([{ sources: ["main.js"], to: "/" }]);
    const twice = await shell.run([...line, "--registry-password-stdin"], "FROM node\n");
    expect(twice.err).toMatch(/^error: standard input has the Dockerfile: give the password with/);
    const single = await shell.run("tpl build -", "FROM node\n");
    expect(single).toMatchObject({ code: 2 });
    expect(single.err).toMatch(/^error: - is no folder: -f - reads the Dockerfile from/);
  });

  it("translates with the configuration of the base, and pins its digest", async () => {
    const { templates } = shell.fixture.service.services;
    const inspect = templates.inspectImage.bind(templates);
    templates.inspectImage = async (...args) => ({ ...(await inspect(...args)), env: ["PORT=81"] });
    const text = "FROM a.test/one AS one\nFROM b.test/two\nCOPY --from=one /a /\nEXPOSE $PORT\n";
    const done = await build(text, "--registry-username me", {
      TEMPLATECENTER_REGISTRY_PASSWORD: "secret",
    });
    expect(done.code, done.err).toBe(0);
    const digest = `sha256:${"c".repeat(64)}`;
    expect(sent()).toMatchObject([
      { exposed_ports: [81], image_digests: { "a.test/one": digest, "b.test/two": digest } },
    ]);
    const calls = shell.fixture.service.calls.filter(({ name }) => name === "inspectImage");
    expect(calls.map(({ argument }) => argument)).toEqual([
      {
        image: "a.test/one",
        registry_username: "me",
        registry_password: "secret",
        as_parent: true,
      },
      { image: "b.test/two", as_parent: true },
    ]);
  });

  it.each([
    ["a.test/two", "secret"],
    ["b.test/two", undefined],
  ])("after the cluster's own a.test/one, %s gets the password %s", async (image, password) => {
    const { services, calls } = shell.fixture.service;
    const inspect = services.templates.inspectImage.bind(services.templates);
    services.templates.inspectImage = async (...args) => ({
      ...(await inspect(...args)),
      ...(args[0].image === "a.test/one" && { template_id: TPL }),
    });
    const text = `FROM a.test/one AS one\nFROM ${image}\nCOPY --from=one /a /\n`;
    const done = await build(text, "--registry-username me", {
      TEMPLATECENTER_REGISTRY_PASSWORD: "secret",
    });
    expect(done.code, done.err).toBe(0);
    expect(sent().map((one) => one.registry_password)).toEqual([password]);
    expect(calls.findLast(({ name }) => name === "inspectImage")?.argument).toEqual({
      image,
      as_parent: true,
      registry_username: password && "me",
      registry_password: password,
    });
  });

  it("names the line of a base that can't be read, which is only a warning for --check", async () => {
    shell.fixture.service.services.templates.inspectImage = () =>
      Promise.reject(new AppError("image_not_found", "there is no such image"));
    const failed = await build(WEB);
    expect(failed.err).toMatch(/^error: Dockerfile:1: there is no such image/);
    expect(sent()).toEqual([]);
    const checked = await build(WEB, "--check");
    expect(checked.code).toBe(0);
    expect(checked.err).toMatch(
      /^warning: Dockerfile:1: ENV, SHELL and ONBUILD of node:22 are unknown/,
    );
  });

  it("finds a file called dockerfile", async () => {
    writeFiles(dir, { "app/dockerfile": "FROM node\nRUN true\n" });
    expect((await shell.run(["tpl", "build", join(dir, "app")])).code).toBe(0);
    expect(sent()[0]?.stages[0]?.steps).toMatchObject([{ at: "dockerfile:2" }]);
  });

  it("leaves only the steps and a short result on a terminal", async () => {
    writeFiles(dir, { "app/Dockerfile": "FROM node:22\nCOPY . /app\n" });
    const { jobs } = shell.fixture.service.services;
    const readLog = jobs.log.bind(jobs);
    jobs.log = async (...args) => {
      const line = { at: "2026-01-02T03:04:05.000Z", level: "info", sequence: 1 } as const;
      const step = { stage: 0, index: 0, state: "started" } as const;
      const items = [
        { ...line, message: "copy", step },
        { ...line, message: "phase PULLING" },
      ];
      return { ...(await readLog(...args)), items };
    };
    const args = ["build", join(dir, "app"), "--name", "web"];
    const { code, out, err } = await shell.run(args, "", { terminal: true });
    expect([code, out]).toEqual([
      0,
      expect.stringMatching(/^template web \(tpl-\w+\) is ready\n$/),
    ]);
    expect(err).toContain("% phase PULLING");
    const lines = screenLines(err.replaceAll("\n", "\r\n")).filter(
      (text) => !/^(sending|note)/.test(text),
    );
    expect(lines).toEqual(["[1/1] COPY . /app", "start it with: templatecenter run web"]);
  });

  it("returns at once with --detach", async () => {
    const plain = await build(WEB, "--detach");
    expect(plain.out).toMatch(/^job_id: +job-build\n/);
    expect(plain.out).toMatch(/status: +PENDING\n/);
    expect(plain.err).toMatch(/^hint: follow it: templatecenter tpl watch job-build$/m);
    const json = await build(WEB, "--detach --json");
    expect(JSON.parse(json.out)).toMatchObject({ job_id: "job-build", status: "PENDING" });
    expect(await build(WEB, "--detach -q")).toEqual({ code: 0, out: `${TPL}\n`, err: "" });
  });

  it("prints the job as JSON with --json, and only the id with -q", async () => {
    const json = await build(WEB, "--json");
    expect(json.err).toMatch(/^(note: .*\n)*$/);
    expect(JSON.parse(json.out)).toMatchObject({ job_id: "job-build", status: "READY" });
    const noted = `${WEB}STOPSIGNAL SIGINT\n`;
    expect(await build(noted, "-q")).toEqual({ code: 0, out: `${TPL}\n`, err: "" });
  });

  it("fails with the job's error, which --json prints as well", async () => {
    const { service } = shell.fixture;
    const error_message = "Dockerfile:2: the command ended with code 7:\nno such file";
    const failed: Partial<JobInfo> = { status: "FAILED", error_message };
    service.services.templates.build = async () => {
      service.jobs.push(aJob({ ...failed, job_id: "job-bad", error_code: "build_step_failed" }));
      return aJob({ job_id: "job-bad", status: "PENDING" });
    };
    const plain = await build(WEB);
    expect(plain).toMatchObject({ code: 1, out: "" });
    expect(plain.err).toMatch(/\nerror: Dockerfile:2: the command ended with code 7\nhint: see/);
    const quiet = await build(WEB, "-q");
    expect(quiet).toMatchObject({ code: 1, out: "" });
    expect(quiet.err).toMatch(/^no such file\nerror: Dockerfile:2: the command ended/);
    const json = await build(WEB, "--json");
    expect(json.code).toBe(1);
    expect(JSON.parse(json.out)).toMatchObject({ status: "FAILED", error_message });
  });
});

describe("stored secrets in tpl build", () => {
  const FOREIGN = `FROM node:22
RUN --mount=type=secret,id=a,env=A --mount=type=secret,id=b,env=B true`;
  const listSecrets = () =>
    sent()
      .at(-1)
      ?.stages[0]?.steps.flatMap((step) => (step.type === "run" ? (step.secrets ?? []) : []))
      .map(({ name }) => name);

  it("gives a Dockerfile no secret by default", async () => {
    expect((await build(FOREIGN, "--quiet")).code).toBe(0);
    expect(listSecrets()).toEqual([]);
  });

  it("gives a secret of --secret id=NAME only to its mounts", async () => {
    await build(`${FOREIGN}\nRUN true`, "--secret id=b");
    expect(listSecrets()).toEqual(["b"]);
    expect((await build(FOREIGN, "--secret id=b,src=file")).err).toContain("secret create");
  });

  it("gives only those of --secret, and refuses a required mount", async () => {
    const { err } = await build(FOREIGN, "--secret a");
    expect(err).toContain("RUN gets no secret b: give --secret b");
    expect(listSecrets()).toEqual(["a", "a"]);
    const refused = await build(FOREIGN.replace("id=b", "id=b,required=true"), "--secret a");
    expect(refused.err).toContain("Dockerfile:2: RUN requires the secret b: give --secret b");
    expect(sent()).toHaveLength(1);
  });
});
