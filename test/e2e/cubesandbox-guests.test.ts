/** Takes templates over from a CubeSandbox service, and starts sandboxes from them. */
import { mkdtemp, readdir, rm } from "node:fs/promises";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { assembleDemoImage } from "../../scripts/lib/demo-image.mjs";
import {
  createArtifact,
  createRequest,
  startCubeService,
  type CubeArtifact,
  type CubeService,
} from "../support/cube-service.ts";
import { buildExecutable } from "../support/build.ts";
import { runCli, type Row, type TestDaemon } from "../support/daemon.ts";
import { guestAssets, makeGuestRootfs } from "../support/guest.ts";
import { guestDaemon } from "../support/guest-daemon.ts";

const WEB = "tpl-0123456789abcdef01234567";
const ODD = "tpl-web, the second";
const GONE = "tpl-000000000000000000000090";

let dir: string;
let daemon: TestDaemon;
let service: CubeService;
let rootfs: CubeArtifact;

const server = { command: ["/bin/httpd"], args: ["-f", "-p", "80", "-h", "/srv"] };
const probe = {
  probe_handler: { http_get: { path: "/cgi-bin/state", port: 80 } },
  timeout_ms: 60_000,
};
const template = (template_id: string, more: Row = {}) => ({
  template_id,
  instance_type: "cubebox",
  version: "v2",
  status: "READY",
  created_at: "2026-06-28T10:00:00Z",
  job_id: `job of ${template_id}`,
  ...more,
});
/** The report by the templates' old ids. */
const run = async (...args: string[]) => {
  const done = await daemon.cli(["import", "cubesandbox", service.url, "--json", ...args]);
  expect(done.stdout, done.stderr).not.toBe("");
  const rows = JSON.parse(done.stdout) as Record<string, string>[];
  const byId = new Map(rows.map((row) => [row["template_id"], row]));
  return { ...done, rows: Object.fromEntries(byId) as Record<string, Record<string, string>> };
};

beforeAll(async () => {
  await guestAssets();
  dir = await mkdtemp(join(tmpdir(), "tc-cubesandbox-"));
  rootfs = await createArtifact(makeGuestRootfs(dir), "rfs-1", "docker.io/library/web:1");
  service = await startCubeService();
  service.artifacts.push(rootfs);
  const create_request = createRequest(rootfs, {}, { ...server, probe });
  service.templates.push(
    template(WEB, { display_name: "web", image_info: "docker.io/library/web:1", create_request }),
    template(ODD, { display_name: "second", create_request }),
    template("snap-0123456789abcdef01234567", { display_name: "before" }),
  );
  daemon = await guestDaemon(["--node-id", "here", "--p2p-listen", "/ip4/127.0.0.1/tcp/0"]);
  await daemon.start();
});
afterAll(async () => {
  await Promise.all([daemon.remove(), service.stop()]);
  await rm(dir, { recursive: true, force: true });
});

