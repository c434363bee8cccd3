/** A real guest is frozen, resumed, rolled back, and started again from its snapshot. */
import { chmodSync, lstatSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, it, onTestFinished } from "vitest";
import { waitFor } from "../support/daemon.ts";
import {
  daemon,
  note,
  snapshot,
  start,
  templateId,
  useNoteSandboxes,
} from "./setup/note-sandboxes.ts";

useNoteSandboxes();

/** Lists the entries, and the regular files below them, to which the group or others have a right. */
const listShared = (dir: string): string[] =>
  readdirSync(dir, { recursive: true, encoding: "utf8" })
    .sort()
    .flatMap((name) => {
      const found = lstatSync(join(dir, name), { throwIfNoEntry: false });
      if (found === undefined || (found.mode & 0o077) === 0) return [];
      // The test's setup has written the trial's result.
      if (name.includes("/") ? !found.isFile() : name === "qemu-trial.json") return [];
      return `${name} ${(found.mode & 0o777).toString(8)}`;
    });

describe("a running sandbox", () => {
  it("leaves its memory, disks and variables only in files that no other user may read", async () => {
    const out = mkdtempSync(join(tmpdir(), "tc-outputs-"));
    onTestFinished(() => rmSync(out, { recursive: true }));
    const run = async (words: string) =>
      expect(await daemon.cli(words.split(" ")), words).toMatchObject({ code: 0 });
    writeFileSync(join(out, "replaced"), "", { mode: 0o644 });
    const { artifact_id } = await daemon.get(`/v1/templates/${templateId}`);
    for (const words of [
      "run -d --name plain -e KEY=private web",
      "snapshot create plain --name saved",
      "sandbox pause plain",
      "run -d --name writer -v data:/data web sleep 600",
      "volume snapshot create data monday",
      `snapshot export saved -o ${out}/replaced`,
      `tpl export web -o ${out}/template`,
      `artifact download ${String(artifact_id)} --output ${out}/artifact`,
      `backup ${out}/backup`,
      `debug bundle ${out}/debug`,
    ])
      await run(words);
    expect(readdirSync(out)).toHaveLength(5);
    expect(listShared(out)).toEqual([]);
    // The daemon's group needs these to use the socket.
    const forGroup = ["daemon.json 640", "data-id 640", "templatecenter.sock 660"];
    expect(listShared(daemon.dataDir)).toEqual(forGroup);

    await daemon.stop();
    for (const name of ["sandboxes", "volumes", "artifacts"])
      chmodSync(join(daemon.dataDir, name), 0o750);
    await daemon.start();
    expect(listShared(daemon.dataDir)).toEqual(forGroup);
    await run("rm -f plain writer");
    await run("snapshot delete saved");
  });

  it("is frozen, continues, is rolled back, and starts a second time", async () => {
    const one = await start(templateId, "sb-one");
    expect(await note(one, "before")).toBe("before");
    const id = await snapshot("sb-one", { display_name: "before" });
    expect(await note(one, "after")).toBe("after");

    const two = await start(id, "sb-two");
    expect(two).toMatchObject({ template_id: templateId, snapshot_id: id });
    expect(await note(two)).toBe("before");
    expect(await note(one)).toBe("after");

    const back = { snapshot_id: id };
    const rolled = await daemon.request("POST", "/v1/sandboxes/sb-one/rollback", back);
    expect(rolled).toMatchObject({ status: 200, body: { operation: "ROLLBACK", status: "READY" } });
    const now = await daemon.get("/v1/sandboxes/sb-one");
    expect(now["ports"]).toEqual(one["ports"]);
    expect(await note(now)).toBe("before");

    // Both sandboxes that use the snapshot are listed.
    const refused = await daemon.request("DELETE", `/v1/snapshots/${id}`);
    expect(refused).toMatchObject({ status: 409, body: { code: "snapshot_in_use" } });
    expect(String(refused.body["detail"])).toMatch(/active runtime ref of .*sb-one@/);
    const users = (await daemon.get(`/v1/snapshots/${id}`))["runtime_ref_sandboxes"];
    expect(users).toEqual(["sb-one", "sb-two"]);
    for (const sandbox of ["sb-one", "sb-two"]) {
      await daemon.request("DELETE", `/v1/sandboxes/${sandbox}`);
    }
    const deleted = await daemon.request("DELETE", `/v1/snapshots/${id}`);
    expect(deleted).toMatchObject({ status: 200, body: { status: "READY", progress: 100 } });
    expect((await daemon.request("GET", `/v1/snapshots/${id}`)).status).toBe(404);
    await waitFor("its files to go", async () => !(await daemon.names("templates")).includes(id));

    // The routes for templates show a snapshot's origin and size.
    await start(templateId, "sb-three");
    const shownId = await snapshot("sb-three");
    const node = String((await daemon.get("/v1/nodes/self"))["node_id"]);
    const size = (await daemon.get(`/v1/snapshots/${shownId}`))["rootfs_size_bytes_at_snapshot"];
    expect(size).toBeGreaterThan(0);
    const fields = {
      origin_node_id: node,
      storage_backend: "local",
      retain: true,
      rootfs_size_bytes_at_snapshot: size,
    };
    expect(await daemon.get(`/v1/templates/${shownId}`)).toMatchObject(fields);
    const listed = await daemon.items("/v1/templates");
    expect(listed.find((one) => one["template_id"] === shownId)).toMatchObject(fields);
    expect((await daemon.cli(["tpl", "info", shownId])).stdout).toContain(
      `origin_node_id: ${node}\n`,
    );
    const ofImage = await daemon.get(`/v1/templates/${templateId}`);
    expect(Object.keys(fields).filter((field) => field in ofImage)).toEqual([]);
    await daemon.request("DELETE", "/v1/sandboxes/sb-three");
    expect((await daemon.request("DELETE", `/v1/snapshots/${shownId}`)).status).toBe(200);
  });

  it("starts from its snapshot even after its template was deleted", async () => {
    const sandbox = await start(templateId, "sb-five");
    await note(sandbox, "child");
    const id = await snapshot("sb-five");
    await daemon.request("DELETE", "/v1/sandboxes/sb-five");
    const leftOver = await daemon.items("/v1/snapshots");
    expect((await daemon.request("DELETE", `/v1/templates/${templateId}`)).status).toBe(200);
    const tree = await daemon.cli(["snapshot", "tree", id]);
    expect(tree.stdout).toMatch(new RegExp(`${templateId} +- +deleted`));
    expect(tree.stdout).toContain(`\n  ${id} `);
    expect(await note(await start(id, "sb-six"))).toBe("child");
    await daemon.request("DELETE", "/v1/sandboxes/sb-six");
    for (const one of leftOver) {
      const gone = await daemon.request("DELETE", `/v1/snapshots/${String(one["snapshot_id"])}`);
      expect(gone.status).toBe(200);
    }
    await waitFor("the artifact to go with the last of them", async () => {
      await daemon.request("POST", "/v1/gc");
      return (await daemon.names("artifacts/sha256")).length === 0;
    });
  });
});
