/**
 * Every command of CubeSandbox's `cubemastercli`, line by line, against a daemon's API, and the
 * same arguments typed for this program.
 */
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, beforeEach, describe, expect, test } from "vitest";
import { cubeOutput } from "../../../src/cli/cubemastercli/output.ts";
import { translateCubeArgs, takeAddress } from "../../../src/cli/cubemastercli/arguments.ts";
import type { CliIo } from "../../../src/client/api/io.ts";
import { AppError } from "../../../src/domain/index.ts";
import { openCliShell, type CliShell } from "../../support/cli-shell.ts";
import { aJob, aReplica, aTemplate, SHA } from "../../support/fake-http-service.ts";
import { createPrinter } from "../../../src/client/api/plain-text.ts";

const TPL = "tpl-000000000000000000000001";
const HEX = SHA.slice("sha256:".length);
const AT = "2026-01-02T03:04:05Z";

let shell: CliShell;
let dir: string;
beforeAll(async () => {
  dir = await mkdtemp(join(tmpdir(), "tc-old-"));
});
afterAll(() => rm(dir, { recursive: true }));
beforeEach(async () => {
  shell = await openCliShell();
  return () => shell.close();
});

/** Runs a command line of `cubemastercli`. Lines have the time, which is checked and taken away. */
async function old(line: string | readonly string[]) {
  const { code, out, err } = await shell.run(line, "", { calledAs: "cubemastercli" });
  const lines = err.split("\n").slice(0, -1);
  const timed = /^\d{4}\/\d\d\/\d\d \d\d:\d\d:\d\d /;
  const details = lines.filter((one) => timed.test(one)).map((one) => one.replace(timed, ""));
  return { code, out, details, errors: lines.filter((one) => !timed.test(one)) };
}
const parseJson = async (line: string) => {
  const { code, out } = await old(line);
  expect(code).toBe(0);
  expect(out).toMatch(/^\{\n {4}"requestID"/);
  const { requestID, ...rest } = JSON.parse(out) as Record<string, unknown>;
  expect(requestID).toMatch(/^[0-9a-f-]{36}$/);
  expect(rest["ret"]).toEqual({ ret_code: 200, ret_msg: "success" });
  return rest;
};
const lastCall = () => shell.fixture.service.calls.at(-1);
const endJobs = (status: "READY" | "FAILED", error_message = "") => {
  const { service } = shell.fixture;
  const timer = setInterval(() => {
    for (const job of service.jobs.slice(1)) {
      const phase = status === "READY" ? "READY" : job.phase;
      service.updateJob(job.job_id, { status, phase, progress: 100, error_message });
    }
  }, 20);
  return () => clearInterval(timer);
};

const whole = () =>
  aJob({
    job_id: "job-9",
    attempt_no: 2,
    retry_of_job_id: "job-8",
    operation: "REDO",
    redo_mode: "NODES",
    redo_scope: ["a", "b"],
    resume_phase: "DISTRIBUTING",
    artifact_id: "rfs-1",
    template_spec_fingerprint: "ff",
    artifact_status: "READY",
    artifact_digest: SHA,
    template_status: "READY",
    status: "FAILED",
    phase: "DISTRIBUTING",
    progress: 100,
    error_message: "no space",
    expected_node_count: 2,
    failed_node_count: 2,
  });
const WHOLE = [
  ...["job_id: job-9", `template_id: ${TPL}`, "attempt_no: 2", "retry_of_job_id: job-8"],
  ...["operation: REDO", "redo_mode: NODES", "redo_scope: a,b", "resume_phase: DISTRIBUTING"],
  ...["artifact_id: rfs-1", "status: FAILED", "phase: DISTRIBUTING", "progress: 100%"],
  ...["distribution: 0/2 ready, 2 failed", "template_spec_fingerprint: ff"],
  ...["artifact_status: READY", `artifact_sha256: ${HEX}`, "template_status: READY"],
  "error: no space",
];

describe("jobs", () => {
  test("tpl status prints each line of a job, and its JSON below `job`", async () => {
    shell.fixture.service.jobs.push(whole());
    expect(await old("tpl status --job-id job-9")).toEqual({
      code: 0,
      out: "",
      details: WHOLE,
      errors: [],
    });
    expect(await parseJson("template status -job-id=job-9 -json")).toMatchObject({
      job: {
        job_id: "job-9",
        redo_scope: ["a", "b"],
        status: "FAILED",
        progress: 100,
        artifact: { artifact_id: "rfs-1", ext4_sha256: HEX, status: "READY" },
      },
    });
  });
  test("a line without a value is left out, but that of the artifact", async () => {
    const { details } = await old("tpl status --job-id job-1");
    expect(details).toEqual([
      ...["job_id: job-1", `template_id: ${TPL}`, "attempt_no: 1", "operation: CREATE"],
      ...["artifact_id: ", "status: RUNNING", "phase: UNPACKING", "progress: 30%"],
      "distribution: 0/1 ready, 0 failed",
    ]);
  });
  test.each([
    ...["PULLING 1", "UNPACKING 2", "BUILDING_EXT4 3", "GENERATING_JSON 4", "DISTRIBUTING 5"],
    ...["CREATING_TEMPLATE 6", "READY 7", "SNAPSHOTTING ?", "REGISTERING ?"],
  ])("tpl watch counts seven steps: %s", async (text) => {
    const [phase = "", step] = text.split(" ");
    const job = { job_id: "job-9", status: "READY", phase, progress: 85.5 } as const;
    shell.fixture.service.jobs.push(aJob(job as Parameters<typeof aJob>[0]));
    const { code, details } = await old("tpl watch --job-id job-9 --interval 1s");
    expect([code, details]).toEqual([
      0,
      [
        `[${step}/7] ${phase} progress=85% template_id=${TPL} job_id=job-9 ` +
          "distribution=0/1 ready, 0 failed",
      ],
    ]);
  });
  test("tpl watch of a failed job ends with 1 and the job's error", async () => {
    shell.fixture.service.jobs.push(whole());
    const { code, errors, out } = await old("tpl watch --job-id job-9 --json");
    expect([code, errors]).toEqual([1, ["cubemastercli run fail: no space"]]);
    expect(JSON.parse(out)).toMatchObject({ job: { status: "FAILED" } });
  });
  test("tpl build-status and build-watch have the wording of commits", async () => {
    const job = { job_id: "job-9", operation: "COMMIT", progress: 100 } as const;
    shell.fixture.service.jobs.push(aJob({ ...job, status: "FAILED", error_message: "gone" }));
    const lines = [
      ...["build_id: job-9", `template_id: ${TPL}`, "attempt_no: 1", "status: error"],
      ...["progress: 100%", "message: gone"],
    ];
    expect((await old("tpl build-status --build-id job-9")).details).toEqual(lines);
    expect(await parseJson("tpl build-status --build-id job-9 --json")).toMatchObject({
      build_id: "job-9",
      status: "error",
      progress: 100,
      message: "gone",
    });
    const watched = await old("tpl build-watch --build-id job-9");
    expect(watched).toMatchObject({ code: 1, details: lines });
    expect(watched.errors).toEqual(["cubemastercli run fail: gone"]);
    expect((await old("tpl build-status --build-id job-1")).details).toContain("status: building");
  });
});

describe("templates", () => {
  const { image_info } = aTemplate();
  test("tpl list has the old columns, four spaces apart", async () => {
    const { service } = shell.fixture;
    service.templates.push(aTemplate({ template_id: "tpl-2", display_name: "", job_id: "" }));
    for (const name of ["tpl list", "template ls"]) {
      expect((await old(name)).out).toBe(
        `TEMPLATE_ID                     NAME    STATUS    CREATED_AT              IMAGE_INFO\n` +
          `${TPL}    web     READY     ${AT}    ${image_info}\n` +
          `tpl-2                           -       READY     ${AT}    ${image_info}\n`,
      );
    }
    const wide = (await old("tpl ls -o wide")).out.split("\n").map((one) => one.split(/ +/));
    expect(wide[0]).toEqual([
      ...["TEMPLATE_ID", "NAME", "STATUS", "VERSION", "JOB_ID", "LAST_ERROR"],
      ...["CREATED_AT", "IMAGE_INFO"],
    ]);
    expect(wide[2]).toEqual(["tpl-2", "-", "READY", "v2", "-", AT, image_info]);
    expect(await parseJson("tpl list --json")).toMatchObject({
      data: [{ template_id: TPL, display_name: "web", created_at: AT, job_id: "job-1" }, {}],
    });
  });
  test("tpl info has the replicas on standard output, and the rest on standard error", async () => {
    const replica = {
      spec: "cpu=1",
      status: "FAILED",
      phase: "FAILED",
      error_message: "no",
    } as const;
    const replicas = [aReplica(), aReplica({ node_id: "node-b", ...replica })];
    shell.fixture.service.templates[0] = aTemplate({ replicas, last_error: "one failed" });
    for (const line of [`tpl info --template-id ${TPL}`, "tpl info web"]) {
      const { code, out, details } = await old(line);
      expect(code).toBe(0);
      expect(out).toBe(
        "NODE_ID    NODE_IP      STATUS    PHASE     SPEC     ERROR\n" +
          "node-a     127.0.0.1    READY     READY              \n" +
          "node-b     127.0.0.1    FAILED    FAILED    cpu=1    no\n",
      );
      expect(details).toEqual([
        ...[`template_id: ${TPL}`, "alias: web", "instance_type: cubebox", "version: v2"],
        ...["status: READY", `created_at: ${AT}`, `image_info: ${image_info}`],
        ...["last_error: one failed", "job_id: job-1"],
        "cube_egress_ca: baked=true fingerprint=aa targets_written=2",
      ]);
    }
    const { details } = await old("tpl info web --include-request");
    expect(details.at(-1)).toBe(
      "cube_network_config: allow_internet_access=default(true) allow_out=[] deny_out=[] rules=0",
    );
    expect(await parseJson("tpl info web --json --include-request")).toMatchObject({
      template_id: TPL,
      status: "READY",
      cube_egress_ca_baked: true,
      replicas: [{ node_id: "node-a" }, {}],
      create_request: { template_id: TPL },
    });
  });
  test("tpl delete continues after a failure, and ends with 1", async () => {
    const { code, details, errors } = await old(`tpl delete nope ${TPL} --force`);
    expect([code, details]).toEqual([1, [`template deleted: ${TPL}`]]);
    expect(errors).toEqual(["cubemastercli run fail: nope: template nope not found"]);
    expect(lastCall()).toMatchObject({ name: "deleteTemplate", argument: { force: true } });
    expect((await old("tpl delete")).errors).toEqual([
      "cubemastercli run fail: template-id is required",
    ]);
  });
  test("tpl render sums up the three requests", async () => {
    const { details } = await old("tpl render --template-id web");
    expect(details.map((one) => one.split(": ")[0])).toEqual([
      ...["request_id", "api_request", "api_request_cube_network_config", "merged_request"],
      ...["merged_request_cube_network_config", "cubelet_request"],
      "cubelet_request_cube_network_config",
    ]);
    expect(details[1]).toBe("api_request: template=web containers=0 volumes=0 network=");
    const file = join(dir, "render.json");
    const annotations = { "cube.master.appsnapshot.template.id": "web" };
    await writeFile(file, JSON.stringify({ requestID: "x", annotations, containers: [] }));
    const json = await parseJson(`tpl render --json -f ${file}`);
    expect(Object.keys(json)).toEqual(["ret", "api_request", "merged_request", "cubelet_request"]);
  });
  test("tpl set-alias changes and removes the name", async () => {
    expect((await old(`tpl set-alias ${TPL} --alias site`)).code).toBe(0);
    expect(lastCall()).toMatchObject({ name: "renameTemplate" });
    expect((await old(`tpl set-alias --template-id ${TPL} --clear`)).code).toBe(0);
    expect((await old(`tpl set-alias ${TPL}`)).errors[0]).toContain("--alias NAME or --clear");
  });
});

describe("making templates", () => {
  const image = "--image registry.example/web:1 --writable-layer-size 1G";
  test("create-from-image prints the job, and follows it to its end", async () => {
    const stop = endJobs("READY");
    const { code, details, out } = await old(`tpl create-from-image ${image}`);
    stop();
    expect([code, out]).toEqual([0, ""]);
    expect(details.slice(0, 3)).toEqual(["job_id: job-2", `template_id: ${TPL}`, "attempt_no: 1"]);
    expect(details.at(-1)).toMatch(/^\[7\/7\] READY progress=100% /);
    expect(details.filter((one) => one.startsWith("template_id: "))).toHaveLength(1);
  });
  test("create-from-image ends with 1 when the template can't be made", async () => {
    const stop = endJobs("FAILED", "no such image");
    const { code, errors } = await old(`tpl create-from-image ${image}`);
    stop();
    expect([code, errors]).toEqual([1, ["cubemastercli run fail: no such image"]]);
  });
  test("create-from-image takes every flag", async () => {
    const line =
      `tpl create-from-image ${image} --alias site --expose-port 80 --expose-port 443 ` +
      "--instance-type cubebox --network-type tap --node a --node b --allow-internet-access false " +
      "--allow-out-cidr 10.0.0.0/8 --deny-out-cidr 0.0.0.0/0 --registry-username me " +
      "--registry-password pw --cmd sh --arg -c --env A=b=c --dns 10.0.0.1 --probe 80 --cpu 500 " +
      "--memory 256 --with-cube-ca=false --enable-ivshmem=false --no-wait";
    expect((await old(line)).code).toBe(0);
    expect(lastCall()?.argument).toEqual({
      source_image_ref: "registry.example/web:1",
      writable_layer_size: "1G",
      display_name: "site",
      exposed_ports: [80, 443],
      distribution_scope: ["a", "b"],
      instance_type: "cubebox",
      network_type: "tap",
      with_cube_ca: false,
      registry_username: "me",
      registry_password: "pw",
      cube_network_config: {
        allow_internet_access: false,
        allow_out: ["10.0.0.0/8"],
        deny_out: ["0.0.0.0/0"],
      },
      container_overrides: {
        command: ["sh"],
        args: ["-c"],
        envs: [{ key: "A", value: "b=c" }],
        dns_config: { servers: ["10.0.0.1"] },
        resources: { cpu: "500m", mem: "256Mi" },
        probe: {
          port: 80,
          path: "/health",
          timeout_ms: 30_000,
          period_ms: 500,
          success_threshold: 1,
          failure_threshold: 60,
        },
      },
    });
    await old(`tpl create-from-image ${image} --expose-port 80 --detach`);
    expect(lastCall()?.argument).not.toHaveProperty("container_overrides.probe");
  });
  test.each([
    ["--writable-layer-size 1G", "--image"],
    ["--image a", "writable-layer-size is required"],
    [`${image} --env A`, "KEY=VALUE"],
    [`${image} --dns example`, "IP address"],
    [`${image} --expose-port 70000`, "1 to 65535"],
    [`${image} --probe 0`, "1 to 65535"],
  ])("create-from-image %s ends with 1", async (flags, message) => {
    const { code, errors } = await old(`tpl create-from-image ${flags}`);
    expect([code, errors.join()]).toEqual([1, expect.stringContaining(message)]);
    expect(shell.fixture.service.calls).toEqual([]);
  });
  test("create reads a request as it was written, and takes its flags", async () => {
    const file = join(dir, "create.json");
    const probe = { probe_handler: { http_get: { port: 80, path: "/up" } }, timeout_ms: 500 };
    const request = {
      requestID: "old",
      instance_type: "other",
      annotations: { a: "b" },
      cubevs_context: { allowInternetAccess: false, allowOut: ["10.0.0.0/8"], denyOut: [] },
      containers: [{ name: "main", probe }],
    };
    await writeFile(file, JSON.stringify(request));
    const flags = "--instance-type cubebox --node a --allow-out-cidr 10.1.0.0/16";
    const line = `tpl create -f ${file} ${flags}`;
    expect((await old(`${line} --version v3 --snapshot-dir /x`)).code).toBe(0);
    expect(lastCall()?.argument).toMatchObject({
      annotations: {
        "cube.master.appsnapshot.version": "v3",
        "cube.master.appsnapshot.template.version": "v3",
      },
    });
    for (const name of ["cubemastercli", "templatecenter"]) {
      expect((await shell.run(line, "", { calledAs: name })).code).toBe(0);
      expect(lastCall()?.argument).not.toHaveProperty("containers.0.probe.probe_handler");
      expect(lastCall()?.argument).toMatchObject({
        instance_type: "cubebox",
        distribution_scope: ["a"],
        annotations: { a: "b" },
        cube_network_config: {
          allow_internet_access: false,
          allow_out: ["10.0.0.0/8", "10.1.0.0/16"],
        },
        containers: [{ name: "main", probe: { port: 80, path: "/up", timeout_ms: 500 } }],
      });
    }
    const { out, details } = await old(`tpl create ${file}`);
    expect(out).toMatch(/^NODE_ID/);
    expect(details[0]).toBe("template_id: tpl-new");
  });
  test("commit prints two lines, whatever the build does, and fails with it", async () => {
    const stop = endJobs("FAILED", "the sandbox is gone");
    const { code, details, errors } = await old("tpl commit --sandbox-id sb-1");
    stop();
    expect([code, details]).toEqual([1, [`template_id: ${TPL}`, "build_id: job-2"]]);
    expect(errors).toEqual(["cubemastercli run fail: the sandbox is gone"]);
    expect(await parseJson("tpl commit --sandbox-id sb-1 --json")).toMatchObject({
      template_id: TPL,
      build_id: "job-3",
    });
    const open = await old("tpl commit --sandbox-id sb-1 --allow-internet-access");
    expect(open.errors[0]).toContain("need --file");
  });
  test("redo prints the job, and waits on request", async () => {
    const { code, details } = await old("tpl redo --template-id web --node a --failed-only");
    expect([code, details[0], details[3]]).toEqual([0, "job_id: job-2", "operation: REDO"]);
    expect(lastCall()?.argument).toMatchObject({ distribution_scope: ["a"], failed_only: true });
    const stop = endJobs("READY");
    const waited = await old("tpl redo web --wait --interval 1s --json");
    stop();
    expect(JSON.parse(waited.out)).toMatchObject({ job: { status: "READY" } });
  });
});

describe("snapshots", () => {
  const operation = [
    ...["operation_id: op-1", "snapshot_id: snap-1", "sandbox_id: sb-1", "operation: CREATE"],
    ...["status: READY", "phase: READY", "progress: 100%"],
  ];
  const one = [
    ...["snapshot_id: snap-1", "status: READY", "display_name: name of snap-1"],
    ...["origin_sandbox_id: sb-1", "origin_node_id: node-a", "backend: local"],
    ...["runtime_ref_count: 1", "runtime_ref_sandboxes: sb-1"],
  ];
  test("are created, shown, listed and deleted", async () => {
    const made = await old("snapshot create --sandbox-id sb-1 --display-name x");
    expect([made.code, made.details]).toEqual([0, [...one, ...operation]]);
    expect(lastCall()?.argument).toMatchObject({ sandboxId: "sb-1", display_name: "x" });
    for (const line of ["snapshot info --snapshot-id snap-1", "snapshot describe snap-1"]) {
      expect((await old(line)).details).toEqual(one);
    }
    expect((await old("snapshot list")).out.split("\n").map((row) => row.split(/ +/))).toEqual([
      ["SNAPSHOT_ID", "STATUS", "SANDBOX_ID", "NODE_ID", "BACKEND", "CREATED_AT"],
      ["snap-1", "READY", "sb-1", "node-a", "local", AT],
      ["snap-2", "READY", "sb-2", "node-a", "local", AT],
      [""],
    ]);
    expect((await old("snapshot ls -o wide")).out).toContain("RUNTIME_REFS");
    const gone = await old("snapshot delete --snapshot-id snap-1 --instance-type cubebox");
    expect(gone.details[3]).toBe("operation: DELETE");
    expect(await parseJson("snapshot list --json")).toMatchObject({ data: [{}, {}] });
  });
  test("are what a sandbox returns to, and have operations", async () => {
    for (const name of ["rollback", "sandbox rollback", "cubebox rollback"]) {
      const back = await old(`${name} --sandbox-id sb-1 --snapshot-id snap-1`);
      expect(back.details[3]).toBe("operation: ROLLBACK");
      const argument = { sandboxId: "sb-1", snapshot_id: "snap-1" };
      expect(lastCall()).toMatchObject({ name: "rollbackSandbox", argument });
    }
    expect((await old("operation status --operation-id op-1")).details).toEqual(operation);
    expect(await old("operation status --operation-id job-1")).toMatchObject({ code: 1 });
  });
  test("have a table of disks", async () => {
    for (const line of ["snapshot storage --refresh", "storage status"]) {
      const [head, row] = (await old(line)).out.split("\n");
      expect(head?.split(/ +/)).toEqual([
        ...["NODE_ID", "NODE_IP", "MODE", "USAGE_PCT", "LAST_ERROR", "UPDATED_AT"],
      ]);
      expect(row).toMatch(/^node-a +127.0.0.1 +healthy +1 +1970-01-01T00:00:01Z$/);
    }
  });
});

describe("under its own name, the program", () => {
  const own = (line: string) => shell.run(line);
  test("has the old tool's commands, and prints its own output", async () => {
    shell.fixture.service.jobs.push(whole());
    const status = (await own("tpl status --job-id job-9")).out.split("\n");
    for (const line of WHOLE) {
      // Its percent shows how far the job came.
      if (!line.startsWith("progress")) expect(status).toContain(line);
    }
    expect((await own("tpl info --template-id web")).out).toContain("instance_type: cubebox\n");
    expect((await own("tpl commit --sandbox-id sb-1 --detach")).out).toMatch(/^build_id: job-/m);
    const line = "tpl create-from-image --image a --name b --with-cube-ca=false --detach";
    expect((await own(line)).code).toBe(0);
    expect(lastCall()?.argument).toMatchObject({ display_name: "b", with_cube_ca: false });
    for (const [message, text] of [
      ["tpl build-status --build-id job-9", "status: error\n"],
      ["rollback --sandbox-id sb-1 --snapshot-id snap-1", "operation: ROLLBACK\n"],
      ["operation status --operation-id op-1", "operation_id: op-1\n"],
      ["snapshot storage", "USAGE_PCT"],
      ["snapshot create sb-1 --name x", "snapshot_id: snap-1\n"],
      ["snapshot info snap-1", "snapshot_id: snap-1\n"],
      ["snapshot delete snap-1", "snapshot deleted: snap-1\n"],
    ] as const) {
      expect([message, (await own(message)).out]).toEqual([message, expect.stringContaining(text)]);
    }
  });
  test("keeps them out of its help and completion", async () => {
    const help = await Promise.all(
      ["--help", "tpl --help", "snapshot --help", "tpl create --help"].map(own),
    );
    const text = help.map(({ out }) => out).join("");
    expect(text).not.toMatch(/build-status|set-alias|sandbox-rollback|snapshot-dir/);
    expect(help[0]?.out).not.toMatch(/^ {2}(operation|rollback)/m);
    expect((await shell.run(["__complete", "tpl", "build-"])).out).toBe("");
  });
});

describe("the address", () => {
  test("is any node of the list that can be reached", async () => {
    const { port } = new URL(shell.url);
    for (const flags of [
      `--address 127.0.0.1 --port ${port}`,
      `-a 0.0.0.0 -p ${port} --timeout 35s`,
      `--address=127.0.0.1,127.0.0.2 --port=${port}`,
      `--address 127.0.0.1:${port}`,
      `--address ${shell.url}`,
    ]) {
      for (const name of ["cubemastercli", "templatecenter"]) {
        const { code, out, err } = await shell.run(`${flags} tpl list`, "", { calledAs: name });
        expect([flags, code, err]).toEqual([flags, 0, ""]);
        expect(out).toContain(TPL);
      }
    }
    const wrong = await old("--address 127.0.0.1 --port x tpl list");
    expect([wrong.code, wrong.errors[0]]).toEqual([1, expect.stringContaining("not an address")]);
  });
  test("stands before the command: later arguments belong to the command", () => {
    expect(takeAddress(["--data-dir", "/d", "-p", "1", "runtime", "--port", "2"])).toEqual({
      addressed: { port: "1" },
      args: ["--data-dir", "/d", "runtime", "--port", "2"],
    });
    const line = ["sandbox", "exec", "sb-1", "tpl", "-json", "--wait=false"];
    expect(translateCubeArgs(line)).toEqual(line);
    const others = ["tpl", "list", "--text", "-json", "-o", "wide"];
    expect(translateCubeArgs(others)).toEqual(others);
    expect(translateCubeArgs(["tpl", "create", "--version"])).toEqual([
      "tpl",
      "create",
      "--version",
    ]);
    expect(translateCubeArgs(["tpl", "info", "--", "-json"])).toEqual([
      "tpl",
      "info",
      "--",
      "-json",
    ]);
    expect(translateCubeArgs(["tpl", "x", "--arg", "-json", "-json=false", "-json=T"])).toEqual([
      ...["tpl", "x", "--arg", "-json", "--json"],
    ]);
  });
});

test("errors of every kind end with 1, and unknown commands with 3", async () => {
  shell.fixture.service.failWith = new AppError("template_in_use", "web is used by sb-1");
  expect(await old("tpl delete web")).toMatchObject({
    code: 1,
    errors: ["cubemastercli run fail: web is used by sb-1"],
  });
  expect((await old("tpl info --unknown")).code).toBe(1);
  expect((await old("tpl unheard")).code).toBe(3);
  expect((await old("tpl status")).errors).toEqual(["cubemastercli run fail: job-id is required"]);
});

test("a pipe gets the lines that standard error has, where there is neither table nor JSON", () => {
  const said = { out: "", err: "" };
  const io = {
    out: createPrinter((text) => (said.out += text)),
    err: createPrinter((text) => (said.err += text)),
    clock: { now: () => new Date(2026, 4, 14, 20, 53, 8).getTime() },
    isOutputApart: true,
  } as unknown as CliIo;
  const output = cubeOutput(io);
  output.details([["job_id", "job-1"]]);
  output.heading([["template_id", "tpl-1"]]);
  expect(said).toEqual({
    out: "job_id: job-1\n",
    err: "2026/05/14 20:53:08 job_id: job-1\n2026/05/14 20:53:08 template_id: tpl-1\n",
  });
});