describe("import cubesandbox", () => {
  it("takes templates once, rebuilds a lost one, and says why it leaves the others", async () => {
    const done = await daemon.cli(["import", "cubesandbox", service.url]);
    expect(done.code).toBe(0);
    expect(done.stdout).toMatch(new RegExp(`^${WEB} +web +planned import +${WEB} +-$`, "m"));
    expect(done.stdout).toMatch(/^snap-\w+ +before +refused +- +a sandbox's snapshot: /m);
    expect(done.stderr).toBe("hint: nothing was taken: name templates, or give --all\n");
    expect(await daemon.items("/v1/templates")).toEqual([]);

    // The templates arrive with their names, over broken connections, and their guests have free space.
    service.downloads.length = 0;
    // The first byte was for the plan. Then the connection breaks twice.
    service.breaks.push(rootfs.bytes.length, rootfs.bytes.length, 10_000_000, 20_000_000);
    const folder = join(dir, "downloads");
    const { code, rows, stderr } = await run("--all", "--download-dir", folder);
    expect(rows[WEB]).toMatchObject({ outcome: "imported", local_template_id: WEB, note: "" });
    expect([code, stderr]).toEqual([0, expect.stringContaining("broke off at byte")]);
    const other = rows[ODD]?.["local_template_id"] ?? "";
    expect(rows[ODD]?.["outcome"]).toBe("imported");
    expect(other).toMatch(/^tpl-[0-9a-f]{24}$/);
    // Both have the same root filesystem, which comes once.
    expect(service.downloads.filter((from) => from > 0)).toHaveLength(2);
    expect(await readdir(folder)).toEqual([]);
    expect(await daemon.get("/v1/templates/second")).toMatchObject({ template_id: other });
    const one = await daemon.get("/v1/templates/web");
    expect(one).toMatchObject({ template_id: WEB, status: "READY" });
    expect(JSON.stringify(await daemon.get(`/v1/templates/${WEB}/request`))).not.toContain(
      "token of",
    );
    expect((await daemon.cli(["sandbox", "run", "web", "--id", "one"])).code).toBe(0);
    // The root filesystem had 32 MiB.
    const script = "head -c 90000000 /dev/zero > /tmp/much && echo $COLOUR && cat /srv/note";
    const exec = ["--data-dir", daemon.dataDir, "sandbox", "exec", "one", "--", "sh", "-c", script];
    const said = await runCli(await buildExecutable(), exec);
    expect(said).toEqual({ code: 0, stdout: "blue\nas built\n", stderr: "" });

    // A second import leaves them alone.
    service.downloads.length = 0;
    const repeated = await run("--all");
    expect([
      repeated.code,
      repeated.rows[WEB]?.["outcome"],
      repeated.rows[ODD]?.["outcome"],
    ]).toEqual([0, "present", "present"]);
    expect(service.downloads).toEqual([]);
    expect((await daemon.items("/v1/jobs")).length).toBe(2);

    // They can be made again like other templates.
    const { body } = await daemon.request("POST", `/v1/templates/${WEB}/redo`, {});
    expect(await daemon.ended(String(body["job_id"]))).toMatchObject({ status: "READY" });

    // A template whose root filesystem is gone is built again.
    const { reference } = await assembleDemoImage(join(dir, "image"));
    const gone = { ...rootfs, id: "rfs-gone", bytes: Buffer.alloc(0), image: reference };
    service.artifacts.push(gone);
    const command = { command: ["/bin/httpd"], args: ["-f", "-p", "8080", "-h", "/www"] };
    const known = { ...gone, bytes: rootfs.bytes };
    const create_request = createRequest(known, { cube_network_config: {} }, command);
    service.templates.push(template(GONE, { display_name: "gone", create_request }));
    const refused = await run("gone");
    expect(refused.code).toBe(1);
    expect(refused.rows[GONE]?.["note"]).toMatch(
      /rfs-gone is gone: .*artifact source missing \(130593\); --rebuild makes it again from oci:/,
    );
    const rebuilt = await run("gone", "--rebuild");
    expect([rebuilt.code, rebuilt.rows[GONE]?.["outcome"]]).toEqual([0, "rebuilt"]);
    const here = rebuilt.rows[GONE]?.["local_template_id"];
    expect(await daemon.get("/v1/templates/gone")).toMatchObject({ template_id: here });
    const again = await run("gone", "--rebuild");
    expect(again.rows[GONE]).toMatchObject({ outcome: "present", local_template_id: here });

    // Each template that is not taken gets a reason, and leaves nothing.
    const before = await daemon.items("/v1/artifacts");
    const wrong = createRequest({ ...rootfs, sha256: "0".repeat(64) });
    const text = { ...rootfs, id: "rfs-text", bytes: Buffer.alloc(2_000_000, "text") };
    service.artifacts.push(await hashed(text));
    service.templates.push(
      template("tpl-wrong", { create_request: wrong }),
      template("tpl-text", { create_request: createRequest(service.artifacts.at(-1)!) }),
      template("tpl-token", { create_request: createRequest({ ...rootfs, token: "old" }) }),
      template("tpl-bare", { create_request: { containers: null } }),
      template("tpl-committed", { operation: "COMMIT", create_request: createRequest(rootfs) }),
      template("tpl-building", { status: "PENDING" }),
      template("tpl-failed", { status: "FAILED", last_error: "no probe" }),
    );
    const failed = await run("--all");
    expect(failed.code).toBe(1);
    const notes = Object.values(failed.rows).map(
      ({ template_id, outcome, note }) => [template_id, `${outcome}: ${note}`] as const,
    );
    expect(Object.fromEntries(notes)).toMatchObject({
      "tpl-wrong": expect.stringMatching(/^failed: .* has the sha256 \w+, and 0+ was expected/),
      "tpl-text": expect.stringMatching(/^failed: the root filesystem is not an ext4 filesystem/),
      "tpl-token": expect.stringMatching(/^refused: .*invalid artifact token/),
      "tpl-bare": expect.stringMatching(/^refused: it has no root filesystem/),
      "tpl-committed": expect.stringMatching(/^refused: made from a sandbox/),
      "tpl-building": expect.stringMatching(/^refused: PENDING there/),
      "tpl-failed": expect.stringMatching(/^refused: FAILED there: no probe/),
    });
    expect(await daemon.items("/v1/artifacts")).toEqual(before);
    expect((await daemon.cli(["import", "cubesandbox", service.url, "nope"])).stderr).toMatch(
      /has no template "nope"/,
    );
  });

  it("says what is wrong with an address", async () => {
    const other = createServer((_request, response) => void response.end("<html>Welcome</html>"));
    await new Promise<void>((resolve) => other.listen(0, "127.0.0.1", resolve));
    const { port } = other.address() as AddressInfo;
    const request = (url: string) => daemon.cli(["import", "cubesandbox", url, "--all"]);
    expect(await request(`127.0.0.1:${port}`)).toMatchObject({
      code: 78,
      stderr: expect.stringContaining(`:${port} does not respond like CubeSandbox`),
    });
    await new Promise((resolve) => other.close(resolve));
    expect(await request(`http://127.0.0.1:${port}/cube/`)).toMatchObject({
      code: 5,
      stderr: expect.stringMatching(/does not respond: .*ECONNREFUSED/),
    });
    expect(await request("ftp://127.0.0.1")).toMatchObject({ code: 2 });
  });
});

async function hashed(artifact: CubeArtifact): Promise<CubeArtifact> {
  const sum = await crypto.subtle.digest("SHA-256", new Uint8Array(artifact.bytes));
  return { ...artifact, sha256: Buffer.from(sum).toString("hex") };
}
