/**
 * A cluster of daemons with real guests. Each node has its own guest assets, which a test can
 * change.
 */
import { mkdir, mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "vitest";
import { assembleDemoImage } from "../../scripts/lib/demo-image.mjs";
import { TestCluster } from "./cluster.ts";
import { waitFor, type Row } from "./daemon.ts";
import { skipTrial } from "./guest-daemon.ts";
import { TestGuestDir, type GuestVersions } from "./guest-versions.ts";

interface Line {
  readonly template_id: string;
  readonly overall: string;
  readonly nodes: readonly (Row & { readonly node_id: string; readonly compat_status: string })[];
}

export class CompatCluster {
  readonly cluster: TestCluster;
  readonly guests: readonly TestGuestDir[];
  readonly #dir: string;
  readonly #image: string;
  /** Versions of the assets installed on this host. */
  readonly installed: GuestVersions;

  private constructor(
    cluster: TestCluster,
    guests: readonly TestGuestDir[],
    dir: string,
    image: string,
    installed: GuestVersions,
  ) {
    this.cluster = cluster;
    this.guests = guests;
    this.#dir = dir;
    this.#image = image;
    this.installed = installed;
  }

  static async make(count: number, flags: readonly string[] = []): Promise<CompatCluster> {
    const dir = await mkdtemp(join(tmpdir(), "tc-compat-"));
    const image = (await assembleDemoImage(join(dir, "image"))).reference;
    const guests = Array.from({ length: count }, (_, at) => new TestGuestDir(join(dir, `${at}`)));
    const installed = (guests[0] as TestGuestDir).versions;
    const folders = guests.map((_, at) => join(dir, `data-${at}`));
    for (const folder of folders) {
      await mkdir(folder, { mode: 0o700 });
      await skipTrial(folder);
    }
    const cluster = await TestCluster.make(
      count,
      (index) => [
        ...["--driver", "qemu", "--guest-dir", (guests[index] as TestGuestDir).dir],
        ...["--session-term", "3", "--resnapshot-interval", "0s", ...flags],
      ],
      (index) => ({ dataDir: folders[index] }),
    );
    return new CompatCluster(cluster, guests, dir, image, installed);
  }

  async remove(): Promise<void> {
    await this.cluster.remove();
    await rm(this.#dir, { recursive: true, force: true });
  }

  guest(index: number): TestGuestDir {
    return this.guests[index] as TestGuestDir;
  }

  /** Builds a template of the demo image and waits until every node reports `status` for it. */
  async template(name: string, status: string): Promise<string> {
    const { job_id } = await this.cluster.node(0).submit({
      source_image_ref: this.#image,
      writable_layer_size: "64Mi",
      display_name: name,
      exposed_ports: [8080],
      container_overrides: {
        resources: { cpu: "1000m", mem: "128Mi" },
        probe: { port: 8080, path: "/health", timeout_ms: 120_000 },
      },
    });
    const job = await this.cluster.node(0).ended(job_id);
    expect(job).toMatchObject({ status: "READY" });
    await waitFor(`${name} to be ${status} on every node`, async () => {
      const seen = await Promise.all(
        this.cluster.nodes.map((node) => node.request("GET", `/v1/templates/${job.template_id}`)),
      );
      return seen.every(({ body }) => body["status"] === status);
    });
    return job.template_id;
  }

  /** Runs a scan and returns its result for each node. */
  async rescan(body: Row = { all_nodes: true }): Promise<Row[]> {
    const response = await this.cluster.node(0).request("POST", "/v1/compat/rescan", body);
    expect(response.status, JSON.stringify(response.body)).toBe(200);
    return response.body["nodes"] as Row[];
  }

  /** Returns the template's row of the compat matrix as seen by the node. */
  async line(index: number, template: string): Promise<Line | undefined> {
    const matrix = await this.cluster.node(index).get("/v1/compat");
    return (matrix["templates"] as Line[]).find((one) => one.template_id === template);
  }

  /** Waits until the node sees these statuses for the template, such as `OK STALE OK`. */
  sees(index: number, template: string, statuses: string, timeoutMs = 120_000): Promise<Line> {
    return waitFor(
      `node ${index} to see ${statuses}`,
      async () => {
        const one = await this.line(index, template);
        const seen = one?.nodes.map((cell) => cell.compat_status).join(" ");
        return seen === statuses ? one : undefined;
      },
      timeoutMs,
    );
  }
}
