import { mkdtemp, readdir, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import type { CliIo } from "../../../src/client/api/io.ts";
import { runCli } from "../../../src/cli/run.ts";
import { listen, type Listening } from "../../../src/daemon/http/server/server.ts";
import { AppError, type CreateFromImageRequest } from "../../../src/domain/index.ts";
import { aJob, aReplica, aTemplate } from "../../support/fake-http-service.ts";
import { httpFixture, realClock, tokenHash, type HttpFixture } from "../../support/http-app.ts";
import { createPrinter } from "../../../src/client/api/plain-text.ts";

const TPL = "tpl-000000000000000000000001";

let dir: string;
let fixture: HttpFixture;
let server: Listening;

async function serve(over: Parameters<typeof httpFixture>[0] = {}): Promise<void> {
  fixture = httpFixture(over);
  const { log, clock } = fixture.deps;
  const socketPath = join(dir, "templatecenter.sock");
  server = await listen({ app: fixture.app, host: "127.0.0.1", port: 0, socketPath, log, clock });
}

interface Ran {
  code: number;
  out: string;
  err: string;
}

interface Shell {
  env?: Record<string, string>;
  isTty?: boolean;
  stdin?: string;
  interrupted?: AbortSignal;
  /** Called with the output so far. */
  onOut?: (all: string) => void;
}

/** Runs a command against the local socket of the test's daemon. */
async function run(line: string | readonly string[], shell: Shell = {}): Promise<Ran> {
  const ran: Ran = { code: -1, out: "", err: "" };
  const io: CliIo = {
    out: createPrinter((text) => {
      ran.out += text;
      shell.onOut?.(ran.out + ran.err);
    }),
    err: createPrinter((text) => {
      ran.err += text;
      shell.onOut?.(ran.out + ran.err);
    }),
    env: { TEMPLATECENTER_DATA_DIR: dir, ...shell.env },
    isTty: shell.isTty ?? false,
    columns: shell.isTty === true ? 80 : 0,
    readStdin: async () => shell.stdin ?? "",
    async *stdin() {
      yield Buffer.from(shell.stdin ?? "");
    },
    write: async (bytes) => void (ran.out += Buffer.from(bytes).toString("latin1")),
    interrupted: shell.interrupted ?? new AbortController().signal,
    clock: realClock,
  };
  const args = typeof line === "string" ? line.split(" ").filter((word) => word !== "") : line;
  ran.code = await runCli(args, io, { version: "1.2.3" });
  return ran;
}

beforeEach(async () => {
  dir = await mkdtemp(join(tmpdir(), "tc-cli-"));
  await serve();
});
afterEach(async () => {
  await server.close(0);
  await rm(dir, { recursive: true });
});

describe("tpl", () => {
  it("lists with the Go package's columns, and more with -o wide", async () => {
    fixture.service.templates[0] = { ...fixture.service.templates[0]!, display_name: "" };
    const { out, code } = await run("tpl list");
    const [head, row] = out.split("\n");
    expect(code).toBe(0);
    expect(head?.split(/ +/)).toEqual([
      "TEMPLATE_ID",
      "NAME",
      "STATUS",
      "CREATED_AT",
      "IMAGE_INFO",
    ]);
    expect(row?.split(/ +/).slice(0, 3)).toEqual([TPL, "-", "READY"]);
    const wide = await run("template ls -o wide");
    expect(wide.out).toMatch(/IMAGE_INFO +FORMAT +JOB_ID +LAST_ERROR/);
    expect((await run("tpl list -o yaml")).code).toBe(2);
  });

  it("reads all pages of a list", async () => {
    const one = fixture.service.templates[0]!;
    for (let n = 0; n < 150; n += 1) {
      fixture.service.templates.push({ ...one, template_id: `tpl-many-${n}` });
    }
    const { out } = await run("tpl list --json");
    expect((JSON.parse(out) as { items: unknown[] }).items.length).toBe(151);
  });

  it("shows one by id, by name and by --template-id", async () => {
    const { out } = await run("tpl info web");
    expect(out).toContain(`template_id: ${TPL}\n`);
    expect(out).toContain("cube_egress_ca: added");
    expect(out).toMatch(/NODE_ID +NODE_IP +STATUS +PHASE +SPEC +ERROR\nnode-a/);
    const full = await run(`tpl info --template-id ${TPL} --include-request --json`);
    expect(JSON.parse(full.out)).toMatchObject({ create_request: { request_id: "fresh" } });
    expect(JSON.parse((await run("tpl request web")).out)).toMatchObject({ template_id: TPL });
    expect((await run("tpl replicas web")).out).toContain("node-a");
  });

  it("exits 3 with a hint for an unknown template", async () => {
    const { code, err, out } = await run("tpl info nope");
    expect([code, out]).toEqual([3, ""]);
    expect(err).toBe("error: template nope not found\nhint: list them: templatecenter tpl list\n");
  });

  it("deletes several, continues after a failure, and reports each", async () => {
    const one = fixture.service.templates[0]!;
    fixture.service.templates.push({ ...one, template_id: "tpl-2" });
    const { code, out, err } = await run(`tpl delete tpl-3 ${TPL} tpl-4 tpl-2 --force`);
    expect(out).toBe(`template deleted: ${TPL}\ntemplate deleted: tpl-2\n`);
    expect([code, err.split("\n").slice(0, 3)]).toEqual([
      3,
      [
        "error: tpl-3: template tpl-3 not found",
        "error: tpl-4: template tpl-4 not found",
        "error: 2 of 4 were not deleted",
      ],
    ]);
    expect(fixture.service.calls[0]?.argument).toMatchObject({ force: true });
    const single = await run("tpl delete tpl-3");
    expect([single.code, single.err.split("\n")[0]]).toEqual([
      3,
      "error: template tpl-3 not found",
    ]);
    fixture.service.templates.push({ ...one, template_id: "tpl-5" });
    const reported = await run("tpl delete tpl-3 tpl-5 --json");
    expect([reported.code, JSON.parse(reported.out)]).toEqual([
      3,
      {
        deleted: ["tpl-5"],
        failed: [
          { template: "tpl-3", code: "template_not_found", detail: "template tpl-3 not found" },
        ],
      },
    ]);
    expect((await run("tpl delete")).code).toBe(2);
  });

  it("exits 4 for a template in use, and says what to do", async () => {
    fixture.service.failWith = new AppError("template_in_use", "template web has 1 sandbox");
    const { code, err } = await run("tpl delete web");
    expect(code).toBe(4);
    expect(err).toContain("error: template web has 1 sandbox\nhint: delete its sandboxes first");
  });
});

describe("gc and why", () => {
  it("lists what would be deleted with --dry-run, and deletes without it", async () => {
    const { code, out } = await run("gc --dry-run");
    expect(code).toBe(0);
    expect(out).toMatch(/rfs-old +READY +release .* node-a +nothing refers to it/);
    expect(fixture.service.calls.at(-1)?.argument).toEqual({ dryRun: true });
    expect(JSON.parse((await run("gc --json")).out)).toMatchObject({ bytes: 2_000 });
    expect(fixture.service.calls.at(-1)?.argument).toEqual({ dryRun: false });
  });
  it("lists the references of an artifact, and what a template lacks on a node", async () => {
    expect((await run("why artifact rfs-1")).out).toMatch(/template +tpl-1 +READY +made from it/);
    expect((await run("why template web")).out).toMatch(/node-b +no .* the node is drained/);
    expect((await run("why artifact none")).code).toBe(3);
  });
  it("undeletes", async () => {
    expect((await run("artifact undelete rfs-1")).out).toMatch(/^artifact rfs-1 is kept until /);
    expect(fixture.service.calls.at(-1)?.name).toBe("undeleteArtifact");
  });
});

describe("compat", () => {
  const old = { guest_image_version: "g0", agent_version: "a1" };
  beforeEach(() => {
    fixture.service.templates.splice(
      0,
      Infinity,
      aTemplate({ replicas: [aReplica(old)] }),
      aTemplate({ template_id: "tpl-2", display_name: "", replicas: [] }),
    );
  });

  it("shows the matrix, the versions that differ, and the sums", async () => {
    const { code, out } = await run("compat matrix");
    expect(code).toBe(0);
    expect(out).toMatch(/TEMPLATE_ID +NAME +OVERALL +node-a\n/);
    expect(out).toMatch(/web +STALE +STALE\n/);
    expect(out).toMatch(/tpl-2 +- +MISSING +MISSING\n/);
    expect(out).toMatch(/node-a +guest_image +g0 +g1\n/);
    expect(out).toContain("stale_replicas: 1\n");
    const { templates } = JSON.parse((await run("compat matrix --json --status stale")).out) as {
      templates: unknown[];
    };
    expect(templates).toHaveLength(1);
    expect((await run("compat matrix --template tpl-2")).out).not.toContain("web");
    expect((await run("compat matrix --summary")).out).toMatch(/^stale_templates: 1\n/);
  });
  it("previews an upgrade for each given version", async () => {
    const { out } = await run("compat preview --guest-image g0 --kernel k2 --set qemu_version=10");
    expect(out).toMatch(/^nothing would become stale\n/);
    expect(out).toContain("healed: 1\n");
    expect(out).toContain("note: a new kernel alone breaks nothing");
    expect((await run("compat preview")).code).toBe(2);
  });
  it("rescans the given nodes, or all", async () => {
    expect((await run("compat rescan node-a")).out).toMatch(/node-a +yes +3 +1 +1 +0\n/);
    expect(fixture.service.calls.at(-1)?.argument).toEqual({
      node_ids: ["node-a"],
      all_nodes: false,
    });
    await run("compat rescan --all");
    expect(fixture.service.calls.at(-1)?.argument).toEqual({ node_ids: [], all_nodes: true });
  });
  it("shows the progress of resnapshots, and resumes them", async () => {
    const { out } = await run("compat resnapshot");
    expect(out).toContain("state: stopped\ntemplate_id: tpl-1\nnode_id: node-a\njob_id: job-9\n");
    expect(out).toContain("error: the guest does not respond\npending: 4\n");
    expect((await run("compat resnapshot --resume")).out).toMatch(/^state: idle\n/);
    expect(fixture.service.calls.at(-1)?.name).toBe("resumeResnapshot");
  });
  it("adopts a baseline", async () => {
    expect((await run("compat adopt web")).out).toMatch(/: 1 replica now has a baseline on node-a/);
    expect((await run("compat adopt none")).code).toBe(3);
  });
});

describe("tpl create-from-image", () => {
  const args = ["tpl", "create-from-image", "--image", "r.example/web:1"];
  const requested = () => fixture.service.calls.at(-1)?.argument as CreateFromImageRequest;

  it("sends each flag as the request's field", async () => {
    const flags =
      "--writable-layer-size 2Gi --expose-port 80 --expose-port 8080 --env A=1 --env B=x=y" +
      " --cmd /bin/sh --arg -c --dns 10.0.0.1 --probe 8080 --probe-path /up --cpu 500" +
      " --memory 256 --node node-a --allow-internet-access --allow-out-cidr 10.0.0.0/8" +
      " --deny-out-cidr 0.0.0.0/0 --name web --label team=blue --no-with-cube-ca --detach";
    const { code, out, err } = await run([...args, ...flags.split(" ")]);
    expect([code, err]).toEqual([0, "hint: follow it: templatecenter tpl watch job-2\n"]);
    expect(out).toContain("job_id: job-2\n");
    expect(requested()).toEqual({
      source_image_ref: "r.example/web:1",
      writable_layer_size: "2Gi",
      display_name: "web",
      labels: { team: "blue" },
      exposed_ports: [80, 8080],
      distribution_scope: ["node-a"],
      with_cube_ca: false,
      cube_network_config: {
        allow_internet_access: true,
        allow_out: ["10.0.0.0/8"],
        deny_out: ["0.0.0.0/0"],
      },
      container_overrides: {
        command: ["/bin/sh"],
        args: ["-c"],
        envs: [
          { key: "A", value: "1" },
          { key: "B", value: "x=y" },
        ],
        dns_config: { servers: ["10.0.0.1"] },
        resources: { cpu: "500m", mem: "256Mi" },
        probe: {
          port: 8080,
          path: "/up",
          timeout_ms: 30_000,
          period_ms: 500,
          success_threshold: 1,
          failure_threshold: 60,
        },
      },
    });
  });

  it("probes the first exposed port, and has the Go package's defaults", async () => {
    await run([...args, "--expose-port", "80", "--detach"]);
    expect(requested().container_overrides).toMatchObject({
      resources: { cpu: "2000m", mem: "2000Mi" },
      probe: { port: 80 },
    });
  });

  it.each([
    ["--env novalue", "must be written as KEY=VALUE"],
    ["--dns host", "a DNS server is an IP address"],
    ["--expose-port 70000", "a port is a whole number from 1 to 65535"],
    ["--cpu 0", "must be a whole number above 0"],
    ["--imag x", "(Did you mean --image?)"],
  ])("refuses %s with exit 2 and sends no request", async (flags, text) => {
    const { code, err } = await run([...args, ...flags.split(" ")]);
    expect(code).toBe(2);
    expect(err).toContain(text);
    expect(fixture.service.calls).toEqual([]);
  });

  it("takes the registry password from stdin, a file, the environment, and a flag with a warning", async () => {
    const password = async (flags: string[], shell: Shell = {}) => {
      const { err } = await run([...args, "--detach", ...flags], shell);
      return [requested().registry_password, err.includes("warning: --registry-password shows")];
    };
    const file = join(dir, "pw");
    await writeFile(file, "from-file\n");
    expect(await password(["--registry-password-stdin"], { stdin: "from-stdin\n" })).toEqual([
      "from-stdin",
      false,
    ]);
    expect(await password(["--registry-password-file", file])).toEqual(["from-file", false]);
    const env = { TEMPLATECENTER_REGISTRY_PASSWORD: "from-env" };
    expect(await password([], { env })).toEqual(["from-env", false]);
    expect(await password(["--registry-password", "x"])).toEqual(["x", true]);
    const both = ["--registry-password", "x", "--registry-password-stdin"];
    expect((await run([...args, ...both])).code).toBe(2);
  });

  it("shows the daemon's field errors", async () => {
    const { code, err } = await run([...args, "--name", "Not Valid", "--detach"]);
    expect(code).toBe(2);
    expect(err).toContain("--name must be lower-case letters, digits and dashes");
  });

  it("with --wait prints plain lines until the job is READY", async () => {
    const finish = (all: string) => {
      if (all.includes("[2/9] UNPACKING")) {
        fixture.service.updateJob("job-2", { status: "READY", phase: "READY", progress: 100 });
      } else if (all.includes("[1/9] PULLING")) {
        fixture.service.updateJob("job-2", { status: "RUNNING", phase: "UNPACKING", progress: 30 });
      }
    };
    let turn = Promise.resolve();
    const onOut = (all: string) => {
      turn = turn.then(() => finish(all));
    };
    const { code, out } = await run([...args, "--wait"], { onOut });
    expect(code).toBe(0);
    const lines = out.split("\n");
    expect(lines[0]).toBe(
      `[1/9] PULLING progress=0% template_id=${TPL} job_id=job-2 distribution=0/1 ready, 0 failed`,
    );
    expect(lines[1]).toContain("[2/9] UNPACKING progress=30%");
    expect(lines[2]).toContain("[9/9] READY progress=100%");
    expect(out).toContain("status: READY\n");
  });

  it("waits by default in a terminal, with a bar, and without colour under NO_COLOR", async () => {
    const ended = (all: string) => {
      if (all.includes("PULLING")) {
        fixture.service.updateJob("job-2", { status: "READY", phase: "READY", progress: 100 });
      }
    };
    const onOut = (all: string) => void Promise.resolve().then(() => ended(all));
    const ran = await run(args, { isTty: true, env: { NO_COLOR: "1" }, onOut });
    expect(ran.code).toBe(0);
    expect(ran.err).toContain("100% [9/9] READY");
    expect(ran.err).not.toContain("\u001b[36m");
    expect(ran.out).toContain("status: READY");
  });

  it("on Ctrl-C, says that the job continues and exits 130", async () => {
    const stop = new AbortController();
    const onOut = (all: string) => {
      if (all.includes("PULLING")) stop.abort();
    };
    const { code, err } = await run([...args, "--wait"], { interrupted: stop.signal, onOut });
    expect(code).toBe(130);
    expect(err).toContain("the job continues; follow it with: templatecenter tpl watch job-2");
    expect(fixture.service.jobs[1]?.status).toBe("PENDING");
  });
});

describe("watching", () => {
  it("a FAILED job exits 1 with the job's error and the command for its log", async () => {
    fixture.service.updateJob("job-1", {
      status: "FAILED",
      phase: "PULLING",
      error_message: "registry said no",
    });
    const { code, err } = await run("tpl watch job-1");
    expect(code).toBe(1);
    expect(err).toBe(
      "error: job job-1 failed in PULLING: registry said no\n" +
        "hint: see its log: templatecenter job log job-1\n",
    );
  });

  it("continues after a restart of the daemon", async () => {
    let restarted: Promise<void> | undefined;
    const onOut = (all: string) => {
      if (all.includes("UNPACKING")) restarted ??= restart();
    };
    const restart = async () => {
      await server.close(0);
      await serve();
      fixture.service.updateJob("job-1", { status: "READY", phase: "READY", progress: 100 });
    };
    const { code, out } = await run("tpl watch job-1 --interval 0.1", { onOut });
    await restarted;
    expect(code).toBe(0);
    expect(out).toContain("[9/9] READY progress=100%");
  });

  it("polls when no further event stream is allowed", async () => {
    const { streams } = fixture.app;
    const open = streams.open.bind(streams);
    let refused = 0;
    streams.open = () => {
      refused += 1;
      if (refused === 2) fixture.service.updateJob("job-1", { status: "READY", phase: "READY" });
      throw new AppError("too_many_requests");
    };
    const { code, out } = await run("tpl watch job-1 --interval 0.1");
    streams.open = open;
    expect([code, refused]).toEqual([0, 2]);
    expect(out).toContain("[9/9] READY");
  });

  it("an unknown job exits 3 at once", async () => {
    expect((await run("tpl watch nope")).code).toBe(3);
  });
});

describe("job", () => {
  it("lists, gets and cancels", async () => {
    expect((await run("job list")).out).toMatch(/^JOB_ID +TEMPLATE_ID .*\njob-1 /);
    expect((await run("job get job-1")).out).toContain("distribution: 0/1 ready, 0 failed\n");
    expect(JSON.parse((await run("tpl status --job-id job-1 --json")).out)).toMatchObject({
      job_id: "job-1",
    });
    expect((await run("job cancel job-1")).out).toBe("job is being cancelled: job-1\n");
    fixture.service.jobs.push(aJob({ job_id: "old", status: "READY" }));
    expect((await run("job cancel old")).code).toBe(4);
  });

  it("prints the log once, and new lines with --follow", async () => {
    fixture.service.addLog("job-1", "first");
    fixture.service.addLog("job-1", "esc \u001b[31mred");
    expect((await run("job log job-1")).out).toMatch(/info {2}first\n.*esc \\u001b\[31mred\n$/);
    const onOut = (all: string) => {
      if (all.includes("red")) {
        void expect
          .poll(() => fixture.service.listeners())
          .toBe(1)
          .then(() => {
            fixture.service.addLog("job-1", "third");
            fixture.service.updateJob("job-1", { status: "READY" });
          });
      }
    };
    let once = false;
    const { out } = await run("job log job-1 --follow", {
      onOut: (all) => {
        if (!once && all.includes("red")) {
          once = true;
          onOut(all);
        }
      },
    });
    expect(out.match(/first|red|third/g)).toEqual(["first", "red", "third"]);
  });

  it("names the node that keeps more of the log and does not respond", async () => {
    fixture.service.addLog("job-1", "first");
    fixture.service.silentNodes.push("node-2");
    const { out, err, code } = await run("job log job-1");
    expect([code, out]).toEqual([0, expect.stringMatching(/first\n$/)]);
    expect(err).toBe("warning: node-2 holds a part of this log and does not respond: it is down\n");
  });

  it("prints events as JSON lines until the end", async () => {
    fixture.service.updateJob("job-1", { status: "READY" });
    const { out, code } = await run("job events job-1");
    const lines = out.trim().split("\n");
    expect(code).toBe(0);
    expect(JSON.parse(lines[0]!)).toMatchObject({ event: "job", data: { status: "READY" } });
  });
});

describe("artifact, sandbox, node, resolve", () => {
  it("downloads an artifact over the socket without a token, completely or not at all", async () => {
    const file = join(dir, "root.ext4");
    expect((await run(["artifact", "download", "rfs-1", "--output", file])).code).toBe(0);
    expect(await readFile(file)).toEqual(Buffer.from(fixture.service.bytes));
    fixture.service.failWith = new AppError("artifact_source_missing");
    const gone = await run(["artifact", "download", "rfs-1", "--output", join(dir, "b")]);
    expect(gone.code).toBe(3);
    await expect(readFile(join(dir, "b"))).rejects.toThrow("ENOENT");
    fixture.service.bytes = fixture.service.bytes.subarray(0, 400);
    const short = await run(["artifact", "download", "rfs-1", "--output", join(dir, "c")]);
    expect(short.code).toBe(1);
    await expect(readFile(join(dir, "c"))).rejects.toThrow("ENOENT");
    expect((await readdir(dir)).filter((name) => name.endsWith(".part"))).toEqual([]);
  });

  it("lists and shows artifacts", async () => {
    expect((await run("artifact list")).out).toContain("1000 B");
    expect((await run("artifact info rfs-1")).out).toContain("ext4_size_bytes: 1000\n");
  });

  it("runs, lists and deletes sandboxes", async () => {
    const made = await run("sandbox run web --id s1 --label a=b");
    expect(made.out).toContain("sandbox_id: s1\n");
    expect(made.out).toContain("ports: 80->127.0.0.1:40080\n");
    expect((await run("sandbox list")).out).toContain("\ns1 ");
    expect((await run("sandbox network s1")).out).toBe("sandbox_id: s1\nrules: none\n");
    const rules = "--no-allow-internet-access --allow-out 10.1.0.0/16 --allow-out example.org";
    expect((await run(`sandbox network s1 ${rules}`)).out).toBe(
      "sandbox_id: s1\nallow_out: 10.1.0.0/16, example.org\ndeny_out: everything else\n",
    );
    await run("sandbox network s1 --open --deny-out 10.1.0.1");
    expect(fixture.service.calls.at(-1)?.argument).toEqual({
      id: "s1",
      network: { replace: true, deny_out: ["10.1.0.1"] },
    });
    expect((await run("sandbox delete s1 sb-1")).out).toContain("sandbox deleted: sb-1\n");
    expect(JSON.parse((await run("sandbox list --json")).out)).toEqual({ items: [] });
  });

  it("shows nodes and resolves", async () => {
    expect((await run("node list")).out).toContain("node-a");
    expect((await run("node info")).out).toContain("state: HEALTHY\n");
    expect((await run(`resolve ${TPL}`)).out).toContain("node_id: node-a\n");
    fixture.service.failWith = new AppError("template_stale_needs_redo");
    expect((await run(`resolve ${TPL}`)).code).toBe(6);
  });
});

describe("the program", () => {
  it("exits 5 and says how to start the daemon when none responds", async () => {
    await server.close(0);
    const { code, err } = await run("tpl list");
    expect(code).toBe(5);
    expect(err).toContain(`error: no daemon responds at ${dir}/templatecenter.sock\n`);
    expect(err).toContain(`hint: start it with: templatecenter daemon --data-dir ${dir}`);
    const remote = await run(`tpl list --server ${server.url}`);
    expect([remote.code, remote.err.includes(server.url)]).toEqual([5, true]);
  });

  it("finds the socket through daemon.json", async () => {
    const other = await mkdtemp(join(tmpdir(), "tc-cli-"));
    await writeFile(join(other, "daemon.json"), JSON.stringify({ socket: server.socket }));
    const { code } = await run(["--data-dir", other, "tpl", "list"]);
    await rm(other, { recursive: true });
    expect(code).toBe(0);
  });

  it("talks to --server with a token from a file", async () => {
    await server.close(0);
    await serve({ auth: { tokens: [{ name: "ci", sha256: tokenHash("tc_1") }] } });
    const file = join(dir, "token");
    await writeFile(file, "tc_1\n");
    const cancel = ["job", "cancel", "job-1", "--server", server.url];
    const refused = await run(cancel);
    expect(refused.code).toBe(8);
    expect(refused.err).toContain("pass --token-file FILE");
    expect((await run([...cancel, "--token-file", file])).code).toBe(0);
    expect(fixture.audit.at(-1)?.actor).toBe("token:ci");
    expect((await run("tpl list --server nonsense")).code).toBe(78);
  });

  it("prints an internal error's request id, and no detail", async () => {
    fixture.service.failWith = new Error("secret path");
    const { code, err } = await run("job cancel job-1");
    expect(code).toBe(1);
    expect(err).toMatch(/^error: internal error\nrequest id: [0-9a-f-]+\n$/);
  });

  it("starts its help with examples, prints its version, and suggests corrections", async () => {
    const help = await run("--help");
    expect([help.code, help.out.trimStart().startsWith("Examples:")]).toEqual([0, true]);
    expect((await run("tpl --help")).out.trimStart().startsWith("Examples:")).toBe(true);
    expect((await run("--version")).out).toBe("1.2.3\n");
    const typo = await run("tpl lst");
    expect([typo.code, typo.err]).toEqual([2, expect.stringMatching(/Did you mean .*list/)]);
    expect((await run("")).code).toBe(2);
  });
});
